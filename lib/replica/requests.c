/*
 * Clients' requests: what they share. writes.c and reads.c say what each goes through.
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
    return a < b ? -1 : a > b;
}

static int replica_deadline_compare(const struct replica_request *a,
                                    const struct replica_request *b)
{
    if (a->deadline_us != b->deadline_us)
        return a->deadline_us < b->deadline_us ? -1 : 1;
    return a < b ? -1 : a > b;
}

RB_GENERATE(replica_index_tree, replica_request, by_index, replica_index_compare)
RB_GENERATE(replica_deadline_tree, replica_request, by_deadline, replica_deadline_compare)

void replica_requests_init(struct replica *c)
{
    TAILQ_INIT(&c->write_batch);
    for (int i = 0; i < READ_LISTS; i++)
        TAILQ_INIT(&c->read_lists[i]);
    TAILQ_INIT(&c->read_batches);
    RB_INIT(&c->writes);
    RB_INIT(&c->reads);
    RB_INIT(&c->deadlines);
    c->deadline_us = UINT64_MAX;
}

/* ---- answers ---- */

void replica_give_back(struct replica *c, struct replica_request *r, const struct replica_answer *a)
{
    replica_deadline_clear(c, r);
    if (r->write) {
        uint64_t footprint = entry_footprint(command_weight(r->entry));
        c->pending_writes--;
        c->pending_bytes -= r->entry->size;
        c->pending_footprint -= footprint;
        if (r->state == REPLICA_APPLYING && r->index > c->applied &&
            r->term == raft_term_current(c->raft))
            c->answered_footprint += footprint;
        entry_unref(r->entry);
        r->entry = NULL;
    } else {
        c->pending_reads--;
    }
    r->state = REPLICA_IDLE;
    c->io.answer(c->io.self, r, a);
}

void replica_answer_error(struct replica *c, struct replica_request *r, int code,
                          enum outcome outcome, const char *message)
{
    struct replica_answer a = {.code = code, .outcome = r->write ? outcome : OUTCOME_NONE};
    a.retryable = code != ERR_REMOVED && (!r->write || outcome == OUTCOME_NOT_APPLIED);
    snprintf(a.message, sizeof(a.message), "%s", message);
    replica_give_back(c, r, &a);
}

/* ---- turns and deadlines ---- */

static void note_first_deadline(struct replica *c)
{
    const struct replica_request *r = RB_MIN(replica_deadline_tree, &c->deadlines);
    c->deadline_us = r ? r->deadline_us : UINT64_MAX;
}

void replica_deadline_set(struct replica *c, struct replica_request *r)
{
    if (!r->in_deadlines) {
        r->in_deadlines = true;
        RB_INSERT(replica_deadline_tree, &c->deadlines, r);
        if (r->deadline_us < c->deadline_us)
            c->deadline_us = r->deadline_us;
    }
}

void replica_deadline_clear(struct replica *c, struct replica_request *r)
{
    if (r->in_deadlines) {
        r->in_deadlines = false;
        RB_REMOVE(replica_deadline_tree, &c->deadlines, r);
        if (r->deadline_us == c->deadline_us)
            note_first_deadline(c);
    }
}

/* The core stands still: reads wait, for their deadline too. Only a follower installs snapshots, so
 * writes are those that were taken when it led. */
static void turn_while_switching(struct replica *c)
{
    struct replica_request *r;
    replica_writes_refuse(c, &c->write_batch, ERR_NO_LEADER);
    c->write_batch_count = 0;
    for (int i = 0; i < READ_LISTS; i++) {
        TAILQ_FOREACH(r, &c->read_lists[i], link)
        {
            replica_deadline_set(c, r);
        }
    }
}

void replica_requests_turn(struct replica *c, uint64_t now_us)
{
    if (c->install == INSTALL_SWITCHING) {
        turn_while_switching(c);
        return;
    }
    replica_writes_propose(c, now_us);
    if (now_us >= c->later_us)
        TAILQ_CONCAT(&c->read_lists[READS_BY_INDEX], &c->read_lists[READS_LATER], link);
    for (int i = READS_BY_INDEX; i <= READS_BY_LEASE; i++)
        if (!TAILQ_EMPTY(&c->read_lists[i]))
            replica_reads_ask(c, (enum replica_read_list)i, now_us);
}

uint64_t replica_requests_wake_us(const struct replica *c)
{
    uint64_t wake = c->deadline_us;
    if (c->install == INSTALL_SWITCHING)
        return wake;
    if (!TAILQ_EMPTY(&c->read_lists[READS_BY_INDEX]) ||
        !TAILQ_EMPTY(&c->read_lists[READS_BY_LEASE]))
        return 0; /* asked again by the last turn: there must be another */
    if (!TAILQ_EMPTY(&c->read_lists[READS_LATER]) && c->later_us < wake)
        wake = c->later_us;
    uint64_t writes_us = replica_writes_wake_us(c);
    return writes_us < wake ? writes_us : wake;
}

static void take_out(struct replica *c, struct replica_request *r)
{
    if (r->state == REPLICA_APPLYING) {
        RB_REMOVE(replica_index_tree, r->write ? &c->writes : &c->reads, r);
    } else if (r->state == REPLICA_BATCHED) {
        ASSERT(!r->write);
        TAILQ_REMOVE(&c->read_lists[r->list], r, link);
    } else {
        ASSERT(r->state == REPLICA_INDEXING);
        TAILQ_REMOVE(&r->batch->reads, r, link);
        if (TAILQ_EMPTY(&r->batch->reads)) {
            TAILQ_REMOVE(&c->read_batches, r->batch, link);
            mem_free(r->batch);
        }
        r->batch = NULL;
    }
}

void replica_requests_expire(struct replica *c, uint64_t now_us)
{
    struct replica_request *r;
    while ((r = RB_MIN(replica_deadline_tree, &c->deadlines)) != NULL && r->deadline_us <= now_us) {
        take_out(c, r);
        c->figures.timeouts++;
        if (r->write) {
            replica_answer_error(c, r, ERR_TIMEOUT, OUTCOME_UNKNOWN,
                                 "not committed in time; whether it will be is unknown");
        } else {
            replica_read_fail(c, r, ERR_TIMEOUT, "not readable in time");
        }
    }
}

void replica_requests_free(struct replica *c)
{
    struct replica_request *r;
    struct replica_read_batch *b;
    replica_writes_refuse(c, &c->write_batch, ERR_SHUTTING_DOWN);
    for (int i = 0; i < READ_LISTS; i++)
        replica_reads_fail(c, &c->read_lists[i], ERR_SHUTTING_DOWN);
    while ((b = TAILQ_FIRST(&c->read_batches)) != NULL) {
        TAILQ_REMOVE(&c->read_batches, b, link);
        replica_reads_fail(c, &b->reads, ERR_SHUTTING_DOWN);
        mem_free(b);
    }
    while ((r = RB_MIN(replica_index_tree, &c->writes)) != NULL) {
        RB_REMOVE(replica_index_tree, &c->writes, r);
        replica_answer_error(c, r, ERR_SHUTTING_DOWN, OUTCOME_UNKNOWN,
                             "this node stopped before the write was settled");
    }
    while ((r = RB_MIN(replica_index_tree, &c->reads)) != NULL) {
        RB_REMOVE(replica_index_tree, &c->reads, r);
        replica_answer_error(c, r, ERR_SHUTTING_DOWN, OUTCOME_NONE, "this node shuts down");
    }
}
