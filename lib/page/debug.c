/*
 * The /debug routes, which show the internal state of this member to people who want to watch
 * Raft at work. Nothing is recorded or counted for them; everything is read when a request
 * arrives.
 */
#include <inttypes.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/json/api_write.h"
#include "lib/kv/txn/txn.h"
#include "lib/member/states.h"
#include "lib/page/page_internal.h"
#include "lib/raft/trace_table.h"
#include "lib/threads/faults.h"
#include "lib/threads/machine.h"

enum {
    DEBUG_TRACE = RAFT_TRACE_MAX + RAFT_TRACE_OLDER_MAX,
    DEBUG_LOG_ENTRIES = 100,
    /* The following limits apply to /debug/raft, which the console polls several times a
     * second. */
    DEBUG_RECENT_US = 5000000,
    DEBUG_RECENT_ENTRIES = 16,
    DEBUG_RECENT_TERMS = 16,
    DEBUG_KEY_BYTES = 40,
    DEBUG_BUCKETS_MERGED = 1 << (HIST_SUB_BITS - 2), /* leaves four buckets for each power of two */
};

/* ---- the log ---- */

/* What the log view says about a command. */
struct summary {
    const char *op; /* NULL if there is nothing to say */
    uint32_t keys;  /* the number of operations that name a key */
    struct slice key;
    uint64_t lease;
};

/* Summarizes a transaction. One with a single operation is named after that operation. */
static struct summary txn_summary(const struct command *c)
{
    static const char *const names[TXN_KINDS] = {
        [TXN_GET] = "get",
        [TXN_PUT] = "put",
        [TXN_DELETE] = "delete",
        [TXN_ADD] = "add",
        [TXN_DELETE_RANGE] = "delete_range",
        [TXN_RANGE] = "range",
        [TXN_CLEAR] = "delete",
        [TXN_COMPACT] = "compact",
        [TXN_ADVANCE] = "advance",
        [TXN_ALARM] = "alarm",
        [TXN_AUTH] = "auth",
        [TXN_INDEX] = "index",
        [TXN_GRANT] = "grant",
        [TXN_RENEW] = "renew",
        [TXN_REVOKE] = "revoke",
        [TXN_KEEP_PLACES] = "keep_places",
    };
    struct summary s = {};
    struct txn_step step;
    for (struct txn_walk walk = {.rest = {c->steps}}; txn_walk_next(&walk, &step);) {
        if (!names[step.kind])
            continue;
        if (s.op)
            s.op = "txn";
        else
            s = (struct summary){.op = names[step.kind], .key = step.key, .lease = step.lease};
        s.keys += step.key.len > 0;
    }
    if (c->queue != QUEUE_NONE)
        s.op = c->queue == QUEUE_LEAVE ? "leave_queue" : "lock";
    return s;
}

static struct summary summary_of(const struct command *c)
{
    struct command_write first = {.op = c->op, .key = c->key};
    struct slice writes = c->writes;
    switch (c->op) {
    case COMMAND_EXPIRE_SESSIONS: return (struct summary){};
    case COMMAND_STAGE: return (struct summary){.op = "stage"};
    case COMMAND_PREFER: return (struct summary){.op = "prefer"};
    case COMMAND_UPGRADE: return (struct summary){.op = "upgrade"};
    case COMMAND_TICK: return (struct summary){.op = "tick"};
    case COMMAND_INDEX_STEP: return (struct summary){.op = "index_step"};
    case COMMAND_SHARD: return (struct summary){.op = "shard"};
    case COMMAND_MIRROR: return (struct summary){.op = "mirror"};
    case COMMAND_TXN: return txn_summary(c);
    case COMMAND_BATCH: command_write_next(&writes, &first); break;
    case COMMAND_PUT:
    case COMMAND_DELETE: break;
    }
    return (struct summary){.op = first.op == COMMAND_PUT ? "put" : "delete",
                            .keys = c->op == COMMAND_BATCH ? c->write_count : 1,
                            .key = first.key};
}

/* Appends the entry's operation, its lease, its number of keys, and the first of them. */
static void put_command(struct json_writer *w, const struct entry *e)
{
    struct command c;
    if (command_decode(slice_of(e->data, e->size), &c, nullptr) != 0)
        return;
    struct summary s = summary_of(&c);
    json_fields(w, "op", JSON_IF(s.op, s.op), "lease", JSON_IF(s.lease, json_decimal(s.lease)));
    if (s.keys == 0)
        return;
    json_fields(w, "keys", s.keys, "key_bytes", s.key.len);
    if (s.key.len > DEBUG_KEY_BYTES) {
        s.key.len = DEBUG_KEY_BYTES;
        for (int i = 0; i < 3 && (s.key.data[s.key.len] & 0xC0) == 0x80; i++)
            s.key.len--; /* Do not cut inside a UTF-8 character. */
    }
    json_fields(w, "key", json_bytes(s.key));
}

static void put_entries(struct json_writer *w, const struct live_page *page, uint64_t count,
                        bool commands)
{
    static const char *const kinds[] = {"normal", "noop", "configuration"};
    raft_index last = member_has_replica(page->member)
                          ? raft_last_index(replica_raft(member_replica(page->member)))
                          : 0;
    json_fields(w, "entries", JSON_OPEN_ARRAY);
    for (raft_index i = last > count ? last - count + 1 : 1; i <= last; i++) {
        const struct entry *e = replica_log_entry(member_replica(page->member), i);
        raft_term term = raft_term_at(replica_raft(member_replica(page->member)), i);
        if (term == 0)
            continue;
        json_begin(w, "index", i, "term", term);
        if (e)
            json_fields(w, "kind", kinds[e->kind], "bytes", e->size);
        if (e && commands && e->kind == RAFT_NORMAL)
            put_command(w, e);
        json_end(w);
    }
    json_end(w);
}

/* Returns the index of the first entry in the log that has the same term as entry `index`. */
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

/* Appends the first index of each recent term, newest first. */
static void put_terms(struct json_writer *w, const struct raft *raft)
{
    raft_index end = raft_last_index(raft) + 1;
    json_fields(w, "terms", JSON_OPEN_ARRAY);
    for (int i = 0; i < DEBUG_RECENT_TERMS && end > raft_first_index(raft); i++) {
        end = term_begin(raft, end - 1);
        json_write_object(w, "first", end, "term", raft_term_at(raft, end));
    }
    json_end(w);
}

/* ---- decisions ---- */

static const char *name_of(void *member, raft_id id)
{
    const char *name = member_name_of(member, id);
    return *name ? name : nullptr;
}

static void put_decision(struct json_writer *w, struct live_page *page, const struct raft_trace *t)
{
    const uint64_t numbers[] = {t->a, t->b, t->c, t->d};
    char line[512];
    raft_trace_format(t, line, sizeof(line), name_of, page->member);
    json_begin(w, "number", t->number, "at_us", t->now_us, "term", t->term, "decision", line,
               "kind", raft_trace_kind(t), "peer", member_name_of(page->member, t->peer), "numbers",
               JSON_OPEN_ARRAY);
    /* A number too large for JSON is a member id, which the decision's text already names. */
    for (size_t i = 0; i < 4; i++)
        json_write(w, numbers[i] > JSON_INTEGER_MAX ? 0 : numbers[i]);
    json_end(w);
    json_end(w);
}

/* With `recent`, this appends only the decisions of the last seconds, and omits accepted
 * appends. */
static void put_decisions(struct json_writer *w, struct live_page *page, bool recent)
{
    struct raft_trace *trace = mem_calloc(DEBUG_TRACE, sizeof(*trace));
    uint32_t count =
        member_has_replica(page->member)
            ? raft_trace_read(replica_raft(member_replica(page->member)), 0, trace, DEBUG_TRACE)
            : 0;
    uint64_t now_us = clock_now_us();
    json_fields(w, "now_us", now_us, "decisions", JSON_OPEN_ARRAY);
    for (const struct raft_trace *t = trace; t < trace + count; t++) {
        if (recent && (t->decision == TRACE_APPEND_TAKEN || t->now_us + DEBUG_RECENT_US < now_us))
            continue;
        put_decision(w, page, t);
    }
    json_end(w);
    mem_free(trace);
}

/* ---- the state ---- */

static void put_core(struct json_writer *w, const struct live_page *page, const struct raft *raft)
{
    const struct replica *replica = member_replica(page->member);
    const struct state_header *header = replica_header(replica);
    json_fields(w, "state", raft_state_name(raft_state(raft)), "vote",
                member_name_of(page->member, raft_vote(raft)), "leader",
                member_name_of(page->member, raft_leader(raft)), "term", raft_term_current(raft));
    json_fields(w, "commit", raft_commit_index(raft), "last", raft_last_index(raft), "durable",
                raft_durable_index(raft), "snapshot", raft_snapshot_index(raft), "first",
                raft_first_index(raft), "applied", replica_applied_index(replica));
    json_fields(w, "runs_left", raft_runs_left(raft), "started_us", member_started_us(page->member),
                "election_us", raft_election_due_us(raft), "election_timeout_ms",
                member_options(page->member)->election_timeout_ms);
    json_fields(w, "format", state_format(header), "leases", header->leases, "waiters",
                header->waiters, "preferred_zone", replica_preferred_zone(replica), "leader_ready",
                raft_leader_ready(raft), "stalled", replica_stalled(replica));
}

/* Appends the size and the load of a shard, which the page shows beside those of the others. */
static void put_shard(struct json_writer *w, const struct live_page *page)
{
    const struct replica *replica = member_replica(page->member);
    struct replica_stats load;
    struct machine_stats size;
    if (replica_header(replica)->shard_revision == 0)
        return;
    replica_stats(replica, &load);
    machine_stats(member_machine(page->member), &size);
    json_fields(w, "shard_revision", replica_header(replica)->shard_revision, "keys", size.keys,
                "state_bytes", size.kv_bytes + size.wal_bytes, "proposals", load.proposals,
                "served_reads", load.reads_by_index + load.reads_by_read_lease + load.reads_stale);
}

static void put_progress(struct json_writer *w, const struct live_page *page,
                         const struct raft *raft)
{
    static const char *const states[] = {"probe", "pipeline", "snapshot"};
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t count = raft_progress(raft, views);
    const struct raft_configuration *c =
        &replica_membership(member_replica(page->member))->configuration;
    json_fields(w, "progress", JSON_OPEN_ARRAY);
    for (const struct raft_progress_view *v = views; v < views + count; v++)
        json_write_object(w, "name", member_name_of(page->member, v->id), "state", states[v->state],
                          "match", v->match, "next", v->next, "inflight", v->inflight, "contact_us",
                          v->last_contact_us, "role",
                          member_role(c, &(struct raft_member){.flags = v->flags}));
    json_end(w);
}

/* Appends the addresses that are recorded in the log. /members also shows those discovered
 * since. */
static void put_addresses(struct json_writer *w, const struct live_page *page)
{
    const struct membership *m = replica_membership(member_replica(page->member));
    json_fields(w, "logged_addresses", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < m->configuration.count; i++)
        json_write_object(w, "name", m->addresses[i].name, "url", m->addresses[i].url);
    json_end(w);
}

/* Appends the histogram of client latencies since the start, as pairs of an upper bound in
 * microseconds and a count. */
static void put_waits(struct json_writer *w, const struct live_page *page, bool reads)
{
    json_fields(w, reads ? "reads" : "writes", JSON_OPEN_ARRAY);
    for (unsigned first = 0; first < HIST_BUCKETS; first += DEBUG_BUCKETS_MERGED) {
        uint64_t count = 0;
        for (enum api_op op = 0; op < API_OPS; op++) {
            const struct hist *waits = server_client_waits(page->server, op);
            if (!waits || !(server_access(op) & API_WRITES) != reads)
                continue;
            for (unsigned i = first; i < first + DEBUG_BUCKETS_MERGED; i++)
                count += waits->buckets[i];
        }
        if (count > 0)
            json_write(w, JSON_ARRAY_OF(hist_upper_edge(first + DEBUG_BUCKETS_MERGED - 1), count));
    }
    json_end(w);
}

/* Appends the checks of /readyz, and the active faults if fault injection is enabled. */
static void put_troubles(struct json_writer *w, struct live_page *page)
{
    struct problems problems = {};
    struct buf checks;
    buf_init(&checks, API_REPORT_BYTES);
    server_ready(page->server, &problems);
    problems_write_lines(&problems, &checks);
    problems_release(&problems);
    json_fields(w, "checks", json_bytes(json_contents(&checks)));
    buf_release(&checks);
    if (!member_faults(page->member))
        return;
    struct api_fault faults[FAULTS_MAX];
    size_t count = faults_list(member_faults(page->member), faults);
    json_fields(w, "faults", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < count; i++)
        api_fault_write(w, &faults[i]);
    json_end(w);
}

/* ---- views ---- */

void debug_raft(struct json_writer *w, struct live_page *page)
{
    json_write(w, JSON_OPEN_OBJECT);
    if (member_has_replica(page->member)) {
        const struct raft *raft = replica_raft(member_replica(page->member));
        put_core(w, page, raft);
        put_shard(w, page);
        put_addresses(w, page);
        put_progress(w, page, raft);
        put_terms(w, raft);
        put_entries(w, page, DEBUG_RECENT_ENTRIES, true);
        put_decisions(w, page, true);
        put_waits(w, page, true);
        put_waits(w, page, false);
    } else {
        json_fields(w, "state", "forming");
    }
    put_troubles(w, page);
    json_end(w);
}

static void debug_log(struct json_writer *w, struct live_page *page)
{
    json_write(w, JSON_OPEN_OBJECT);
    put_entries(w, page, DEBUG_LOG_ENTRIES, false);
    json_end(w);
}

void debug_trace(struct json_writer *w, struct live_page *page)
{
    json_write(w, JSON_OPEN_OBJECT);
    put_decisions(w, page, false);
    json_end(w);
}

static void reply_view(struct live_page *page, struct http_request *r, debug_view *view)
{
    struct buf body;
    if (!query_none(page->site, r))
        return;
    buf_init(&body, API_REPORT_BYTES);
    view(JSON_TO(&body), page);
    reply_send(page->site, r, &(struct reply){.status = 200, .body = &body});
}

void serve_debug_raft(void *page, struct http_request *r, struct slice)
{
    reply_view(page, r, debug_raft);
}

void serve_debug_log(void *page, struct http_request *r, struct slice)
{
    reply_view(page, r, debug_log);
}

void serve_debug_trace(void *page, struct http_request *r, struct slice)
{
    reply_view(page, r, debug_trace);
}
