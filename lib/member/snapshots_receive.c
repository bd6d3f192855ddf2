/* Receives, verifies and installs a snapshot. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/log.h"
#include "lib/base/mark.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/member/snapshots_internal.h"
#include "lib/store/state/kv_link.h"

/* Each chunk earns its sender a period in which no other sender may begin a snapshot. A sender
 * that achieves 4 MiB a second can therefore pause for a while, but one that is slow or dead is
 * soon displaced. After half of the file, any chunk earns the longest period. */
enum { CREDIT_A_PIECE_US = 250000, CREDIT_MAX_US = 5000000 };

/* ---- on the helper thread ---- */

static bool same_snapshot(const struct snapshot_info *a, const struct snapshot_info *b)
{
    return a->index == b->index && a->term == b->term && a->bytes == b->bytes && a->crc == b->crc;
}

void snapshots_run_abandon(struct snapshots *s)
{
    snapshot_receive_close(s->receiver, false);
    s->receiver = nullptr;
}

void snapshots_run_receive(struct snapshots *s, struct snapshot_receive *r)
{
    if (!same_snapshot(&s->receiver_info, &r->info))
        snapshots_run_abandon(s);
    if (!s->receiver) {
        r->code =
            snapshot_receive_open(s->member->dir, &r->info, &s->stop.set, &s->receiver, &r->err);
        if (r->code != 0) {
            s->receiver = nullptr;
            return;
        }
        s->receiver_info = r->info;
    }
    r->code = 0;
    if (r->chunk_len > 0)
        r->code = snapshot_receive_chunk(s->receiver, r->offset, r->chunk, r->chunk_len, &r->err);
    r->next = snapshot_receive_offset(s->receiver);
    if (r->code == ERR_BAD_REQUEST)
        r->code = 0; /* the chunk had the wrong offset; `next` tells the sender the right one */
}

void snapshots_run_verify(struct snapshots *s, struct snapshot_receive *r)
{
    r->code = snapshot_receive_finish(s->receiver, r->generation, &s->stop, &r->verified, &r->err);
    snapshot_receive_close(s->receiver, r->code == ERR_AGAIN); /* if cancelled, keep the file */
    s->receiver = nullptr;
}

/* ---- receiving ---- */

/* `r` is NULL if no request is waiting; the sender then polls for the result. */
static void reply_progress(struct member *me, struct http_request *r, const char *state,
                           uint64_t offset)
{
    struct reply reply = {.status = 200};
    struct buf body;
    char text[24];
    if (!r)
        return;
    snprintf(text, sizeof(text), "%llu", (unsigned long long)offset);
    reply.extra[reply.extra_count++] = (struct http_header){"RaftKV-Snapshot", state};
    reply.extra[reply.extra_count++] = (struct http_header){"RaftKV-Snapshot-Offset", text};
    buf_init(&body, 256);
    json_write_object(JSON_TO(&body), "snapshot", state, "offset", offset);
    reply.body = &body;
    reply_send(&me->site, r, &reply);
}

/* Ends the transfer. The sender learns the result now if its request is waiting, and otherwise
 * when it polls. */
static void received(struct snapshots *s, const char *state)
{
    struct snapshot_receive *r = &s->receive;
    struct http_request *request = r->request;
    r->stage = RECEIVE_IDLE;
    r->request = nullptr;
    reply_progress(s->member, request, state, r->info.bytes);
}

static void reply_refusal(struct member *me, struct http_request *request, int code,
                          const struct err *err)
{
    if (code == ERR_CORRUPT) { /* the received file is corrupt, not this node's data */
        reply_failure(&me->site, request, ERR_BAD_REQUEST,
                      "the snapshot is damaged, or belongs to another cluster");
    } else {
        reply_err(&me->site, request, err, OUTCOME_NONE);
    }
}

/* Ends a transfer that this node refuses. A refusal that is `repeated` every few seconds is logged
 * only the first time. */
static void refused(struct snapshots *s, bool repeated)
{
    struct snapshot_receive *r = &s->receive;
    struct http_request *request = r->request;
    if (!repeated)
        log_warn("snapshot refused", "what=\"%s\"", r->err.text);
    r->stage = RECEIVE_IDLE;
    r->request = nullptr;
    if (request)
        reply_refusal(s->member, request, r->code, &r->err);
    else
        r->verdict = r->code;
    heal_snapshot_refused(s->member, r->from, &r->err);
}

static void verified(struct work *w)
{
    struct snapshots *s =
        (struct snapshots *)((char *)w - offsetof(struct snapshots, receive.work));
    struct snapshot_receive *r = &s->receive;
    struct member *me = s->member;
    struct snapshot_cut cut;
    if (r->code != 0) {
        refused(s, false);
        return;
    }
    cut.index = r->verified.index;
    cut.term = r->verified.term;
    cut.membership = r->verified.membership;
    if (cut.index > 0 && cut.term > 0)
        term_history_end_at(&r->terms, cut.index, cut.term);
    int code = !member_has_replica(me) ? ERR_AGAIN
               : !heal_admits_snapshot(me, &r->terms)
                   ? ERR_NOT_FOUND
                   : replica_snapshot_received(me->replica, r->generation, &cut, clock_now_us());
    if (code == 0) {
        r->stage = RECEIVE_INSTALLING;
    } else if (code == ERR_AGAIN) {
        r->code = err_set(&r->err, ERR_NO_LEADER, "another snapshot is being installed");
        refused(s, false);
    } else {
        snapshots_delete(s, DELETE_RECEIVED, r->generation);
        received(s, "not_needed");
    }
}

/* ---- making room ---- */

/* Nothing may keep the files of a closed state open, or their space would not return. */
static void release_state(struct snapshots *s)
{
    snapshots_source_replaced(s);
    backup_drop(s);
    exports_drop(s, ERR_AGAIN, "this node has received a new state; try again");
    defragment_restart(s);
}

static void cleared(void *argument)
{
    struct snapshots *s = argument;
    if (!s->helper)
        return; /* the node is stopping */
    release_state(s);
    snapshots_delete(s, DELETE_DAMAGED, s->member->kv_generation);
    s->receive.stage = RECEIVE_IDLE; /* the helper thread writes the next chunk after that */
}

/* Deletes the damaged state to make room for a snapshot. The sender repeats the request that is
 * refused here. */
static void clear(struct snapshots *s)
{
    struct member *me = s->member;
    struct http_request *request = s->receive.request;
    heal_assert_expendable(me, s->receive.from);
    MARK(DAMAGED_STATE_DELETED);
    log_warn("damaged files deleted", "what=\"the disk has no space for two states\"");
    s->receive.stage = RECEIVE_CLEARING;
    s->receive.request = nullptr;
    heal_state_unusable(me, EXTENT_ABSENT, nullptr);
    machine_close(me->machine, cleared, s);
    if (request)
        reply_failure(&me->site, request, ERR_NO_LEADER, "this node is making room for it");
}

/* Measures the free space again, because the remains of another snapshot may just have been
 * deleted. */
static uint64_t bytes_lacking(struct member *me, uint64_t bytes)
{
    space_measure_directory(me);
    const uint64_t free_bytes = kv_link_free_bytes(me->dir, me->kv_generation);
    return bytes == 0 || free_bytes >= bytes + SNAPSHOT_RESERVE
               ? 0
               : bytes + SNAPSHOT_RESERVE - free_bytes;
}

/* ---- the chunks ---- */

static uint64_t credit_left(const struct snapshot_receive *r)
{
    uint64_t waited_us = clock_now_us() - r->answered_us;
    return r->in_part && r->credit_us > waited_us ? r->credit_us - waited_us : 0;
}

static void written(struct work *w)
{
    struct snapshots *s =
        (struct snapshots *)((char *)w - offsetof(struct snapshots, receive.work));
    struct snapshot_receive *r = &s->receive;
    struct http_request *request = r->request;
    mem_free(r->chunk);
    r->chunk = nullptr;
    const uint64_t lacking = r->code == 0 ? bytes_lacking(s->member, r->info.bytes - r->next) : 0;
    if (lacking > 0 && lacking > heal_expendable_bytes(s->member, r->from)) {
        r->code =
            err_set(&r->err, ERR_DISK_FULL,
                    "not enough disk space for a snapshot of %llu bytes; free %llu MiB more",
                    (unsigned long long)r->info.bytes, (unsigned long long)(lacking >> 20) + 1);
    } else if (lacking > 0 &&
               r->info.crc != 0) { /* an offer has no CRC: its file is not read yet */
        clear(s);
        return;
    }
    bool lacked_space = r->no_space;
    r->no_space = r->code == ERR_DISK_FULL;
    if (r->code != 0) {
        refused(s, lacked_space && r->no_space);
        return;
    }
    if (r->next < r->info.bytes) {
        r->stage = RECEIVE_IDLE;
        r->request = nullptr;
        r->answered_us = clock_now_us();
        if (r->chunk_len > 0) {
            r->credit_us += CREDIT_A_PIECE_US;
            if (r->credit_us > CREDIT_MAX_US || r->next > r->info.bytes / 2)
                r->credit_us = CREDIT_MAX_US;
        }
        reply_progress(s->member, request, "more", r->next);
    } else if (s->helper) { /* otherwise the node is stopping, and the HTTP server answers */
        r->stage = RECEIVE_VERIFYING;
        r->in_part = false;
        if (r->patient) {
            r->request = nullptr;
            reply_progress(s->member, request, "verifying", r->next);
        }
        snapshots_help(s, &r->work, HELPER_VERIFY, verified);
    }
    heal_snapshot_progressed(s->member, r->from, r->next, r->info.bytes);
}

void snapshots_receive_poll(struct snapshots *s)
{
    struct snapshot_receive *r = &s->receive;
    struct replica *replica = s->member->replica;
    if (!replica)
        return;
    if (r->stage == RECEIVE_INSTALLING && !replica_installing(replica)) {
        snapshots_delete(s, DELETE_RECEIVED, r->generation);
        received(s, "not_needed");
    }
    if (r->stage == RECEIVE_IDLE && r->in_part && !replica_needs_snapshot(replica, r->info.index)) {
        r->in_part = false;
        snapshots_delete(s, DELETE_PART, 0);
    }
}

bool snapshots_space_lacking(const struct member *me)
{
    const struct snapshot_receive *r = me->snapshots ? &me->snapshots->receive : nullptr;
    return r && r->no_space && r->info.index > raft_commit_index(replica_raft(me->replica));
}

/* Checks the sender, receiver, cluster and term headers, as for a Raft message. Returns false if
 * it has refused the request. */
static bool verify_sender(struct member *me, struct http_request *r, raft_id *from, raft_term *term)
{
    const char *cluster = http_request_header(r, "RaftKV-Cluster", nullptr);
    const char *from_text = http_request_header(r, "RaftKV-From", nullptr);
    const char *to_text = http_request_header(r, "RaftKV-To", nullptr);
    const char *term_text = http_request_header(r, "RaftKV-Term", nullptr);
    const char *protocol = http_request_header(r, "RaftKV-Protocol", nullptr);
    struct digest id;
    raft_id to;
    if (!cluster || !from_text || !to_text || !term_text || !protocol ||
        strcmp(protocol, "1") != 0 || hex128_parse(cluster, strlen(cluster), &id) != 0 ||
        hex64_parse(from_text, strlen(from_text), from) != 0 ||
        hex64_parse(to_text, strlen(to_text), &to) != 0 || opt_parse_uint(term_text, term) != 0) {
        reply_failure(&me->site, r, ERR_BAD_REQUEST,
                      "a snapshot request needs the headers RaftKV-Cluster, RaftKV-From, "
                      "RaftKV-To, RaftKV-Term and RaftKV-Protocol: 1");
        return false;
    }
    if (to != me->id) {
        reply_failure(&me->site, r, ERR_FORBIDDEN, "this is not member %s", to_text);
        return false;
    }
    if (!member_has_replica(me)) {
        forming_adopt(me, id);
        reply_failure(&me->site, r, ERR_NO_LEADER, "this node is not in the cluster yet");
        return false;
    }
    if (!digest_equal(id, me->cluster_id)) {
        reply_failure(&me->site, r, ERR_WRONG_CLUSTER, "this node belongs to cluster %s, not to %s",
                      me->site.cluster, cluster);
        return false;
    }
    if (!addresses_admit(me, r, *from)) {
        reply_failure(&me->site, r, ERR_NO_LEADER, ADDRESSES_DOUBT);
        return false;
    }
    return true;
}

enum { Q_INDEX, Q_TERM, Q_BYTES, Q_CRC, Q_OFFSET, Q_COUNT };

static int parse_announcement(const struct http_request *r, struct snapshot_info *info,
                              uint64_t *offset, struct err *err)
{
    struct query_parameter p[Q_COUNT] = {[Q_INDEX] = {.name = "index"},
                                         [Q_TERM] = {.name = "term"},
                                         [Q_BYTES] = {.name = "bytes"},
                                         [Q_CRC] = {.name = "crc"},
                                         [Q_OFFSET] = {.name = "offset"}};
    uint64_t crc = 0;
    int code = query_parse(r->query, p, Q_COUNT, err);
    memset(info, 0, sizeof(*info));
    code = code ? code : query_number(&p[Q_INDEX], (1ULL << 53) - 1, &info->index, err);
    code = code ? code : query_number(&p[Q_TERM], (1ULL << 53) - 1, &info->term, err);
    code = code ? code : query_number(&p[Q_BYTES], (1ULL << 53) - 1, &info->bytes, err);
    code = code ? code : query_number(&p[Q_CRC], UINT32_MAX, &crc, err);
    code = code ? code : query_number(&p[Q_OFFSET], (1ULL << 53) - 1, offset, err);
    for (size_t i = 0; code == 0 && i < Q_COUNT; i++)
        if (!p[i].seen)
            code = err_set(err, ERR_BAD_REQUEST, "the query parameter %s is missing", p[i].name);
    if (code == 0 && (info->index == 0 || info->term == 0 || info->bytes == 0))
        code = err_set(err, ERR_BAD_REQUEST, "index, term and bytes must be at least 1");
    info->crc = (uint32_t)crc;
    query_release(p, Q_COUNT);
    return code;
}

/* Answers a request about the snapshot that this node is verifying or installing, or has
 * refused. Returns false if the request has not been answered. */
static bool answer_known(struct member *me, struct http_request *request,
                         const struct snapshot_info *info, bool patient)
{
    struct snapshot_receive *r = &me->snapshots->receive;
    int verdict = r->verdict;
    if (!same_snapshot(&r->info, info))
        return false;
    if (r->stage > RECEIVE_WRITING && patient && !r->request) {
        reply_progress(me, request, "verifying", info->bytes);
        return true;
    }
    if (r->stage == RECEIVE_IDLE && verdict != 0) {
        r->verdict = 0;
        reply_refusal(me, request, verdict, &r->err);
        return true;
    }
    return false;
}

static void receive_begin(struct member *me, struct http_request *request, raft_id from,
                          bool patient, const struct snapshot_info *info, uint64_t offset,
                          struct slice chunk)
{
    struct snapshots *s = me->snapshots;
    struct snapshot_receive *r = &s->receive;
    r->stage = RECEIVE_WRITING;
    r->request = request;
    r->from = from;
    r->credit_us = credit_left(r);
    r->patient = patient;
    r->info = *info;
    r->info.cluster_id = me->cluster_id;
    r->offset = offset;
    r->chunk = mem_dup(chunk.data, chunk.len);
    r->chunk_len = chunk.len;
    r->generation = me->kv_generation + 1;
    r->installed = false;
    r->in_part = true;
    r->verdict = 0;
    memset(&r->err, 0, sizeof(r->err));
    snapshots_help(s, &r->work, HELPER_RECEIVE, written);
}

void snapshots_receive_chunk(struct member *me, struct http_request *r)
{
    const struct snapshot_receive *receive = &me->snapshots->receive;
    const char *prefer = http_request_header(r, "Prefer", nullptr);
    bool patient = prefer && strcmp(prefer, "respond-async") == 0;
    struct snapshot_info info;
    struct err err = {};
    uint64_t offset = 0;
    raft_id from;
    raft_term term;
    if (!verify_sender(me, r, &from, &term))
        return;
    int code = parse_announcement(r, &info, &offset, &err);
    if (code != 0) {
        reply_err(&me->site, r, &err, OUTCOME_NONE);
        return;
    }
    snapshots_receive_poll(me->snapshots);
    code = replica_snapshot_wanted(me->replica, from, term, info.index);
    struct term_history terms;
    term_history_decode(http_request_header(r, PEER_TERMS_HEADER, nullptr), from, &terms);
    bool goes_on = (receive->in_part || receive->stage > RECEIVE_WRITING) &&
                   receive->from == from && same_snapshot(&receive->info, &info);
    bool reserved = receive->from != from && credit_left(receive) > 0;
    if (code == ERR_FORBIDDEN && goes_on)
        code = 0;
    if (code != ERR_FORBIDDEN && code != ERR_AGAIN && !heal_admits_snapshot(me, &terms)) {
        /* After any other status, the sender would copy its state for each further attempt. */
        err_caused(&err, ERR_NO_LEADER, CAUSE_COMMIT_CONFLICT, MEMBER_CONFLICT);
        reply_err(&me->site, r, &err, OUTCOME_NONE);
    } else if (code == ERR_NOT_FOUND) {
        bool installed = receive->installed && same_snapshot(&receive->info, &info);
        reply_progress(me, r, installed ? "installed" : "not_needed", info.bytes);
    } else if (code == ERR_FORBIDDEN) {
        reply_failure(&me->site, r, ERR_FORBIDDEN, "the sender's term %llu is out of date",
                      (unsigned long long)term);
    } else if (answer_known(me, r, &info, patient)) {
        return;
    } else if (code != 0 || receive->stage != RECEIVE_IDLE || reserved) {
        reply_failure(&me->site, r, ERR_NO_LEADER,
                      "another snapshot is being received or installed");
    } else {
        me->snapshots->receive.terms = terms;
        receive_begin(me, r, from, patient, &info, offset, r->body);
    }
}

bool snapshots_receive_piece(struct member *me, raft_id from, const struct snapshot_info *info,
                             uint64_t offset, struct slice piece)
{
    struct snapshot_receive *r = &me->snapshots->receive;
    const bool goes_on = r->in_part && same_snapshot(&r->info, info);
    if (r->stage != RECEIVE_IDLE || (!goes_on && (offset > 0 || credit_left(r) > 0)))
        return false;
    r->terms = (struct term_history){};
    receive_begin(me, nullptr, from, false, info, offset, piece);
    return true;
}

bool snapshots_receiving(const struct member *me)
{
    return me->snapshots->receive.stage != RECEIVE_IDLE;
}

/* ---- installing ---- */

static void opened(void *argument)
{
    struct snapshots *s = argument;
    struct member *me = s->member;
    struct snapshot_receive *r = &s->receive;
    me->restored = machine_restored(me->machine);
    log_info("snapshot installed", "index=%llu term=%llu kept_tail=%s",
             (unsigned long long)s->install.cut.index, (unsigned long long)s->install.cut.term,
             s->install.kept_tail ? "yes" : "no");
    machine_start_auth(me->machine, me->auth);
    me->clients.rights_changed(me->clients.self, machine_start_header(me->machine),
                               (struct slice){});
    me->clients.state_replaced(me->clients.self, s->install.cut.index);
    heal_snapshot_installed(me, r->from, &r->terms);
    if (member_has_replica(me)) {
        replica_header_changed(me->replica, machine_start_header(me->machine));
        replica_installed(me->replica, s->install.kept_tail, clock_now_us());
    }
    if (r->stage == RECEIVE_INSTALLING) {
        r->installed = true;
        received(s, "installed");
    }
}

/* The old state is deleted at once, because opening the new one may need its disk space. */
static void installed(struct work *w)
{
    struct disk_install *i = (struct disk_install *)w;
    struct snapshots *s = i->owner;
    struct member *me = s->member;
    if (!me->machine)
        return; /* the node is stopping; the next start opens the new state */
    struct err err;
    if (heal_snapshot_committed(me, &err) != 0) {
        member_give_up(me, &err);
        return;
    }
    /* The new state has been verified, and raft.db names it now. */
    ASSERT(i->generation == s->receive.generation && i->generation > me->kv_generation);
    me->kv_generation = i->generation;
    release_state(s);
    snapshots_delete(s, DELETE_OTHERS, me->kv_generation);
    machine_open(me->machine, i->generation, opened, s);
}

static void closed(void *argument)
{
    struct snapshots *s = argument;
    s->install.work.kind = DISK_INSTALL;
    s->install.work.done = installed;
    worker_post(disk_worker(s->member->disk), &s->install.work);
    worker_flush(disk_worker(s->member->disk));
}

/* Installation has three steps: close all connections to the old file, commit the transaction in
 * raft.db that names the new file, and open the new file. That transaction is the commit point. */
void snapshots_install(void *member, uint64_t generation, const struct snapshot_cut *cut)
{
    struct member *me = member;
    struct snapshots *s = me->snapshots;
    heal_snapshot_begins(me);
    s->install.owner = s;
    s->install.generation = generation;
    s->install.cut = *cut;
    machine_close(me->machine, closed, s);
}
