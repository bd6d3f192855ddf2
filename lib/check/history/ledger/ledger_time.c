/* The checks of a ledger that involve real time: the order of versions, and the life of leases. */
#include <inttypes.h>
#include <stdlib.h>

#include "lib/check/history/ledger/ledger_internal.h"

enum { NS_PER_MS = 1000000 };

/* ---- versions and times ---- */

static void mark_add(struct marks *m, uint64_t time, uint64_t version, uint32_t record)
{
    m->list = ledger_grow(m->list, m->count, &m->space, sizeof(*m->list));
    m->list[m->count++] = (struct mark){time, version, record};
}

static int mark_order(const void *a, const void *b)
{
    const struct mark *x = a, *y = b;
    return x->time != y->time ? (x->time > y->time) - (x->time < y->time)
                              : (x->record > y->record) - (x->record < y->record);
}

/* Keeps the marks that have a higher version than all earlier ones. */
static void marks_reduce(struct marks *m)
{
    uint32_t count = 0;
    if (m->count > 0)
        qsort(m->list, m->count, sizeof(*m->list), mark_order);
    for (uint32_t i = 0; i < m->count; i++)
        if (count == 0 || m->list[i].version > m->list[count - 1].version)
            m->list[count++] = m->list[i];
    m->count = count;
}

/* Returns the number of marks whose time, or version, is below `limit`. */
static uint32_t marks_below(const struct marks *m, bool by_time, uint64_t limit)
{
    uint32_t low = 0, high = m->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if ((by_time ? m->list[middle].time : m->list[middle].version) < limit)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct mark seen_before(const struct judge *j, uint64_t time)
{
    uint32_t n = marks_below(&j->seen, true, time);
    return n > 0 ? j->seen.list[n - 1] : (struct mark){0, 0, HISTORY_NO_ID};
}

struct mark first_seen(const struct judge *j, uint64_t version)
{
    uint32_t n = marks_below(&j->seen, false, version);
    return n < j->seen.count ? j->seen.list[n]
                             : (struct mark){LEDGER_NEVER, LEDGER_NEVER, HISTORY_NO_ID};
}

struct mark sent_after(const struct judge *j, uint64_t time)
{
    uint32_t n = marks_below(&j->unsent, true, ~time);
    if (n == 0)
        return (struct mark){LEDGER_NEVER, LEDGER_NEVER, HISTORY_NO_ID};
    const struct mark *m = &j->unsent.list[n - 1];
    return (struct mark){~m->time, ~m->version, m->record};
}

static bool has_own_version(const struct judge *j, const struct ledger_record *r)
{
    return r->outcome == HISTORY_OK && (r->kind == LEDGER_REVOKE || record_writes(j->l, r));
}

/* The highest version that the reply shows to be committed. `next` does not count, because a watch
 * may begin in the future. */
static uint64_t highest_version(const struct ledger *l, const struct ledger_record *r)
{
    uint64_t version = r->kind == LEDGER_EVENTS ? r->index : 0;
    if (r->outcome == HISTORY_OK && (record_is_txn(r) || r->kind == LEDGER_REVOKE))
        return r->version;
    if (r->kind != LEDGER_EVENTS && r->outcome != HISTORY_FAIL)
        return 0;
    for (uint32_t i = 0; i < r->parts[PART_REPLY].count; i++)
        if (item_at(l, r, PART_REPLY, i)->version > version)
            version = item_at(l, r, PART_REPLY, i)->version;
    return version;
}

void times_collect(struct judge *j)
{
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        uint64_t version = highest_version(j->l, r);
        if (version > 0 && r->received != LEDGER_NEVER)
            mark_add(&j->seen, r->received, version, i);
        if (has_own_version(j, r))
            mark_add(&j->unsent, ~r->sent, ~r->version, i);
    }
    marks_reduce(&j->seen);
    marks_reduce(&j->unsent);
}

void times_check(struct judge *j)
{
    for (uint32_t i = 0; i < j->l->count && judge_goes_on(j); i++) {
        const struct ledger_record *r = &j->l->records[i];
        struct mark seen = seen_before(j, r->sent);
        bool writes = has_own_version(j, r);
        if (writes && r->version <= seen.version)
            judge_violated(j, PROOF(seen.record, i),
                           "%s %" PRIu64 ", although version %" PRIu64
                           " had been seen before its request was sent",
                           r->kind == LEDGER_LOCK ? "fencing tokens must grow, but a lock got token"
                                                  : "versions must grow, but a write got version",
                           r->version, seen.version);
        else if (record_is_txn(r) && r->outcome == HISTORY_OK && r->version < seen.version)
            judge_violated(j, PROOF(seen.record, i),
                           "a read was stale: it saw the state at version %" PRIu64
                           ", although version %" PRIu64 " had been seen before it was sent",
                           r->version, seen.version);
    }
}

/* ---- leases ---- */

/* A clock that is fast by `drift_percent` shortens the TTL by the same factor. */
static void lease_add(struct judge *j, uint32_t record, uint64_t id, uint64_t ttl_ms)
{
    const struct ledger_record *r = &j->l->records[record];
    uint64_t ns = ttl_ms * NS_PER_MS * 100 / (100 + j->l->drift_percent);
    j->leases = ledger_grow(j->leases, j->lease_count, &j->lease_space, sizeof(*j->leases));
    j->leases[j->lease_count++] = (struct lease_facts){.id = id,
                                                       .promised = ns > 0 ? r->sent + ns : 0,
                                                       .record = record,
                                                       .granted = r->kind == LEDGER_GRANT,
                                                       .revoked = r->kind == LEDGER_REVOKE};
}

static void collect_own_leases(struct judge *j, uint32_t record)
{
    const struct ledger_record *r = &j->l->records[record];
    enum ledger_part branch = r->succeeded ? PART_THEN : PART_ELSE;
    for (uint32_t i = 0; i < r->parts[branch].count && i < r->parts[PART_REPLY].count; i++) {
        uint64_t ttl_ms = item_at(j->l, r, branch, i)->ttl_ms;
        uint64_t id = item_at(j->l, r, PART_REPLY, i)->lease;
        if (ttl_ms > 0 && id > 0)
            lease_add(j, record, id, ttl_ms);
    }
}

static int lease_order(const void *a, const void *b)
{
    const struct lease_facts *x = a, *y = b;
    return (x->id > y->id) - (x->id < y->id);
}

void leases_collect(struct judge *j)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < j->l->count; i++) {
        const struct ledger_record *r = &j->l->records[i];
        bool ok = r->outcome == HISTORY_OK;
        if (r->kind == LEDGER_REVOKE && r->outcome != HISTORY_FAIL) {
            j->any_revoked = true;
            lease_add(j, i, r->lease, 0);
        } else if (ok && (r->kind == LEDGER_GRANT || r->kind == LEDGER_RENEW)) {
            lease_add(j, i, r->lease, r->ttl_ms);
        } else if (ok && record_is_txn(r)) {
            collect_own_leases(j, i);
        }
    }
    if (j->lease_count > 0)
        qsort(j->leases, j->lease_count, sizeof(*j->leases), lease_order);
    for (uint32_t i = 0; i < j->lease_count; i++) {
        struct lease_facts f = j->leases[i];
        if (count == 0 || j->leases[count - 1].id != f.id)
            j->leases[count++] = f;
        struct lease_facts *all = &j->leases[count - 1];
        all->granted |= f.granted;
        all->revoked |= f.revoked;
        if (f.promised > all->promised) {
            all->promised = f.promised;
            all->record = f.record;
        }
    }
    j->lease_count = count;
}

const struct lease_facts *lease_facts(const struct judge *j, uint64_t id)
{
    const struct lease_facts wanted = {.id = id};
    return j->lease_count > 0
               ? bsearch(&wanted, j->leases, j->lease_count, sizeof(wanted), lease_order)
               : nullptr;
}

const struct lease_facts *lease_outlasts(const struct judge *j, const struct change *c, uint64_t at)
{
    const struct lease_facts *f = lease_facts(j, c->lease);
    return f && !f->revoked && f->promised > first_seen(j, at).time ? f : nullptr;
}

static double early_ms(const struct lease_facts *f, uint64_t time)
{
    return (double)(f->promised - time) / NS_PER_MS;
}

/* Checks a delete that did remove a key against the key's state before it. */
static void check_delete(struct judge *j, const struct change *c)
{
    const struct change *before = change_at(j, c->key, c->version - 1);
    const struct lease_facts *f =
        c->expired && change_present(before) ? lease_outlasts(j, before, c->version) : nullptr;
    bool leaseless = c->expired && !change_may_expire(before);
    if ((change_present(before) && !f && !leaseless) ||
        !change_lasts(j, c->key, before, c->version - 1, false))
        return;
    struct mark seen = first_seen(j, c->version);
    if (f)
        judge_violated(j, PROOF(before->record, f->record, c->record, seen.record),
                       "lease %" PRIu64 " ended at least %.3f ms before its TTL had passed: key %s "
                       "expired at version %" PRIu64,
                       f->id, early_ms(f, seen.time), key_words(j, c->key).text, c->version);
    else
        judge_violated(j, PROOF(change_record(before), c->record),
                       "key %s %s at version %" PRIu64 ", although it %s",
                       key_words(j, c->key).text, c->expired ? "expired" : "was deleted",
                       c->version, change_present(before) ? "had no lease" : "did not exist");
}

void leases_check(struct judge *j)
{
    for (uint32_t i = 0; i < j->change_count && judge_goes_on(j); i++)
        if (j->changes[i].deleted && !j->changes[i].maybe)
            check_delete(j, &j->changes[i]);
    /* A key's own lease also ends with the key, so only granted ones are checked here. */
    for (uint32_t i = 0; i < j->l->count && judge_goes_on(j); i++) {
        const struct ledger_record *r = &j->l->records[i];
        bool refused = r->kind == LEDGER_RENEW && r->outcome == HISTORY_FAIL && r->lease_unknown;
        const struct lease_facts *f = refused ? lease_facts(j, r->lease) : nullptr;
        if (!f || !f->granted || f->revoked || f->promised <= r->received)
            continue;
        (j->l->complete ? judge_violated : judge_doubt)(
            j, PROOF(f->record, i),
            "lease %" PRIu64 " ended at least %.3f ms before its TTL had passed: a renewal was "
            "refused, and no record revokes it",
            f->id, early_ms(f, r->received));
    }
}
