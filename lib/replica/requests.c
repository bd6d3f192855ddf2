/*
 * What client writes and reads share: answering, batching and deadlines. writes.c and reads.c
 * describe the states of each kind.
 */
#include <stdio.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

static int replica_index_compare(const struct replica_request *a, const struct replica_request *b)
{
    if (a->index != b->index)
        return a->index < b->index ? -1 : 1;
    if (a->term != b->term)
        return a->term < b->term ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

static int replica_deadline_compare(const struct replica_request *a,
                                    const struct replica_request *b)
{
    if (a->deadline_us != b->deadline_us)
        return a->deadline_us < b->deadline_us ? -1 : 1;
    return a->number < b->number ? -1 : a->number > b->number;
}

RB_GENERATE(replica_index_tree, replica_request, by_index, replica_index_compare)
RB_GENERATE(replica_deadline_tree, replica_request, by_deadline, replica_deadline_compare)

void replica_requests_init(struct replica *replica)
{
    TAILQ_INIT(&replica->write_batch);
    for (int i = 0; i < READ_LISTS; i++)
        TAILQ_INIT(&replica->read_lists[i]);
    TAILQ_INIT(&replica->read_batches);
    RB_INIT(&replica->writes);
    RB_INIT(&replica->reads);
    RB_INIT(&replica->deadlines);
    replica->deadline_us = UINT64_MAX;
}

/* ---- answers ---- */

void replica_request_finish(struct replica *replica, struct replica_request *r,
                            const struct replica_answer *a)
{
    replica_deadline_clear(replica, r);
    if (r->write) {
        uint64_t footprint = entry_footprint(command_weight(r->entry));
        replica->pending_writes--;
        replica->pending_bytes -= r->entry->size;
        replica->pending_footprint -= footprint;
        ASSERT((replica->pending_writes == 0) == (replica->pending_footprint == 0));
        ASSERT((replica->pending_writes == 0) == (replica->pending_bytes == 0));
        if (r->state == REPLICA_APPLYING && r->index > replica->applied &&
            r->term == raft_term_current(replica->raft))
            replica->answered_footprint += footprint;
        entry_unref(r->entry);
        r->entry = nullptr;
    } else {
        ASSERT(replica->pending_reads > 0);
        replica->pending_reads--;
    }
    r->state = REPLICA_IDLE;
    replica->io.answer(replica->io.self, r, a);
}

void replica_answer_error(struct replica *replica, struct replica_request *r, int code,
                          enum outcome outcome, const char *message)
{
    struct replica_answer a = {.code = code, .outcome = r->write ? outcome : OUTCOME_NONE};
    a.retryable = code != ERR_REMOVED && (!r->write || outcome == OUTCOME_NOT_APPLIED);
    snprintf(a.message, sizeof(a.message), "%s", message);
    replica_request_finish(replica, r, &a);
}

/* ---- loop iterations and deadlines ---- */

static void note_first_deadline(struct replica *replica)
{
    const struct replica_request *r = RB_MIN(replica_deadline_tree, &replica->deadlines);
    replica->deadline_us = r ? r->deadline_us : UINT64_MAX;
}

void replica_deadline_set(struct replica *replica, struct replica_request *r)
{
    if (!r->in_deadlines) {
        r->in_deadlines = true;
        RB_INSERT(replica_deadline_tree, &replica->deadlines, r);
        if (r->deadline_us < replica->deadline_us)
            replica->deadline_us = r->deadline_us;
    }
}

void replica_deadline_clear(struct replica *replica, struct replica_request *r)
{
    if (r->in_deadlines) {
        r->in_deadlines = false;
        RB_REMOVE(replica_deadline_tree, &replica->deadlines, r);
        if (r->deadline_us == replica->deadline_us)
            note_first_deadline(replica);
    }
}

static void refuse_batch(struct replica *replica)
{
    replica_writes_refuse(replica, &replica->write_batch, ERR_NO_LEADER);
    replica->write_batch_count = 0;
    replica->write_batch_bytes = 0;
    replica->rules_batched = false;
    replica->may_change_administrators = raft_last_index(replica->raft);
}

void replica_requests_halt(struct replica *replica)
{
    struct replica_request *r;
    refuse_batch(replica);
    while ((r = RB_MIN(replica_index_tree, &replica->writes)) != nullptr) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        replica_answer_error(replica, r, ERR_NO_LEADER, OUTCOME_UNKNOWN,
                             "this node's state is damaged, so it cannot tell the outcome of the "
                             "write; it may still take effect");
    }
    while ((r = RB_MIN(replica_index_tree, &replica->reads)) != nullptr) {
        RB_REMOVE(replica_index_tree, &replica->reads, r);
        replica_answer_error(replica, r, ERR_NO_LEADER, OUTCOME_NONE, REPLICA_UNUSABLE);
    }
}

/* The core is paused while a snapshot is switched in. Reads wait, subject to their deadlines, and
 * writes that were batched before the installation began are refused. */
static void iterate_while_switching(struct replica *replica)
{
    struct replica_request *r;
    refuse_batch(replica);
    for (int i = 0; i < READ_LISTS; i++) {
        TAILQ_FOREACH(r, &replica->read_lists[i], link)
        {
            replica_deadline_set(replica, r);
        }
    }
}

void replica_requests_iterate(struct replica *replica, uint64_t now_us)
{
    if (replica->install == INSTALL_SWITCHING) {
        iterate_while_switching(replica);
        return;
    }
    replica_writes_propose(replica, now_us);
    replica_writes_release_renewals(replica);
    if (now_us >= replica->later_us)
        TAILQ_CONCAT(&replica->read_lists[READS_BY_INDEX], &replica->read_lists[READS_LATER], link);
    for (int i = READS_BY_INDEX; i <= READS_BY_READ_LEASE; i++)
        if (!TAILQ_EMPTY(&replica->read_lists[i]))
            replica_reads_request_index(replica, (enum replica_read_list)i, now_us);
}

uint64_t replica_requests_wake_us(const struct replica *replica)
{
    uint64_t wake = replica->deadline_us;
    if (replica->install == INSTALL_SWITCHING)
        return wake;
    if (!TAILQ_EMPTY(&replica->read_lists[READS_BY_INDEX]) ||
        !TAILQ_EMPTY(&replica->read_lists[READS_BY_READ_LEASE]))
        return 0; /* the last iteration requeued reads, so another one is needed now */
    if (!TAILQ_EMPTY(&replica->read_lists[READS_LATER]) && replica->later_us < wake)
        wake = replica->later_us;
    uint64_t writes_us = replica_writes_wake_us(replica);
    return writes_us < wake ? writes_us : wake;
}

static void take_out(struct replica *replica, struct replica_request *r)
{
    if (r->state == REPLICA_APPLYING) {
        RB_REMOVE(replica_index_tree, r->write ? &replica->writes : &replica->reads, r);
    } else if (r->state == REPLICA_BATCHED) {
        ASSERT(!r->write);
        TAILQ_REMOVE(&replica->read_lists[r->list], r, link);
    } else {
        ASSERT(r->state == REPLICA_AWAITS_READ_INDEX);
        TAILQ_REMOVE(&r->batch->reads, r, link);
        if (TAILQ_EMPTY(&r->batch->reads)) {
            TAILQ_REMOVE(&replica->read_batches, r->batch, link);
            mem_free(r->batch);
        }
        r->batch = nullptr;
    }
}

void replica_requests_expire(struct replica *replica, uint64_t now_us)
{
    struct replica_request *r;
    while ((r = RB_MIN(replica_deadline_tree, &replica->deadlines)) != nullptr &&
           r->deadline_us <= now_us) {
        take_out(replica, r);
        replica->stats.timeouts++;
        if (r->write) {
            replica_answer_error(replica, r, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                                 "the write timed out; it may still take effect");
        } else {
            replica_read_fail(
                replica, r, ERR_TIMEOUT,
                "the read timed out before this node could confirm that it is up to date");
        }
    }
}

void replica_requests_free(struct replica *replica)
{
    struct replica_request *r;
    struct replica_read_batch *b;
    replica_writes_refuse(replica, &replica->write_batch, ERR_SHUTTING_DOWN);
    for (int i = 0; i < READ_LISTS; i++)
        replica_reads_fail(replica, &replica->read_lists[i], ERR_SHUTTING_DOWN);
    while ((b = TAILQ_FIRST(&replica->read_batches)) != nullptr) {
        TAILQ_REMOVE(&replica->read_batches, b, link);
        replica_reads_fail(replica, &b->reads, ERR_SHUTTING_DOWN);
        mem_free(b);
    }
    while ((r = RB_MIN(replica_index_tree, &replica->writes)) != nullptr) {
        RB_REMOVE(replica_index_tree, &replica->writes, r);
        replica_answer_error(
            replica, r, ERR_SHUTTING_DOWN, OUTCOME_UNKNOWN,
            "this node stopped before the write's outcome was known; it may still take effect");
    }
    while ((r = RB_MIN(replica_index_tree, &replica->reads)) != nullptr) {
        RB_REMOVE(replica_index_tree, &replica->reads, r);
        replica_answer_error(replica, r, ERR_SHUTTING_DOWN, OUTCOME_NONE,
                             "this node is shutting down");
    }
}
