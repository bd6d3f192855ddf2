/*
 * Serves the state to a backup client. The client chooses a future log index, at which it also
 * asks all members for their digests. It polls until this node holds the state at that index,
 * and then fetches the file piece by piece.
 *
 *   NONE --requested--> DUE --a flush ends at the index--> OPENING -> READY
 *     '<-- the client stops asking, the index has passed, or the WAL has no space to grow --'
 *
 * The source (store/backup/backup.h) is opened on the flusher thread, so no other flush can come
 * between the flush at that index and the opening. The helper thread (snapshots.c) reads the
 * pieces.
 */
#include <inttypes.h>
#include <stddef.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/tuning.h"
#include "lib/member/snapshots_internal.h"
#include "lib/net/transfer.h"
#include "lib/store/backup/backup.h"

enum {
    BACKUP_KEEP_US = 60000000, /* how long a state is held after the last request for it */
    BACKUP_ASK_US = 5000000,   /* the same if it is not ready yet, or another backup is requested */
};

static struct backup *of_work(struct work *w, size_t offset)
{
    return (struct backup *)((char *)w - offset);
}

static uint64_t bytes_of(const struct backup *b)
{
    return backup_source_bytes(b->held.source);
}

/* ---- on the helper thread ---- */

void backup_run_read(struct snapshots *s)
{
    struct backup *b = &s->backup;
    struct backup_piece *p = &b->piece;
    uint64_t left = bytes_of(b) - p->offset;
    size_t len = left < p->bytes_max ? (size_t)left : p->bytes_max;
    buf_init(&p->data, p->bytes_max);
    p->code = buf_reserve(&p->data, len);
    if (p->code == 0)
        p->code = backup_source_read(b->held.source, p->offset, p->data.data, len, &p->err);
    p->data.len = p->code == 0 ? len : 0;
}

/* ---- the held state ---- */

static bool at_work(const struct backup *b)
{
    return b->stage == BACKUP_OPENING || b->piece.reading;
}

void backup_drop(struct snapshots *s)
{
    struct backup *b = &s->backup;
    b->discard = at_work(b);
    if (b->discard)
        return;
    backup_source_close(b->held.source);
    b->held.source = nullptr;
    b->stage = BACKUP_NONE;
}

static void fail(struct backup *b)
{
    b->stage = BACKUP_FAILED;
    log_warn("backup given up", "index=%" PRIu64 " what=\"%s\"", b->index, b->held.err.text);
}

static void opened(struct work *w)
{
    struct backup *b = of_work(w, offsetof(struct backup, held.work));
    int code = b->held.code;
    b->stage = BACKUP_READY;
    if (code != 0 && !b->discard && snapshots_source_is_missing(b->snapshots, &b->held.err))
        code = err_caused(&b->held.err, ERR_CORRUPT, CAUSE_DAMAGED, SOURCE_IS_MISSING);
    if (code == ERR_CORRUPT && !b->discard) /* this node's own kv.db is corrupt */
        member_read_damaged(b->snapshots->member, &b->held.err);
    if (b->discard || code == ERR_AGAIN || (code == 0 && b->held.index != b->index))
        backup_drop(b->snapshots); /* the client's next request starts over */
    else if (code)
        fail(b);
    else
        log_info("backup to be fetched", "index=%" PRIu64 " bytes=%" PRIu64, b->index, bytes_of(b));
}

static void open_source(struct backup *b)
{
    b->held.work.done = opened;
    b->stage =
        machine_post_source(b->snapshots->member->machine, &b->held) ? BACKUP_OPENING : BACKUP_NONE;
}

void backup_flushed(struct member *me, raft_index index)
{
    struct backup *b = &me->snapshots->backup;
    if (b->stage != BACKUP_DUE || index < b->index)
        return;
    if (index == b->index)
        open_source(b);
    else
        b->stage = BACKUP_NONE;
}

static raft_index flushed(const struct member *me)
{
    struct machine_stats machine;
    machine_stats(me->machine, &machine);
    return machine.flushed;
}

/* Abandons the backup if disk space is short. A held state costs space only once something has
 * been flushed after it. */
static void spare_space(struct snapshots *s)
{
    struct backup *b = &s->backup;
    if (b->stage != BACKUP_READY || at_work(b) || flushed(s->member) == b->index ||
        !snapshots_hold_hinders_writes(s))
        return;
    backup_drop(s);
    err_set(&b->held.err, ERR_DISK_FULL,
            "this node lacks the disk space for the writes that arrive during a backup; free some "
            "space, or back up from another member");
    fail(b);
}

void backup_poll(struct snapshots *s, uint64_t now_us)
{
    const struct backup *b = &s->backup;
    if (now_us > b->used_us + (b->stage == BACKUP_READY ? BACKUP_KEEP_US : BACKUP_ASK_US))
        backup_drop(s);
    spare_space(s);
}

void backup_leave(struct snapshots *s)
{
    backup_drop(s);
    if (s->backup.piece.call)
        api_refuse(s->backup.piece.call, ERR_SHUTTING_DOWN, "this node is shutting down");
    s->backup.piece.call = nullptr;
}

/* ---- requests ---- */

static void report_stage(struct member *me, struct api_call *call)
{
    const struct backup *b = &me->snapshots->backup;
    bool ready = b->stage == BACKUP_READY;
    api_finish(
        call, &(struct api_response){
                  .backup = {.index = b->index, .ready = ready, .bytes = ready ? bytes_of(b) : 0}});
}

/* Returns false if it has refused the call. */
static bool may_begin(struct member *me, struct api_call *call, raft_index index)
{
    const struct snapshots *s = me->snapshots;
    const struct backup *b = &s->backup;
    bool wanted = b->stage == BACKUP_DUE || b->stage == BACKUP_READY;
    struct machine_stats machine;
    machine_stats(me->machine, &machine);
    if (machine.catching_up) {
        api_refuse(
            call, ERR_OVERLOADED,
            "this node is checkpointing the writes that arrived during a backup or snapshot");
    } else if (machine.flushed > index) {
        api_refuse(call, ERR_CONFLICT,
                   "this node's state is past log index %" PRIu64 ": ask for a later one", index);
    } else if (at_work(b) || (wanted && clock_now_us() < b->used_us + BACKUP_ASK_US) ||
               exports_running(s)) {
        api_refuse(call, ERR_OVERLOADED, "another backup is being fetched from this node");
    } else if (s->taking || s->held || s->receive.stage != RECEIVE_IDLE) {
        api_refuse(call, ERR_OVERLOADED, "this node is busy with a snapshot for a member");
    } else {
        return true;
    }
    return false;
}

static void begin(struct member *me, struct api_call *call, raft_index index)
{
    struct snapshots *s = me->snapshots;
    struct backup *b = &s->backup;
    if (!may_begin(me, call, index))
        return;
    backup_drop(s);
    b->snapshots = s;
    b->index = index;
    b->used_us = clock_now_us();
    b->stage = BACKUP_DUE;
    if (flushed(me) == index)
        open_source(b);
    else if (index >= replica_applied_index(me->replica))
        machine_end_at(me->machine, index);
    report_stage(me, call);
}

static void piece_read(struct work *w)
{
    struct backup *b = of_work(w, offsetof(struct backup, piece.work));
    struct backup_piece *p = &b->piece;
    struct api_call *call = p->call;
    p->call = nullptr;
    p->reading = false;
    b->used_us = clock_now_us();
    if (call && p->code == 0)
        api_finish(call, &(struct api_response){.backup = {.index = b->index, .piece = &p->data}});
    else if (call)
        api_refuse_err(call, &p->err);
    buf_release(&p->data);
    if (b->discard)
        backup_drop(b->snapshots);
}

static void read_piece(struct member *me, struct api_call *call, raft_index index, uint64_t offset)
{
    struct snapshots *s = me->snapshots;
    struct backup *b = &s->backup;
    if (b->stage != BACKUP_READY || b->index != index) {
        api_refuse(call, ERR_NOT_FOUND,
                   "this node does not hold a backup at log index %" PRIu64
                   "; start the backup again",
                   index);
    } else if (offset >= bytes_of(b)) {
        api_refuse(call, ERR_BAD_REQUEST,
                   "the offset is past the end of the backup, which has %" PRIu64 " bytes",
                   bytes_of(b));
    } else if (b->piece.reading) {
        api_refuse(call, ERR_OVERLOADED, "another piece of the backup is being read; try again");
    } else {
        b->piece.reading = true;
        b->piece.call = call;
        b->piece.offset = offset;
        b->piece.bytes_max = transfer_piece_bytes(offset > 0 ? b->piece.bytes_max : 0,
                                                  clock_now_us() - b->piece.requested_us,
                                                  tuning_default.backup_piece_bytes);
        b->piece.requested_us = clock_now_us();
        snapshots_help(s, &b->piece.work, HELPER_BACKUP_READ, piece_read);
    }
}

static void serve(struct member *me, struct api_call *call, raft_index index, bool piece,
                  uint64_t offset)
{
    struct backup *b = &me->snapshots->backup;
    bool known = b->stage != BACKUP_NONE && b->index == index;
    spare_space(me->snapshots);
    if (known)
        b->used_us = clock_now_us();
    if (known && b->stage == BACKUP_FAILED) {
        b->stage = BACKUP_NONE;
        api_refuse_err(call, &b->held.err);
    } else if (piece) {
        read_piece(me, call, index, offset);
    } else if (known) {
        report_stage(me, call);
    } else {
        begin(me, call, index);
    }
}

void member_backup_read(struct member *me, struct api_call *call)
{
    const struct api_request *q = &call->request;
    if (replica_removed(me->replica)) {
        api_refuse(call, ERR_REMOVED, "this node was removed from the cluster");
    } else if (replica_diverged(me->replica)) {
        struct err err;
        err_caused(&err, ERR_NO_LEADER, CAUSE_DIVERGED,
                   "this node's state differs from that of a majority; use another member");
        api_refuse_err(call, &err);
    } else {
        serve(me, call, q->backup.index, q->backup.piece, q->backup.offset);
    }
}

void member_backup_end(struct member *me, struct api_call *call)
{
    if (me->snapshots->backup.index == call->request.backup.index)
        backup_drop(me->snapshots);
    api_finish(call, &(struct api_response){.error = nullptr});
}
