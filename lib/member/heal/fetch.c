/*
 * Replaces the state with that of another member, and keeps the log.
 *
 *     seek a source --> make room --> request a piece <--> write it --> verify --> commit --> start again
 *          ^------------------------------ any failure ------------------'
 *
 * The thread does all work on files. The commit point is that of a snapshot, log_store_install.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/prng.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/member/snapshots_internal.h"
#include "lib/store/state/kv_link.h"

enum {
    FETCH_POLL_US = 25000,
    FETCH_IDLE_US = 100000,
    FETCH_GRACE_US =
        5000000, /* for finding a source once no majority is needed, or after a failure */
    FETCH_GRACES = 4,
    FETCH_AGAIN_US = 1500000, /* for the members' first answers */
    FETCH_PIECE_TIMEOUT_MS = 30000,
    FETCH_PIECE_BYTES_MAX = 16 << 20,
    FETCH_AVOID_US = 1000000,
    FETCH_AVOID_DAMAGED_US = 60000000,
    FETCH_NO_SPACE_US = 5000000,
};

void fetch_begin(struct healing *h, bool state_unusable)
{
    struct member *me = h->member;
    struct fetch *f = &h->fetch;
    conflict_recall_commit(h);
    h->task = TASK_FETCH;
    h->began_us = clock_now_us();
    me->has_cluster = true;
    me->cluster_id = me->stored.cluster_id;
    f->state_unusable = state_unusable;
    f->began_ms = clock_wall_ms();
    const uint64_t waited_ms = h->record.deferrals > 0 ? f->began_ms - h->record.deferred_ms : 0;
    f->lenient_us = h->began_us + (waited_ms < (HEAL_PATIENCE_US - FETCH_AGAIN_US) / 1000
                                       ? HEAL_PATIENCE_US - waited_ms * 1000
                                       : FETCH_AGAIN_US);
    f->defer_us = f->lenient_us + FETCH_GRACE_US;
    heal_log(LOG_WARN, "repairing",
             "this node fetches the state of another member, and keeps its id and its log",
             h->record.cause);
    heal_say(h, true, "it is asking the other members");
}

/* ---- on the thread ---- */

static bool fits(struct healing *h, uint64_t freed_bytes)
{
    data_dir_ask_quota(h->member->dir);
    const uint64_t free_bytes = kv_link_free_bytes(h->member->dir, h->member->kv_generation);
    return free_bytes + freed_bytes >= h->fetch.info.bytes + SNAPSHOT_RESERVE;
}

/* The damaged state may be the best one that is left. It goes only for one that a majority has, and whose pages have all
 * been read once without being stored, because equal digests say nothing about the source's disk. A diverged state
 * passes its checksums, and is never deleted. */
static int make_room(struct healing *h, struct err *err)
{
    struct member *me = h->member;
    struct fetch *f = &h->fetch;
    const bool previewed = f->previews;
    int code = kv_store_clean(me->dir, me->kv_generation, &h->cancel.set, err);
    if (code == 0 && !fits(h, 0))
        code = damaged_discard(me->dir, &h->cancel.set, err);
    const bool needs_all = code == 0 && !fits(h, 0) && h->source.confirmed &&
                           h->record.need == REPAIR_DAMAGED &&
                           fits(h, damaged_state_bytes(me->dir, me->kv_generation));
    f->previews = needs_all && !previewed;
    if (f->previews)
        return 0;
    if (needs_all) {
        heal_log(LOG_WARN, "damaged files deleted", "the disk has no space for two states", NULL);
        code = damaged_delete_state(me->dir, me->kv_generation, err);
    }
    if (code == 0 && !fits(h, 0))
        return err_set(err, ERR_DISK_FULL, "the disk lacks the space for %" PRIu64 " bytes",
                       f->info.bytes);
    return code ? code
                : snapshot_receive_open(me->dir, &f->info, &h->cancel.set, &f->receiver, err);
}

static int preview_piece(struct fetch *f, struct err *err)
{
    for (size_t at = 0, len; at < f->piece.len; at += len) {
        const size_t filled = (f->offset + at) % PAGE_BYTES;
        const uint64_t number = (f->offset + at) / PAGE_BYTES + 1;
        len = PAGE_BYTES - filled < f->piece.len - at ? PAGE_BYTES - filled : f->piece.len - at;
        memcpy(f->page + filled, f->piece.data + at, len);
        if (filled + len == PAGE_BYTES && number != PAGE_NEVER_WRITTEN &&
            !page_sum_is_right(f->page, number)) {
            struct err wrong;
            page_sum_fail("", number, &wrong);
            return err_reword(err, ERR_CORRUPT, &wrong, "page %" PRIu64 " is damaged", number);
        }
    }
    return 0;
}

static int write_piece(struct healing *h, struct err *err)
{
    struct fetch *f = &h->fetch;
    if (f->previews)
        return preview_piece(f, err);
    return snapshot_receive_chunk(f->receiver, f->offset, f->piece.data, f->piece.len, err);
}

static int verify(struct healing *h, struct err *err)
{
    struct fetch *f = &h->fetch;
    return snapshot_receive_finish(f->receiver, h->member->kv_generation + 1, &h->cancel, &f->info,
                                   err);
}

/* The state may come from a later term than the log knows. That term is stored first, as it would be for a snapshot
 * from a leader, because the entries that the state contradicts are then no longer those of the current term. */
static int commit(struct healing *h, struct err *err)
{
    struct member *me = h->member;
    const struct snapshot_info *info = &h->fetch.info;
    struct log_write later = {.hard_state = true, .hard = me->stored.hard};
    bool kept_tail;
    later.hard.term = h->fetch.term;
    later.hard.vote = 0;
    int code = damaged_discard(me->dir, NULL, err);
    if (code == 0 && later.hard.term > me->stored.hard.term &&
        (code = log_store_write(me->log_store, &later, 1, err)) == 0)
        me->stored.hard = later.hard;
    return code ? code
                : log_store_install(me->log_store, me->kv_generation + 1, info->index, info->term,
                                    &info->membership, &kept_tail, err);
}

static int abandon(struct healing *h, struct err *err)
{
    (void)err;
    snapshot_receive_close(h->fetch.receiver, false);
    h->fetch.receiver = NULL;
    return 0;
}

void fetch_close(struct healing *h)
{
    snapshot_receive_close(h->fetch.receiver, true); /* the next start deletes it */
    h->fetch.receiver = NULL;
    buf_release(&h->fetch.piece);
}

/* ---- on the loop ---- */

static void abandoned(struct healing *h)
{
    loop_timer_at(h->timer, 0);
}

static void fail(struct healing *h, struct contact *source, const struct err *why)
{
    struct fetch *f = &h->fetch;
    const uint64_t now_us = clock_now_us();
    heal_say(h, false, "the state of %s could not be fetched: %s", source->node.name, why->text);
    if (h->source.contact)
        source_drop(h, 0);
    source->avoided_until_us =
        now_us + (why->code == ERR_CORRUPT ? FETCH_AVOID_DAMAGED_US : FETCH_AVOID_US);
    h->source.choose_us = why->code == ERR_DISK_FULL ? now_us + FETCH_NO_SPACE_US : 0;
    if (++f->failures <= FETCH_GRACES && f->defer_us < now_us + FETCH_GRACE_US)
        f->defer_us = now_us + FETCH_GRACE_US;
    heal_post(h, abandon, abandoned);
}

/* Returns true if the job has succeeded. An error of this node's own disk is fatal. */
static bool succeeded(struct healing *h)
{
    struct err why = h->job.err;
    why.code = h->job.code;
    if (why.code == ERR_IO)
        member_give_up(h->member, &why);
    else if (why.code != 0)
        fail(h, h->fetch.from, &why);
    return why.code == 0;
}

static void committed(struct healing *h)
{
    if (h->job.code == ERR_CORRUPT) {
        member_give_up(h->member, &h->job.err);
    } else if (succeeded(h)) {
        log_info("state fetched", "from=%s index=%" PRIu64 " bytes=%" PRIu64 " confirmed=%s",
                 h->fetch.from->node.name, h->fetch.info.index, h->fetch.info.bytes,
                 h->source.confirmed ? "yes" : "no");
        heal_restart_with(h, NULL);
    }
}

static void verified(struct healing *h)
{
    if (succeeded(h))
        heal_post(h, commit, committed);
}

static void piece_written(struct healing *h);

static void piece_came(void *healing, const struct link_reply *reply)
{
    struct healing *h = healing;
    struct fetch *f = &h->fetch;
    struct api_error e;
    struct err why;
    if (h->stopped)
        return;
    if (!link_served(reply, &e)) {
        err_set(&why, ERR_UNREACHABLE, "%s", e.message);
    } else if (reply->body.len == 0 || reply->body.len > f->info.bytes - f->offset) {
        err_set(&why, ERR_UNREACHABLE, "it has sent a piece of %zu bytes", reply->body.len);
    } else {
        buf_append(&f->piece, reply->body.data, reply->body.len);
        heal_post(h, write_piece, piece_written);
        return;
    }
    fail(h, f->from, &why);
}

static void piece_written(struct healing *h)
{
    struct fetch *f = &h->fetch;
    char path[96];
    f->offset += f->piece.len;
    buf_clear(&f->piece);
    if (!succeeded(h))
        return;
    heal_say(h, true, "it has %s %" PRIu64 " of the %" PRIu64 " bytes of the state of %s",
             f->previews ? "checked" : "fetched", f->offset, f->info.bytes, f->from->node.name);
    if (f->offset == f->info.bytes && f->previews) {
        f->offset = 0;
        heal_post(h, make_room, piece_written);
        return;
    }
    if (f->offset == f->info.bytes) {
        source_drop(h, 0);
        heal_post(h, verify, verified);
        return;
    }
    snprintf(path, sizeof(path), "/backup?index=%" PRIu64 "&offset=%" PRIu64, f->info.index,
             f->offset);
    const struct link_request request = {
        .path = path, .timeout_ms = FETCH_PIECE_TIMEOUT_MS, .reply_max = FETCH_PIECE_BYTES_MAX};
    contact_send(f->from, &h->source.call, request, piece_came, h);
}

/* The CRC only names the file here, so that the pieces of two sources are never mixed. */
static void copy_begin(struct healing *h)
{
    const struct source *s = &h->source;
    struct fetch *f = &h->fetch;
    f->from = s->contact;
    f->term = s->contact->node.term;
    f->info = (struct snapshot_info){.index = s->index,
                                     .cluster_id = h->member->cluster_id,
                                     .state_digest = s->contact->digest.rows,
                                     .bytes = s->bytes,
                                     .crc = (uint32_t)random_id()};
    f->offset = 0;
    f->previews = false;
    buf_release(&f->piece);
    buf_init(&f->piece, FETCH_PIECE_BYTES_MAX);
    heal_post(h, make_room, piece_written);
}

static void defer(struct healing *h, const char *why)
{
    struct repair_record r = h->record;
    char what[sizeof(h->doing) + 128];
    snprintf(what, sizeof(what), "%s; this node starts with its own state", why);
    heal_log(LOG_WARN, "repair deferred", what, NULL);
    r.due = false;
    if (r.deferrals == 0)
        r.deferred_ms = h->fetch.began_ms;
    /* Attempts without a leader can follow each other within seconds. They must not delay the next one, which waits
     * for a leader. The only voter never finds one, and each of its attempts interrupts the cluster. */
    r.deferrals += r.deferrals == 0 || source_outlook(h) != OUTLOOK_NO_LEADER ||
                   heal_other_voters(h->member, &h->members.configuration) == 0;
    heal_restart_with(h, &r);
}

static void stay_out(struct healing *h)
{
    struct err err;
    if (!h->fetch.state_unusable) {
        defer(h, "this node has been removed from the cluster");
        return;
    }
    err_set(&err, ERR_CORRUPT,
            "this node has been removed from the cluster, and is not repaired: %s",
            h->record.cause);
    member_give_up(h->member, &err);
}

/* The next start opens the member's own state, or reports why it cannot. */
static void refuse_source(struct healing *h)
{
    conflict_begin(h, h->source.contact->node.name);
    source_drop(h, 0);
    heal_restart_with(h, &h->record);
}

/* A cluster without a leader may need this member's vote, so that does not wait for silent members. An attempt after
 * HEAL_PATIENCE_US no longer needs them. */
static bool has_waited(const struct healing *h, uint64_t now_us)
{
    const uint64_t election_us = 2 * h->member->options.election_timeout_ms * 1000;
    const enum source_outlook outlook = source_outlook(h);
    if (h->source.contact)
        return now_us >= h->fetch.defer_us + HEAL_PATIENCE_US;
    if (outlook == OUTLOOK_NO_STATE)
        return now_us >= h->began_us + FETCH_AGAIN_US;
    if (outlook == OUTLOOK_NO_LEADER && now_us < h->fetch.lenient_us)
        return now_us >= h->began_us + FETCH_AGAIN_US + election_us;
    return now_us >= h->fetch.defer_us;
}

void fetch_due(struct healing *h, uint64_t now_us)
{
    const bool eager = h->source.contact || now_us < h->began_us + FETCH_AGAIN_US;
    if (source_says_removed(h))
        stay_out(h);
    else if (source_poll(h, now_us))
        (h->source.contact->conflicts ? refuse_source : copy_begin)(h);
    else if (!h->fetch.state_unusable && has_waited(h, now_us))
        defer(h, h->doing);
    else
        loop_timer_at(h->timer, now_us + (eager ? FETCH_POLL_US : FETCH_IDLE_US));
}
