/* The limits that writes share, and the facts from which policy/write_choice.h decides; see write_queue_internal.h. */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/txn/trial.h"
#include "lib/member/availability.h"
#include "lib/member/states.h"
#include "lib/replica/delete_limit.h"
#include "lib/replica/hand_over.h"
#include "lib/replica/writes.h"
#include "lib/server/txn/write_queue_internal.h"

enum {
    SMALL_US_A_BYTE = 500, /* at this rate, small writes enter even a log whose window is full */
    /* The scan window is the number of scans that may be pending. It grows while they are applied within
     * APPLY_US and others wait, and shrinks otherwise. */
    SCAN_WINDOW_MIN = 16,
    SCAN_WINDOW_MAX = 128,
    APPLY_US = 25000,
    FORWARD_FIRST_BYTES = 2 * FLOW_WINDOW_MIN_BYTES,
    FORWARD_DELAY_US = 500000, /* longer than the leader's, so that its log stays full */
    /* So many election timeouts suffice for an election that is repeated twice. A node that has no leader after that is probably
     * cut off from one, and its clients had better use another node. */
    LEADER_PATIENCE_TIMEOUTS = 4,
};

struct write_limits {
    struct server *server;
    raft_id leader;
    raft_term led_term;      /* the last term whose leader was known */
    uint64_t leaders;        /* how often `leader` has changed */
    uint64_t missed_us;      /* since when no leader has taken this node's writes; 0: one does */
    uint64_t small_share_us; /* when the next small write may enter a full log */
    /* The writes that are on their way to the leader, by their class. */
    struct flow_window forwards[WRITE_PLAIN + 1];
    /* A version that the leader has given to a forwarded write, and when this node learned of it. */
    kv_version awaited_version;
    uint64_t awaited_us;
    unsigned scan_window, scans;
    /* Scans that have timed out stay in the log, and count until the last of them is applied. */
    unsigned abandoned;
    raft_index abandoned_index;
    bool measuring;
};

/* Returns the rules for the windows of forwarded writes. A write waits for up to two syncs at the
 * leader, and for one here. Members usually have the same kind of disk. */
static struct flow_rules forward_rules(const struct write_limits *l, uint64_t now_us)
{
    const struct replica *replica = member_replica(l->server->member);
    return (struct flow_rules){FLOW_WINDOW_MIN_BYTES, FORWARD_FIRST_BYTES, FORWARD_DELAY_US,
                               replica ? 3 * replica_sync_us(replica, now_us) : 0};
}

/* ---- the wait for a leader ---- */

uint64_t write_limits_follow_leader(struct write_limits *l, uint64_t now_us)
{
    const struct member_address *leader = member_leader(l->server->member);
    if ((leader ? leader->id : 0) != l->leader) {
        l->leader = leader ? leader->id : 0;
        l->leaders++;
        l->missed_us = 0;
    }
    if (leader)
        l->led_term = raft_term_current(replica_raft(member_replica(l->server->member)));
    else if (l->missed_us == 0)
        l->missed_us = now_us;
    return l->leaders;
}

/* Returns whether an election seems to be under way. A node that is cut off gets no reply to its
 * pre-votes, and its term does not rise. Both signs show before its requests time out. */
static bool sees_election(const struct write_limits *l, uint64_t grace_us, uint64_t now_us)
{
    const struct member *member = l->server->member;
    return !member_misses_majority(member) &&
           (now_us < l->missed_us + grace_us ||
            member_last_reply_us(member) + grace_us > l->missed_us ||
            raft_term_current(replica_raft(member_replica(member))) > l->led_term);
}

bool write_limits_miss_leader(struct write_limits *l, uint64_t now_us)
{
    const struct member *member = l->server->member;
    const uint64_t timeout_us = member_options(member)->election_timeout_ms * 1000;
    write_limits_follow_leader(l, now_us);
    if (l->missed_us == 0)
        l->missed_us = now_us;
    return now_us < l->missed_us + LEADER_PATIENCE_TIMEOUTS * timeout_us &&
           (l->leader != 0 || sees_election(l, timeout_us / 2, now_us));
}

/* ---- the facts ---- */

static enum write_outlook outlook_of(struct write_limits *l, const struct kv_write *w,
                                     uint64_t now_us, struct write_verdict *v)
{
    static const struct replica_answer no_address = {
        ERR_NO_LEADER, OUTCOME_NOT_APPLIED, .retryable = true,
        .message = "the leader's address is not known yet"};
    struct member *member = l->server->member;
    struct replica *replica = member_replica(member);
    raft_id leader;
    const enum replica_route route = replica_preview_route(
        replica, w->bytes, w->need, w->call->request.caller.member, &leader, &v->refusal);
    if (route == REPLICA_HERE)
        return OUTLOOK_LEADS;
    if (route == REPLICA_FORWARD && member_leader(member))
        return OUTLOOK_FOLLOWS;
    if (route == REPLICA_FORWARD)
        v->refusal = no_address;
    if (v->refusal.code != ERR_NO_LEADER)
        return v->refusal.code == ERR_OVERLOADED ? OUTLOOK_FULL : OUTLOOK_REFUSES;
    if (raft_state(replica_raft(replica)) == RAFT_LEADER)
        return OUTLOOK_BLOCKED;
    if (member_leader(member))
        return OUTLOOK_FOLLOWS; /* but the write has been forwarded already */
    return write_limits_miss_leader(l, now_us) ? OUTLOOK_NO_LEADER : OUTLOOK_CUT_OFF;
}

static unsigned pending_scans(struct write_limits *l, const struct replica *replica)
{
    if (replica_applied_index(replica) >= l->abandoned_index ||
        raft_last_index(replica_raft(replica)) < l->abandoned_index) {
        l->abandoned = 0;
        l->abandoned_index = 0;
    }
    return l->scans + l->abandoned;
}

static bool would_time_out(const struct kv_write *w, const struct flow_window *window,
                           uint64_t now_us)
{
    return w->stage == WRITE_FIRST &&
           now_us + flow_window_expected_us(window, w->bytes + WRITE_COST) > w->deadline_us;
}

static void add_leader_facts(struct write_limits *l, const struct kv_write *w, uint64_t now_us,
                             struct write_facts *f)
{
    const struct replica *replica = member_replica(l->server->member);
    const struct replica_admission admission = replica_admission(replica, now_us);
    const uint64_t takes_us = replica_commit_estimate_us(replica, w->bytes, now_us);
    const struct write_buffer_use buffer = {replica_buffer_used(replica),
                                            replica_buffer_max(replica)};
    const unsigned scans = w->class == WRITE_SCAN ? pending_scans(l, replica) : 0;
    f->window_full = admission.window_full;
    f->misses_turn = would_time_out(w, replica_log_window(replica), now_us);
    f->sealed = replica_header(replica)->mirror_role == MIRROR_SEALED &&
                server_shards(l->server)->revision == 0;
    f->too_slow = takes_us > 0 && now_us + takes_us > w->deadline_us;
    f->paced = admission.paused;
    f->small_due = now_us >= l->small_share_us;
    f->class_busy = w->class == WRITE_LARGE ? l->measuring || !replica_admits_large(replica, now_us)
                                            : scans >= l->scan_window;
    f->lacks_buffer = !write_fits_buffer(w->class, w->weight, scans > 0, buffer);
}

static bool has_applied_awaited(const struct write_limits *l)
{
    return l->server->site->applied(l->server->site) >= l->awaited_version;
}

/* Returns whether this follower may forward another write. Forwarded writes come back as appends,
 * beside their replies. A follower whose link is as narrow as the others' would therefore fall
 * behind for as long as it forwards at the full rate, and could serve no reads. */
static bool forwards_more(const struct write_limits *l, const struct flow_window *w,
                          uint64_t now_us)
{
    const struct flow_rules rules = forward_rules(l, now_us);
    const bool lags =
        now_us > l->awaited_us + rules.delay_us + rules.round_trip_us && !has_applied_awaited(l);
    return lags ? w->in_flight < rules.min_bytes : flow_window_is_open(w, rules, now_us);
}

void write_limits_judge(struct write_limits *l, const struct kv_write *w, bool behind,
                        uint64_t now_us, struct write_verdict *v)
{
    const struct api_request *q = &w->call->request;
    struct write_facts f = {.class = w->class,
                            .outlook = outlook_of(l, w, now_us, v),
                            .forwarded = q->caller.member,
                            .redirects = q->redirect,
                            .overdue = now_us >= w->overdue_us,
                            .admitted = w->stage == WRITE_MEASURED,
                            .behind = behind};
    if (f.outlook == OUTLOOK_LEADS) {
        add_leader_facts(l, w, now_us, &f);
    } else if (f.outlook == OUTLOOK_FOLLOWS && w->class <= WRITE_PLAIN) {
        f.window_full = !forwards_more(l, &l->forwards[w->class], now_us);
        f.misses_turn = would_time_out(w, &l->forwards[w->class], now_us);
    }
    v->choice = write_choose(&f);
}

void write_limits_charge(struct write_limits *l, const struct kv_write *w, uint64_t now_us)
{
    if (w->class == WRITE_SMALL)
        l->small_share_us = now_us + (w->bytes + WRITE_COST) * SMALL_US_A_BYTE;
    if (w->class == WRITE_SCAN)
        write_limits_scan_begins(l);
}

/* ---- forwarded writes ---- */

struct flow_flight write_limits_forward_begins(struct write_limits *l, const struct kv_write *w)
{
    if (w->class > WRITE_PLAIN)
        return (struct flow_flight){};
    const uint64_t now_us = clock_now_us();
    return flow_window_begin(&l->forwards[w->class], forward_rules(l, now_us),
                             w->bytes + WRITE_COST, now_us);
}

void write_limits_forward_ends(struct write_limits *l, const struct kv_write *w,
                               const struct flow_flight *flight,
                               const struct api_response *response)
{
    const uint64_t now_us = clock_now_us();
    const bool served =
        response && (!response->error || response->error->code == ERR_PRECONDITION_FAILED);
    if (served && l->leader != 0)
        l->missed_us = 0;
    if (w->class > WRITE_PLAIN)
        return;
    flow_window_end(&l->forwards[w->class], forward_rules(l, now_us), flight, served, now_us);
    if (served && member_has_replica(l->server->member) && has_applied_awaited(l)) {
        l->awaited_version = response->index;
        l->awaited_us = now_us;
    }
}

/* ---- large writes and scans ---- */

struct measurement {
    struct inner_call inner; /* must be the first field */
    struct kv_write write;
    struct delete_cost cost;
};

static void measured(void *server, struct api_call *inner, struct api_response *read)
{
    struct server *s = server;
    struct measurement *m = (struct measurement *)inner;
    struct api_error e;
    s->write_limits->measuring = false;
    if (read->error && member_has_replica(s->member)) {
        api_error_set(&e, read->error->code, OUTCOME_NOT_APPLIED, "%s", read->error->message);
        e.retryable = true;
        kv_write_failed(s, &m->write, &e);
    } else {
        m->write.cost = &m->cost;
        kv_write_resume(s, &m->write, WRITE_MEASURED);
    }
    mem_free(m);
}

void write_limits_measure(struct write_limits *l, const struct kv_write *w)
{
    const uint64_t now_us = clock_now_us();
    if (now_us >= w->deadline_us) {
        kv_write_refuse(l->server, w->call, ERR_OVERLOADED, TRIAL_BUSY);
        return;
    }
    struct measurement *m = mem_zalloc(sizeof(*m));
    m->write = *w;
    l->measuring = true;
    inner_call_init(&m->inner, l->server, w->call, API_COMMAND, measured);
    m->inner.call.request.timeout_ms = (w->deadline_us - now_us) / 1000 + 1;
    txn_measure_submit(l->server, &m->inner.call, w->call->request.command.command->steps,
                       &m->cost);
}

void write_limits_scan_begins(struct write_limits *l)
{
    l->scans++;
}

void write_limits_scan_ends(struct write_limits *l)
{
    l->scans--;
}

/* Returns whether the entry was applied within APPLY_US. The wait for the leader's own disk does
 * not count. */
static bool was_quick(const struct server *s, raft_index index)
{
    uint64_t us[API_WRITE_TIMINGS];
    return stages_of(&s->stages, index, 0, clock_now_us(), us) &&
           (us[API_TIMING_APPLY] < APPLY_US ||
            us[API_TIMING_COMMIT] + us[API_TIMING_APPLY] < us[API_TIMING_PERSIST] + APPLY_US);
}

void write_limits_scan_answered(struct write_limits *l, raft_index index)
{
    const struct replica *replica = member_replica(l->server->member);
    const bool is_abandoned = replica && index > replica_applied_index(replica);
    const bool is_wanted = write_queue_has(l->server->write_queue, WRITE_SCAN);
    if (is_abandoned)
        l->abandoned++;
    if (is_abandoned && index > l->abandoned_index)
        l->abandoned_index = index;
    const bool kept_up = is_wanted && !is_abandoned && index > 0 && was_quick(l->server, index);
    if (kept_up && l->scan_window < SCAN_WINDOW_MAX)
        l->scan_window++;
    else if (!kept_up && l->scan_window > SCAN_WINDOW_MIN)
        l->scan_window--;
    write_limits_scan_ends(l);
}

/* ---- life cycle ---- */

struct write_limits *write_limits_new(struct server *s)
{
    struct write_limits *l = mem_zalloc(sizeof(*l));
    l->server = s;
    l->scan_window = SCAN_WINDOW_MIN;
    return l;
}

void write_limits_free(struct write_limits *l)
{
    mem_free(l);
}
