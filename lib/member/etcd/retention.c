/* What bounds the data as etcd does: the alarm of --quota-backend-bytes, and automatic compaction. */
#include "lib/base/log.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/txn/txn.h"
#include "lib/member/etcd/dropin_internal.h"

enum {
    QUOTA_CLEAR_PERCENT = 80,
    QUOTA_COUNT_US = 1000000,
    QUOTA_TRIM_US = 60000000, /* the longest that the alarm waits for a compaction to take effect */
    RETENTION_REVISIONS_US = 300000000, /* between two compactions by the number of revisions */
    STEP_BYTES = 256,
};

static bool propose_step(struct dropin *d, enum txn_kind kind, uint64_t number)
{
    struct replica_answer refusal;
    struct buf steps;
    buf_init(&steps, STEP_BYTES);
    txn_step_append(&steps, &(struct txn_step){.part = TXN_THEN, .kind = kind, .number = number});
    struct command command = {
        .op = COMMAND_TXN, .who.user = AUTH_MEMBER, .steps = slice_of(steps.data, steps.len)};
    bool proposed = dropin_propose(d, &command, &refusal);
    buf_release(&steps);
    return proposed;
}

/* ---- the quota ---- */

/* Every member knows its data size, so that a new leader can decide at once. The size falls when the events of a
 * compaction leave kv.db, which takes a flush. */
static struct kv_data_size follow_data_size(struct dropin *d, uint64_t now_us)
{
    struct retention *r = &d->retention;
    struct member *me = d->member;
    const struct state_header *h = replica_header(me->replica);
    struct machine_stats m;
    machine_stats(me->machine, &m);
    if (!m.data.known && now_us >= r->count_due_us) {
        r->count_due_us = now_us + QUOTA_COUNT_US;
        machine_count_data(me->machine);
    }
    if ((h->over_quota || m.data.bytes > d->options->quota_bytes) && h->floor != r->flushed_floor) {
        r->flushed_floor = h->floor;
        machine_flush_soon(me->machine, replica_applied_index(me->replica));
    }
    return m.data;
}

/* A compaction has lowered etcd's size when it returns, so an operator disarms the alarm right after it. Later
 * compactions are not awaited, because frequent ones would suspend the quota. */
static bool awaits_compaction(struct dropin *d, struct kv_data_size size, uint64_t now_us)
{
    struct retention *r = &d->retention;
    if (r->awaited_until_us == 0) {
        replica_complete_compaction(d->member->replica);
        r->awaited = replica_compaction_floor(d->member->replica);
        r->awaited_until_us = now_us + QUOTA_TRIM_US;
    }
    return size.trimmed < r->awaited && now_us < r->awaited_until_us;
}

static void keep_quota(struct dropin *d, uint64_t now_us)
{
    const uint64_t quota = d->options->quota_bytes;
    const struct kv_data_size size =
        quota > 0 ? follow_data_size(d, now_us) : (struct kv_data_size){.known = true};
    const uint64_t used = size.bytes;
    bool raised = replica_header(d->member->replica)->over_quota;
    bool over = used > (raised ? quota / 100 * QUOTA_CLEAR_PERCENT : quota);
    bool decides = size.known && dropin_may_decide(d);
    if (raised || !over || !decides)
        d->retention.awaited_until_us = 0;
    else if (awaits_compaction(d, size, now_us))
        return;
    if (!decides || over == raised || !propose_step(d, TXN_ALARM, over))
        return;
    log_write(over ? LOG_WARN : LOG_INFO, "quota", "used=%llu quota=%llu what=\"%s\"",
              (unsigned long long)used, (unsigned long long)quota,
              over ? "the alarm NOSPACE refuses writes that add data; delete keys and compact"
                   : "the alarm NOSPACE has ended");
}

/* ---- compaction ---- */

/* Every member takes samples, so that a new leader knows the age of versions. */
static bool take_sample(struct dropin *d, uint64_t interval_us, uint64_t now_us)
{
    struct retention *r = &d->retention;
    const struct replica *replica = d->member->replica;
    if (r->count > 0 && now_us - r->samples[(r->count - 1) % RETENTION_SAMPLES].at_us < interval_us)
        return false;
    size_t i = r->count++ % RETENTION_SAMPLES;
    r->samples[i].at_us = now_us;
    r->samples[i].history_bytes = replica_header(replica)->history_bytes;
    r->samples[i].version = replica_applied_version(replica);
    return true;
}

/* Proposes a compaction up to `version`, unless no key has changed since the last compaction. */
static void compact(struct dropin *d, kv_version version, uint64_t history_bytes)
{
    if (history_bytes != d->retention.compacted_bytes && dropin_may_decide(d) &&
        version > replica_header(d->member->replica)->compacted &&
        propose_step(d, TXN_COMPACT, version))
        d->retention.compacted_bytes = history_bytes;
}

static void compact_by_time(struct dropin *d, uint64_t retain_us, uint64_t now_us)
{
    const struct retention *r = &d->retention;
    take_sample(d, retain_us / (RETENTION_SAMPLES - 1) + 1, now_us);
    for (uint64_t age = 1; age <= r->count && age <= RETENTION_SAMPLES; age++) {
        size_t i = (r->count - age) % RETENTION_SAMPLES;
        if (now_us - r->samples[i].at_us >= retain_us) {
            compact(d, r->samples[i].version, r->samples[i].history_bytes);
            return;
        }
    }
}

static void compact_by_count(struct dropin *d, uint64_t revisions, uint64_t now_us)
{
    const struct retention *r = &d->retention;
    if (!take_sample(d, RETENTION_REVISIONS_US, now_us) || r->count == 1)
        return;
    size_t i = (r->count - 1) % RETENTION_SAMPLES;
    if (r->samples[i].version > revisions)
        compact(d, r->samples[i].version - revisions, r->samples[i].history_bytes);
}

void retention_iterate(struct dropin *d, uint64_t now_us)
{
    keep_quota(d, now_us);
    if (d->options->retain_ms > 0)
        compact_by_time(d, d->options->retain_ms * 1000, now_us);
    else if (d->options->retain_revisions > 0)
        compact_by_count(d, d->options->retain_revisions, now_us);
}
