/* The passes over the events that serve scans of the past; see past_internal.h. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/mem.h"
#include "lib/base/tuning.h"
#include "lib/kv/state_internal.h"
#include "lib/kv/watch/history.h"

enum {
    PASS_VALUE_BYTES = 400, /* a longer value is not copied */
    PASS_AGE_MAX = 8,
    /* Costs are counted in events that are passed over. */
    COST_OF_KEEPING = 2,
    COST_OF_STEP = 64,
    CREDIT_PER_STEP = COST_OF_STEP / 2,
    CREDIT_MAX = 2 * LANDMARK_WRITES * COST_OF_STEP, /* bounds the work for one key */
    SAMPLES = 64,
};

struct kept_event {
    struct hash_link link; /* must be the first field */
    struct first_event event;
    uint8_t bytes[];
};

struct pass {
    kv_version version;
    uint64_t operation; /* the one that began it */
    /* Keys change without events only where these do. */
    uint64_t shard_revision, history_start, mirror_role;
    /* It has the first event of each key in these bounds, unless that lies at or after `next`. */
    struct buf low, high;
    struct event_position next; /* the first event that has not been read */
    struct hash_index index;
    struct buf kept; /* pointers to the elements of the index */
    uint64_t bytes;
    uint64_t credit;
    uint32_t walk_steps; /* of the last walk */
    uint32_t age;
};

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void set_bound(struct buf *bound, struct slice key)
{
    buf_clear(bound);
    buf_append(bound, key.data, key.len);
}

/* ---- the events of one pass ---- */

static struct kept_event **kept_events(const struct pass *p)
{
    return (void *)p->kept.data;
}

static uint64_t bytes_of(const struct kept_event *k)
{
    return sizeof(*k) + 4 * sizeof(void *) + k->event.former.key.len + k->event.former.value.len;
}

static bool covers(const struct pass *p, struct slice key)
{
    return slice_compare(key, contents(&p->low)) >= 0 &&
           (p->high.len == 0 || slice_compare(key, contents(&p->high)) < 0);
}

static const struct first_event *find(const struct pass *p, struct slice key, uint64_t hash)
{
    for (struct hash_link *link = hash_index_chain(&p->index, hash); link; link = link->next) {
        const struct first_event *e = &((struct kept_event *)link)->event;
        if (link->hash == hash && slice_compare(e->former.key, key) == 0)
            return e;
    }
    return nullptr;
}

static const struct first_event *keep(struct pass *p, const struct event *e, uint64_t hash)
{
    const struct slice key = e->row.key;
    size_t len = e->former.value.len <= PASS_VALUE_BYTES ? e->former.value.len : 0;
    struct kept_event *k = mem_alloc(sizeof(*k) + key.len + len);
    k->link.hash = hash;
    k->event = (struct first_event){e->row.version, e->former};
    k->event.former.key = slice_of(memcpy(k->bytes, key.data, key.len), key.len);
    k->event.former.value = slice_of(k->bytes + key.len, len);
    if (len > 0)
        memcpy(k->bytes + key.len, e->former.value.data, len);
    hash_index_insert(&p->index, &k->link);
    buf_append(&p->kept, (const void *)&k, sizeof(struct kept_event *));
    p->bytes += bytes_of(k);
    return &k->event;
}

/* Leaves out the keys that the scan has passed, given the one at which it is. */
static void begin_at(struct pass *p, struct slice key, bool reverse)
{
    set_bound(reverse ? &p->high : &p->low, key);
    if (reverse)
        buf_append(&p->high, "", 1); /* with this byte it is the next possible key */
}

static int by_key(const void *one, const void *other)
{
    return slice_compare(*(const struct slice *)one, *(const struct slice *)other);
}

/* Keeps about half of the events: those that the scan needs next. It begins another pass for the keys beyond them. */
static void narrow(struct pass *p, const struct lookup *l)
{
    struct kept_event **all = kept_events(p);
    const size_t count = p->index.count, stride = count / SAMPLES + 1;
    struct slice ahead[SAMPLES];
    size_t sampled = 0, wanted = 0, left = 0;
    begin_at(p, l->key, l->scan->reverse);
    for (size_t i = 0; i < count; i += stride, sampled++)
        if (covers(p, all[i]->event.former.key))
            ahead[wanted++] = all[i]->event.former.key;
    qsort(ahead, wanted, sizeof(*ahead), by_key);
    size_t half = (sampled + 1) / 2;
    if (wanted > half && l->scan->reverse)
        set_bound(&p->low, ahead[wanted - half]);
    else if (wanted > half)
        set_bound(&p->high, ahead[half]);
    for (size_t i = 0; i < count; i++) {
        if (covers(p, all[i]->event.former.key)) {
            all[left++] = all[i];
        } else {
            p->bytes -= bytes_of(all[i]);
            hash_index_remove(&p->index, &all[i]->link);
            mem_free(all[i]);
        }
    }
    p->kept.len = left * sizeof(struct kept_event *);
}

/* ---- the set of passes ---- */

static void pass_drop(struct pass **place)
{
    struct pass *p = *place;
    if (!p)
        return;
    for (size_t i = 0; i < p->index.count; i++)
        mem_free(kept_events(p)[i]);
    hash_index_release(&p->index);
    buf_release(&p->kept);
    buf_release(&p->low);
    buf_release(&p->high);
    mem_free(p);
    *place = nullptr;
}

void passes_init(struct passes *all)
{
    *all = (struct passes){.bytes_max = budget_scaled(tuning_default.pass_bytes)};
}

void passes_release(struct passes *all)
{
    for (size_t i = 0; i < PAST_PASSES; i++)
        pass_drop(&all->kept[i]);
}

void passes_age(struct passes *all)
{
    for (size_t i = 0; i < PAST_PASSES; i++)
        if (all->kept[i] && ++all->kept[i]->age > PASS_AGE_MAX)
            pass_drop(&all->kept[i]);
}

static struct pass *use(struct passes *all, size_t i)
{
    struct pass *p = all->kept[i];
    for (; i > 0; i--)
        all->kept[i] = all->kept[i - 1];
    all->kept[0] = p;
    p->age = 0;
    return p;
}

/* A limit of effort predicts what a transaction costs the other members, which lack the passes of earlier reads. */
static struct pass *pass_of(struct state *s, const struct lookup *l)
{
    const struct state_header *h = &s->header;
    for (size_t i = 0; l->scan && i < PAST_PASSES; i++) {
        const struct pass *p = s->passes.kept[i];
        if (p && p->version == l->at && p->shard_revision == h->shard_revision &&
            p->history_start == h->history_start && p->mirror_role == h->mirror_role &&
            (s->past_effort_max == 0 || p->operation == s->passes.operation) && covers(p, l->key))
            return use(&s->passes, i);
    }
    return nullptr;
}

static struct pass *pass_begin(struct state *s, const struct lookup *l)
{
    struct pass **last = &s->passes.kept[PAST_PASSES - 1];
    pass_drop(last);
    struct pass *p = *last = mem_zalloc(sizeof(*p));
    p->version = l->at;
    p->operation = s->passes.operation;
    p->shard_revision = s->header.shard_revision;
    p->history_start = s->header.history_start;
    p->mirror_role = s->header.mirror_role;
    p->next.version = l->at + 1;
    buf_init(&p->low, SIZE_MAX / 8);
    buf_init(&p->high, SIZE_MAX / 8);
    buf_init(&p->kept, SIZE_MAX / 8);
    hash_index_init(&p->index, 0);
    set_bound(&p->low, l->scan->low);
    set_bound(&p->high, l->scan->high);
    begin_at(p, l->key, l->scan->reverse);
    return use(&s->passes, PAST_PASSES - 1);
}

/* ---- lookups ---- */

static void earn(struct pass *p, uint32_t steps)
{
    p->credit += (uint64_t)steps * CREDIT_PER_STEP;
    p->credit = p->credit < CREDIT_MAX ? p->credit : CREDIT_MAX;
}

const struct first_event *pass_find(struct state *s, const struct lookup *l)
{
    struct pass *p = pass_of(s, l);
    const struct first_event *e = p ? find(p, l->key, hash_index_hash(&p->index, l->key)) : nullptr;
    if (e)
        earn(p, p->walk_steps);
    return e;
}

void pass_note_walk(struct state *s, const struct lookup *l, uint32_t steps)
{
    struct pass *p = pass_of(s, l);
    if (!p && l->scan && s->steps_back >= tuning_default.pass_after_steps)
        p = pass_begin(s, l);
    if (p) {
        p->walk_steps = steps;
        earn(p, steps);
    }
}

/* Returns the cost. */
static uint64_t take_event(struct state *s, struct pass *p, const struct lookup *l,
                           const struct event *e, const struct first_event **found)
{
    uint64_t cost = 1;
    if (p->bytes > s->passes.bytes_max && !*found) {
        cost += p->index.count;
        narrow(p, l);
    }
    if (!covers(p, e->row.key))
        return cost;
    uint64_t hash = hash_index_hash(&p->index, e->row.key);
    if (find(p, e->row.key, hash))
        return cost;
    const struct first_event *kept = keep(p, e, hash);
    if (slice_compare(e->row.key, l->key) == 0)
        *found = kept;
    return cost + COST_OF_KEEPING;
}

/* Finding its place costs the pass a step, so it goes on for a few more even if it has the event. After an error it reads
 * some events again, which changes nothing. */
int pass_advance(struct state *s, const struct lookup *l, const struct first_event **found,
                 struct err *err)
{
    const uint64_t cost_min = tuning_default.pass_cost_min;
    const struct history_base *history = s->base->history;
    struct pass *p = pass_of(s, l);
    struct event e;
    struct err detail;
    uint64_t cost = COST_OF_STEP;
    *found = p ? find(p, l->key, hash_index_hash(&p->index, l->key)) : nullptr;
    if (!p || *found || p->credit < cost_min || p->next.version > s->base_version)
        return 0;
    int code = history->seek(history->self, p->next.version, slice_of(p->next.key, p->next.key_len),
                             &detail);
    while (code == 0 && (code = history->next(history->self, &e, &detail)) == 0 &&
           cost < (*found ? cost_min : p->credit))
        cost += take_event(s, p, l, &e, found);
    if (code == 0) {
        p->next.version = e.row.version;
        p->next.key_len = (uint32_t)e.row.key.len;
        memcpy(p->next.key, e.row.key.data, e.row.key.len);
    } else if (code == ERR_NOT_FOUND) {
        p->next.version = s->base_version + 1;
        p->next.key_len = 0;
    }
    p->credit -= cost < p->credit ? cost : p->credit;
    s->passes.steps += (uint32_t)(cost / COST_OF_STEP);
    if (*found)
        earn(p, p->walk_steps);
    return base_result(code, &detail, err);
}
