/*
 * Range reads with the options of etcd's API: filters, an order, a limit and a count. A selection is
 * given the rows of a span in key order, and yields the rows of the answer. It does not read the
 * state itself, so its caller may take the rows from any version, and in several slices.
 */
#ifndef RAFTKV_KV_RANGE_H
#define RAFTKV_KV_RANGE_H

#include "lib/kv/state.h"

/* A set of keys. If `end` is empty, it is the single key. If `end` is one zero byte, it is all keys
 * from `key` on. Otherwise it is the keys from `key` up to, but not including, `end`. */
struct span {
    struct slice key, end;
};
/* A bound that is longer than any key keeps its meaning when it is cut to this length. */
enum { SPAN_BOUND_BYTES = LIMIT_KEY_BYTES + 1 };
struct span span_of(struct slice key, struct slice end); /* cuts both bounds */
bool span_has(struct span span, struct slice key);
/* Returns the bounds of a scan of a span that has an `end`. The other fields are zero. */
struct state_scan span_scan(struct span span);

/* Returns `key` up to and including the first delimiter after its prefix. The result is empty if there is none, or if
 * `delimiter` is 0. */
struct slice key_folder(struct slice key, size_t prefix_len, uint8_t delimiter);

enum row_field {
    FIELD_KEY = 0,
    FIELD_WRITES = 1,  /* etcd calls it the version */
    FIELD_CREATED = 2, /* the create revision */
    FIELD_VERSION = 3, /* the mod revision */
    FIELD_VALUE = 4,
    FIELD_LEASE = 5,
    ROW_FIELDS
};
/* Compares one field of two rows. Numbers are compared as signed ones. */
int row_compare(const struct row *a, const struct row *b, enum row_field field);

struct range_query {
    struct span span;
    kv_version at;  /* 0: the present */
    uint64_t limit; /* 0: none */
    /* Rows outside these bounds are counted, but not returned. 0 means no bound. */
    int64_t min_version, max_version, min_created, max_created;
    enum row_field order; /* rows that are equal in this field stay in ascending order of keys */
    bool descending, keys_only, count_only;
    /* If it is not 0, a read in key order may end after this many bytes, and need not count. It does not travel in an
     * entry or to another shard. */
    uint32_t chunk_bytes;
};

/* A list of rows is a sequence of these encodings. row_append returns ERR_TOO_LARGE at the buffer's
 * limit. row_next accepts untrusted input: it returns false at the end and at a malformed row, and
 * only in the former case is `*rest` empty. */
int row_append(struct buf *out, const struct row *row);
bool row_next(struct slice *rest, struct row *row);

typedef int range_emitter(void *argument, const struct row *row);

struct range_kept;

struct range_selection {
    struct range_query query; /* its span is not used */
    range_emitter *emit;
    void *argument;
    uint64_t count;   /* of the rows that were added */
    uint64_t matches; /* of those that have passed the filters */
    /* The best rows so far, unless the answer is in ascending order of keys. */
    struct range_kept *kept;
    size_t kept_count, kept_space;
    uint64_t kept_bytes, bytes_max;
    uint64_t finished; /* the rows that range_finish has emitted */
};

/* `bytes_max` limits the memory that sorting takes. */
void range_begin(struct range_selection *s, const struct range_query *query, uint64_t bytes_max,
                 range_emitter *emit, void *argument);
/* Returns whether the values of further rows are needed. Once it is false, it stays false. */
bool range_needs_values(const struct range_selection *s);
bool range_in_key_order(const struct range_query *q); /* ascending, so nothing is sorted */
bool range_returns(const struct range_query *q, const struct row *row); /* apart from the limit */
/* Takes the next row; `selection` is a struct range_selection. It emits the row at once if the answer
 * is in ascending order of keys. Returns 0, ERR_TOO_LARGE, or the error of `emit`. */
int range_add(void *selection, const struct row *row);
/* Emits the rows that were kept for sorting. If `emit` returns nonzero, that row counts as emitted, and
 * another call continues after it. */
int range_finish(struct range_selection *s);
bool range_more(const struct range_selection *s); /* the limit has cut the answer */
void range_release(struct range_selection *s);

#endif
