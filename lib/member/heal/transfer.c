/*
 * Brings the state of the source that source.c has accepted to the receiver of snapshots, which verifies and installs it.
 * A leader is asked for an ordinary snapshot. Any other source is read through the routes of a backup.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/prng.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/net/transfer.h"

enum {
    REPAIR_POLL_US = 25000,
    REPAIR_IDLE_US = 100000,
    TRANSFER_ASK_US = 1000000,
    TRANSFER_PAUSE_US = 1000000, /* after a failure; it doubles with each further one */
    TRANSFER_DOUBLINGS = 4,
    TRANSFER_QUIET_US = 10000000, /* a former leader that sends nothing for so long has given up */
    PIECE_BYTES_MAX = 16 << 20,
};

/* ---- the end of an attempt ---- */

static void end_attempt(struct healing *h)
{
    if (h->source.contact)
        source_drop(h, 0);
    h->transfer.from = nullptr;
    replica_expect_repair(h->member->replica, 0);
}

static void fail(struct healing *h, const char *why)
{
    struct transfer *t = &h->transfer;
    const uint64_t pause_us = (uint64_t)TRANSFER_PAUSE_US << MIN(t->failures, TRANSFER_DOUBLINGS);
    struct contact *source = t->from;
    heal_report(h, false, "the state of %s could not be fetched: %s", source->node.name, why);
    end_attempt(h);
    t->failures++;
    h->source.choose_us = clock_now_us() + pause_us;
    source->avoided_until_us = h->source.choose_us + pause_us;
}

/* ---- a leader's snapshot ---- */

/* Handles the reply to the request for a snapshot. A refusal is ignored while chunks arrive or are
 * due, because a former leader finishes a transfer that it has begun. */
static void request_answered(void *healing, const struct link_reply *reply)
{
    struct healing *h = healing;
    struct transfer *t = &h->transfer;
    struct api_error e;
    if (h->stopped || !t->from)
        return;
    const char *ahead =
        reply->verdict == LINK_ANSWERED ? link_reply_header(reply, REPAIR_AHEAD_HEADER) : nullptr;
    if (ahead)
        heal_report(h, true, "it waits until %s has sent its state to %s", t->from->node.name,
                    ahead);
    if (link_served(reply, &e) || snapshots_receiving(h->member) ||
        clock_now_us() < t->chunks_due_until_us) {
        source_await_leader(h);
    } else {
        fail(h, e.message);
    }
}

static void request_snapshot(struct healing *h)
{
    char path[96], id[HEX64_BYTES];
    snprintf(path, sizeof(path), "/raft/repair?member=%s&index=%" PRIu64, hex64(h->member->id, id),
             h->transfer.info.index);
    contact_send(h->transfer.from, &h->transfer.call,
                 (struct link_request){.method = LINK_POST, .path = path}, request_answered, h);
}

/* ---- the pieces of a backup ---- */

static void piece_came(void *healing, const struct link_reply *reply)
{
    struct healing *h = healing;
    struct transfer *t = &h->transfer;
    struct api_error e;
    if (h->stopped || !t->from)
        return;
    if (!link_served(reply, &e))
        fail(h, e.message);
    else if (reply->body.len == 0 || reply->body.len > t->info.bytes - t->offset)
        fail(h, "it has sent a piece of a wrong size");
    else if (!snapshots_receive_piece(h->member, t->from->node.id, &t->info, t->offset,
                                      reply->body))
        fail(h, "a snapshot is being received");
}

static void request_piece(struct healing *h)
{
    struct transfer *t = &h->transfer;
    char path[96];
    snprintf(path, sizeof(path), "/backup?index=%" PRIu64 "&offset=%" PRIu64, t->info.index,
             t->offset);
    const struct link_request request = {
        .path = path, .silence_ms = TRANSFER_DISK_SILENCE_MS, .reply_max = PIECE_BYTES_MAX};
    contact_send(t->from, &t->call, request, piece_came, h);
}

/* ---- what the receiver reports ---- */

static bool is_source(const struct healing *h, raft_id sender)
{
    return !h->stopped && h->transfer.from && h->transfer.from->node.id == sender;
}

void heal_snapshot_progressed(struct member *me, raft_id sender, uint64_t offset, uint64_t bytes)
{
    struct healing *h = me->healing;
    struct transfer *t = &h->transfer;
    if (!is_source(h, sender))
        return;
    heal_report(h, true, "it has fetched %" PRIu64 " of the %" PRIu64 " bytes of the state of %s",
                offset, bytes, t->from->node.name);
    t->offset = offset;
    t->chunks_due_until_us = offset > 0 ? clock_now_us() + TRANSFER_QUIET_US : 0;
    if (!t->is_snapshot && offset < bytes && !t->call.pending)
        request_piece(h);
    else if (!t->is_snapshot && h->source.contact)
        source_drop(h, 0);
}

void heal_snapshot_refused(struct member *me, raft_id sender, const struct err *err)
{
    struct healing *h = me->healing;
    if (!is_source(h, sender))
        return;
    fail(h, err->text);
    if (err->code == ERR_DISK_FULL)
        h->activity_cause = CAUSE_NO_SPACE_FOR_SNAPSHOT;
}

/* Equal digests say nothing about the source's disk. Only a leader has read all pages before it sends the first. */
uint64_t heal_expendable_bytes(struct member *me, raft_id sender)
{
    struct healing *h = me->healing;
    return is_source(h, sender) && h->transfer.is_snapshot && h->recorded &&
                   findings_judge(h).may_delete
               ? damaged_state_bytes(me->dir, me->kv_generation)
               : 0;
}

/* A diverged state, a hidden one and one with a commit conflict may be the only copy of acknowledged writes. */
void heal_assert_expendable(const struct member *me, raft_id sender)
{
    const struct healing *h = me->healing;
    ASSERT(h->record.need == REPAIR_DAMAGED && h->recorded && !h->hidden);
    ASSERT(me->options.heal != MEMBER_HEAL_OFF && h->has_other_members);
    ASSERT(is_source(h, sender) && h->transfer.is_snapshot);
}

/* ---- the attempts ---- */

/* The CRC only names the file of a backup, so that the pieces of two sources are never mixed. */
static void begin_attempt(struct healing *h)
{
    const struct source *s = &h->source;
    struct transfer *t = &h->transfer;
    if (s->contact->conflicts) {
        conflict_begin(h, s->contact->node.name);
        end_attempt(h);
        return;
    }
    *t = (struct transfer){.from = s->contact,
                           .is_snapshot = s->sends_snapshot,
                           .confirmed = s->confirmed,
                           .failures = t->failures,
                           .info = {.index = s->index,
                                    .state_digest = s->contact->digest.rows,
                                    .bytes = s->bytes,
                                    .crc = (uint32_t)random_id()}};
    findings_store(h);
    heal_discard_kept(h);
    heal_report(h, true, "it has asked %s for its state", t->from->node.name);
    replica_expect_repair(h->member->replica, s->index);
    (t->is_snapshot ? request_snapshot : request_piece)(h);
}

void repair_due(struct healing *h, uint64_t now_us)
{
    struct transfer *t = &h->transfer;
    if (t->call.pending || replica_installing(h->member->replica)) {
        /* Their callbacks continue. */
    } else if (!t->from) {
        if (source_poll(h, now_us))
            begin_attempt(h);
    } else if (!replica_needs_snapshot(h->member->replica, t->info.index)) {
        fail(h, "the log no longer continues it");
    } else if (t->is_snapshot) {
        source_follow_others(h, now_us);
        request_snapshot(h);
    } else if (!snapshots_receiving(h->member)) {
        fail(h, "it could not be installed");
    }
    const uint64_t pause_us = t->from             ? TRANSFER_ASK_US
                              : h->source.contact ? REPAIR_POLL_US
                                                  : REPAIR_IDLE_US;
    loop_timer_at(h->timer, now_us + pause_us);
}

void repair_begin(struct healing *h)
{
    h->task = TASK_REPAIR;
    h->began_us = clock_now_us();
    h->transfer.failures = 0;
    h->source.choose_us = 0;
    h->logged_activity[0] = '\0';
    contacts_begin(h, replica_membership(h->member->replica));
    source_await_leader(h);
    heal_log(LOG_WARN, "repairing",
             "this node fetches the state of another member, and keeps voting and storing entries",
             h->record.cause);
    heal_report(h, true, "it is asking the other members");
    loop_timer_at(h->timer, 0);
}

void repair_end(struct healing *h)
{
    h->task = TASK_NONE;
    end_attempt(h);
    loop_timer_at(h->timer, UINT64_MAX);
}
