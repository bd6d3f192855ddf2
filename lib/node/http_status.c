/*
 * What operators ask: status and health.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/version.h"
#include "lib/node/node_internal.h"

enum { STATUS_ASK_MS = 1000 }; /* for the leader to say what it knows */

/* ---- status ---- */

const char *member_role(const struct raft_configuration *c, const struct raft_member *m)
{
    if (!c->joint)
        return m->flags & RAFT_VOTER ? "voter" : "learner";
    switch (m->flags & (RAFT_VOTER | RAFT_VOTER_OLD)) {
    case RAFT_VOTER | RAFT_VOTER_OLD: return "voter";
    case RAFT_VOTER: return "incoming";
    case RAFT_VOTER_OLD: return "outgoing";
    default: return "learner";
    }
}

static void describe_joint(const struct raft_configuration *c, struct api_change *out)
{
    raft_id in = 0, gone = 0;
    for (uint32_t i = 0; i < c->count; i++) {
        switch (c->members[i].flags & (RAFT_VOTER | RAFT_VOTER_OLD)) {
        case RAFT_VOTER: in = c->members[i].id; break;
        case RAFT_VOTER_OLD: gone = c->members[i].id; break;
        default: break;
        }
    }
    out->kind = in && gone ? "replace" : in ? "promote" : "remove";
    out->id = in ? in : gone;
}

/* Then a member has moved, and that is no change to wait for. */
static bool same_members(const struct raft_configuration *a, const struct raft_configuration *b)
{
    return a->count == b->count && a->joint == b->joint &&
           memcmp(a->members, b->members, a->count * sizeof(a->members[0])) == 0;
}

static void describe_change(const struct raft *raft, struct api_change *out)
{
    const struct raft_configuration *latest = raft_configuration_latest(raft);
    const struct raft_configuration *committed = raft_configuration_committed(raft);
    memset(out, 0, sizeof(*out));
    if (latest->joint) {
        describe_joint(latest, out);
        out->phase = "joint";
        return;
    }
    if (latest->index > committed->index && !same_members(latest, committed)) {
        if (committed->joint)
            describe_joint(committed, out);
        else
            out->kind = latest->count > committed->count ? "add" : "remove";
        out->phase = "final";
        return;
    }
    for (uint32_t i = 0; i < latest->count; i++) {
        const struct raft_member *m = &latest->members[i];
        if (!(m->flags & RAFT_VOTER) && (m->flags & RAFT_AUTO_PROMOTE)) {
            out->kind = m->replaces ? "replace" : "add";
            out->phase = "catching_up";
            out->id = m->id;
        }
    }
}

static void member_seen(const struct node *n, const struct raft_progress_view *views,
                        uint32_t view_count, uint64_t now_us, struct api_member *out)
{
    const struct raft *raft = replica_raft(n->replica);
    raft_id leader = raft_leader(raft);
    out->last_contact_ms = -1;
    out->state = "unknown";
    if (out->id == n->id) {
        out->state = raft_state_name(raft_state(raft));
        out->match = raft_durable_index(raft);
        out->last_contact_ms = 0;
        out->reachable = true;
        return;
    }
    if (out->id == leader) {
        uint64_t contact_us = raft_leader_contact_us(raft);
        out->state = "leader";
        if (contact_us > 0)
            out->last_contact_ms = (int64_t)((now_us - contact_us) / 1000);
        out->reachable = true;
        return;
    }
    out->reachable =
        view_count == 0 && leader != 0 && presence_answers(n, out->id); /* it says so */
    for (uint32_t i = 0; i < view_count; i++) {
        const struct raft_progress_view *v = &views[i];
        if (v->id != out->id)
            continue;
        out->match = v->match;
        if (v->last_contact_us > 0) {
            uint64_t ago_us = now_us > v->last_contact_us ? now_us - v->last_contact_us : 0;
            out->last_contact_ms = (int64_t)(ago_us / 1000);
            out->reachable = ago_us < n->options.election_timeout_ms * 1000;
            out->state = out->reachable ? "follower" : "unknown";
        }
    }
}

static void fill_status(const struct node *n, struct api_status *s)
{
    struct raft_progress_view views[RAFT_MEMBERS_MAX];
    uint32_t view_count;
    uint64_t now_us = clock_now_us();
    memset(s, 0, sizeof(*s));
    if (!n->replica)
        return;
    const struct raft *raft = replica_raft(n->replica);
    const struct membership *m = replica_membership(n->replica);
    view_count = raft_progress(raft, views);
    s->has_cluster = true;
    s->cluster = n->cluster_id;
    snprintf(s->leader, sizeof(s->leader), "%s", node_member_name(n, raft_leader(raft)));
    s->term = raft_term_current(raft);
    s->commit = raft_commit_index(raft);
    s->applied = replica_applied_index(n->replica);
    s->configuration_index = m->configuration.index;
    s->member_count = m->configuration.count;
    for (uint32_t i = 0; i < s->member_count; i++) {
        struct api_member *out = &s->members[i];
        out->id = m->addresses[i].id;
        snprintf(out->name, sizeof(out->name), "%s", m->addresses[i].name);
        snprintf(out->url, sizeof(out->url), "%s", node_address(n, out->id)->url);
        out->role = member_role(&m->configuration, &m->configuration.members[i]);
        member_seen(n, views, view_count, now_us, out);
    }
    s->fault_tolerance = presence_judge(n, false).fault_tolerance;
    describe_change(raft, &s->change);
}

void reply_members(struct node *n, struct http_request *r)
{
    struct api_status s;
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    fill_status(n, &s);
    buf_init(&body, NODE_ADMIN_BODY);
    api_members_encode(&s, &body);
    reply_send(n, r, &reply);
}

static void status_here(struct node *n, struct http_request *r)
{
    struct api_status s;
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    fill_status(n, &s);
    buf_init(&body, NODE_ADMIN_BODY);
    api_status_encode(&s, &body);
    reply_send(n, r, &reply);
}

/* The leader knows most; when it cannot be asked, what this node knows is better than nothing. */
static void ask_leader(struct node *n, struct http_request *r, const char *target,
                       void (*here)(struct node *, struct http_request *))
{
    const struct member_address *leader = node_leader(n);
    if (!no_query(n, r))
        return;
    if (n->replica && replica_removed(n->replica)) { /* what it knows is of the past */
        reply_failure(n, r, ERR_REMOVED, "this node was removed from the cluster");
    } else if (!leader || leader->id == n->id || request_forwarded(r)) {
        here(n, r);
    } else {
        uint64_t ask_ms = n->options.election_timeout_ms < STATUS_ASK_MS
                              ? n->options.election_timeout_ms
                              : STATUS_ASK_MS;
        forward_request(n, r, target, (uint32_t)ask_ms, true, here);
    }
}

void http_status(struct node *n, struct http_request *r)
{
    ask_leader(n, r, "/status", status_here);
}

void http_members(struct node *n, struct http_request *r)
{
    ask_leader(n, r, "/members", reply_members);
}

/* The digest of the state at the index asked for, if it is known; else that of the last flush, and
 * a flush will end at that index unless it is behind: whoever wants to compare nodes asks again. */
static void digest_wanted(struct node *n, raft_index index, struct api_node *out)
{
    struct machine_digest digest;
    if (machine_digest_at(n->machine, index, &digest)) {
        out->digest_index = index;
        out->digest = digest.rows;
        out->sessions_digest = digest.sessions;
    } else if (index >= out->applied) {
        machine_end_at(n->machine, index);
    }
}

/* digest_at, 0 if it is not there; false: answered. */
static bool parse_digest_at(struct node *n, struct http_request *r, uint64_t *index)
{
    struct query_parameter p[] = {{.name = "digest_at"}};
    struct err err = {0};
    int code = parse_query(r, p, 1, &err);
    *index = 0;
    if (code == 0)
        code = parse_number(&p[0], (1ULL << 53) - 1, index, &err);
    if (code == 0 && p[0].seen && *index == 0)
        code = err_set(&err, ERR_BAD_REQUEST, "digest_at=0: a log index from 1 on");
    query_release(p, 1);
    if (code != 0)
        reply_err(n, r, &err, OUTCOME_NONE);
    return code == 0;
}

void http_node(struct node *n, struct http_request *r)
{
    struct machine_figures machine;
    struct disk_figures disk;
    struct api_node out = {.id = n->id, .version = RAFTKV_VERSION, .state = "forming"};
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    uint64_t digest_at;
    if (!parse_digest_at(n, r, &digest_at))
        return;
    machine_figures(n->machine, &machine);
    disk_figures(n->disk, &disk);
    snprintf(out.name, sizeof(out.name), "%s", n->options.name);
    out.ready = node_ready(n, NULL);
    out.election_timeout_ms = n->options.election_timeout_ms;
    out.uptime_ms = (clock_now_us() - n->started_us) / 1000;
    if (n->replica) {
        const struct raft *raft = replica_raft(n->replica);
        out.state = replica_removed(n->replica) ? "removed" : raft_state_name(raft_state(raft));
        snprintf(out.leader, sizeof(out.leader), "%s", node_member_name(n, raft_leader(raft)));
        out.term = raft_term_current(raft);
        out.last = raft_last_index(raft);
        out.commit = raft_commit_index(raft);
        out.applied = replica_applied_index(n->replica);
        out.snapshot = raft_snapshot_index(raft);
        out.first = raft_first_index(raft);
        out.log_entries = out.last + 1 - out.first;
    }
    out.digest_index = machine.flushed;
    out.digest = machine.digest.rows;
    out.has_sessions_digest = true;
    out.sessions_digest = machine.digest.sessions;
    if (digest_at > 0 && n->replica)
        digest_wanted(n, digest_at, &out);
    out.log_bytes = disk.log.file_bytes;
    out.kv_bytes = machine.kv_bytes;
    out.wal_bytes = disk.log.wal_bytes + machine.wal_bytes;
    out.disk_free = n->disk_free == UINT64_MAX ? 0 : n->disk_free;
    out.keys = machine.keys;
    buf_init(&body, NODE_ADMIN_BODY);
    api_node_encode(&out, &body);
    reply_send(n, r, &reply);
}

/* ---- health ---- */

/* `failure` is NULL if the check has passed. */
static void check_line(struct buf *out, const char *check, const char *failure)
{
    buf_printf(out, "[%c]%s %s\n", failure ? '-' : '+', check, failure ? failure : "ok");
}

/* NULL: there is a leader, and it can be asked. */
static const char *leader_missing(const struct node *n, const struct health_verdict *v, char *out,
                                  size_t bytes)
{
    char why[512];
    if (v->fails[HEALTH_LEADER_MISSED]) {
        const struct member_address *leader = node_leader(n);
        snprintf(out, bytes, "this node hears its leader %s, but does not reach it at %s",
                 leader->name, leader->url);
        return out;
    }
    if (!v->fails[HEALTH_NO_LEADER])
        return NULL;

    if (replica_left_out(n->replica)) {
        return "no leader is known, nor a committed configuration with this node: it waits to be "
               "added";
    }
    if (!presence_majority_missing(n, why, sizeof(why)))
        return "no leader is known";
    snprintf(out, bytes, "no leader is known: %s", why);
    return out;
}

/* The words for the first of the failures `first` to `last` that the node has; NULL if it has none. */
static const char *first_failure(const struct health_verdict *v, int first, int last)
{
    static const char *const words[HEALTH_FAILURES] = {
        [HEALTH_PAUSED] = "this node is stopped by a fault",
        [HEALTH_STOPPING] = "this node shuts down",
        [HEALTH_REMOVED] = "this node was removed",
        [HEALTH_NOTHING_APPLIED] = "nothing applied yet",
        [HEALTH_INSTALLING] = "one is being installed",
        [HEALTH_LACKS_SPACE] =
            "this node needs a copy of the state, and lacks the disk space for it",
        [HEALTH_LACKS_STATE] = "this node waits for a copy of the state",
        [HEALTH_DIVERGED] = "this node's state differs from that of a majority",
        [HEALTH_WRITE_HANGS] = "a write does not end",
        [HEALTH_FLUSH_HANGS] = "the write buffer is full, and its flush does not end",
        [HEALTH_READ_HANGS] = "a read does not end",
    };
    for (int i = first; i <= last; i++)
        if (v->fails[i])
            return words[i];
    return NULL;
}

/* Of others: it does not keep this node from serving. */
static void note_line(void *out, const char *text)
{
    buf_printf(out, "[!]%s\n", text);
}

static void describe_checks(struct node *n, const struct health_verdict *v, struct buf *out)
{
    char why[LIMIT_URL_BYTES + 600];
    struct buf forming;
    if (!n->replica) {
        buf_init(&forming, NODE_ADMIN_BODY);
        forming_describe(n, &forming);
        check_line(out, "cluster", forming.data ? (const char *)forming.data : "");
        buf_release(&forming);
        return;
    }
    check_line(out, "cluster", NULL);
    check_line(out, "running", first_failure(v, HEALTH_PAUSED, HEALTH_STOPPING));
    check_line(out, "member", first_failure(v, HEALTH_REMOVED, HEALTH_REMOVED));
    check_line(out, "leader", leader_missing(n, v, why, sizeof(why)));
    check_line(out, "state", first_failure(v, HEALTH_NOTHING_APPLIED, HEALTH_NOTHING_APPLIED));
    check_line(out, "snapshot", first_failure(v, HEALTH_INSTALLING, HEALTH_LACKS_STATE));
    check_line(out, "digest", first_failure(v, HEALTH_DIVERGED, HEALTH_DIVERGED));
    check_line(out, "disk", first_failure(v, HEALTH_WRITE_HANGS, HEALTH_READ_HANGS));
    check_line(out, "space", v->full ? "the disk is nearly full" : NULL);
    presence_describe(n, note_line, out);
}

bool node_ready(struct node *n, struct buf *out)
{
    struct health_verdict v = presence_judge(n, false);
    if (out)
        describe_checks(n, &v, out);
    return v.ready;
}

static int not_ready_code(const struct node *n)
{
    if (n->phase == NODE_STOPPING)
        return ERR_SHUTTING_DOWN;
    return n->replica && replica_removed(n->replica) ? ERR_REMOVED : ERR_NO_LEADER;
}

void http_livez(struct node *n, struct http_request *r)
{
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    if (!no_query(n, r))
        return;
    buf_init(&body, 256);
    buf_append_str(&body, "{\"status\":\"alive\"}");
    reply_send(n, r, &reply);
}

void http_readyz(struct node *n, struct http_request *r)
{
    struct query_parameter p[] = {{.name = "verbose"}};
    struct err err = {0};
    struct buf checks;
    bool verbose = false, ready;
    int code = parse_query(r, p, 1, &err);
    struct reply reply = {.status = 200, .body = &checks};
    if (code == 0)
        code = parse_flag(&p[0], &verbose, &err);
    query_release(p, 1);
    if (code != 0) {
        reply_err(n, r, &err, OUTCOME_NONE);
        return;
    }
    buf_init(&checks, NODE_ADMIN_BODY);
    ready = node_ready(n, &checks);
    if (verbose) {
        reply.status = ready ? 200 : 503;
        reply.content_type = "text/plain; charset=utf-8";
    } else if (ready) {
        buf_clear(&checks);
        buf_append_str(&checks, "{\"status\":\"ready\"}");
    } else {
        const char *failed = strstr((const char *)checks.data, "[-]");
        err_set(&err, not_ready_code(n), "not ready: %.*s", (int)strcspn(failed + 3, "\n"),
                failed + 3);
        buf_release(&checks);
        reply_err(n, r, &err, OUTCOME_NONE);
        return;
    }
    reply_send(n, r, &reply);
}

static void add_problem(void *problems, const char *text)
{
    struct buf *out = problems;
    buf_append_str(out, out->len > 0 ? "," : "");
    json_quote(slice_str(text), out);
}

void http_health(struct node *n, struct http_request *r)
{
    static const char *const statuses[] = {
        [HEALTH_UNAVAILABLE] = "unavailable", [HEALTH_DEGRADED] = "degraded", [HEALTH_OK] = "ok"};
    struct api_status s;
    struct buf body, problems;
    char why[512];
    struct reply reply = {.status = 200, .body = &body};
    if (!no_query(n, r))
        return;
    fill_status(n, &s);
    buf_init(&problems, NODE_ADMIN_BODY);
    presence_look(n, clock_now_us());
    struct health_verdict v = presence_judge(n, refusals_describe(n, &problems));
    if (n->replica) {
        presence_describe(n, add_problem, &problems);
        snapshots_describe(n, v.writable, add_problem, &problems);
        if (presence_majority_missing(n, why, sizeof(why)))
            add_problem(&problems, why);
    }
    buf_init(&body, NODE_ADMIN_BODY);
    buf_printf(&body,
               "{\"status\":\"%s\",\"ready\":%s,\"writable\":%s,\"leader\":", statuses[v.status],
               v.ready ? "true" : "false", v.writable ? "true" : "false");
    if (s.leader[0])
        json_quote(slice_str(s.leader), &body);
    else
        buf_append_str(&body, "null");
    buf_printf(&body, ",\"fault_tolerance\":%d,\"members\":%u,\"problems\":[", v.fault_tolerance,
               s.member_count);
    buf_append(&body, problems.data, problems.len);
    buf_append_str(&body, "]}");
    buf_release(&problems);
    reply.status = v.status == HEALTH_UNAVAILABLE ? 503 : 200;
    reply_send(n, r, &reply);
}
