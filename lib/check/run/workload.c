/* The workloads; see workload.h. */
#include "lib/check/run/workload.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/json_writer.h"
#include "lib/base/opt.h"
#include "lib/check/run/versioned.h"

enum {
    LIST_ELEMENTS = 50, /* approximate appends per key, after which new keys are used */
    ACCOUNTS = 5,
    ACCOUNT_START = 20,
    VALUE_TEXT_BYTES = 64,
    SHEETS = 5, /* keys in a bundle */
    BUNDLE_TEXT_BYTES = 4096,
};

static uint32_t draw_group(struct worker *w)
{
    return (uint32_t)prng_below(&w->prng, w->load->keys);
}

/* Returns a value that is unique within the run. */
static struct slice new_value(struct worker *w, char out[VALUE_TEXT_BYTES])
{
    snprintf(out, VALUE_TEXT_BYTES, "%" PRIu32 ".%" PRIu64, w->number, ++w->values);
    return slice_str(out);
}

/* ---- register: put, get, compare-and-set, delete ---- */

static void register_step(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES], value_text[VALUE_TEXT_BYTES];
    uint32_t group = draw_group(w), what = (uint32_t)prng_below(&w->prng, 100);
    struct slice key = worker_key(w, group, key_text), value = new_value(w, value_text);
    if (what < 40)
        worker_get(w, key);
    else if (what < 70)
        worker_put(w, key, value);
    else if (what >= 95)
        worker_delete(w, key);
    else if (worker_get(w, key) == RECORD_OK)
        worker_cas(w, key, value);
}

/* ---- append: each element appears in its list once ---- */

static uint32_t first_list(struct load *l)
{
    return set_check_count(&l->tally) / (l->keys * LIST_ELEMENTS) * l->keys;
}

static void append_step(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES], value_text[VALUE_TEXT_BYTES];
    uint32_t group = first_list(w->load) + draw_group(w);
    struct slice key = worker_key(w, group, key_text);
    if (prng_chance(&w->prng, 1, 4)) {
        worker_get(w, key);
        return;
    }
    uint32_t number = set_check_new(&w->load->tally, group);
    snprintf(value_text, sizeof(value_text), "%" PRIu32 ",", number);
    set_check_told(&w->load->tally, number, worker_append(w, key, slice_str(value_text)));
}

static bool append_finish(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES];
    struct set_check *t = &w->load->tally;
    uint32_t groups = 0;
    for (uint32_t i = 0; i < t->count; i++)
        groups = t->elements[i].group >= groups ? t->elements[i].group + 1 : groups;
    for (uint32_t i = 0; i < t->count; i++)
        t->elements[i].seen = 0;
    for (uint32_t group = 0; group < groups; group++) {
        if (worker_get(w, worker_key(w, group, key_text)) != RECORD_OK)
            return false;
        if (w->present)
            set_check_seen_list(t, group, slice_of(w->value.data, w->value.len));
    }
    return true;
}

/* ---- set: each element is a key ---- */

static struct slice element_key(const struct worker *w, uint32_t number,
                                char out[WORKLOAD_KEY_BYTES])
{
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%09" PRIu32, w->load->prefix, number);
    return slice_str(out);
}

static void set_step(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES], value_text[VALUE_TEXT_BYTES];
    struct set_check *t = &w->load->tally;
    uint32_t count = set_check_count(t);
    if (count > 0 && prng_chance(&w->prng, 1, 4)) {
        uint32_t recent = count < w->load->keys ? count : w->load->keys;
        uint32_t number = count - 1 - (uint32_t)prng_below(&w->prng, recent);
        worker_get(w, element_key(w, number, key_text));
        return;
    }
    uint32_t number = set_check_new(t, 0);
    snprintf(value_text, sizeof(value_text), "%" PRIu32, number);
    set_check_told(t, number,
                   worker_put(w, element_key(w, number, key_text), slice_str(value_text)));
}

static void element_seen(struct worker *w, const struct api_item *item)
{
    char text[VALUE_TEXT_BYTES], key_text[WORKLOAD_KEY_BYTES];
    uint64_t number = UINT32_MAX;
    if (item->value.len < sizeof(text)) {
        memcpy(text, item->value.data, item->value.len);
        text[item->value.len] = '\0';
        if (opt_parse_uint(text, &number) != 0 || number > UINT32_MAX)
            number = UINT32_MAX;
    }
    struct slice key = element_key(w, (uint32_t)number, key_text);
    if (slice_compare(key, slice_of(item->key.data, item->key.len)) != 0)
        load_violated(w->load, "key %.*s holds the value of another key", (int)item->key.len,
                      (const char *)item->key.data);
    set_check_seen(&w->load->tally, 0, (uint32_t)number);
}

static bool set_finish(struct worker *w)
{
    struct set_check *t = &w->load->tally;
    for (uint32_t i = 0; i < t->count; i++)
        t->elements[i].seen = 0;
    return worker_scan_all(w, slice_str(w->load->prefix), element_seen);
}

/* ---- bank: transfers do not change a bank's total ---- */

/* Parses balances such as "20,20,20,20,20". Returns false if the text is malformed or the total
 * has changed. */
static bool parse_bank(struct slice text, uint32_t accounts[ACCOUNTS])
{
    uint32_t total = 0, count = 0;
    bool digits = false;
    accounts[0] = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t ch = text.data[i];
        if (ch >= '0' && ch <= '9' && accounts[count] < 1000) {
            accounts[count] = accounts[count] * 10 + (uint32_t)(ch - '0');
            digits = true;
        } else if (ch == ',' && digits && count + 1 < ACCOUNTS) {
            accounts[++count] = 0;
            digits = false;
        } else {
            return false;
        }
    }
    for (uint32_t i = 0; i <= count; i++)
        total += accounts[i];
    return digits && count + 1 == ACCOUNTS && total == ACCOUNTS * ACCOUNT_START;
}

static struct slice print_bank(const uint32_t accounts[ACCOUNTS], char out[VALUE_TEXT_BYTES])
{
    size_t len = 0;
    for (int i = 0; i < ACCOUNTS; i++)
        len += (size_t)snprintf(out + len, VALUE_TEXT_BYTES - len, "%s%" PRIu32, i ? "," : "",
                                accounts[i]);
    return slice_str(out);
}

static void check_bank(struct worker *w, struct slice key, struct slice value,
                       uint32_t accounts[ACCOUNTS])
{
    if (!parse_bank(value, accounts))
        load_violated(w->load, "%.*s holds \"%.*s\": the total is not %d", (int)key.len,
                      (const char *)key.data, (int)(value.len < 100 ? value.len : 100),
                      (const char *)value.data, ACCOUNTS * ACCOUNT_START);
}

static bool bank_prepare(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES], value_text[VALUE_TEXT_BYTES];
    uint32_t accounts[ACCOUNTS];
    for (int i = 0; i < ACCOUNTS; i++)
        accounts[i] = ACCOUNT_START;
    struct slice start = print_bank(accounts, value_text);
    for (uint32_t group = 0; group < w->load->keys; group++) {
        struct slice key = worker_key(w, group, key_text);
        if (worker_get(w, key) != RECORD_OK)
            return false;
        if (!w->present && worker_cas(w, key, start) != RECORD_OK)
            return false;
    }
    return true;
}

static void transfer(struct worker *w, struct slice key)
{
    char text[VALUE_TEXT_BYTES];
    uint32_t accounts[ACCOUNTS];
    if (worker_get(w, key) != RECORD_OK)
        return;
    struct slice value = slice_of(w->value.data, w->value.len);
    check_bank(w, key, value, accounts);
    if (!parse_bank(value, accounts))
        return;
    uint32_t from = (uint32_t)prng_below(&w->prng, ACCOUNTS);
    uint32_t to = (from + 1 + (uint32_t)prng_below(&w->prng, ACCOUNTS - 1)) % ACCOUNTS;
    uint32_t amount = (uint32_t)prng_below(&w->prng, accounts[from] + 1);
    accounts[from] -= amount;
    accounts[to] += amount;
    worker_cas(w, key, print_bank(accounts, text));
}

static bool scan_banks(struct worker *w)
{
    struct api_page page;
    uint32_t accounts[ACCOUNTS];
    bool good = worker_scan(w, slice_str(w->load->prefix), &page) == RECORD_OK;
    for (size_t i = 0; good && i < page.count; i++)
        check_bank(w, slice_of(page.items[i].key.data, page.items[i].key.len),
                   slice_of(page.items[i].value.data, page.items[i].value.len), accounts);
    if (good && page.count != w->load->keys)
        load_violated(w->load, "a scan returned %zu banks instead of %" PRIu32, page.count,
                      w->load->keys);
    api_page_release(&page);
    return good;
}

static void bank_step(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES];
    if (prng_chance(&w->prng, 1, 5))
        scan_banks(w);
    else
        transfer(w, worker_key(w, draw_group(w), key_text));
}

/* ---- batch: bundles of keys that are always written together ---- */

/* Returns the prefix of a bundle's keys, which no other key has. */
static struct slice bundle_prefix(const struct worker *w, uint32_t group,
                                  char out[WORKLOAD_KEY_BYTES])
{
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%05" PRIu32 ".", w->load->prefix, group);
    return slice_str(out);
}

/* Sets all keys of the bundle to `value`, or deletes them if `value` is NULL. */
static void write_bundle(struct worker *w, uint32_t group, const char *value)
{
    char prefix[WORKLOAD_KEY_BYTES];
    struct buf ops;
    bundle_prefix(w, group, prefix);
    buf_init(&ops, BUNDLE_TEXT_BYTES);
    struct json_writer *json = JSON_TO(&ops);
    json_write(json, JSON_OPEN_ARRAY);
    for (int i = 0; i < SHEETS; i++)
        json_write_object(json, "op", value ? "put" : "delete", "key",
                          JSON_FORMAT("%s%d", prefix, i), "value", JSON_IF(value, value));
    /* In etcd, deletes that find no key get no revision. This key is not part of the bundle. */
    if (!value && load_speaks_etcd(w->load))
        json_write_object(json, "op", "put", "key", slice_of(prefix, strlen(prefix) - 1), "value",
                          "deleted");
    ASSERT(json_end(json) == 0);
    worker_batch(w, slice_of(ops.data, ops.len));
    buf_release(&ops);
}

static bool same_sheet(const struct api_item *a, const struct api_item *b)
{
    return a->version == b->version && slice_compare(slice_of(a->value.data, a->value.len),
                                                     slice_of(b->value.data, b->value.len)) == 0;
}

/* Checks that batches are atomic: a scan must return either no key of the bundle, or all of them
 * with the same version and value. */
static bool scan_bundle(struct worker *w, uint32_t group)
{
    char prefix[WORKLOAD_KEY_BYTES];
    struct api_page page;
    bool good = worker_scan(w, bundle_prefix(w, group, prefix), &page) == RECORD_OK;
    bool whole = page.count == 0 || page.count == SHEETS;
    for (size_t i = 1; whole && i < page.count; i++)
        whole = same_sheet(&page.items[0], &page.items[i]);
    if (good && !whole)
        load_violated(
            w->load,
            "a scan of %s saw a partly applied batch: %zu keys, the first with version %" PRIu64,
            prefix, page.count, page.items[0].version);
    api_page_release(&page);
    return good;
}

static void batch_step(struct worker *w)
{
    char value[VALUE_TEXT_BYTES];
    uint32_t group = draw_group(w), what = (uint32_t)prng_below(&w->prng, 100);
    new_value(w, value);
    if (what < 45)
        write_bundle(w, group, value);
    else if (what < 55)
        write_bundle(w, group, nullptr);
    else
        scan_bundle(w, group);
}

static bool batch_finish(struct worker *w)
{
    for (uint32_t group = 0; group < w->load->keys; group++)
        if (!scan_bundle(w, group))
            return false;
    return true;
}

/* ---- scan: scans of keys that are being written and deleted ---- */

static void scan_step(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES], value_text[VALUE_TEXT_BYTES];
    uint32_t group = draw_group(w), what = (uint32_t)prng_below(&w->prng, 100);
    struct slice key = worker_key(w, group, key_text);
    struct api_page page;
    if (what < 40) {
        worker_put(w, key, new_value(w, value_text));
    } else if (what < 55) {
        worker_delete(w, key);
    } else if (what < 70) {
        worker_get(w, key);
    } else {
        worker_scan(w, slice_str(w->load->prefix), &page);
        api_page_release(&page);
    }
}

static bool scan_finish(struct worker *w)
{
    struct api_page page;
    bool good = worker_scan(w, slice_str(w->load->prefix), &page) == RECORD_OK;
    api_page_release(&page);
    return good;
}

static bool register_finish(struct worker *w)
{
    char key_text[WORKLOAD_KEY_BYTES];
    for (uint32_t group = 0; group < w->load->keys; group++)
        if (worker_get(w, worker_key(w, group, key_text)) != RECORD_OK)
            return false;
    return true;
}

/* ---- borders between shards ---- */

static void any_group(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES])
{
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%05" PRIu64, l->prefix, prng_below(prng, l->keys));
}

/* The keys of these two ascend, so a border is among the present ones or just ahead of them. */
static void any_list(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES])
{
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%05" PRIu64, l->prefix,
             first_list(l) + prng_below(prng, UINT64_C(2) * l->keys));
}

static void any_element(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES])
{
    uint64_t count = set_check_count(&l->tally);
    snprintf(out, WORKLOAD_KEY_BYTES, "%s%09" PRIu64, l->prefix,
             prng_chance(prng, 1, 2) ? prng_below(prng, count + 1)
                                     : count + prng_below(prng, l->keys));
}

/* A border within a bundle makes the store refuse its batches. */
static void any_sheet(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES])
{
    uint64_t sheet = prng_chance(prng, 1, 4) ? prng_below(prng, SHEETS) : 0;
    any_group(l, prng, out);
    if (sheet > 0)
        snprintf(out + strlen(out), WORKLOAD_KEY_BYTES - strlen(out), ".%" PRIu64, sheet);
}

/* Versioned records need one sequence of versions, so all keys move together. So does the first range,
 * which has the leases that are granted without a key. */
static void beyond_all_keys(struct load *l, struct prng *prng, char out[WORKLOAD_KEY_BYTES])
{
    out[0] = '\0';
    if (prng_chance(prng, 1, 3))
        snprintf(out, WORKLOAD_KEY_BYTES, "d%" PRIu64, prng_below(prng, l->keys));
}

/* ---- the table ---- */

static const struct workload workloads[] = {
    {"register", "put, get, compare-and-set, delete", 10, nullptr, register_step, register_finish,
     0, false, any_group},
    {"append", "append to lists; no element is lost or duplicated", 8, nullptr, append_step,
     append_finish, 0, false, any_list},
    {"set", "add keys; no key is lost", 100, nullptr, set_step, set_finish, 0, false, any_element},
    {"bank", "transfers by conditional writes; totals never change", 5, bank_prepare, bank_step,
     scan_banks, 0, true, any_group},
    {"scan", "put, delete, get, and scans of all keys", 20, nullptr, scan_step, scan_finish, 0,
     true, any_group},
    {"batch", "groups of keys that are written and read atomically", 5, nullptr, batch_step,
     batch_finish, 0, true, any_sheet},
    {"txn", "transactions with conditions, additions and fences", 8, versioned_prepare,
     txn_load_step, versioned_finish, 1, false, beyond_all_keys},
    {"watch", "writes and expiries, followed by several watchers", 10, versioned_prepare,
     watch_load_step, versioned_finish, 5, false, beyond_all_keys},
    {"lock", "locks, leases, and writes behind their fences", 4, versioned_prepare, lock_load_step,
     versioned_finish, 2, false, beyond_all_keys},
};

/* These replace the workloads of the same names in etcd's API. */
static const struct workload etcd_workloads[] = {
    {"txn", "transactions with comparisons", 8, etcd_load_prepare, etcd_load_txn_step,
     etcd_load_finish, 1, false, nullptr},
    {"watch", "writes and expiries, followed by several watchers", 10, etcd_load_prepare,
     etcd_load_watch_step, etcd_load_finish, 5, false, nullptr},
    {"lock", "keys with leases as locks, and writes on their condition", 4, etcd_load_prepare,
     etcd_load_lock_step, etcd_load_finish, 2, false, nullptr},
};

const struct workload *workload_at(unsigned i)
{
    return i < sizeof(workloads) / sizeof(workloads[0]) ? &workloads[i] : nullptr;
}

const struct workload *workload_find(const char *name, enum client_protocol protocol)
{
    for (size_t i = 0; i < sizeof(etcd_workloads) / sizeof(etcd_workloads[0]); i++)
        if (protocol == CLIENT_ETCD && strcmp(etcd_workloads[i].name, name) == 0)
            return &etcd_workloads[i];
    for (unsigned i = 0; workload_at(i); i++) {
        const struct workload *w = workload_at(i);
        if (strcmp(w->name, name) == 0)
            return protocol == CLIENT_GRPC && (w->watchers > 0 || w->step == batch_step) ? nullptr
                                                                                         : w;
    }
    return nullptr;
}
