/*
 * The number of keys for etcd's metric. A plain put does not read whether its key exists, so kv.db knows that number only
 * as of its last flush. The lag shows in a small store, whose keys are therefore counted about once a second while they change.
 */
#include <stddef.h>

#include "lib/member/etcd/dropin_internal.h"

enum {
    KEY_COUNT_ROWS_MAX = 1000, /* in kv.db and the write buffer together */
    KEY_COUNT_PAUSE_US = 500000,
};

static int count_key(void *count, const struct row *)
{
    ++*(uint64_t *)count;
    return 0;
}

static void evaluate(struct replica_request *request, struct state *state)
{
    struct key_count *c =
        (struct key_count *)((char *)request - offsetof(struct key_count, request));
    const struct state_scan scan = {
        .keys_only = true, .limit = KEY_COUNT_ROWS_MAX, .bytes_max = UINT64_MAX};
    struct err ignored;
    bool more = false;
    c->found = (struct counted_keys){state_applied(state), 0};
    if (state_scan(state, &scan, count_key, &c->found.keys, &more, &ignored) != 0 || more)
        c->found.index = 0;
}

static void evaluated(struct work *w)
{
    struct key_count *c = ((struct machine_read *)w)->owner;
    c->busy = false;
    c->known = c->found;
    if (c->read.skipped)
        c->known.index = 0;
}

void key_count_iterate(struct dropin *d, uint64_t now_us)
{
    struct key_count *c = &d->key_count;
    struct machine_stats m;
    machine_stats(d->member->machine, &m);
    if (c->busy || now_us < c->due_us || m.applied == m.flushed || m.applied == c->known.index ||
        m.bulk_size > 0 || m.keys + m.write_buffer_rows > KEY_COUNT_ROWS_MAX ||
        replica_installing(d->member->replica))
        return;
    c->busy = true;
    c->due_us = now_us + KEY_COUNT_PAUSE_US;
    c->read = (struct machine_read){
        .work.done = evaluated, .owner = c, .request = &c->request, .evaluate = evaluate};
    machine_post_read(d->member->machine, &c->read);
}

uint64_t dropin_key_count(const struct member *me)
{
    const struct counted_keys *known = &me->dropin->key_count.known;
    struct machine_stats m = {};
    if (member_has_replica(me))
        machine_stats(me->machine, &m);
    return known->index > m.flushed ? known->keys : m.keys;
}
