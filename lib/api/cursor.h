/* The cursor with which a client continues a scan or a lookup. It is the same in every protocol. */
#ifndef RAFTKV_API_CURSOR_H
#define RAFTKV_API_CURSOR_H

#include <string.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/kv/state.h"

/* A cursor is opaque text (base64url) that holds the scan's bounds, its direction, keys_only, `at`
 * and the last key returned. `restored` is the index at which the log of a restored cluster begins,
 * or 0 if the cluster was never restored. A cursor that was made with a different value is
 * rejected. */
struct scan_cursor {
    struct buf prefix, start, end, after;
    bool reverse, keys_only;
    /* Whether `after` is included, because it is the border of a shard or the end of a folder. */
    bool inclusive;
    uint64_t at;   /* as in struct api_read_options; 0: each page shows the present */
    uint64_t time; /* the HISTORY_POINT_TIME at which the next shard is read; 0: none */
};
int scan_cursor_encode(const struct state_scan *scan, uint64_t restored, struct slice last_key,
                       struct buf *out);
struct cursor_place {
    struct slice key;
    bool inclusive;
    uint64_t time;
};
int scan_cursor_encode_at(const struct state_scan *scan, uint64_t restored,
                          const struct cursor_place *place, struct buf *out);
int scan_cursor_decode(struct slice text, uint64_t restored, struct scan_cursor *c,
                       struct err *err);
void scan_cursor_release(struct scan_cursor *c);

/* Returns whether the cursor of a scan or a lookup keeps the version of the first page. It tests the flag CURSOR_AT, which
 * is bit 4 of the third digit, so that a client needs no decoder. */
static inline bool cursor_keeps_version(const char *text)
{
    return strnlen(text, 3) == 3 && strchr("QRSTUVWXYZabcdefwxyz0123456789-_", text[2]);
}

/* The cursor of a lookup holds its direction, keys_only, `next` of state_index_page, and the versions that its pages show.
 * These are empty if each page shows the present. Otherwise they begin with the first page's `index`. In a sharded store, a
 * part for each segment follows: its version, and the CRC32C of its borders. All are little-endian. */
constexpr size_t LOOKUP_VERSION_BYTES = 8;
constexpr size_t LOOKUP_PART_BYTES = LOOKUP_VERSION_BYTES + 4;
constexpr size_t LOOKUP_VERSIONS_BYTES = LOOKUP_VERSION_BYTES + 512 * LOOKUP_PART_BYTES;
struct index_query;
bool cursor_is_lookup(struct slice text); /* it need not be valid */
int lookup_cursor_encode(const struct index_query *query, uint64_t restored, struct slice next,
                         struct slice versions, struct buf *out);
/* Decodes the cursor of a lookup into the query's cursor, reverse and keys_only, and into
 * `versions`. The slices point into `storage`, which the caller must release, also after an
 * error. */
int lookup_cursor_decode(struct slice text, uint64_t restored, struct index_query *query,
                         struct slice *versions, struct buf *storage, struct err *err);

/* The cursor of lost writes holds the position of an event. It is valid only with the same `parted`. */
struct event_position;
int event_cursor_encode(const struct event_position *at, kv_version parted, struct buf *out);
int event_cursor_decode(struct slice text, kv_version parted, struct event_position *at,
                        struct err *err);

#endif
