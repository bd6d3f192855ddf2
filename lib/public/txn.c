/* Transactions, which are built as the JSON of POST /txn, and their results. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/public/public_internal.h"

enum part { PART_IF, PART_THEN, PART_ELSE, PARTS };

struct raftkv_txn {
    struct buf parts[PARTS]; /* the elements of each array */
    enum part branch;        /* where operations go */
    bool writes;
    struct err failure;
};

struct raftkv_result {
    struct reply_txn reply;
};

/* ---- building ---- */

raftkv_txn *raftkv_txn_new(void)
{
    raftkv_txn *txn = calloc(1, sizeof(*txn));
    if (!txn)
        return nullptr;
    for (size_t i = 0; i < PARTS; i++)
        buf_init(&txn->parts[i], LIMIT_CLIENT_REPLY_BYTES);
    txn->branch = PART_THEN;
    return txn;
}

void raftkv_txn_free(raftkv_txn *txn)
{
    for (size_t i = 0; txn && i < PARTS; i++)
        buf_release(&txn->parts[i]);
    free(txn);
}

static int state_of(const raftkv_txn *txn)
{
    return txn ? txn->failure.code : RAFTKV_INVALID;
}

/* `fields` is an object with the fields that precede the key. `value` may be NULL. */
static int write_element(struct buf *out, struct json_value fields, struct slice key,
                         const struct slice *value, struct err *err)
{
    int code = check_key(key.data, key.len, err);
    code = code || !value ? code : check_value(value->data, value->len, err);
    if (code != 0)
        return code;
    struct json_writer *w = JSON_INSIDE(out, "");
    json_write_fields(w, true, fields);
    json_fields(w, "key", json_bytes(key), "value",
                JSON_IF(value, json_bytes(given_bytes(value->data, value->len))));
    return json_end(w) ? err_set(err, RAFTKV_TOO_LARGE, "the transaction is too large") : 0;
}

static int append(raftkv_txn *txn, bool condition, struct json_value fields, struct slice key,
                  const struct slice *value)
{
    if (state_of(txn) != 0)
        return state_of(txn);
    RETURN_GUARDED(false, &txn->failure,
                   write_element(&txn->parts[condition ? PART_IF : txn->branch], fields, key, value,
                                 &txn->failure),
                   txn->failure.code);
}

static int append_write(raftkv_txn *txn, struct json_value fields, struct slice key,
                        const struct slice *value)
{
    if (txn)
        txn->writes = true;
    return append(txn, false, fields, key, value);
}

int raftkv_txn_if_version(raftkv_txn *txn, const void *key, size_t key_len, uint64_t version)
{
    return append(txn, true, JSON_OBJECT_OF("version", json_decimal(version)),
                  slice_of(key, key_len), nullptr);
}

int raftkv_txn_if_present(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append(txn, true, JSON_OBJECT_OF("present", true), slice_of(key, key_len), nullptr);
}

int raftkv_txn_if_value(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                        size_t value_len)
{
    return append(txn, true, json_of_fields(nullptr, 0), slice_of(key, key_len),
                  &(struct slice){value, value_len});
}

int raftkv_txn_put(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                   size_t value_len, const raftkv_options *options)
{
    if (state_of(txn) != 0 ||
        options_check(options, OPTION(TTL_MS) | OPTION(LEASE), &txn->failure) != 0)
        return state_of(txn);
    const bool leased = options_have(options, RAFTKV_OPT_LEASE);
    const bool timed = options_have(options, RAFTKV_OPT_TTL_MS) && !leased;
    const struct json_value fields = JSON_OBJECT_OF(
        "op", "put", "ttl",
        JSON_IF(timed, JSON_FORMAT("%" PRIu64 "ms", options_number(options, RAFTKV_OPT_TTL_MS))),
        "lease", JSON_IF(leased, json_decimal(options_number(options, RAFTKV_OPT_LEASE))));
    return append_write(txn, fields, slice_of(key, key_len), &(struct slice){value, value_len});
}

int raftkv_txn_delete(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append_write(txn, JSON_OBJECT_OF("op", "delete"), slice_of(key, key_len), nullptr);
}

int raftkv_txn_add(raftkv_txn *txn, const void *key, size_t key_len, int64_t amount)
{
    return append_write(txn, JSON_OBJECT_OF("op", "add", "by", JSON_FORMAT("%" PRId64, amount)),
                        slice_of(key, key_len), nullptr);
}

int raftkv_txn_get(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append(txn, false, JSON_OBJECT_OF("op", "get"), slice_of(key, key_len), nullptr);
}

int raftkv_txn_else(raftkv_txn *txn)
{
    if (state_of(txn) != 0)
        return state_of(txn);
    if (txn->branch == PART_ELSE)
        return err_set(&txn->failure, RAFTKV_INVALID, "a transaction has only one else branch");
    txn->branch = PART_ELSE;
    return RAFTKV_OK;
}

/* ---- committing ---- */

/* The buffer has room for all parts. */
static void write_body(const raftkv_txn *txn, struct buf *body)
{
    static const char *const names[PARTS] = {"if", "then", "else"};
    struct json_writer *w = JSON_TO(body);
    json_write(w, JSON_OPEN_OBJECT);
    for (enum part part = PART_IF; part < PARTS && part <= txn->branch; part++)
        json_fields(w, names[part], JSON_ARRAY_OF(json_raw(json_contents(&txn->parts[part]))));
    json_end(w);
}

static int commit(raftkv *kv, const raftkv_txn *txn, const raftkv_options *o,
                  raftkv_result **result)
{
    raftkv_result found;
    struct buf body;
    if (!txn)
        return check_given("transaction", txn, &kv->err);
    if (txn->failure.code != 0)
        return err_reword(&kv->err, txn->failure.code, &txn->failure,
                          "the transaction could not be built: %s", txn->failure.text);
    int code = options_check(o, txn->writes ? FENCES : 0, &kv->err);
    if (code != 0)
        return code;
    buf_init(&body, (size_t)(PARTS + 1) * LIMIT_CLIENT_REPLY_BYTES);
    write_body(txn, &body);
    code = txn->writes ? handle_connect_to_write(kv, o) : handle_connect(kv);
    code = code ? code
                : client_txn(kv->client, slice_of(body.data, body.len), &kv->reply,
                             result ? &found.reply : nullptr, &kv->err);
    buf_release(&body);
    if (code == 0)
        OUTPUT(result, mem_dup(&found, sizeof(found)));
    return code;
}

int raftkv_txn_commit(raftkv *kv, const raftkv_txn *txn, const raftkv_options *options,
                      raftkv_result **result)
{
    OUTPUT(result, nullptr);
    RETURN_CALL(kv, commit(kv, txn, options, result));
}

/* ---- results ---- */

int raftkv_result_succeeded(const raftkv_result *result)
{
    return result && result->reply.succeeded;
}

uint64_t raftkv_result_version(const raftkv_result *result)
{
    return result ? result->reply.version : 0;
}

int raftkv_result_item(const raftkv_result *result, size_t position, const raftkv_item **item)
{
    OUTPUT(item, nullptr);
    if (result && result->reply.results_gone)
        return RAFTKV_COMPACTED;
    if (!result || position >= result->reply.count)
        return RAFTKV_INVALID;
    const struct reply_result *r = &result->reply.results[position];
    if ((r->op == REPLY_GET || r->op == REPLY_DELETE) && !r->existed)
        return RAFTKV_NOT_FOUND;
    OUTPUT(item, item_of(&r->item));
    return RAFTKV_OK;
}

void raftkv_result_free(raftkv_result *result)
{
    if (result)
        reply_txn_release(&result->reply);
    mem_free(result);
}
