/* Followers and registrations. */
#include <stdio.h>
#include <unistd.h>

#include "tests/library/library.h"

enum { TTL_MS = 1000, LONG_TTL_MS = 600000, POLL_MS = 10, MODEL_KEYS = 16, MODEL_WRITES = 200 };

static uint64_t put(raftkv *kv, const char *key, const char *value)
{
    uint64_t version;
    must(raftkv_put(kv, TEXT(key), TEXT(value), nullptr, &version) == RAFTKV_OK);
    return version;
}

static void expect_change(const raftkv_follow *f, size_t position, const char *from, const char *to)
{
    const raftkv_item *before, *after;
    gives(raftkv_follow_change(f, position, &before, &after), OK);
    is_str(value_of(before), from, "the value before");
    is_str(value_of(after), to, "the value after");
}

static void test_follower(raftkv *kv)
{
    raftkv *opener = raftkv_copy(kv);
    raftkv_txn *txn = raftkv_txn_new();
    raftkv_follow *f;
    gives(raftkv_follow_open(kv, nullptr, 1, nullptr, &f), INVALID);
    gives(raftkv_follow_open(kv, TEXT("f/"), only(RAFTKV_OPT_FROM, 1), &f), INVALID);
    gives(raftkv_follow_open(opener, TEXT("f/"), nullptr, &f), OK);
    raftkv_free(opener);
    ok(raftkv_follow_count(f) == 0 && !raftkv_follow_item(f, 0), "the first state may be empty");
    put(kv, "g", "outside");
    gives(raftkv_follow_next(f, 0), TIMED_OUT);
    const uint64_t version = put(kv, "f/b", "1");
    gives(raftkv_follow_next(f, RAFTKV_FOREVER), OK);
    ok(raftkv_follow_version(f) >= version, "the state has the version of the write");
    expect_change(f, 0, "(none)", "1");

    raftkv_txn_put(txn, TEXT("f/c"), TEXT("3"), nullptr);
    raftkv_txn_delete(txn, TEXT("f/b"));
    raftkv_txn_put(txn, TEXT("f/a"), TEXT("2"), nullptr);
    gives(raftkv_txn_commit(kv, txn, nullptr, nullptr), OK);
    gives(raftkv_follow_next(f, PATIENCE_MS), OK);
    expect_change(f, 0, "(none)", "2");
    expect_change(f, 1, "1", "(none)");
    expect_change(f, 2, "(none)", "3");
    gives(raftkv_follow_change(f, 3, nullptr, nullptr), END);
    is_str(value_of(raftkv_follow_item(f, 1)), "3", "the items are in the order of their keys");
    is_str(value_of(raftkv_follow_get(f, TEXT("f/a"))), "2", "a key is found");
    ok(!raftkv_follow_get(f, TEXT("f/b")), "a deleted key is not");

    raftkv_follow_interrupt(f);
    gives(raftkv_follow_next(f, RAFTKV_FOREVER), INTERRUPTED);
    gives(raftkv_follow_change(f, 0, nullptr, nullptr), END);
    is_i64((int64_t)raftkv_follow_count(f), 2, "a failure keeps the state");
    raftkv_follow_free(f);
    gives(raftkv_follow_open(kv, TEXT("f/"), only(RAFTKV_OPT_KEYS_ONLY, 1), &f), OK);
    ok(raftkv_follow_count(f) == 2 && !raftkv_item_value(raftkv_follow_item(f, 0), nullptr),
       "the values can be omitted");
    raftkv_follow_free(f);
    raftkv_txn_free(txn);
}

static bool equals_scan(raftkv *kv, const raftkv_follow *f)
{
    const raftkv_item *item;
    raftkv_iter *iter;
    size_t count = 0;
    bool equal = true;
    must(raftkv_scan(kv, TEXT("model/"), only(RAFTKV_OPT_AT, raftkv_follow_version(f)), &iter) ==
         RAFTKV_OK);
    while (raftkv_iter_next(iter, &item) == RAFTKV_OK) {
        const raftkv_item *own = raftkv_follow_item(f, count++);
        equal &= own && raftkv_item_version(own) == raftkv_item_version(item) &&
                 strcmp(raftkv_item_key(own, nullptr), raftkv_item_key(item, nullptr)) == 0;
    }
    raftkv_iter_free(iter);
    return equal && count == raftkv_follow_count(f);
}

/* A failed allocation makes the follower read all keys again, as a trimmed history does. */
void follow_model(raftkv *kv, bool starves)
{
    raftkv_follow *f;
    unsigned wrong = 0, failures = 0, mixed = 1;
    put(kv, "model/last", "");
    must(raftkv_follow_open(kv, TEXT("model/"), nullptr, &f) == RAFTKV_OK);
    for (int i = 1; i <= MODEL_WRITES; i++) {
        char key[16];
        mixed = (mixed * 75 + 74) % 65537;
        snprintf(key, sizeof(key), "model/%u", mixed % MODEL_KEYS);
        if (mixed % 3 == 0)
            must(raftkv_delete(kv, TEXT(key), nullptr, nullptr) == RAFTKV_OK);
        else
            put(kv, key, "v");
        if (i % 10 != 0)
            continue;
        const uint64_t last = put(kv, "model/last", "");
        for (bool first = true; raftkv_follow_version(f) < last; first = false) {
            allocations_left = starves && first ? i / 5 : 0;
            const int status = raftkv_follow_next(f, PATIENCE_MS);
            allocations_left = 0;
            must(status == RAFTKV_OK || (starves && status == RAFTKV_NO_RESOURCES));
            failures += status != RAFTKV_OK;
            wrong += !equals_scan(kv, f);
        }
    }
    ok(wrong == 0 && (failures > 0) == starves, "each state equals a scan at its version");
    raftkv_follow_free(f);
}

static bool has_value(raftkv *kv, const char *key, const char *value)
{
    raftkv_item *item;
    raftkv_get(kv, TEXT(key), nullptr, &item);
    const bool equal = strcmp(value_of(item), value) == 0;
    raftkv_item_free(item);
    return equal;
}

static bool check_becomes(raftkv_registration *r, int status)
{
    for (int ms = 0; ms < PATIENCE_MS; ms += POLL_MS) {
        if (raftkv_registration_check(r) == status)
            return true;
        usleep(POLL_MS * 1000);
    }
    return false;
}

/* Returns the lease of the key, once it has been written after that version. */
static uint64_t await_key(raftkv_follow *f, uint64_t version)
{
    while (raftkv_item_version(raftkv_follow_item(f, 0)) <= version)
        must(raftkv_follow_next(f, PATIENCE_MS) == RAFTKV_OK);
    return raftkv_item_lease(raftkv_follow_item(f, 0));
}

static void test_registration(raftkv *kv)
{
    raftkv_registration *r, *successor;
    raftkv_follow *f;
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("v"), 0, &r), INVALID);
    gives(raftkv_register(kv, TEXT(""), TEXT("v"), TTL_MS, &r), INVALID);
    put(kv, "r/a", "former");
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("ours"), TTL_MS, &r), CONDITION_FAILED);
    has_str(raftkv_message(kv), "is permanent", "a key without a lease is refused");
    ok(!r && has_value(kv, "r/a", "former"), "and left alone");
    gives(raftkv_delete(kv, TEXT("r/a"), nullptr, nullptr), OK);
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("ours"), TTL_MS, &r), OK);
    ok(has_value(kv, "r/a", "ours"), "the first write creates the key");
    must(raftkv_follow_open(kv, TEXT("r/"), nullptr, &f) == RAFTKV_OK);

    const uint64_t lease = await_key(f, 0);
    gives(raftkv_lease_revoke(kv, lease), OK);
    ok(await_key(f, raftkv_follow_version(f)) != lease, "a lost lease is replaced");
    put(kv, "r/a", "theirs");
    ok(check_becomes(r, RAFTKV_CONDITION_FAILED), "an overwritten key is noticed");
    has_str(raftkv_registration_message(r), "another writer", "and explained");
    ok(has_value(kv, "r/a", "theirs"), "and left alone");
    gives(raftkv_delete(kv, TEXT("r/a"), nullptr, nullptr), OK);
    ok(check_becomes(r, RAFTKV_OK) && has_value(kv, "r/a", "ours"), "a deleted key returns");

    raftkv_registration_free(r);
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("ours"), LONG_TTL_MS, &r), OK);
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("next"), LONG_TTL_MS, &successor),
          CONDITION_FAILED);
    has_str(raftkv_message(kv), "another value", "the key of another registration is refused");
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("ours"), TTL_MS, &successor), CONDITION_FAILED);
    gives(raftkv_register(kv, TEXT("r/a"), TEXT("ours"), LONG_TTL_MS, &successor), OK);
    gives(raftkv_registration_release(r), OK);
    gives(raftkv_registration_release(r), INVALID);
    ok(has_value(kv, "r/a", "ours"), "a release spares the key of a successor");
    raftkv_registration_free(r);
    raftkv_registration_free(successor);
    ok(has_value(kv, "r/a", "(none)"), "and deletes its own");
    raftkv_follow_free(f);
}

void test_services(void)
{
    raftkv *kv = connected();
    test_follower(kv);
    follow_model(kv, false);
    test_registration(kv);
    raftkv_free(kv);
}
