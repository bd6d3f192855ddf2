/*
 * The two ways in which the simulator takes the place of a function at link time. The compiler checks each
 * definition against the declaration of the original.
 *
 *     WRAP(int, name, int argument) { ... real_name(argument) ... }
 *
 * receives the calls from RaftKV's other object files, but not those from libraries. The Makefile finds each
 * use, and passes --wrap to the linker. REPLACE has the same form, and receives the calls from libraries too.
 */
#ifndef RAFTKV_CHECK_OS_INTERPOSE_H
#define RAFTKV_CHECK_OS_INTERPOSE_H

#define WRAP(type, name, ...)                                                                      \
    extern typeof(name) real_##name __asm__("__real_" #name);                                      \
    extern typeof(name) wrap_##name __asm__("__wrap_" #name);                                      \
    type wrap_##name(__VA_ARGS__)

#define WRAP_VARIABLE(type, name)                                                                  \
    extern const type real_##name __asm__("__real_" #name);                                        \
    type wrap_##name __asm__("__wrap_" #name)

#define REPLACE(type, name, ...)                                                                   \
    extern typeof(name) replace_##name __asm__(#name);                                             \
    type replace_##name(__VA_ARGS__)

#endif
