/*
 * Embeds a text file in the program, so that the styles and scripts of pages can be kept in
 * files of their own.
 */
#ifndef RAFTKV_BASE_EMBED_H
#define RAFTKV_BASE_EMBED_H

/* Defines the string `name` in this source file. `path` is relative to the top of the tree.
 * Write the macro on one line, starting in the first column, because the Makefile searches for
 * it there to find the object's dependencies. */
#define EMBED(name, path)                                                                          \
    __asm__(".pushsection .rodata\n" #name ":\n.incbin \"" path "\"\n.byte 0\n.popsection");       \
    extern const char(name)[] __attribute__((visibility("hidden")))

#endif
