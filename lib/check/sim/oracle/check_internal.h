/* The checker's record of all logs, and the checks of safety, health and progress. */
#ifndef RAFTKV_SIM_CHECK_INTERNAL_H
#define RAFTKV_SIM_CHECK_INTERNAL_H

#include "lib/check/sim/events_internal.h"
#include "lib/check/sim/oracle/witness.h"
#include "lib/replica/replica.h"

struct sim_known {    /* an entry that some node has written to its log */
    raft_index index; /* 0: the slot is free */
    uint64_t at_us;   /* when it was first written, or committed */
    raft_term term;
    uint32_t crc;
    uint64_t record, asked_us; /* the request in it, if any, and when that reached the leader */
};

struct sim_check {
    struct sim_known *known; /* hash table */
    size_t known_count, known_space;
    struct sim_known *committed; /* by index */
    raft_term *committed_in;     /* by index: the term of the leader that committed it */
    size_t committed_space;
    raft_index commit; /* the highest commit index of any node */
    raft_id *leaders;  /* by term */
    size_t leaders_space;
};

/* check.c */
/* Whether the node's whole log, and everything committed, is on a majority that excludes the
 * node. */
bool sim_check_is_held_without(const struct sim *s, const struct raft *leader,
                               const struct sim_node *n);
void sim_check_stepped(void *self, const struct raft_event *event, const struct raft_update *u,
                       int status);
void sim_check_written(struct sim_node *n, const struct entry *e);
/* A leader submits its entry to its disk. Returns false if that is not a client's write. */
bool sim_check_proposed(struct sim_node *n, const struct entry *e);
const struct sim_known *sim_check_known(const struct sim *s, const struct entry *e);
void sim_check_started(struct sim_node *n);
void sim_check_reply(struct sim_node *n, const struct raft_message *request,
                     const struct raft_message *m);
void sim_check_vote(struct sim_node *n, const struct raft_message *request,
                    /* Called when the reply to a vote request arrives at the candidate. */
                    const struct raft_message *m);
void sim_check_apply(struct sim_node *n, const struct entry *e);
/* Called when a client is told the result of the write at `index`. */
void sim_check_told(struct sim *s, raft_index index);
bool sim_check_is_committed(const struct sim *s, raft_index index, raft_term term);
uint64_t sim_check_age_us(const struct sim *s, raft_index index,
                          raft_term term); /* The time since the entry was first written. */
void sim_check_free(struct sim *s);

/* health.c */
void sim_health_start(struct sim_node *n);
void sim_health_poll(struct sim_node *n);
void sim_health_iterate(struct sim_node *n);
void sim_health_send(const struct sim_node *n, struct peer_troubles *out); /* `out` must be empty */
/* the node has received a write */
void sim_health_asked(struct sim_node *n);
/* How long a node may report itself writable while nothing is committed. */
uint64_t sim_health_bound_us(const struct sim *s);
void sim_health_calm(struct sim *s, struct witness_sets sets, uint32_t wiped);

/* liveness.c */
void sim_end(struct sim *s);
uint64_t sim_progress_us(const struct sim *s); /* the time bound for progress */
void sim_everybody_agrees(struct sim *s);
/* Returns a set of as many nodes as a majority can do without. It includes the set `first` if
 * possible, and adds no node of the set `never`. */
uint32_t sim_spare(struct sim *s, uint32_t first, uint32_t never);
bool sim_join(struct sim *s); /* adds s->joiner; false if it did not become a voter */
void sim_freeze(struct sim *s, uint32_t nodes);
/* Lets clients write, and requires that one write succeeds within a time bound. `when` is
 * appended to the violation message. */
void sim_write_succeeds(struct sim *s, const char *when);

/* lasting_faults.c */
void sim_lasting_fault(struct sim *s);

/* calm.c */
void sim_calm(struct sim *s);
void sim_calm_answered(struct sim *s, const struct sim_op *op);
void sim_calm_stepped(const struct sim_node *n, const struct raft_event *event,
                      const struct raft_update *u);

#endif
