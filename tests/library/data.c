/* Keys, leases, scans, lookups and transactions. */
#include <stdio.h>
#include <unistd.h>

#include "tests/library/library.h"

static void test_bytes(raftkv *kv)
{
    char bytes[256];
    raftkv_item *item;
    uint64_t version;
    size_t len;
    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (char)i;
    gives(raftkv_put(kv, bytes, 256, bytes, 200, nullptr, &version), OK);
    gives(raftkv_get(kv, bytes, 256, nullptr, &item), OK);
    const char *got = raftkv_item_key(item, &len);
    is_mem(got, len, bytes, 256, "a key may have any byte");
    got = raftkv_item_value(item, &len);
    is_mem(got, len, bytes, 200, "and so may a value");
    ok(raftkv_item_version(item) == version && raftkv_item_created(item) == version &&
           raftkv_item_timestamp_ms(item) > 0,
       "the item has its numbers");
    raftkv_item_free(item);
    gives(raftkv_put(kv, TEXT(".."), nullptr, 0, nullptr, nullptr), OK);
    gives(raftkv_get(kv, TEXT(".."), nullptr, &item), OK);
    is_str(value_of(item), "", "an empty value is not NULL");
    raftkv_item_free(item);
}

static void test_keys(raftkv *kv)
{
    raftkv_item *item;
    uint64_t first, second;
    int64_t sum;
    int existed;
    gives(raftkv_get(kv, TEXT("k"), nullptr, &item), NOT_FOUND);
    ok(!item && raftkv_message(kv)[0], "a failure gives a message and no item");
    gives(raftkv_put(kv, TEXT("k"), TEXT("one"), only(RAFTKV_OPT_IF_VERSION, 0), &first), OK);
    is_str(raftkv_message(kv), "", "a success clears the message");
    gives(raftkv_put(kv, TEXT("k"), TEXT("x"), only(RAFTKV_OPT_IF_VERSION, 0), nullptr),
          CONDITION_FAILED);
    gives(raftkv_put(kv, TEXT("k"), TEXT("two"), only(RAFTKV_OPT_IF_VERSION, first), &second), OK);
    gives(raftkv_get(kv, TEXT("k"), only(RAFTKV_OPT_AT, first), &item), OK);
    is_str(value_of(item), "one", "the past can be read");
    raftkv_item_free(item);
    gives(raftkv_add(kv, TEXT("k"), 1, nullptr, &sum), NOT_A_NUMBER);
    gives(raftkv_delete(kv, TEXT("k"), only(RAFTKV_OPT_IF_VERSION, first), nullptr),
          CONDITION_FAILED);
    gives(raftkv_delete(kv, TEXT("k"), only(RAFTKV_OPT_IF_VERSION, 0), nullptr), INVALID);
    gives(raftkv_delete(kv, TEXT("k"), only(RAFTKV_OPT_IF_VERSION, second), &existed), OK);
    is_i64(existed, 1, "the key existed");
    gives(raftkv_delete(kv, TEXT("k"), nullptr, &existed), OK);
    is_i64(existed, 0, "now it did not");
    gives(raftkv_add(kv, TEXT("n"), INT64_MIN, nullptr, &sum), OK);
    is_i64(sum, INT64_MIN, "a sum has 64 bits");
    gives(raftkv_add(kv, TEXT("n"), -1, nullptr, &sum), OVERFLOW);
    uint64_t leases[3];
    for (size_t i = 0; i < 3; i++) {
        const raftkv_options *options = i < 2 ? only(RAFTKV_OPT_TTL_MS, 60000) : nullptr;
        gives(raftkv_add(kv, TEXT("calls"), 1, options, &sum), OK);
        gives(raftkv_get(kv, TEXT("calls"), nullptr, &item), OK);
        leases[i] = raftkv_item_lease(item);
        raftkv_item_free(item);
    }
    ok(sum == 3 && leases[0] != 0 && leases[1] == leases[0] && leases[2] == leases[0],
       "a counter keeps its first lease");
    gives(raftkv_delete(kv, TEXT("calls"), nullptr, nullptr), OK);
}

static void test_leases(raftkv *kv)
{
    raftkv_item *item;
    uint64_t lease;
    gives(raftkv_lease_grant_for(kv, TEXT("leased"), 600000, &lease), OK);
    gives(raftkv_lease_revoke(kv, lease), OK);
    gives(raftkv_lease_grant(kv, 600000, &lease), OK);
    gives(raftkv_put(kv, TEXT("leased"), TEXT("v"), only(RAFTKV_OPT_LEASE, lease), nullptr), OK);
    gives(raftkv_get(kv, TEXT("leased"), nullptr, &item), OK);
    is_u64(raftkv_item_lease(item), lease, "the key has the lease");
    raftkv_item_free(item);
    gives(raftkv_lease_renew(kv, lease), OK);
    gives(raftkv_lease_revoke(kv, lease), OK);
    gives(raftkv_get(kv, TEXT("leased"), nullptr, &item), NOT_FOUND);
    gives(raftkv_lease_renew(kv, lease), LEASE_UNKNOWN);
}

/* Returns the last byte of each key that is left, and frees the iterator. */
static const char *rest_of(raftkv_iter *iter)
{
    static char text[32];
    const raftkv_item *item;
    size_t count = 0, len;
    int status;
    while ((status = raftkv_iter_next(iter, &item)) == RAFTKV_OK && count < sizeof(text) - 1) {
        const char *key = raftkv_item_key(item, &len);
        text[count++] = key[len - 1];
    }
    text[count] = '\0';
    raftkv_iter_free(iter);
    return status == RAFTKV_END ? text : raftkv_strerror(status);
}

static void test_scans(raftkv *kv)
{
    char key[16], value[32];
    const raftkv_item *item;
    raftkv_iter *iter;
    uint64_t last = 0;
    for (int i = 1; i <= 5; i++) {
        snprintf(key, sizeof(key), "s/%d", i);
        snprintf(value, sizeof(value), "{\"n\":%d}", 60 - 10 * i);
        must(raftkv_put(kv, TEXT(key), TEXT(value), nullptr, &last) == RAFTKV_OK);
    }
    raftkv_options *o = only(RAFTKV_OPT_PAGE_SIZE, 2);
    gives(raftkv_scan(kv, TEXT("s/"), o, &iter), OK);
    ok(raftkv_iter_version(iter) >= last, "a page has a version");
    gives(raftkv_delete(kv, TEXT("s/5"), nullptr, nullptr), OK);
    is_str(rest_of(iter), "12345", "all pages show one moment");

    o = only(RAFTKV_OPT_PAGE_SIZE, 2);
    raftkv_options_set(o, RAFTKV_OPT_SNAPSHOT, 0);
    gives(raftkv_scan(kv, TEXT("s/"), o, &iter), OK);
    gives(raftkv_put(kv, TEXT("s/6"), TEXT("x"), nullptr, nullptr), OK);
    is_str(rest_of(iter), "12346", "without a snapshot, each page shows the present");
    gives(raftkv_delete(kv, TEXT("s/6"), nullptr, nullptr), OK);

    gives(raftkv_scan(kv, TEXT("s/"), only(RAFTKV_OPT_PAGE_SIZE, 1), &iter), OK);
    usleep(510 * 1000); /* the time after which a caller counts as slow */
    gives(raftkv_iter_next(iter, &item), OK);
    raftkv_interrupt(kv);
    is_str(rest_of(iter), "234", "a slow caller has all pages, and needs no further request");
    gives(raftkv_scan(kv, TEXT("s/"), nullptr, &iter), INTERRUPTED);

    o = only(RAFTKV_OPT_PAGE_SIZE, 1);
    raftkv_options_set(o, RAFTKV_OPT_REVERSE, 1);
    raftkv_options_set(o, RAFTKV_OPT_KEYS_ONLY, 1);
    raftkv_options_set(o, RAFTKV_OPT_LIMIT, 2);
    raftkv_options_set_bytes(o, RAFTKV_OPT_END, TEXT("s/4"));
    gives(raftkv_scan(kv, TEXT("s/"), o, &iter), OK);
    gives(raftkv_iter_next(iter, &item), OK);
    is_str(value_of(item), "(none)", "keys only");
    raftkv_interrupt(kv);
    gives(raftkv_iter_next(iter, &item), INTERRUPTED);
    is_str(rest_of(iter), "2", "a scan continues after a failure, up to its limit");

    o = only(RAFTKV_OPT_PAGE_SIZE, 2);
    raftkv_options_set_bytes(o, RAFTKV_OPT_GT, TEXT("20"));
    raftkv_options_set_bytes(o, RAFTKV_OPT_LTE, TEXT("5e1"));
    gives(raftkv_lookup(kv, "by-n", o, &iter), OK);
    gives(raftkv_delete(kv, TEXT("s/1"), nullptr, nullptr), OK);
    is_str(rest_of(iter), "321", "a lookup is ordered by its field, and shows one moment");
    gives(raftkv_put(kv, TEXT("s/1"), TEXT("{\"n\":50}"), nullptr, nullptr), OK);
    o = only(RAFTKV_OPT_REVERSE, 0);
    raftkv_options_set_bytes(o, RAFTKV_OPT_EQ, TEXT("40"));
    gives(raftkv_lookup(kv, "by-n", o, &iter), OK);
    is_str(rest_of(iter), "2", "a lookup of one value");
    gives(raftkv_lookup(kv, "absent", nullptr, &iter), NOT_FOUND);
}

static void test_transactions(raftkv *kv)
{
    raftkv_txn *txn = raftkv_txn_new();
    raftkv_result *result;
    const raftkv_item *item;
    raftkv_txn_if_version(txn, TEXT("t/\xff"), 0);
    raftkv_txn_put(txn, TEXT("t/\xff"), TEXT("\"\\\n"), only(RAFTKV_OPT_TTL_MS, 600000));
    raftkv_txn_add(txn, TEXT("t/n"), -7);
    raftkv_txn_delete(txn, TEXT("t/absent"));
    raftkv_txn_if_present(txn, TEXT("n"));
    raftkv_txn_if_value(txn, TEXT(".."), nullptr, 0);
    gives(raftkv_txn_commit(kv, txn, nullptr, &result), OK);
    gives(raftkv_result_item(result, 0, &item), OK);
    ok(raftkv_result_succeeded(result) && raftkv_item_lease(item) > 0 &&
           raftkv_item_version(item) == raftkv_result_version(result),
       "the put has a lease and a version");
    gives(raftkv_result_item(result, 1, &item), OK);
    is_str(value_of(item), "-7", "the sum");
    gives(raftkv_result_item(result, 2, &item), NOT_FOUND);
    gives(raftkv_result_item(result, 3, &item), INVALID);
    raftkv_result_free(result);

    gives(raftkv_txn_commit(kv, txn, nullptr, nullptr), CONDITION_FAILED);
    raftkv_txn_else(txn);
    raftkv_txn_get(txn, TEXT("t/\xff"));
    gives(raftkv_txn_commit(kv, txn, nullptr, &result), OK);
    gives(raftkv_result_item(result, 0, &item), OK);
    ok(!raftkv_result_succeeded(result), "the else branch ran");
    is_str(value_of(item), "\"\\\n", "and read the value");
    raftkv_result_free(result);
    gives(raftkv_txn_put(txn, TEXT("t/x"), TEXT("v"), only(RAFTKV_OPT_IF_VERSION, 0)), INVALID);
    gives(raftkv_txn_commit(kv, txn, nullptr, nullptr), INVALID);
    has_str(raftkv_message(kv), "RAFTKV_OPT_IF_VERSION", "the commit reports what failed before");
    raftkv_txn_free(txn);

    txn = raftkv_txn_new();
    raftkv_txn_get(txn, TEXT("t/n"));
    gives(raftkv_txn_commit(kv, txn, nullptr, nullptr), OK);
    raftkv_options *fenced = only(RAFTKV_OPT_REVERSE, 0);
    raftkv_options_fence(fenced, TEXT("t/n"), 0);
    gives(raftkv_txn_commit(kv, txn, fenced, nullptr), INVALID); /* a read would ignore the fence */
    raftkv_txn_delete(txn, TEXT("t/n"));
    gives(raftkv_txn_commit(kv, txn, fenced, nullptr), FENCED);
    raftkv_txn_free(txn);
}

void test_data(void)
{
    raftkv *kv = connected();
    test_bytes(kv);
    test_keys(kv);
    test_leases(kv);
    test_scans(kv);
    test_transactions(kv);
    raftkv_free(kv);
}
