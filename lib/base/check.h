/*
 * Assertions that are enabled in every build. They check our own code, and never input from the
 * network, the disk or the user. A failed assertion prints the expression and its source
 * location, calls the hook, and aborts.
 */
#ifndef RAFTKV_BASE_CHECK_H
#define RAFTKV_BASE_CHECK_H

[[noreturn, gnu::cold]] void check_failed(const char *expression, const char *file, int line);
/* Sets the hook, replacing any earlier one. It is called before the abort, with the line that
 * was printed. It may leave through longjmp, as the simulator's hook does. */
void check_set_hook(void (*hook)(void *argument, const char *text), void *argument);

#define ASSERT(expression) ((expression) ? (void)0 : check_failed(#expression, __FILE__, __LINE__))

#endif
