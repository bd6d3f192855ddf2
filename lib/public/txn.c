/* Transactions, which are built as the JSON of POST /txn, and their results. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "lib/base/mem.h"
#include "lib/public/public_internal.h"

enum part { PART_IF, PART_THEN, PART_ELSE, PARTS };
enum { FIELDS_BYTES = 96 };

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

/* `fields` is JSON that ends in a comma, or is empty. `value` may be NULL. */
static int write_element(struct buf *out, const char *fields, struct slice key,
                         const struct slice *value, struct err *err)
{
    int code = check_key(key.data, key.len, err);
    code = code || !value ? code : check_value(value->data, value->len, err);
    if (code != 0)
        return code;
    code = buf_printf(out, "%s{%s", out->len > 0 ? "," : "", fields);
    code = code ? code : json_bytes_member("key", key, out);
    if (code == 0 && value) {
        code = buf_append_byte(out, ',');
        code = code ? code : json_bytes_member("value", given_bytes(value->data, value->len), out);
    }
    code = code ? code : buf_append_byte(out, '}');
    return code ? err_set(err, RAFTKV_TOO_LARGE, "the transaction is too large") : 0;
}

static int append(raftkv_txn *txn, bool condition, const char *fields, struct slice key,
                  const struct slice *value)
{
    if (state_of(txn) != 0)
        return state_of(txn);
    RETURN_GUARDED(false, &txn->failure,
                   write_element(&txn->parts[condition ? PART_IF : txn->branch], fields, key, value,
                                 &txn->failure),
                   txn->failure.code);
}

static int append_write(raftkv_txn *txn, const char *fields, struct slice key,
                        const struct slice *value)
{
    if (txn)
        txn->writes = true;
    return append(txn, false, fields, key, value);
}

int raftkv_txn_if_version(raftkv_txn *txn, const void *key, size_t key_len, uint64_t version)
{
    char fields[FIELDS_BYTES];
    snprintf(fields, sizeof(fields), "\"version\":\"%" PRIu64 "\",", version);
    return append(txn, true, fields, slice_of(key, key_len), nullptr);
}

int raftkv_txn_if_present(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append(txn, true, "\"present\":true,", slice_of(key, key_len), nullptr);
}

int raftkv_txn_if_value(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                        size_t value_len)
{
    return append(txn, true, "", slice_of(key, key_len), &(struct slice){value, value_len});
}

int raftkv_txn_put(raftkv_txn *txn, const void *key, size_t key_len, const void *value,
                   size_t value_len, const raftkv_options *options)
{
    char fields[FIELDS_BYTES] = "\"op\":\"put\",";
    if (state_of(txn) != 0 ||
        options_check(options, OPTION(TTL_MS) | OPTION(LEASE), &txn->failure) != 0)
        return state_of(txn);
    if (options_have(options, RAFTKV_OPT_TTL_MS))
        snprintf(fields, sizeof(fields), "\"op\":\"put\",\"ttl\":\"%" PRIu64 "ms\",",
                 options_number(options, RAFTKV_OPT_TTL_MS));
    if (options_have(options, RAFTKV_OPT_LEASE))
        snprintf(fields, sizeof(fields), "\"op\":\"put\",\"lease\":\"%" PRIu64 "\",",
                 options_number(options, RAFTKV_OPT_LEASE));
    return append_write(txn, fields, slice_of(key, key_len), &(struct slice){value, value_len});
}

int raftkv_txn_delete(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append_write(txn, "\"op\":\"delete\",", slice_of(key, key_len), nullptr);
}

int raftkv_txn_add(raftkv_txn *txn, const void *key, size_t key_len, int64_t amount)
{
    char fields[FIELDS_BYTES];
    snprintf(fields, sizeof(fields), "\"op\":\"add\",\"by\":\"%" PRId64 "\",", amount);
    return append_write(txn, fields, slice_of(key, key_len), nullptr);
}

int raftkv_txn_get(raftkv_txn *txn, const void *key, size_t key_len)
{
    return append(txn, false, "\"op\":\"get\",", slice_of(key, key_len), nullptr);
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
    static const char *const leads[PARTS] = {"{\"if\":[", "],\"then\":[", "],\"else\":["};
    for (enum part part = PART_IF; part < PARTS && part <= txn->branch; part++) {
        buf_append_str(body, leads[part]);
        buf_append(body, txn->parts[part].data, txn->parts[part].len);
    }
    buf_append_str(body, "]}");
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
