/*
 * /debug: the inside of this member, for people who want to see Raft work. Nothing is kept or
 * counted for it: all is read when somebody asks.
 */
#include <inttypes.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"
#include "lib/raft/trace_table.h"

enum {
    DEBUG_TRACE = RAFT_TRACE_MAX + RAFT_TRACE_OLDER_MAX,
    DEBUG_LOG_ENTRIES = 100,
    /* In /debug/raft, which the live page asks for several times a second: */
    DEBUG_RECENT_US = 5000000,
    DEBUG_RECENT_ENTRIES = 16,
    DEBUG_RECENT_TERMS = 16,
    DEBUG_KEY_BYTES = 40,
    DEBUG_BUCKETS_MERGED = 1 << (HIST_SUB_BITS - 2), /* leaves four to a power of two */
};

/* A comma, unless this is the first element of an array. */
static void put_comma(struct buf *out)
{
    if (out->data[out->len - 1] != '[')
        buf_append_byte(out, ',');
}

/* ---- the log ---- */

/* What an entry does to its first key. */
static void put_command(const struct entry *e, struct buf *out)
{
    struct command c;
    if (command_decode(slice_of(e->data, e->size), &c, NULL) != 0 ||
        c.op == COMMAND_EXPIRE_SESSIONS)
        return;
    struct command_write first = {.op = c.op, .key = c.key};
    if (c.op == COMMAND_BATCH)
        command_write_next(&c.writes, &first);
    buf_printf(out, ",\"op\":\"%s\",\"keys\":%u,\"key_bytes\":%zu,",
               first.op == COMMAND_PUT ? "put" : "delete",
               c.op == COMMAND_BATCH ? c.write_count : 1, first.key.len);
    if (first.key.len > DEBUG_KEY_BYTES) {
        first.key.len = DEBUG_KEY_BYTES;
        for (int i = 0; i < 3 && (first.key.data[first.key.len] & 0xC0) == 0x80; i++)
            first.key.len--; /* not inside a character: text stays text */
    }
    json_bytes_member("key", first.key, out);
}

static void put_entries(const struct node *n, uint64_t count, bool commands, struct buf *out)
{
    static const char *const kinds[] = {"normal", "noop", "configuration"};
    raft_index last = n->replica ? raft_last_index(replica_raft(n->replica)) : 0;
    buf_append_str(out, "\"entries\":[");
    for (raft_index i = last > count ? last - count + 1 : 1; i <= last; i++) {
        const struct entry *e = replica_log_entry(n->replica, i);
        raft_term term = raft_term_at(replica_raft(n->replica), i);
        if (term == 0)
            continue;
        put_comma(out);
        buf_printf(out, "{\"index\":%" PRIu64 ",\"term\":%" PRIu64, i, term);
        if (e)
            buf_printf(out, ",\"kind\":\"%s\",\"bytes\":%u", kinds[e->kind], e->size);
        if (e && commands && e->kind == RAFT_NORMAL)
            put_command(e, out);
        buf_append_byte(out, '}');
    }
    buf_append_byte(out, ']');
}

/* The first entry in the log that has the term of entry `index`. */
static raft_index term_begin(const struct raft *raft, raft_index index)
{
    raft_index low = raft_first_index(raft);
    while (low < index) {
        raft_index middle = low + (index - low) / 2;
        if (raft_term_at(raft, middle) == raft_term_at(raft, index))
            index = middle;
        else
            low = middle + 1;
    }
    return index;
}

/* Where the last terms begin, newest first. */
static void put_terms(const struct raft *raft, struct buf *out)
{
    raft_index end = raft_last_index(raft) + 1;
    buf_append_str(out, "\"terms\":[");
    for (int i = 0; i < DEBUG_RECENT_TERMS && end > raft_first_index(raft); i++) {
        end = term_begin(raft, end - 1);
        put_comma(out);
        buf_printf(out, "{\"first\":%" PRIu64 ",\"term\":%" PRIu64 "}", end,
                   raft_term_at(raft, end));
    }
    buf_append_byte(out, ']');
}

/* ---- decisions ---- */

static const char *name_of(void *node, raft_id id)
{
    const char *name = node_member_name(node, id);
    return *name ? name : NULL;
}

static void put_decision(struct node *n, const struct raft_trace *t, struct buf *out)
{
    const uint64_t numbers[] = {t->a, t->b, t->c, t->d};
    char line[512];
    raft_trace_format(t, line, sizeof(line), name_of, n);
    buf_printf(out,
               "{\"number\":%" PRIu64 ",\"at_us\":%" PRIu64 ",\"term\":%" PRIu64 ",\"decision\":",
               t->number, t->now_us, t->term);
    json_quote(slice_str(line), out);
    buf_printf(out, ",\"kind\":\"%s\",\"peer\":\"%s\",\"numbers\":[", raft_trace_kind(t),
               node_member_name(n, t->peer));
    for (size_t i = 0; i < 4; i++) { /* what JSON cannot hold is an id, which the sentence names */
        put_comma(out);
        buf_printf(out, "%" PRIu64, numbers[i] >> 53 ? 0 : numbers[i]);
    }
    buf_append_str(out, "]}");
}

/* recent: only those of the last seconds, and no appends that were taken. */
static void put_decisions(struct node *n, bool recent, struct buf *out)
{
    struct raft_trace *trace = mem_calloc(DEBUG_TRACE, sizeof(*trace));
    uint32_t count =
        n->replica ? raft_trace_read(replica_raft(n->replica), 0, trace, DEBUG_TRACE) : 0;
    uint64_t now_us = clock_now_us();
    buf_printf(out, "\"now_us\":%" PRIu64 ",\"decisions\":[", now_us);
    for (const struct raft_trace *t = trace; t < trace + count; t++) {
        if (recent && (t->decision == TRACE_APPEND_TAKEN || t->now_us + DEBUG_RECENT_US < now_us))
            continue;
        put_comma(out);
        put_decision(n, t, out);
    }
    buf_append_byte(out, ']');
    mem_free(trace);
}

/* ---- the state ---- */

static void put_core(const struct node *n, const struct raft *raft, struct buf *out)
{
    const struct {
        const char *name;
        uint64_t value;
    } numbers[] = {
        {"term", raft_term_current(raft)},
        {"commit", raft_commit_index(raft)},
        {"last", raft_last_index(raft)},
        {"durable", raft_durable_index(raft)},
        {"snapshot", raft_snapshot_index(raft)},
        {"first", raft_first_index(raft)},
        {"applied", replica_applied_index(n->replica)},
        {"runs_left", raft_runs_left(raft)},
        {"started_us", n->started_us},
        {"election_us", raft_election_due_us(raft)},
        {"election_timeout_ms", n->options.election_timeout_ms},
    };
    buf_printf(out, "\"state\":\"%s\",\"vote\":\"%s\",\"leader\":\"%s\",",
               raft_state_name(raft_state(raft)), node_member_name(n, raft_vote(raft)),
               node_member_name(n, raft_leader(raft)));
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        buf_printf(out, "\"%s\":%" PRIu64 ",", numbers[i].name, numbers[i].value);
    buf_printf(out, "\"leader_ready\":%s,\"stalled\":%s",
               raft_leader_ready(raft) ? "true" : "false",
               replica_stalled(n->replica) ? "true" : "false");
}

static void put_progress(const struct node *n, const struct raft *raft, struct buf *out)
{
    static const char *const states[] = {"probe", "pipeline", "snapshot"};
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(raft, views);
    const struct raft_configuration *c = &replica_membership(n->replica)->configuration;
    buf_append_str(out, ",\"progress\":[");
    for (const struct raft_progress_view *v = views; v < views + count; v++) {
        put_comma(out);
        buf_printf(out,
                   "{\"name\":\"%s\",\"state\":\"%s\",\"match\":%" PRIu64 ",\"next\":%" PRIu64
                   ",\"inflight\":%u,\"contact_us\":%" PRIu64 ",\"role\":\"%s\"}",
                   node_member_name(n, v->id), states[v->state], v->match, v->next, v->inflight,
                   v->last_contact_us, member_role(c, &(struct raft_member){.flags = v->flags}));
    }
    buf_append_str(out, "],");
}

/* The addresses as the log has them; /members has those that were found since. */
static void put_addresses(const struct node *n, struct buf *out)
{
    const struct membership *m = replica_membership(n->replica);
    buf_append_str(out, ",\"logged_addresses\":[");
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        put_comma(out);
        buf_printf(out, "{\"name\":\"%s\",\"url\":", m->addresses[i].name);
        json_quote(slice_str(m->addresses[i].url), out);
        buf_append_byte(out, '}');
    }
    buf_append_byte(out, ']');
}

/* How long clients have waited here since the start: [up to so many µs, so many]. */
static void put_waits(const struct node *n, bool reads, struct buf *out)
{
    buf_printf(out, ",\"%s\":[", reads ? "reads" : "writes");
    for (unsigned first = 0; first < HIST_BUCKETS; first += DEBUG_BUCKETS_MERGED) {
        uint64_t count = 0;
        for (int op = 0; op < NODE_OPS; op++) {
            if ((op == NODE_GET || op == NODE_SCAN) != reads)
                continue;
            for (unsigned i = first; i < first + DEBUG_BUCKETS_MERGED; i++)
                count += n->meters.client[op].buckets[i];
        }
        if (count == 0)
            continue;
        put_comma(out);
        buf_printf(out, "[%" PRIu64 ",%" PRIu64 "]",
                   hist_upper_edge(first + DEBUG_BUCKETS_MERGED - 1), count);
    }
    buf_append_byte(out, ']');
}

/* The checks of /readyz, and the faults in force if there can be any. */
static void put_troubles(struct node *n, struct buf *out)
{
    struct buf checks;
    buf_init(&checks, NODE_ADMIN_BODY);
    node_ready(n, &checks);
    buf_append_byte(out, ',');
    json_bytes_member("checks", slice_of(checks.data, checks.len), out);
    buf_release(&checks);
    if (!n->faults)
        return;
    struct api_fault faults[FAULTS_MAX];
    size_t count = faults_list(n->faults, faults);
    buf_append_str(out, ",\"faults\":[");
    for (size_t i = 0; i < count; i++) {
        put_comma(out);
        api_fault_encode(&faults[i], out);
    }
    buf_append_byte(out, ']');
}

/* ---- views ---- */

void debug_raft(struct node *n, struct buf *out)
{
    buf_append_byte(out, '{');
    if (n->replica) {
        const struct raft *raft = replica_raft(n->replica);
        put_core(n, raft, out);
        put_addresses(n, out);
        put_progress(n, raft, out);
        put_terms(raft, out);
        buf_append_byte(out, ',');
        put_entries(n, DEBUG_RECENT_ENTRIES, true, out);
        buf_append_byte(out, ',');
        put_decisions(n, true, out);
        put_waits(n, true, out);
        put_waits(n, false, out);
    } else {
        buf_append_str(out, "\"state\":\"forming\"");
    }
    put_troubles(n, out);
    buf_append_byte(out, '}');
}

static void debug_log(struct node *n, struct buf *out)
{
    buf_append_byte(out, '{');
    put_entries(n, DEBUG_LOG_ENTRIES, false, out);
    buf_append_byte(out, '}');
}

void debug_trace(struct node *n, struct buf *out)
{
    buf_append_byte(out, '{');
    put_decisions(n, false, out);
    buf_append_byte(out, '}');
}

static void reply_view(struct node *n, struct http_request *r, debug_view *view)
{
    struct buf body;
    if (!no_query(n, r))
        return;
    buf_init(&body, NODE_ADMIN_BODY);
    view(n, &body);
    reply_send(n, r, &(struct reply){.status = 200, .body = &body});
}

void http_debug_raft(struct node *n, struct http_request *r)
{
    reply_view(n, r, debug_raft);
}

void http_debug_log(struct node *n, struct http_request *r)
{
    reply_view(n, r, debug_log);
}

void http_debug_trace(struct node *n, struct http_request *r)
{
    reply_view(n, r, debug_trace);
}
