/*
 * Serves GET /log on the leader.
 *
 *     CONFIRMING --read index--> CONFIRMED --> APPLYING --last entry applied--> FILLING <--> READING
 *
 * The time and the last index are noted when the request arrives. The read index then proves that no other leader had
 * committed anything by that time. Entries come from the log cache, or in small reads from the disk thread, which puts
 * writes first. All steps are taken in log_reads_iterate(), because the replica cannot be called from its callbacks.
 */
#include "lib/member/log_reads.h"

#include <inttypes.h>

#include "lib/base/budget.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/archives.h"
#include "lib/member/member_internal.h"

enum { LOG_READS_MAX = 16, DISK_SLICE_BYTES = 256 << 10 };

enum stage { CONFIRMING, CONFIRMED, APPLYING, FILLING, READING };

struct page_read {
    struct page_read *next;
    struct member *member;
    struct api_call *call; /* NULL once it has ended, while the disk thread still reads */
    enum stage stage;
    struct err failure; /* its code is 0 if there is none */
    struct replica_request request;
    struct disk_read disk;
    raft_term term;
    raft_index wanted, end; /* the next entry that it needs, and the last one */
    struct log_page page;
    struct buf body;
    size_t bytes; /* of the entries so far, as LOG_PAGE_BYTES counts them */
};

/* ---- filling the page ---- */

static bool wants_more(const struct page_read *r)
{
    return r->failure.code == 0 && r->wanted <= r->end;
}

static void add_entry(struct page_read *r, struct entry *e)
{
    const size_t encoded = entry_encoded_bytes(e);
    const size_t bytes = encoded - entry_stored_bytes(e) + entry_held_bytes(e);
    r->wanted++;
    if (e->index == r->page.after.index) {
        r->page.after.crc = e->crc;
    } else if (r->bytes > 0 && r->bytes + bytes > log_page_bytes_default) {
        r->end = e->index - 1;
        r->page.complete_ms = r->page.version = 0;
    } else if ((encoded > LOG_PAGE_BYTES && !budget_allows(BUDGET_LARGE, encoded)) ||
               entries_encode(&r->body, &e, 1) != 0) {
        err_set(&r->failure, ERR_OVERLOADED, "the leader lacks the memory for entry %" PRIu64,
                e->index);
    } else {
        r->bytes += bytes;
    }
}

static void read_free(struct page_read *r)
{
    buf_release(&r->body);
    mem_free(r);
}

static void disk_answered(struct work *w)
{
    struct disk_read *d = (struct disk_read *)w;
    struct page_read *r = d->owner;
    for (size_t i = 0; i < d->count; i++) {
        if (wants_more(r))
            add_entry(r, d->entries[i]);
        entry_unref(d->entries[i]);
    }
    mem_free(d->entries);
    if (d->code == ERR_CORRUPT && member_has_replica(r->member))
        heal_log_damaged(r->member, d->damage, d->err.text);
    if (d->code != 0) /* if a compaction is the cause, the next request finds that out */
        err_set(&r->failure, ERR_NO_LEADER,
                "the leader cannot read its log from entry %" PRIu64 "%s", d->first,
                d->code == ERR_CORRUPT ? ", because it is damaged" : " now");
    r->stage = FILLING;
    if (!r->call)
        read_free(r);
}

static void fill(struct page_read *r)
{
    struct member *me = r->member;
    struct entry *e;
    while (wants_more(r) && (e = replica_log_entry(me->replica, r->wanted)) != nullptr)
        add_entry(r, e);
    if (!wants_more(r))
        return;
    r->stage = READING;
    r->disk = (struct disk_read){.work = {.kind = DISK_READ, .done = disk_answered},
                                 .owner = r,
                                 .first = r->wanted,
                                 .last = r->end,
                                 .bytes_max = DISK_SLICE_BYTES,
                                 .applied = replica_applied_index(me->replica)};
    worker_post(disk_worker(me->disk), &r->disk.work);
}

static int add_terms(struct page_read *r, raft_index from)
{
    const struct term_history *h = heal_terms(r->member);
    uint8_t encoded[LOG_PAGE_TERM_BYTES];
    int code = 0;
    for (uint32_t i = 0; code == 0 && i < h->count; i++) {
        const struct term_run *run = &h->runs[i];
        if (i + 1 < h->count && run[1].first <= from)
            continue;
        log_page_encode_term((struct log_position){.index = run->first,
                                                   .term = run->term,
                                                   .nonce = (uint32_t)run->nonce},
                             encoded);
        code = buf_append(&r->body, encoded, sizeof(encoded));
        r->page.terms.len += sizeof(encoded);
    }
    return code;
}

/* The page ends at the applied index, because a dense version is known only there. */
static int begin_page(struct page_read *r, struct err *err)
{
    static const uint8_t head[LOG_PAGE_HEAD_BYTES];
    const struct replica *replica = r->member->replica;
    const struct state_header *h = replica_header(replica);
    const struct log_query *q = &r->call->request.log;
    const raft_index compacted = raft_snapshot_index(replica_raft(replica));
    r->end = replica_applied_index(replica);
    const raft_index after = q->after > 0 ? q->after : r->end;
    if (after > r->end)
        return err_set(err, ERR_FUTURE_VERSION,
                       "the log ends at entry %" PRIu64 ", before entry %" PRIu64, r->end, after);
    if (after < compacted)
        return err_set(err, ERR_COMPACTED,
                       "the log begins after entry %" PRIu64 ", so it lacks entry %" PRIu64,
                       compacted, after + 1);
    archives_report(r->member->archives, q, after);
    if (after < r->end && !budget_allows(BUDGET_ORDINARY, 2 * LOG_PAGE_BYTES))
        return err_set(err, ERR_OVERLOADED, "the leader lacks the memory for a page of its log");
    r->page.after =
        (struct log_position){.index = after, .term = raft_term_at(replica_raft(replica), after)};
    r->page.version = replica_applied_version(replica);
    r->page.shard_revision = h->shard_revision;
    r->page.serves = archives_concern(h);
    r->wanted = after > compacted || replica_log_entry(replica, after) ? after : after + 1;
    const int code = buf_append(&r->body, head, sizeof(head));
    return code ? code : add_terms(r, q->after);
}

/* ---- the life of a read ---- */

static bool leads(const struct member *me)
{
    return member_has_replica(me) && raft_state(replica_raft(me->replica)) == RAFT_LEADER;
}

/* Returns whether the call can be answered. */
static bool advance(struct page_read *r, uint64_t now_us)
{
    struct replica *replica = r->member->replica;
    if (r->stage == CONFIRMED)
        r->stage = replica_read_done(replica, &r->request, now_us) ? APPLYING : CONFIRMING;
    if (r->failure.code != 0 || r->stage == CONFIRMING)
        return r->failure.code != 0;
    if (!leads(r->member) || raft_term_current(replica_raft(replica)) != r->term)
        err_set(&r->failure, ERR_NO_LEADER, "leadership changed during the read");
    else if (now_us >= r->request.deadline_us)
        err_set(&r->failure, ERR_TIMEOUT, "the leader could not read its log in time");
    else if (r->stage == APPLYING && replica_applied_index(replica) >= r->request.min_index &&
             begin_page(r, &r->failure) == 0)
        r->stage = FILLING;
    if (r->stage == FILLING)
        fill(r);
    return r->failure.code != 0 || r->stage == FILLING;
}

static void finish(struct page_read *r)
{
    if (r->failure.code != 0) {
        struct api_error e;
        api_error_from(&e, &r->failure, OUTCOME_NONE);
        e.retryable |= e.code == ERR_TIMEOUT;
        api_finish_error(r->call, &e);
    } else {
        r->page.entries.len = r->body.len - LOG_PAGE_HEAD_BYTES - r->page.terms.len;
        log_page_encode_head(&r->page, r->body.data);
        api_finish(r->call, &(struct api_response){.page = &r->body});
    }
    r->call = nullptr;
    if (r->stage != READING)
        read_free(r);
}

void log_reads_iterate(struct member *me, uint64_t now_us)
{
    for (struct page_read **at = &me->page_reads, *r; (r = *at) != nullptr;) {
        if (advance(r, now_us)) {
            *at = r->next;
            finish(r);
        } else {
            at = &r->next;
        }
    }
}

void log_reads_stop(struct member *me)
{
    for (struct page_read *r; (r = me->page_reads) != nullptr;) {
        me->page_reads = r->next;
        err_set(&r->failure, ERR_SHUTTING_DOWN, "this node is shutting down");
        finish(r);
    }
}

bool log_reads_answered(struct member *me, const struct replica_request *request,
                        const struct replica_answer *refusal)
{
    struct page_read *r = me->page_reads;
    while (r && &r->request != request)
        r = r->next;
    if (r && refusal)
        err_set(&r->failure, refusal->code, "%s", refusal->message);
    else if (r)
        r->stage = CONFIRMED;
    return r != nullptr;
}

void member_log_read(struct member *me, struct api_call *call)
{
    struct page_read **at = &me->page_reads;
    unsigned count = 0;
    for (; *at; at = &(*at)->next)
        count++;
    if (!leads(me)) { /* the request could not be forwarded */
        api_refuse(call, ERR_NO_LEADER, "the leader does not answer");
        return;
    }
    if (count >= LOG_READS_MAX) {
        api_refuse(call, ERR_OVERLOADED, "too many reads of the log are pending");
        return;
    }
    const struct raft *raft = replica_raft(me->replica);
    const uint64_t now_us = clock_now_us();
    struct page_read *r = *at = mem_zalloc(sizeof(*r));
    r->member = me;
    r->call = call;
    r->term = raft_term_current(raft);
    r->page.complete_ms = replica_logged_until_ms(me->replica, now_us, clock_wall_ms());
    r->request = (struct replica_request){.deadline_us = now_us + call->request.timeout_ms * 1000,
                                          .mode = REPLICA_LINEARIZABLE,
                                          .min_index = raft_last_index(raft),
                                          .received_us = call->request.received_us};
    buf_init(&r->body, LIMIT_LONG_ENTRY_BYTES + LOG_PAGE_BYTES);
    replica_read_request(me->replica, &r->request, now_us);
}
