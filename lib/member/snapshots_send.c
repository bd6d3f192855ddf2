/*
 * Offers snapshots to followers that need compacted entries, and sends them in resumable chunks.
 * snapshots_source.c provides the file that is sent.
 */
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/api/problems.h"
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/base/tuning.h"
#include "lib/member/snapshots_internal.h"
#include "lib/net/transfer.h"

enum {
    SNAPSHOT_ASK_US = 100000,    /* interval for polling a receiver that is verifying or busy */
    SNAPSHOT_FAILED_MAX = 6,     /* the delay before a retry doubles at most this many times */
    SNAPSHOT_UNHELD_MAX = 3,     /* the same limit after a held kv.db was released early */
    SNAPSHOT_AGAIN_US = 1000000, /* minimum delay before a retry after a failure */
};

/* ---- on the helper thread ---- */

void snapshots_run_read(struct snapshots *s, struct snapshot_send *send)
{
    uint64_t left = s->info.bytes - send->offset;
    send->chunk_len = MIN(left, send->chunk_max);
    send->chunk = mem_alloc(send->chunk_max);
    send->code = send->held ? backup_source_read(send->held, send->offset, send->chunk,
                                                 send->chunk_len, &send->err)
                            : snapshot_read(s->member->dir, s->info.index, send->offset,
                                            send->chunk, &send->chunk_len, &send->err);
}

/* ---- sending ---- */

static bool leads_still(const struct snapshot_send *send)
{
    const struct replica *replica = send->snapshots->member->replica;
    return replica && raft_state(replica_raft(replica)) == RAFT_LEADER &&
           raft_term_current(replica_raft(replica)) == send->term;
}

/* Returns the reason for abandoning the transfer, or NULL. A snapshot contains only committed
 * state, so it stays valid under a new leader. A former leader therefore finishes a transfer
 * that has begun, unless its own state has diverged. */
static const char *given_up(const struct snapshot_send *send)
{
    const struct replica *replica = send->snapshots->member->replica;
    if (!leads_still(send) &&
        (!replica || send->offset == 0 || replica_diverged(replica) || replica_halted(replica)))
        return "leadership was lost";
    return raft_configuration_find(raft_configuration_latest(replica_raft(replica)), send->peer)
               ? nullptr
               : "the receiver is no longer a member";
}

static void send_end(struct snapshot_send *send, bool ok, const char *why)
{
    struct snapshots *s = send->snapshots;
    struct member *me = s->member;
    raft_id peer = send->peer;
    ASSERT(send->stage != SEND_FREE);
    log_info(ok ? "snapshot sent" : "snapshot not sent", "to=%s index=%llu what=\"%s\"",
             member_name_of(me, peer), (unsigned long long)s->info.index, why);
    mem_free(send->chunk);
    send->chunk = nullptr;
    send->stage = SEND_FREE;
    send->not_before = ok ? 0 : clock_now_us() + ((uint64_t)SNAPSHOT_AGAIN_US << send->failed);
    snapshots_source_used(s);
    if (member_has_replica(me) &&
        !leads_still(send)) /* retain the log until the next leader says otherwise */
        replica_retain_log(me->replica, replica_log_retained(me->replica));
    if (ok)
        snapshots_hold(s, peer, s->info.index);
    if (member_has_replica(me))
        replica_snapshot_sent(me->replica, peer, ok, s->info.index, clock_now_us());
}

/* Marks the copy as damaged and ends the transfer. The next transfer gets a new copy. */
static void copy_spoilt(struct snapshot_send *send, const char *why)
{
    send->snapshots->spoilt = true;
    if (send->failed < SNAPSHOT_FAILED_MAX)
        send->failed++;
    send_end(send, false, why);
    snapshots_source_failed(send->snapshots, &(struct err){.code = ERR_IO});
}

/* Ends a transfer that the receiver has no space for. It is retried later, because the size of
 * the state and the receiver's free space may both change. */
static void no_space(struct snapshot_send *send, uint64_t bytes)
{
    send->no_space = true;
    send->refused_bytes = bytes;
    if (send->failed < SNAPSHOT_FAILED_MAX)
        send->failed++;
    send_end(send, false, "the receiver lacks the disk space for it");
}

/* Ends a transfer whose source was released before all of it had been sent. */
static void source_lost(struct snapshot_send *send)
{
    send->no_hold = send->snapshots->hold_given_up;
    if (send->failed < SNAPSHOT_UNHELD_MAX)
        send->failed++;
    send_end(send, false,
             send->no_hold ? "this node lacks the disk space for the writes during the transfer"
                           : "the file that was being sent is no longer available");
}

static void send_chunk(struct snapshot_send *send);

static void chunk_read(struct work *w)
{
    struct snapshot_send *send = (struct snapshot_send *)w;
    if (send->code != 0) {
        copy_spoilt(send, send->err.text);
    } else if (send->snapshots->spoilt) {
        send_end(send, false, "the copy is damaged");
    } else if (given_up(send)) {
        send_end(send, false, given_up(send));
    } else {
        send->stage = SEND_SENDING;
        send_chunk(send);
    }
}

static void offer(struct snapshot_send *send);

static void ask_again(struct snapshot_send *send, enum send_stage meanwhile, uint64_t in_us)
{
    struct snapshots *s = send->snapshots;
    uint64_t now_us = clock_now_us();
    send->stage = meanwhile;
    send->again_us = now_us + in_us;
    if (s->again)
        loop_timer_at(s->again, now_us + SNAPSHOT_ASK_US);
}

/* Resumes the paused and deferred transfers that are due. */
void snapshots_resume_sends(void *argument)
{
    struct snapshots *s = argument;
    uint64_t now_us = clock_now_us();
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct snapshot_send *send = &s->sends[i];
        if (send->stage != SEND_PAUSING && send->stage != SEND_DEFERRING)
            continue;
        if (given_up(send)) {
            send_end(send, false, given_up(send));
        } else if (now_us < send->again_us) {
            loop_timer_at(s->again, now_us + SNAPSHOT_ASK_US);
        } else if (send->stage == SEND_DEFERRING) {
            offer(send);
        } else {
            send->stage = SEND_ASKING;
            send_chunk(send);
        }
    }
}

/* Pauses the transfer, or ends it after SNAPSHOT_PATIENCE_US without progress. The receiver may
 * be restarting, or busy with another sender's snapshot. Its partial snapshot, and the log after
 * that snapshot, are kept meanwhile. */
static void held_up(struct snapshot_send *send, const char *why)
{
    if (given_up(send) || clock_now_us() > send->moved_us + SNAPSHOT_PATIENCE_US)
        send_end(send, false, why);
    else
        ask_again(send, SEND_PAUSING, SNAPSHOT_AGAIN_US);
}

static void chunk_answered(void *argument, const struct http_result *result)
{
    struct snapshot_send *send = argument;
    struct snapshots *s = send->snapshots;
    const char *state = result->code == 0 ? http_result_header(result, "RaftKV-Snapshot") : nullptr;
    const char *offset =
        result->code == 0 ? http_result_header(result, "RaftKV-Snapshot-Offset") : nullptr;
    uint64_t next;
    mem_free(send->chunk);
    send->chunk = nullptr;
    if (result->code != 0) {
        held_up(send, result->detail);
    } else if (result->status == err_http_status(ERR_NO_LEADER)) {
        held_up(send, "the receiver is busy");
    } else if (result->status == err_http_status(ERR_DISK_FULL)) {
        no_space(send, s->info.bytes);
    } else if (result->status == err_http_status(ERR_BAD_REQUEST)) {
        copy_spoilt(send, "the receiver reports that it is damaged");
    } else if (result->status != 200 || !state || !offset || opt_parse_uint(offset, &next) != 0 ||
               next > s->info.bytes) {
        send_end(send, false, "the receiver refused it");
    } else if (strcmp(state, "more") != 0 &&
               (strcmp(state, "verifying") != 0 || !leads_still(send))) {
        send->failed = 0;
        send->no_space = send->no_hold = false;
        send_end(send, true, state);
    } else if (given_up(send)) {
        send_end(send, false, given_up(send));
    } else if (strcmp(state, "verifying") == 0) {
        send->moved_us = clock_now_us();
        send->all_sent = true;
        ask_again(send, SEND_PAUSING, SNAPSHOT_ASK_US);
        snapshots_source_used(s);
    } else if (!s->have) {
        source_lost(send);
    } else {
        if (next > send->offset)
            send->moved_us = clock_now_us();
        if (next > send->offset && send->chunk_max > 0)
            peer_transport_note_transfer(s->member->transport, send->peer, send->chunk_max,
                                         clock_now_us() - send->chunk_us);
        send->offset = next;
        send->chunk_max = transfer_piece_bytes(send->chunk_max, clock_now_us() - send->chunk_us,
                                               tuning_default.snapshot_chunk_bytes);
        send->chunk_us = clock_now_us();
        send->all_sent = false;
        send->refused_bytes = 0;
        send->held = s->held;
        send->stage = SEND_READING;
        snapshots_help(s, &send->work, HELPER_READ, chunk_read);
    }
}

/* Sends the current chunk. An empty chunk asks the receiver for its offset. */
static void post(struct snapshot_send *send, const struct snapshot_info *info,
                 void (*done)(void *, const struct http_result *))
{
    struct member *me = send->snapshots->member;
    const struct member_address *to = member_address_of(me, send->peer);
    char url[LIMIT_URL_BYTES + 200], from[HEX64_BYTES], receiver[HEX64_BYTES], term[24];
    char terms[TERM_HISTORY_BYTES];
    struct http_header headers[] = {{"RaftKV-Cluster", me->site.cluster},
                                    {"RaftKV-From", hex64(me->id, from)},
                                    {"RaftKV-To", hex64(send->peer, receiver)},
                                    {"RaftKV-Term", term},
                                    {PEER_RUN_HEADER, peer_transport_run(me->transport)},
                                    {"RaftKV-Protocol", "1"},
                                    {PEER_TERMS_HEADER, heal_terms_text(me, terms)},
                                    {"Prefer", "respond-async"},
                                    {"Content-Type", "application/octet-stream"}};
    struct http_call call = {
        .method = HTTP_POST,
        .url = url,
        .headers = headers,
        .header_count = sizeof(headers) / sizeof(headers[0]),
        .body = send->chunk ? (const void *)send->chunk : "",
        .body_len = send->chunk ? send->chunk_len : 0,
        .silence_ms = TRANSFER_DISK_SILENCE_MS,
        .reply_max = 64 << 10,
        .idempotent = true,
    };
    ASSERT(to); /* the receiver is a member, so its address is known */
    snprintf(term, sizeof(term), "%llu", (unsigned long long)send->term);
    snprintf(url, sizeof(url),
             "%s/raft/snapshot?index=%llu&term=%llu&bytes=%llu&crc=%lu&offset=%llu", to->url,
             (unsigned long long)info->index, (unsigned long long)info->term,
             (unsigned long long)info->bytes, (unsigned long)info->crc,
             (unsigned long long)send->offset);
    http_client_call(me->client, &call, done, send);
}

static void send_chunk(struct snapshot_send *send)
{
    post(send, &send->snapshots->info, chunk_answered);
}

static void send_begin(struct snapshot_send *send)
{
    struct snapshots *s = send->snapshots;
    if (given_up(send)) {
        send_end(send, false, given_up(send));
        return;
    }
    replica_snapshot_sending(s->member->replica, send->peer, s->info.index);
    log_info("snapshot to be sent", "to=%s index=%llu bytes=%llu",
             member_name_of(s->member, send->peer), (unsigned long long)s->info.index,
             (unsigned long long)s->info.bytes);
    send->stage = SEND_ASKING;
    send->moved_us = clock_now_us();
    send_chunk(send);
}

void snapshots_source_ready(struct snapshots *s, const struct err *failure)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct snapshot_send *send = &s->sends[i];
        if (send->stage != SEND_WAITING)
            continue;
        if (failure)
            send_end(send, false, failure->text);
        else if (s->have)
            send_begin(send);
        else if (given_up(send))
            send_end(send, false, given_up(send));
    }
}

bool snapshots_source_awaited(const struct snapshots *s)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (s->sends[i].stage == SEND_WAITING && !given_up(&s->sends[i]))
            return true;
    return false;
}

static bool has_copy_for(const struct snapshot_send *send)
{
    const struct snapshots *s = send->snapshots;
    return s->have && !s->taking && !s->spoilt && s->info.index >= send->wanted && !send->no_space;
}

static void await_copy(struct snapshot_send *send)
{
    send->stage = SEND_WAITING;
    if (has_copy_for(send))
        snapshots_source_reuse(send->snapshots);
    else
        snapshots_source_take(send->snapshots);
}

/* ---- offering ---- */

static void needless(struct snapshot_send *send)
{
    struct member *me = send->snapshots->member;
    log_info("snapshot not needed", "to=%s", member_name_of(me, send->peer));
    send->stage = SEND_FREE;
    send->failed = 0;
    send->no_space = send->no_hold = false;
    send->refused_bytes = 0;
    snapshots_hold(send->snapshots, send->peer, send->wanted);
    replica_snapshot_needless(me->replica, send->peer, send->wanted, clock_now_us());
}

/* Repeats the offer later. The receiver may be busy with a former leader's snapshot for a long
 * time, and an offer may fail meanwhile. */
static void defer(struct snapshot_send *send, bool busy)
{
    const struct member *me = send->snapshots->member;
    const char *why = busy ? "the receiver is busy" : "the offer failed";
    if (send->moved_us == 0)
        log_info("snapshot deferred", "to=%s what=\"%s\"", member_name_of(me, send->peer), why);
    /* A proxy in front of a dead receiver also answers "busy" (503), so that counts only while
     * the member answers heartbeats. */
    if (send->moved_us == 0 || (busy && availability_answers(me, send->peer)))
        send->moved_us = clock_now_us();
    if (clock_now_us() > send->moved_us + SNAPSHOT_PATIENCE_US)
        send_end(send, false, why);
    else
        ask_again(send, SEND_DEFERRING, busy ? SNAPSHOT_ASK_US : SNAPSHOT_AGAIN_US);
}

static void offered(void *argument, const struct http_result *result)
{
    struct snapshot_send *send = argument;
    int status = result->code == 0 ? result->status : 0;
    const char *state = status == 200 ? http_result_header(result, "RaftKV-Snapshot") : nullptr;
    if (status != 0 && leads_still(send) &&
        cause_by_name(http_result_header(result, CAUSE_HEADER)) == CAUSE_COMMIT_CONFLICT)
        peer_errors_conflict(send->snapshots->member, send->peer);
    if (given_up(send)) {
        send_end(send, false, given_up(send));
    } else if (status == err_http_status(ERR_DISK_FULL)) {
        send->failed = 0; /* an offer costs little, so the pause after it stays at two seconds */
        no_space(send, send->expected);
    } else if (status == 0 || status >= 500) {
        defer(send, status == err_http_status(ERR_NO_LEADER));
    } else if (state && strcmp(state, "not_needed") == 0) {
        needless(send);
    } else { /* any other refusal will be repeated during the transfer, and is handled there */
        await_copy(send);
    }
}

/* A copy is expensive, so the sender first announces a snapshot that does not exist yet. The
 * answer shows whether the receiver needs one and has the space for it. */
static void offer(struct snapshot_send *send)
{
    const struct snapshot_info info = {
        .index = send->wanted, .term = send->term, .bytes = send->expected};
    send->stage = SEND_OFFERING;
    post(send, &info, offered);
}

static void too_early(struct work *w)
{
    struct snapshot_send *send = (struct snapshot_send *)w;
    struct member *me = send->snapshots->member;
    send->stage = SEND_FREE;
    if (member_has_replica(me))
        replica_snapshot_sent(me->replica, send->peer, false, 0, clock_now_us());
}

/* Returns the slot of the peer's current or last transfer, or else a free slot, or NULL. */
static struct snapshot_send *send_of(struct snapshots *s, raft_id peer)
{
    struct snapshot_send *found = nullptr;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct snapshot_send *send = &s->sends[i];
        if (send->peer == peer)
            return send;
        if (send->stage == SEND_FREE && (!found || send->not_before < found->not_before))
            found = send;
    }
    return found;
}

void snapshots_send(void *member, raft_id peer, raft_index index)
{
    struct member *me = member;
    struct snapshots *s = me->snapshots;
    struct snapshot_send *send = send_of(s, peer), before = {};
    uint64_t expected = snapshots_expected(s);
    if (!send)
        return;
    if (send->stage != SEND_FREE) { /* a transfer is in progress, possibly from an earlier term */
        send->term = raft_term_current(replica_raft(me->replica));
        send->wanted = index;
        return;
    }
    ASSERT(!send->chunk);
    if (send->peer == peer)
        before = *send;
    *send = (struct snapshot_send){
        .snapshots = s,
        .peer = peer,
        .term = raft_term_current(replica_raft(me->replica)),
        .wanted = index,
        .failed = before.failed,
        .no_space = before.no_space,
        .no_hold = before.no_hold,
        .refused_bytes = before.refused_bytes,
        .expected = before.expected,
    };
    bool smaller = before.no_space && expected < before.expected - before.expected / 4;
    if (given_up(send) || (clock_now_us() < before.not_before && !smaller)) {
        send->not_before = before.not_before;
        send->offset = before.offset;
        send->stage = SEND_REFUSED;
        send->work.done = too_early;
        done_post_one(me->done, &send->work);
        return;
    }
    send->expected = expected;
    if (before.offset > 0 && has_copy_for(send)) {
        send->offset = before.offset; /* an offer would discard the partial file */
        await_copy(send);
    } else {
        offer(send);
    }
}

static int parse_repair(const struct http_request *r, raft_id *peer, raft_index *index,
                        struct err *err)
{
    struct query_parameter p[] = {{.name = "member"}, {.name = "index"}};
    int code = query_parse(r->query, p, 2, err);
    code = code ? code : query_number(&p[1], (1ULL << 53) - 1, index, err);
    if (code == 0 && (*index == 0 || !p[0].seen ||
                      hex64_parse((const char *)p[0].value.data, p[0].value.len, peer) != 0))
        code = err_set(err, ERR_BAD_REQUEST, "a repair needs a member's id and an index");
    query_release(p, 2);
    return code;
}

/* Returns the member whose repair is being sent, or 0. It may delete its own state to make room, so repairs follow each other. */
static raft_id repaired_member(const struct snapshots *s)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (s->sends[i].repairs && s->sends[i].stage > SEND_REFUSED)
            return s->sends[i].peer;
    return 0;
}

/* Serves a damaged member's request for a snapshot. The core knows nothing of this snapshot, and
 * keeps sending entries. The member repeats its request until it has one. */
void snapshots_serve_repair(struct member *me, struct http_request *r)
{
    const struct raft *raft = replica_raft(me->replica);
    struct err err = {};
    raft_index index = 0;
    raft_id peer = 0;
    if (parse_repair(r, &peer, &index, &err) != 0) {
        reply_err(&me->site, r, &err, OUTCOME_NONE);
    } else if (raft_state(raft) != RAFT_LEADER || replica_diverged(me->replica) ||
               heal_state_is_damaged(me)) {
        reply_failure(&me->site, r, ERR_NO_LEADER, "it is not a leader with a sound state");
    } else if (peer == me->id || !raft_configuration_find(raft_configuration_latest(raft), peer) ||
               index > replica_applied_index(me->replica)) {
        reply_failure(&me->site, r, ERR_CONFLICT, "it lacks that member, or that entry");
    } else {
        struct snapshot_send *send = send_of(me->snapshots, peer);
        const raft_id first = repaired_member(me->snapshots);
        struct reply reply = {.status = 200};
        if (first != 0 && first != peer) {
            reply_header(&reply, REPAIR_AHEAD_HEADER, member_name_of(me, first));
        } else if (send && send->stage == SEND_FREE) {
            snapshots_send(me, peer, index);
            send->repairs = true;
        }
        reply_send(&me->site, r, &reply);
    }
}

/* ---- descriptions for /health ---- */

static unsigned long long mib_above(uint64_t bytes)
{
    return (bytes >> 20) + 1;
}

/* Describes a receiver's lack of disk space, and the remedies. The receiver would accept the
 * snapshot with less free space than this message asks for, but could then accept no writes. */
static void describe_no_space(const struct snapshot_send *send, bool spare, struct buf *out)
{
    const char *name = member_name_of(send->snapshots->member, send->peer);
    uint64_t needed =
        send->refused_bytes + MEMBER_DISK_RESERVE + MEMBER_BALLAST + SNAPSHOT_SPARE_BYTES;
    buf_printf(out,
               "%s needs a snapshot and lacks the disk space for it: %llu MiB must be free beside "
               "its own data. Free that much, or stop %s, move its data directory to a larger file "
               "system and start it there with --data-dir NEWDIR",
               name, mib_above(needed), name);
    if (!spare) /* a membership change needs a majority that can commit */
        return;
    if (send->snapshots->member->options.etcd)
        buf_append_str(out, ". Or replace it with etcdctl member remove and etcdctl member add");
    else
        buf_printf(out,
                   ". Or stop it, start a new node %s with --join, and run: raftkv-ctl member "
                   "replace %s %s URL",
                   name, name, name);
}

void snapshots_describe(const struct member *me, bool spare, struct problems *problems)
{
    const struct raft *raft = replica_raft(me->replica);
    for (size_t i = 0; me->snapshots && i < RAFT_MEMBERS_MAX; i++) {
        const struct snapshot_send *send = &me->snapshots->sends[i];
        struct buf text;
        if (!(send->refused_bytes > 0 || send->no_hold) || !leads_still(send) || given_up(send) ||
            !availability_answers(me, send->peer) ||
            raft_match_index(raft, send->peer) >= raft_snapshot_index(raft))
            continue;
        buf_init(&text, API_REPORT_BYTES);
        if (send->refused_bytes > 0) {
            describe_no_space(send, spare, &text);
        } else {
            buf_printf(&text,
                       "%s needs a snapshot, but the leader %s lacks the disk space for the writes "
                       "that arrive while it is sent. Free %llu MiB on %s, or write less until the "
                       "snapshot is sent",
                       member_name_of(me, send->peer), me->options.name,
                       mib_above(snapshots_space_to_free(me->snapshots)), me->options.name);
        }
        problems_add(problems, PROBLEM_FAILURE,
                     send->refused_bytes > 0 ? CAUSE_MEMBER_NO_SPACE_FOR_SNAPSHOT
                                             : CAUSE_LEADER_NO_SPACE_FOR_SNAPSHOT,
                     member_name_of(me, send->peer), "%s", (const char *)text.data);
        buf_release(&text);
    }
}
