/*
 * A text file as a part of the program, so that styles and scripts of pages are files of their own.
 */
#ifndef RAFTKV_BASE_EMBED_H
#define RAFTKV_BASE_EMBED_H

/* Defines the string `name` for this source file. `path` counts from the top of the tree. Write it
 * in one line, at its beginning: there the Makefile looks for what an object depends on. */
#define EMBED(name, path)                                                                          \
    __asm__(".pushsection .rodata\n" #name ":\n.incbin \"" path "\"\n.byte 0\n.popsection");       \
    extern const char(name)[] __attribute__((visibility("hidden")))

#endif
