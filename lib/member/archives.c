/* See archives.h. The table is stored in a file as the cluster's id, a comma, and the table's text. */
#include "lib/member/archives.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"

#define ARCHIVES_FILE "raftkv.archives"

enum { HOLD_BYTES_MAX = 1 << 30, ENDED_QUIET_US = 600000000 };

static_assert((int)ARCHIVE_TABLE_BYTES <= (int)PEER_ARCHIVES_BYTES, "the header holds a table");

struct archives {
    struct member *member;
    struct archive_table table;
    struct members_file *file;
    uint64_t space;
    raft_index first_held;   /* 0: none */
    raft_index first_wanted; /* the same, if there were no limits */
    bool informed;           /* it has led, or has had a heartbeat, since it read the file */
    bool leader_lags;        /* the last heartbeat lacked a record or a report of this table */
    bool served;             /* archives_concern() at the last poll */
    uint64_t serving_us;     /* since when archives can be judged here, in that role */
    uint64_t save_us, check_us, quiet_us;
};

/* ---- the hold ---- */

static void say_ended(struct archives *a, const struct archive_record *r)
{
    const uint64_t now_us = clock_now_us();
    if (now_us < a->quiet_us)
        return;
    a->quiet_us = now_us + ENDED_QUIET_US;
    log_warn(
        "archive hold ended",
        "archive=%016" PRIx64 " index=%" PRIu64
        " what=\"this member could not keep the log that the archive lacks; if it leads when the "
        "archiver continues, the archive will have a gap\"",
        r->id, r->position);
}

/* An archive that cannot continue from this log any more holds none of it. */
static void hold(struct archives *a)
{
    struct replica *replica = a->member->replica;
    const raft_index compacted = raft_snapshot_index(replica_raft(replica));
    const raft_index damaged = heal_log_shed(a->member), wanted_before = a->first_wanted;
    a->first_held = a->first_wanted = 0;
    for (size_t i = 0; i < a->table.count; i++) {
        const raft_index position = a->table.list[i].position;
        if (!archive_table_holds_log(&a->table, &a->table.list[i]))
            continue;
        if (position < compacted) {
            if (position == wanted_before)
                say_ended(a, &a->table.list[i]);
            continue;
        }
        if (a->first_wanted == 0 || position < a->first_wanted)
            a->first_wanted = position;
        if (position > damaged && replica_log_after(replica, position) < a->space &&
            (a->first_held == 0 || position < a->first_held))
            a->first_held = position;
    }
    replica_hold_log(replica, a->first_held);
}

void archives_set_space(struct archives *a, uint64_t bytes)
{
    a->space = bytes < HOLD_BYTES_MAX ? bytes : HOLD_BYTES_MAX;
    hold(a);
}

/* ---- the table ---- */

static raft_term current_term(const struct archives *a)
{
    return raft_term_current(replica_raft(a->member->replica));
}

static void table_changed(struct archives *a)
{
    char text[ARCHIVE_TABLE_BYTES];
    archive_table_encode(&a->table, text);
    peer_transport_archives(a->member->transport, text);
    hold(a);
}

void archives_report(struct archives *a, const struct log_query *q, raft_index after)
{
    if (q->archive == 0)
        return;
    a->informed = true;
    /* An archiver may lag behind another of the same archive, which must not end their hold. */
    const raft_index compacted = raft_snapshot_index(replica_raft(a->member->replica));
    struct log_query held = *q;
    if (held.archived > 0 && held.archived < compacted)
        held.archived = compacted;
    archive_table_report(&a->table, &held, after, current_term(a), clock_wall_ms());
    table_changed(a);
}

void member_archive_withdraw(struct member *me, struct api_call *call)
{
    struct archives *a = me->archives;
    const uint64_t id = call->request.log.archive;
    if (!archive_table_withdraw(&a->table, id, current_term(a))) {
        api_refuse(call, ERR_NOT_FOUND, "the leader knows no archive %016" PRIx64, id);
        return;
    }
    table_changed(a);
    api_finish(call, &(struct api_response){});
}

static bool has_more_than(const struct archive_table *t, const char *text)
{
    struct archive_table other = {};
    char own[ARCHIVE_TABLE_BYTES];
    archive_table_encode(t, own);
    archive_table_merge(&other, text, 0);
    return archive_table_merge(&other, own, 0);
}

void archives_told(struct archives *a, const char *text)
{
    a->informed = true;
    if (archive_table_merge(&a->table, text, current_term(a)))
        table_changed(a);
    a->leader_lags = has_more_than(&a->table, text);
}

bool archives_reply(const struct archives *a, char out[ARCHIVE_TABLE_BYTES])
{
    if (a->leader_lags)
        archive_table_encode(&a->table, out);
    return a->leader_lags;
}

void archives_replied(void *member, const char *text)
{
    struct member *me = member;
    if (member_has_replica(me) && archive_table_merge(&me->archives->table, text, 0))
        table_changed(me->archives);
}

bool archives_concern(const struct state_header *h)
{
    return mirror_owns(h->mirror_role) && !h->detached;
}

/* A standby judges the archives that it knows, but expects none. */
static bool can_judge(const struct archives *a)
{
    const struct member *me = a->member;
    if (member_state(me) != MEMBER_RUNNING || !a->informed || dropin_closed(me))
        return false;
    const struct state_header *h = replica_header(me->replica);
    return archives_concern(h) || (!h->detached && archive_table_active(&a->table).count > 0);
}

struct archives_view archives_view(const struct member *me)
{
    const struct archives *a = me->archives;
    struct archives_view view = {};
    if (member_has_replica(me) && a->first_held > 0)
        view.held_bytes = replica_log_after(me->replica, a->first_held);
    if (!can_judge(a) || (a->table.count == 0 && me->options.expect_archive_ms == 0))
        return view;
    view.table = archive_table_active(&a->table);
    view.expectation =
        (struct archive_expectation){.now_ms = clock_wall_ms(),
                                     .expected_ms = me->options.expect_archive_ms,
                                     .serving_ms = (clock_now_us() - a->serving_us) / 1000};
    return view;
}

/* ---- the file ---- */

static void save(struct archives *a, uint64_t now_us)
{
    char table[ARCHIVE_TABLE_BYTES], text[HEX128_BYTES + ARCHIVE_TABLE_BYTES + 1];
    archive_table_encode(&a->table, table);
    snprintf(text, sizeof(text), "%s,%s\n", a->member->site.cluster, table);
    a->table.has_news = false;
    a->save_us = now_us + (uint64_t)ARCHIVE_SAVE_MS * 1000;
    members_file_write(a->file, text);
}

static void saved(struct member *me, bool succeeded)
{
    me->archives->table.has_news |= !succeeded;
}

/* A stored position lags, so the log may have been compacted beyond it although the archive can continue. */
void archives_start(struct archives *a)
{
    if (!members_file_exists(a->file))
        return;
    const struct member *me = a->member;
    const raft_index compacted = raft_snapshot_index(replica_raft(me->replica));
    const char *text = members_file_read(a->file);
    const size_t len = strlen(me->site.cluster);
    if (strncmp(text, me->site.cluster, len) == 0)
        archive_table_merge(&a->table, text + len, 0);
    for (size_t i = 0; i < a->table.count; i++)
        if (a->table.list[i].position < compacted)
            a->table.list[i].position = compacted;
    table_changed(a);
}

/* ---- life cycle ---- */

void archives_poll(struct archives *a, uint64_t now_us)
{
    const struct replica *replica = a->member->replica;
    const bool serves = replica && archives_concern(replica_header(replica));
    if (!can_judge(a) || serves != a->served)
        a->serving_us = now_us;
    a->served = serves;
    if (!replica)
        return;
    a->informed |= raft_state(replica_raft(replica)) == RAFT_LEADER;
    if (a->table.count == 0)
        return;
    if (now_us >= a->check_us) {
        a->check_us = now_us + (uint64_t)ARCHIVE_CHECK_MS * 1000;
        archive_table_check_clock(&a->table, clock_wall_ms(), clock_now_us() / 1000);
    }
    table_changed(a);
    if ((a->table.has_news || now_us >= a->save_us) && !members_file_busy(a->file))
        save(a, now_us);
}

struct archives *archives_new(struct member *me)
{
    struct archives *a = mem_zalloc(sizeof(*a));
    a->member = me;
    a->file = members_file_new(me, ARCHIVES_FILE, saved);
    a->space = HOLD_BYTES_MAX;
    a->serving_us = me->started_us;
    return a;
}

void archives_close(struct archives *a)
{
    members_file_close(a->file);
}

void archives_free(struct archives *a)
{
    members_file_free(a->file);
    mem_free(a);
}
