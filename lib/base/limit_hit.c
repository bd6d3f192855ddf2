/* The table of the refusals that a setting causes, and their counts; see limit_hit.h. */
#include "lib/base/limit_hit.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"

enum { LOG_INTERVAL_US = 60000000, PRESENT_S = 10, REMEMBERED_S = 3600 };

struct setting {
    const char *node, *etcd; /* the setting's names in raftkv-node and in raftkv-etcd, or NULL */
};

#define OPEN_FILES "the limit on open files (ulimit -Hn, or LimitNOFILE)"

static const struct setting memory = {"--memory-limit", "RAFTKV_MEMORY_LIMIT"};
static const struct setting connections = {"--max-connections", "its fixed limit on connections"};
static const struct setting descriptors = {OPEN_FILES, OPEN_FILES};
static const struct setting value_size = {"--max-value-size", "--max-request-bytes"};
static const struct setting request_size = {nullptr, "--max-request-bytes"};
static const struct setting txn_ops = {nullptr, "--max-txn-ops"};
static const struct setting quota = {nullptr, "--quota-backend-bytes"};
static const struct setting hosts = {"--allowed-hosts", "--host-whitelist"};

static const struct kind {
    const char *name, *what;
    const struct setting *setting;
    bool capacity; /* the node is full, so that it refuses clients whose requests are in order */
} kinds[LIMIT_HITS] = {
    [HIT_WATCH_MEMORY] = {"watch_memory", "watches", &memory, true},
    [HIT_REQUEST_MEMORY] = {"request_memory", "requests", &memory, true},
    [HIT_CONNECTION_MEMORY] = {"connection_memory", "connections", &memory, true},
    [HIT_TXN_MEMORY] = {"txn_memory", "long transactions", &memory, false},
    [HIT_CONNECTIONS] = {"connections", "connections", &connections, true},
    [HIT_DESCRIPTORS] = {"descriptors", "connections", &descriptors, true},
    [HIT_LASTING_CALLS] = {"lasting_calls", "watches or other lasting calls", &connections, true},
    [HIT_VALUE_SIZE] = {"value_size", "large values", &value_size, false},
    [HIT_REQUEST_SIZE] = {"request_size", "large requests", &request_size, false},
    [HIT_TXN_OPS] = {"txn_ops", "transactions with many operations", &txn_ops, false},
    [HIT_QUOTA] = {"quota", "writes", &quota, false},
    [HIT_HOST] = {"host", "requests for another host name", &hosts, false},
};

static struct tally {
    const char *setting;
    _Atomic uint64_t count, last_us, log_after_us;
} tallies[LIMIT_HITS];

void limit_hit_setup(bool replaces_etcd, bool few_descriptors)
{
    for (enum limit_hit hit = 0; hit < LIMIT_HITS; hit++) {
        const struct setting *s = kinds[hit].setting;
        if (s == &connections && few_descriptors)
            s = &descriptors;
        tallies[hit].setting = replaces_etcd ? s->etcd : s->node;
    }
}

void limit_hit(enum limit_hit hit)
{
    struct tally *t = &tallies[hit];
    if (!t->setting)
        return;
    const uint64_t now_us = clock_now_us();
    t->last_us = now_us;
    const uint64_t count = ++t->count;
    uint64_t after_us = t->log_after_us;
    if (now_us >= after_us &&
        atomic_compare_exchange_strong(&t->log_after_us, &after_us, now_us + LOG_INTERVAL_US))
        log_warn("limit reached", "limit=%s total=%" PRIu64 " what=\"refusing %s because of %s\"",
                 kinds[hit].name, count, kinds[hit].what, t->setting);
}

const char *limit_hit_name(enum limit_hit hit)
{
    return kinds[hit].name;
}

const char *limit_hit_setting(enum limit_hit hit)
{
    return tallies[hit].setting;
}

uint64_t limit_hit_count(enum limit_hit hit)
{
    return tallies[hit].count;
}

int limit_hit_describe(enum limit_hit hit, char text[LIMIT_HIT_TEXT_BYTES])
{
    const struct tally *t = &tallies[hit];
    const uint64_t count = t->count, last_us = t->last_us;
    const uint64_t age_s = (clock_now_us() - last_us) / 1000000;
    if (count == 0 || age_s >= REMEMBERED_S)
        return CAUSE_NONE;
    snprintf(text, LIMIT_HIT_TEXT_BYTES,
             "has refused %s because of %s: %" PRIu64 " since its start, the last %" PRIu64
             " s ago",
             kinds[hit].what, t->setting, count, age_s);
    return kinds[hit].capacity && age_s < PRESENT_S ? CAUSE_AT_LIMIT : CAUSE_LIMIT_MET;
}
