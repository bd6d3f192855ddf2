/* Compares a state machine, and what it has flushed, with the model at the same index. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/check/sim/sim_internal.h"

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

bool sim_row_is(const struct sim *s, const struct row *row, const struct sim_version *want,
                unsigned parts)
{
    return want->value.record > 0 && row->version == want->version &&
           row->timestamp_ms == want->timestamp_ms &&
           (!(parts & SIM_ROW_VALUE) || sim_value_is(s, row->value, want->value)) &&
           (!(parts & SIM_ROW_COUNTS) ||
            (row->created == want->created && row->writes == want->writes &&
             row->lease == want->lease));
}

static bool row_is(const struct sim *s, const struct row *row, uint32_t key, kv_version at,
                   bool keys_only)
{
    struct sim_version want = sim_model_version(s, key, at);
    return sim_key_is(row->key, key) && (!keys_only || row->value.len == 0) &&
           sim_row_is(s, row, &want, SIM_ROW_COUNTS | (keys_only ? 0 : SIM_ROW_VALUE));
}

/* Returns true if the state has refused a read of the past. It must do so exactly if the version
 * is below its floor. */
static bool is_refused(struct sim *s, const struct state *state, kv_version at, int code)
{
    const struct state_header *h = state_header(state);
    int want = at > 0 && at < h->floor ? ERR_COMPACTED : 0;
    if (code != ERR_IO && (code == ERR_NOT_FOUND ? 0 : code) != want)
        sim_violated(s, "a read at version %" PRIu64 " gets %s, but the floor is %" PRIu64, at,
                     err_name(code), h->floor);
    if (code == ERR_COMPACTED)
        MARK(READ_COMPACTED);
    return code != ERR_IO && want != 0;
}

int sim_model_get(struct sim_node *n, uint32_t key, kv_version at)
{
    struct sim *s = n->sim;
    struct row row = {};
    int code = at > 0 ? state_get_at(n->state, sim_key(key), at, &row, nullptr)
                      : state_get(n->state, sim_key(key), &row, nullptr);
    if (is_refused(s, n->state, at, code))
        return 0;
    at = at > 0 ? at : sim_model_version_of(s, state_applied(n->state));
    struct sim_version want = sim_model_version(s, key, at);
    if (code == 0 ? !row_is(s, &row, key, at, false) : code != ERR_IO && want.value.record > 0)
        sim_violated(s,
                     "a read of k%02u at version %" PRIu64 " does not return what version %" PRIu64
                     " left there",
                     key, at, want.version);
    return code == ERR_NOT_FOUND ? 0 : code;
}

struct page { /* the expected result of a scan */
    struct sim *sim;
    const struct state *state;
    kv_version at;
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
    uint8_t text[SIM_VALUE_BYTES];
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < SIM_KEYS_MAX && !p->more; i++) {
        uint32_t key = q->reverse ? SIM_KEYS_MAX - 1 - i : i;
        if (!is_asked_for(q, key))
            continue;
        struct sim_value value = sim_model_version(p->sim, key, p->at).value;
        if (value.record == 0)
            continue;
        bytes += sim_key(key).len + (q->keys_only ? 0 : sim_value_text(p->sim, value, text).len);
        p->more = !q->sliced && (p->count == q->limit || (p->count > 0 && bytes > q->bytes_max));
        if (!p->more)
            p->keys[p->count++] = key;
    }
}

[[noreturn]] static void lacks(const struct page *p)
{
    sim_violated(p->sim, "a scan at version %" PRIu64 " omits k%02u or returns it incorrectly",
                 p->at, p->keys[p->seen]);
}

static int page_row(void *argument, const struct row *row)
{
    struct page *p = argument;
    if (p->seen == p->count)
        sim_violated(p->sim, "a scan at version %" PRIu64 " returns an extra row", p->at);
    if (!row_is(p->sim, row, p->keys[p->seen], p->at, p->keys_only))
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

/* Each slice passes at least one key, so there are no more slices than keys. */
static int scan_slices(struct state *state, struct state_scan scan, struct page *page, bool *more)
{
    struct buf visited[2];
    int code = 0;
    buf_init(&visited[0], LIMIT_KEY_BYTES);
    buf_init(&visited[1], LIMIT_KEY_BYTES);
    *more = true;
    for (uint32_t i = 0; code == 0 && *more && i <= SIM_KEYS_MAX; i++) {
        scan.visited = &visited[i % 2];
        buf_clear(scan.visited);
        code = state_scan(state, &scan, page_row, page, more, nullptr);
        scan.after = slice_of(scan.visited->data, scan.visited->len);
    }
    buf_release(&visited[0]);
    buf_release(&visited[1]);
    return code;
}

int sim_model_scan(struct sim *s, struct state *state, raft_index index, const struct sim_scan *q,
                   kv_version at)
{
    struct page page = {.sim = s,
                        .state = state,
                        .at = at > 0 ? at : sim_model_version_of(s, index),
                        .keys_only = q->keys_only};
    const struct state_scan scan = {.prefix = sim_key(q->prefix),
                                    .start = sim_key(q->start),
                                    .end = sim_key(q->end),
                                    .after = sim_key(q->after),
                                    .reverse = q->reverse,
                                    .keys_only = q->keys_only,
                                    .limit = q->limit,
                                    .bytes_max = q->bytes_max,
                                    .at = at};
    bool more = false;
    page_fill(&page, q);
    int code = q->sliced ? scan_slices(state, scan, &page, &more)
                         : state_scan(state, &scan, page_row, &page, &more, nullptr);
    if (is_refused(s, state, at, code))
        return 0;
    if (code == 0 && page.seen < page.count)
        lacks(&page);
    if (code == 0 && more != page.more)
        sim_violated(s, "a scan at version %" PRIu64 " wrongly reports that there is %s", page.at,
                     more ? "more" : "no more");
    return code;
}

/* ---- the whole state ---- */

void sim_model_image(const struct sim_node *n, const struct state_image *image,
                     struct digest sessions)
{
    struct sim *s = n->sim;
    uint64_t sum = 0;
    struct digest digest = {};
    if (image->applied == 0)
        return;
    const struct sim_after *want = &s->model.after[image->applied];
    for (size_t i = 0; i < image->session_count; i++) {
        const struct session *x = &image->sessions[i];
        bool is_txn = x->used_index <= image->applied && s->model.results[x->used_index].is_txn;
        const struct sim_session one = {
            .lives = true,
            .seq = x->seq,
            .used = x->used_index,
            .used_ms = x->used_ms,
            .result = {.status = x->status,
                       .existed = x->existed,
                       .batch_existed = is_txn ? 0 : sim_batch_bits(x->batch_existed),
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
    sim_model_header(n, &image->header, image->applied);
}

void sim_model_state(struct sim_node *n)
{
    struct sim *s = n->sim;
    raft_index index = state_applied(n->state);
    const struct state_header *h = state_header(n->state);
    SIM_MUST(n, sim_model_scan(s, n->state, index, &sim_scan_all, 0) == 0,
             "fails to scan its state");
    SIM_MUST(n,
             sim_model_scan(s, n->state, index, &sim_scan_all, h->floor) == 0 &&
                 sim_model_read_leases(s, n->state, index) == 0,
             "fails to read its oldest version or its leases");
    SIM_MUST(n, sim_model_read_indexes(s, n->state, index) == 0, "fails to read its indexes");
    SIM_MUST(n, sim_model_map(n) == 0, "fails to read its map of the shards");
    sim_model_index_rows(n);
}

/* The model keeps individual sessions only for its latest index, so nodes that lag are not
 * checked. */
void sim_model_expired(const struct sim_node *n, uint64_t time_ms, size_t count)
{
    const struct sim_model *m = &n->sim->model;
    size_t over = 0;
    if (state_applied(n->state) != m->applied)
        return;
    for (uint32_t i = 1; i <= m->session_count && m->now.header.frozen_version == 0; i++)
        over +=
            m->sessions[i].lives && m->sessions[i].used_ms + n->sim->plan.session_ttl_ms <= time_ms;
    SIM_MUST(n, count == sim_min(over, COMMAND_EXPIRE_MAX), "miscounts its expired sessions");
}
