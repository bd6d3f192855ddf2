/* The JSON of transactions, range deletes and leases, on the node's side. See api.h for the rules. */
#ifndef RAFTKV_JSON_API_TXN_H
#define RAFTKV_JSON_API_TXN_H

#include "lib/api/api.h"

/* ---- requests ---- */

/* The body of POST /txn. The slices of its steps point into the body or into `bytes`. */
struct api_txn {
    struct txn_step *steps;
    size_t count;
    struct buf bytes;
};
/* Checks only the syntax; api_steps_build applies the limits. The caller must release `txn`, also after
 * an error. */
int api_txn_decode(struct slice body, struct api_txn *txn, struct err *err);
void api_txn_release(struct api_txn *txn);
/* Decodes {"version":N}. */
int api_advance_decode(struct slice body, kv_version *version, struct err *err);
/* The body of POST /leases is {"ttl":"15s","key":"k"}, in which the key is optional. An empty key stands for none.
 * The caller must release `key`, also after an error. */
int api_grant_encode(uint64_t ttl_ms, struct slice key, struct buf *out);
int api_grant_decode(struct slice body, uint64_t *ttl_ms, struct buf *key, struct err *err);

/* These parse the text of a field or a parameter. Each returns NULL, or what the text must be. None of
 * the first two accepts 0. */
const char *api_ttl_parse(struct slice text, uint64_t *ttl_ms);
const char *api_lease_parse(struct slice text, uint64_t *id);
const char *api_addend_parse(struct slice text, int64_t *addend);

/* ---- responses ---- */

int api_txn_reply_encode(const struct api_response *response, struct buf *out);
/* Encodes the result of a range delete, or of a grant, renewal or revocation. */
int api_result_encode(const struct txn_result *result, kv_version version, struct buf *out);
/* Encodes what is left of any other write's response when its results are gone. */
int api_results_gone_encode(const struct apply_result *written, struct buf *out);
int api_version_encode(kv_version version, struct buf *out);
int api_count_encode(uint64_t count, kv_version index, struct buf *out);
int api_lease_list_encode(const struct api_leases *page, kv_version index, struct buf *out);
int api_lease_encode(const struct api_leases *page, kv_version index, struct buf *out);

#endif
