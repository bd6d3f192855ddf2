/*
 * The JSON of the client API, in both directions. The node writes responses, and raftkv-ctl,
 * raftkv-bench and raftkv-check read them.
 *
 * A key or value that is valid UTF-8 is written as a string. Any other is written in base64, in
 * a field named NAME_base64. All integers are below 2^53. Parsing is strict: duplicate fields,
 * unknown fields in requests, and nesting deeper than LIMIT_JSON_DEPTH are errors. Responses may
 * have fields that the reader does not know.
 *
 * This layer converts values to text and back, including the messages between members (peer.h),
 * and does no I/O. The values are defined in lib/api, and lib/server decides what a request
 * means.
 */
#ifndef RAFTKV_JSON_API_H
#define RAFTKV_JSON_API_H

#include <stdint.h>

#include "lib/api/cursor.h"
#include "lib/api/types.h"
#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/kv/command.h"
#include "lib/kv/state.h"

/* ---- errors ---- */

int api_error_encode(const struct api_error *e, struct buf *out);
int api_error_decode(struct slice body, struct api_error *e, struct err *err);

/* ---- items ---- */

/* Encodes a row, as for a GET. The response to a PUT omits the value. `created`, `writes` and `lease`
 * are omitted if they are 0. */
int api_item_encode(const struct row *row, bool with_value, struct buf *out);
int api_deleted_encode(struct slice key, bool deleted, uint64_t version, struct buf *out);

/* To encode a scan page, call api_page_begin, api_page_row for each row, and api_page_end. */
int api_page_begin(struct buf *out);
int api_page_row(struct buf *out, const struct row *row, bool keys_only, bool first);
int api_page_end(struct buf *out, const char *next, uint64_t index); /* `next` may be NULL */

/* Decoded items own their bytes. */
struct api_item {
    struct buf key, value;
    bool has_value;
    uint64_t version, timestamp_ms;
    uint64_t created, writes, lease; /* 0: absent */
    bool has_deleted, deleted;
    bool folder; /* in a scan with a delimiter; it has only a key */
};
void api_item_release(struct api_item *i);
int api_item_decode(struct slice body, struct api_item *i, struct err *err);

struct api_page {
    struct api_item *items;
    size_t count;
    char *next; /* the cursor; NULL at the end of the range */
    uint64_t index;
};
void api_page_release(struct api_page *p);
int api_page_decode(struct slice body, struct api_page *p, struct err *err);

/* The response to a scan with ?digest, which has the sum of the rows instead of the rows. */
struct api_page_sum {
    struct digest digest; /* the sum of the rows' digests, computed as for the whole state */
    uint64_t keys;
    char *next; /* the cursor; NULL at the end of the range */
    uint64_t index;
};
int api_page_sum_encode(const struct api_page_sum *p, struct buf *out);
void api_page_sum_release(struct api_page_sum *p);
int api_page_sum_decode(struct slice body, struct api_page_sum *p, struct err *err);

/* ---- members and status ---- */

int api_status_encode(const struct api_status *s, struct buf *out); /* GET /status */
int api_members_encode(const struct api_status *s,
                       struct buf *out); /* GET /members, and membership changes */
int api_status_decode(struct slice body, struct api_status *s, struct err *err); /* reads both */

int api_node_encode(const struct api_node *n, struct buf *out);
/* Decodes all fields except `version`, which is set to NULL. */
int api_node_decode(struct slice body, struct api_node *n, struct err *err);

/* ---- requests with a body ---- */

int api_member_request_encode(const struct api_member_request *r, bool with_auto_promote,
                              struct buf *out);
int api_member_request_decode(struct slice body, bool with_auto_promote,
                              struct api_member_request *r, struct err *err);
int api_leader_request_decode(struct slice body, struct api_leader_request *r, struct err *err);
/* The body of POST /leader/prefer. An empty zone is null in JSON, and means that none is preferred. */
int api_prefer_request_encode(struct slice zone, struct buf *out);
int api_prefer_request_decode(struct slice body, char zone[LIMIT_ZONE_BYTES + 1], struct err *err);
/* Decodes the body of POST /batch:
 * {"ops":[{"op":"put","key":…,"value":…},{"op":"delete","key":…}]}. On success, `writes` is
 * initialised with the operations in the encoding of kv/command.h, and the caller must release
 * it. If a limit is exceeded, `e` includes `limit` and `actual`. Returns 0 or e->code. */
int api_batch_decode(struct slice body, size_t value_bytes_max, struct buf *writes, uint32_t *count,
                     struct api_error *e);
/* The inverse of api_batch_decode. The text is at most twice as long as the keys and values, plus
 * API_BATCH_OP_BYTES for each operation. */
enum { API_BATCH_OP_BYTES = 128 };
int api_batch_encode(struct slice writes, struct buf *out);
/* Checks that `text` is one valid operation, for programs that assemble a batch from lines of
 * text. Returns ERR_BAD_REQUEST if it is malformed, or ERR_TOO_LARGE. */
int api_batch_op_check(struct slice text, struct err *err);
/* Encodes {"version":N,"timestamp":T,"puts":2,"deletes":[{"key":"a","deleted":true}]}. The
 * deletes are sorted by key, and `deleted` comes from result->batch_existed. */
int api_batch_reply_encode(struct slice writes, const struct apply_result *result, struct buf *out);
struct api_batch_reply {
    uint64_t version, timestamp_ms, puts;
    uint64_t deletes, deleted; /* the number of deletes, and of those whose key existed */
};
int api_batch_reply_decode(struct slice body, struct api_batch_reply *reply, struct err *err);
/* The inverse of api_batch_reply_encode: sets version, timestamp_ms and batch_existed. */
int api_batch_result_decode(struct slice body, struct slice writes, struct apply_result *result,
                            struct err *err);
/* Checks the body of a request whose arguments are all in its path. It must be empty or {}. */
int api_empty_request_decode(struct slice body, struct err *err);

/* ---- generic, for text output of the tools and configuration files ---- */

/* Calls `each` for every field of a flat object, with the value (a string, a number, true or
 * false) as text. Returns ERR_BAD_REQUEST for any other value. */
int json_flat_object(struct slice body,
                     int (*each)(void *, const char *name, const char *text, struct err *err),
                     void *argument, struct err *err);

#endif
