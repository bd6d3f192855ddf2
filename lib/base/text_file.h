/*
 * Text files as people save them, read in pieces: what comes out has lines that end with a newline,
 * in UTF-8. A byte-order mark is left out, UTF-16 that has one is converted, and of CR LF the CR is
 * left out. All other bytes stay as they are, also those that are no UTF-8.
 *
 * UTF-32, and UTF-16 without a mark, are refused with the command that converts them.
 */
#ifndef RAFTKV_BASE_TEXT_FILE_H
#define RAFTKV_BASE_TEXT_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum text_encoding { TEXT_NOT_KNOWN_YET, TEXT_UTF8, TEXT_UTF16_LE, TEXT_UTF16_BE };

enum { TEXT_HELD_BYTES = 4, TEXT_PIECE_BYTES = 1 << 16 };

struct text_file {
    const char *name; /* the path, or "standard input"; borrowed */
    int fd;
    bool ended; /* nothing comes any more */
    enum text_encoding encoding;
    uint64_t cr_lf; /* line ends that had a CR */
    uint8_t held[TEXT_HELD_BYTES];
    size_t held_len; /* read, and not understood without what follows */
};

/* "-" is standard input. ERR_USAGE: it cannot be opened. Nothing to close then. */
int text_file_open(struct text_file *f, const char *path, struct err *err);
void text_file_close(struct text_file *f);

/* Reads once, at most `bytes` (more than TEXT_HELD_BYTES), and appends what they are. ERR_USAGE: it
 * cannot be read, or is no text that is taken here; ERR_TOO_LARGE: there is no room in `out`. */
int text_file_read(struct text_file *f, size_t bytes, struct buf *out, struct err *err);

/* All that is left into `out`, which is initialised here in any case: to be released. ERR_USAGE as
 * above, ERR_TOO_LARGE if that is more than `max` bytes. */
int text_file_rest(struct text_file *f, size_t max, struct buf *out, struct err *err);

/* Opens, reads and closes a file as a whole. */
int text_file_whole(const char *path, size_t max, struct buf *out, struct err *err);

/* For formats that are read line by line: ERR_USAGE if a CR stands inside a line of `text`. Such a
 * file would be read as fewer lines than its author sees. */
int text_file_check_line_ends(const char *name, struct slice text, struct err *err);

/* Whether it is a regular file, and not empty. "-" is none. */
bool text_file_filled(const char *path);

/* Whether it is a pipe, whose opening may wait for the other end. */
bool text_file_is_pipe(const char *path);

/* Whether both paths lead to one regular file that exists. */
bool text_file_same(const char *one, const char *other);

#endif
