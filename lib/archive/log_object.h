/*
 * The contents of a log object, which holds consecutive committed entries. Numbers are little endian.
 *
 *   8 bytes   the term of the entry before the first one
 *   4 bytes   that entry's CRC, or 0 if it was not known
 *   8 bytes   a time at which the last entry was the end of the log, or 0
 *   batches   each has its length (4 bytes), and entries as entries_encode writes them
 */
#ifndef RAFTKV_ARCHIVE_LOG_OBJECT_H
#define RAFTKV_ARCHIVE_LOG_OBJECT_H

#include "lib/api/log_page.h"
#include "lib/archive/inventory.h"

/* An object takes no further page once it has this size. */
enum { LOG_OBJECT_BYTES = 4 << 20 };
extern const uint32_t log_object_bytes_default; /* the same; the simulator lowers it */

/* Returns the time that the leader has given the entry, or 0 if it is not a command. */
uint64_t log_entry_time_ms(const struct entry *e);

/* A reader of zeros has no entries, and may be released. */
struct log_reader {
    struct log_position position; /* of the last entry that was returned, or before the first */
    uint64_t complete_ms;
    struct object *object;
    struct buf contents;
    struct slice rest;
    struct entry **batch;
    size_t count, taken;
};

/* Both release what the reader had. The second takes over `contents`. Errors are as in archive_read. */
int log_reader_open(struct log_reader *r, struct archive *a, struct object *o, struct err *err);
int log_reader_take(struct log_reader *r, struct object *o, struct buf *contents, struct err *err);
/* Returns the next entry, which is borrowed until the next call, or NULL at the end. */
int log_reader_next(struct log_reader *r, struct entry **out, struct err *err);
/* Reads on until the position is `index`, which the object must have. */
int log_reader_skip(struct log_reader *r, raft_index index, struct err *err);
void log_reader_release(struct log_reader *r);

/* Finds the last entry of a line, with its nonce. The line's terms stand in for an object that is missing or damaged. Errors are as
 * in archive_read. */
int log_read_end(struct archive *a, const struct line *l, struct log_position *end,
                 struct err *err);

struct log_writer {
    struct object object;
    struct log_position end;
    uint64_t complete_ms;
    struct buf contents; /* the caller releases it */
};

void log_writer_init(struct log_writer *w, struct digest cluster, uint64_t line,
                     struct log_position after);
/* Adds a page that follows w->end. Returns ERR_CORRUPT, and changes nothing, if its entries are invalid. */
int log_writer_add(struct log_writer *w, const struct log_page *page, struct err *err);

#endif
