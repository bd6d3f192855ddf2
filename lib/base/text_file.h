/*
 * Reads text files as editors on various systems save them, and converts them to UTF-8 with LF
 * line ends. A byte-order mark is removed, iconv(3) converts the UTF-16 or UTF-32 that it names,
 * and CR LF becomes LF. All other bytes are unchanged, including invalid UTF-8.
 *
 * Nothing is guessed: a file without a mark is UTF-8. A NUL byte in UTF-8 is refused, since no text
 * has one, and so UTF-16 without a mark is not misread.
 */
#ifndef RAFTKV_BASE_TEXT_FILE_H
#define RAFTKV_BASE_TEXT_FILE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"

enum { TEXT_HELD_BYTES = 4, TEXT_PIECE_BYTES = 1 << 16 };

struct text_file {
    const char *name; /* the path, or "standard input"; borrowed */
    int fd;
    bool ended;    /* the end of the file was reached */
    bool holds_cr; /* the text so far ends with a CR, which is held back because an LF may follow */
    const char *encoding; /* as iconv names it; NULL until the first bytes have been read */
    uint64_t offset;      /* the number of bytes read */
    uint64_t cr_lf;       /* the number of CR LF line ends */
    uint8_t held[TEXT_HELD_BYTES];
    size_t held_len; /* bytes that were read, but cannot be interpreted without the next ones */
};

/* "-" means standard input. Returns ERR_USAGE if the file cannot be opened; do not close it
 * then. */
int text_file_open(struct text_file *f, const char *path, struct err *err);
void text_file_close(struct text_file *f);

/* Reads once, at most `bytes` (which must exceed TEXT_HELD_BYTES), and appends the converted
 * text to `out`. Returns ERR_USAGE if the file cannot be read or is not text,
 * and ERR_TOO_LARGE if `out` is full. A piece with a NUL byte is appended although it is refused. */
int text_file_read(struct text_file *f, size_t bytes, struct buf *out, struct err *err);

/* Reads the rest of the file into `out`. This function initialises `out`, and the caller must
 * release it even after an error. Returns ERR_USAGE as above, or ERR_TOO_LARGE if the text
 * exceeds `max` bytes. */
int text_file_rest(struct text_file *f, size_t max, struct buf *out, struct err *err);

/* Opens a file, reads all of it as text_file_rest does, and closes it. */
int text_file_whole(const char *path, size_t max, struct buf *out, struct err *err);

/* For line-based formats: returns ERR_USAGE if `text` has a CR inside a line. Such a file would
 * be read as fewer lines than its author sees. */
int text_file_check_line_ends(const char *name, struct slice text, struct err *err);

/* Returns whether the path is a regular file that is not empty. Returns false for "-". */
bool text_file_filled(const char *path);

/* Returns whether the path is a named pipe, whose opening may block until the other end is
 * opened. */
bool text_file_is_pipe(const char *path);

/* Returns whether both paths refer to the same existing regular file. */
bool text_file_same(const char *one, const char *other);

#endif
