/* Items, and the calls for one key or one lease. */
#include "lib/base/mem.h"
#include "lib/json/client_items.h"
#include "lib/public/public_internal.h"

/* ---- items ---- */

static const char *bytes_of(const struct buf *b, size_t *len)
{
    OUTPUT(len, b ? b->len : 0);
    return b ? (const char *)b->data : nullptr;
}

const char *raftkv_item_key(const raftkv_item *item, size_t *len)
{
    return bytes_of(item ? &item->row.key : nullptr, len);
}

const char *raftkv_item_value(const raftkv_item *item, size_t *len)
{
    return bytes_of(item && item->row.has_value ? &item->row.value : nullptr, len);
}

uint64_t raftkv_item_version(const raftkv_item *item)
{
    return item ? item->row.version : 0;
}

uint64_t raftkv_item_created(const raftkv_item *item)
{
    return item ? item->row.created : 0;
}

uint64_t raftkv_item_timestamp_ms(const raftkv_item *item)
{
    return item ? item->row.timestamp_ms : 0;
}

uint64_t raftkv_item_lease(const raftkv_item *item)
{
    return item ? item->row.lease : 0;
}

void raftkv_item_free(raftkv_item *item)
{
    if (item)
        reply_item_release(&item->row);
    mem_free(item);
}

/* ---- keys ---- */

static int get(raftkv *kv, struct slice key, const raftkv_options *o, raftkv_item **item)
{
    struct err *err = &kv->err;
    struct api_item row;
    int code = check_key(key.data, key.len, err);
    code = code ? code : check_given("item", item, err);
    code = code ? code : options_check(o, OPTION(AT), err);
    code = code ? code : handle_connect(kv);
    code = code ? code
                : client_get_item(kv->client, key, options_number(o, RAFTKV_OPT_AT), &kv->reply,
                                  &row, err);
    if (code != 0)
        return code;
    raftkv_item found = {reply_item_of(&row)};
    if (!row.has_value || row.version == 0) {
        reply_item_release(&found.row);
        return err_set(err, RAFTKV_INTERNAL, "the reply from %s has no value", kv->reply.endpoint);
    }
    OUTPUT(item, mem_dup(&found, sizeof(found)));
    return 0;
}

int raftkv_get(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
               raftkv_item **item)
{
    OUTPUT(item, nullptr);
    RETURN_CALL(kv, get(kv, slice_of(key, key_len), options, item));
}

static enum command_condition condition_of(const raftkv_options *o)
{
    if (!options_have(o, RAFTKV_OPT_IF_VERSION))
        return CONDITION_NONE;
    return options_number(o, RAFTKV_OPT_IF_VERSION) > 0 ? CONDITION_VERSION : CONDITION_ABSENT;
}

static int begin_write(raftkv *kv, struct slice key, const raftkv_options *o, uint32_t allowed)
{
    int code = check_key(key.data, key.len, &kv->err);
    code = code ? code : options_check(o, allowed | FENCES, &kv->err);
    return code ? code : handle_connect_to_write(kv, o);
}

static int put(raftkv *kv, struct slice key, struct slice value, const raftkv_options *o,
               uint64_t *version)
{
    const struct client_life life = {.ttl_ms = options_number(o, RAFTKV_OPT_TTL_MS),
                                     .lease = options_number(o, RAFTKV_OPT_LEASE)};
    uint64_t expected = options_number(o, RAFTKV_OPT_IF_VERSION);
    int code = check_value(value.data, value.len, &kv->err);
    code =
        code ? code : begin_write(kv, key, o, OPTION(IF_VERSION) | OPTION(TTL_MS) | OPTION(LEASE));
    if (code != 0)
        return code;
    code =
        life.ttl_ms > 0 || life.lease > 0
            ? client_put_leased(kv->client, key, value, life, condition_of(o), expected, &kv->reply,
                                &kv->err)
            : client_put(kv->client, key, value, condition_of(o), expected, &kv->reply, &kv->err);
    if (code == 0)
        OUTPUT(version, kv->reply.version);
    return code;
}

int raftkv_put(raftkv *kv, const void *key, size_t key_len, const void *value, size_t value_len,
               const raftkv_options *options, uint64_t *version)
{
    OUTPUT(version, 0);
    RETURN_CALL(kv, put(kv, slice_of(key, key_len), slice_of(value, value_len), options, version));
}

static int delete_key(raftkv *kv, struct slice key, const raftkv_options *o, int *existed)
{
    if (condition_of(o) == CONDITION_ABSENT)
        return err_set(&kv->err, RAFTKV_INVALID, "RAFTKV_OPT_IF_VERSION cannot be 0 for a delete");
    int code = begin_write(kv, key, o, OPTION(IF_VERSION));
    code = code ? code
                : client_delete(kv->client, key, condition_of(o),
                                options_number(o, RAFTKV_OPT_IF_VERSION), &kv->reply, &kv->err);
    if (code == 0)
        OUTPUT(existed, kv->reply.deleted);
    return code;
}

int raftkv_delete(raftkv *kv, const void *key, size_t key_len, const raftkv_options *options,
                  int *existed)
{
    OUTPUT(existed, 0);
    RETURN_CALL(kv, delete_key(kv, slice_of(key, key_len), options, existed));
}

static int add(raftkv *kv, struct slice key, int64_t amount, const raftkv_options *o, int64_t *sum)
{
    int64_t result = 0;
    const uint64_t ttl_ms = options_number(o, RAFTKV_OPT_TTL_MS);
    int code = begin_write(kv, key, o, OPTION(TTL_MS));
    if (code != 0)
        return code;
    code = client_add(kv->client, key, amount, ttl_ms, &kv->reply, &result, &kv->err);
    if (code == 0)
        OUTPUT(sum, result);
    return code;
}

int raftkv_add(raftkv *kv, const void *key, size_t key_len, int64_t amount,
               const raftkv_options *options, int64_t *sum)
{
    OUTPUT(sum, 0);
    RETURN_CALL(kv, add(kv, slice_of(key, key_len), amount, options, sum));
}

/* ---- leases ---- */

static int grant(raftkv *kv, const struct slice *key, uint64_t ttl_ms, uint64_t *lease)
{
    int code = check_ttl(ttl_ms, &kv->err);
    if (code == 0 && key)
        code = check_key(key->data, key->len, &kv->err);
    code = code ? code : handle_connect_to_write(kv, nullptr);
    code = code ? code
                : client_lease_grant_for(kv->client, key ? *key : slice_of(nullptr, 0), ttl_ms,
                                         &kv->reply, &kv->err);
    if (code == 0)
        OUTPUT(lease, kv->reply.lease);
    return code;
}

int raftkv_lease_grant(raftkv *kv, uint64_t ttl_ms, uint64_t *lease)
{
    OUTPUT(lease, 0);
    RETURN_CALL(kv, grant(kv, nullptr, ttl_ms, lease));
}

int raftkv_lease_grant_for(raftkv *kv, const void *key, size_t key_len, uint64_t ttl_ms,
                           uint64_t *lease)
{
    const struct slice home = slice_of(key, key_len);
    OUTPUT(lease, 0);
    RETURN_CALL(kv, grant(kv, &home, ttl_ms, lease));
}

static int change_lease(raftkv *kv, uint64_t lease,
                        int (*change)(struct client *, uint64_t, struct client_reply *,
                                      struct err *))
{
    if (lease == 0)
        return err_set(&kv->err, RAFTKV_INVALID, "0 is not the id of a lease");
    int code = handle_connect_to_write(kv, nullptr);
    return code ? code : change(kv->client, lease, &kv->reply, &kv->err);
}

int raftkv_lease_renew(raftkv *kv, uint64_t lease)
{
    RETURN_CALL(kv, change_lease(kv, lease, client_lease_renew));
}

int raftkv_lease_revoke(raftkv *kv, uint64_t lease)
{
    RETURN_CALL(kv, change_lease(kv, lease, client_lease_revoke));
}
