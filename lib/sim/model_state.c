/* Compares a state machine, and what it has flushed, with the model at the same index. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/sim/sim_internal.h"

/* ---- checksums ---- */

uint64_t sim_members_sum(const struct membership *m)
{
    const struct raft_configuration *c = &m->configuration;
    uint64_t sum = 2 * c->index + c->joint;
    for (uint32_t i = 0; i < c->count; i++) {
        const uint64_t numbers[] = {c->members[i].id, c->members[i].flags, c->members[i].replaces};
        sum = hash64(numbers, sizeof(numbers), sum);
        sum = hash64(m->addresses[i].name, strlen(m->addresses[i].name), sum);
        sum = hash64(m->addresses[i].url, strlen(m->addresses[i].url), sum);
    }
    return sum;
}

uint64_t sim_session_sum(uint32_t number, const struct sim_session *one)
{
    const struct sim_expected *r = &one->result;
    const uint64_t numbers[] = {one->seq,   one->used,        one->used_ms, (uint64_t)r->status,
                                r->existed, r->batch_existed, r->version,   r->timestamp_ms};
    return one->lives ? hash64(numbers, sizeof(numbers), number) : 0;
}

/* ---- reads ---- */

static bool row_is(const struct sim *s, const struct row *row, uint32_t key, raft_index index,
                   bool keys_only)
{
    struct sim_version want = sim_model_version(s, key, index);
    return want.record > 0 && sim_key_is(row->key, key) && row->version == want.index &&
           row->timestamp_ms == s->model.results[want.index].timestamp_ms &&
           (keys_only ? row->value.len == 0 : sim_value_is(s, row->value, want.record));
}

int sim_model_get(struct sim_node *n, uint32_t key)
{
    raft_index index = state_applied(n->state);
    struct sim_version want = sim_model_version(n->sim, key, index);
    struct row row = {0};
    int code = state_get(n->state, sim_key(key), &row, NULL);
    if (code == 0 ? !row_is(n->sim, &row, key, index, false) : code != ERR_IO && want.record > 0)
        sim_violated(n->sim,
                     "a read of k%02u at index %" PRIu64 " does not return what entry %" PRIu64
                     " left there",
                     key, index, want.index);
    return code;
}

struct page { /* the expected result of a scan */
    struct sim *sim;
    raft_index index;
    bool keys_only, more;
    uint32_t keys[SIM_KEYS_MAX], count, seen;
};

/* Key numbers have the same order as the keys, so bounds are compared by number. */
static bool is_asked_for(const struct sim_scan *q, uint32_t key)
{
    struct slice text = sim_key(key);
    text.len = sim_min(text.len, sim_key(q->prefix).len);
    return (q->prefix == SIM_NO_KEY || sim_key_is(text, q->prefix)) &&
           (q->start == SIM_NO_KEY || key >= q->start) && key < q->end &&
           (q->after == SIM_NO_KEY || (q->reverse ? key < q->after : key > q->after));
}

static void page_fill(struct page *p, const struct sim_scan *q)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < SIM_KEYS_MAX && !p->more; i++) {
        uint32_t key = q->reverse ? SIM_KEYS_MAX - 1 - i : i;
        uint64_t record =
            is_asked_for(q, key) ? sim_model_version(p->sim, key, p->index).record : 0;
        if (record == 0)
            continue;
        bytes += sim_key(key).len + (q->keys_only ? 0 : p->sim->model.records[record].value_bytes);
        p->more = p->count == q->limit || (p->count > 0 && bytes > q->bytes_max);
        if (!p->more)
            p->keys[p->count++] = key;
    }
}

static _Noreturn void lacks(const struct page *p)
{
    sim_violated(p->sim, "a scan at index %" PRIu64 " omits k%02u or returns it incorrectly",
                 p->index, p->keys[p->seen]);
}

static int page_row(void *argument, const struct row *row)
{
    struct page *p = argument;
    if (p->seen == p->count)
        sim_violated(p->sim, "a scan at index %" PRIu64 " returns an extra row", p->index);
    if (!row_is(p->sim, row, p->keys[p->seen], p->index, p->keys_only))
        lacks(p);
    p->seen++;
    return 0;
}

const struct sim_scan sim_scan_all = {.prefix = SIM_NO_KEY,
                                      .start = SIM_NO_KEY,
                                      .end = SIM_NO_KEY,
                                      .after = SIM_NO_KEY,
                                      .limit = SIM_KEYS_MAX,
                                      .bytes_max = UINT32_MAX};

int sim_model_scan(struct sim *s, struct state *state, raft_index index, const struct sim_scan *q)
{
    struct page page = {.sim = s, .index = index, .keys_only = q->keys_only};
    const struct state_scan scan = {.prefix = sim_key(q->prefix),
                                    .start = sim_key(q->start),
                                    .end = sim_key(q->end),
                                    .after = sim_key(q->after),
                                    .reverse = q->reverse,
                                    .keys_only = q->keys_only,
                                    .limit = q->limit,
                                    .bytes_max = q->bytes_max};
    bool more = false;
    page_fill(&page, q);
    int code = state_scan(state, &scan, page_row, &page, &more, NULL);
    if (code == 0 && page.seen < page.count)
        lacks(&page);
    if (code == 0 && more != page.more)
        sim_violated(s, "a scan at index %" PRIu64 " wrongly reports that there is %s", index,
                     more ? "more" : "no more");
    return code;
}

/* ---- the whole state ---- */

void sim_model_image(const struct sim_node *n, const struct state_image *image,
                     struct digest sessions)
{
    struct sim *s = n->sim;
    uint64_t sum = 0;
    struct digest digest = {0};
    if (image->applied == 0)
        return;
    const struct sim_after *want = &s->model.after[image->applied];
    for (size_t i = 0; i < image->session_count; i++) {
        const struct session *x = &image->sessions[i];
        const struct sim_session one = {
            .lives = true,
            .seq = x->seq,
            .used = x->used_index,
            .used_ms = x->used_ms,
            .result = {.status = x->status,
                       .existed = x->existed,
                       .batch_existed = sim_batch_bits(x->batch_existed),
                       .version = x->version,
                       .timestamp_ms = x->timestamp_ms}};
        sum += sim_session_sum(sim_model_session_of(s, slice_str(x->client)), &one);
        digest = digest_add(digest, session_digest(x));
    }
    SIM_MUST(n, sum == want->sessions_sum, "has stored sessions that do not follow from the log");
    SIM_MUST(n, digest_equal(digest, sessions),
             "has a session digest that does not match its sessions");
    SIM_MUST(n,
             image->applied_term == s->model.results[image->applied].term &&
                 image->cluster_time_ms == want->time_ms &&
                 sim_members_sum(&image->membership) == want->members_sum,
             "has stored a term, cluster time or membership that does not follow from the log");
}

void sim_model_state(struct sim_node *n)
{
    SIM_MUST(n, sim_model_scan(n->sim, n->state, state_applied(n->state), &sim_scan_all) == 0,
             "fails to scan its state");
}

/* The model keeps individual sessions only for its latest index, so nodes that lag are not
 * checked. */
void sim_model_expired(const struct sim_node *n, uint64_t time_ms, size_t count)
{
    const struct sim_model *m = &n->sim->model;
    size_t over = 0;
    if (state_applied(n->state) != m->applied)
        return;
    for (uint32_t i = 1; i <= m->session_count; i++)
        over +=
            m->sessions[i].lives && m->sessions[i].used_ms + n->sim->plan.session_ttl_ms <= time_ms;
    SIM_MUST(n, count == sim_min(over, COMMAND_EXPIRE_MAX), "miscounts its expired sessions");
}
