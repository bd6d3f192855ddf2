/*
 * What the rest of a member calls of self-healing; see README.md. Only heal_state_failed, heal_log_failed and
 * heal_read_failed may be called on other threads than the event loop's.
 */
#ifndef RAFTKV_MEMBER_HEAL_H
#define RAFTKV_MEMBER_HEAL_H

#include "lib/member/member.h"
#include "lib/policy/damage.h"
#include "lib/policy/term_history.h"
#include "lib/store/log/log_store.h"

struct healing;

/* ---- the start, in the order of the calls ---- */

struct healing *heal_new(struct member *me);
int heal_prepare(struct member *me, struct err *err); /* before the log is opened */
/* The log has been opened. Returns ERR_CORRUPT if the state has ended the last run, and is to stay closed. */
int heal_resume(struct member *me, struct err *err);
/* These take the error of a store that cannot be used, and that has been closed. They return 0 if the member is to
 * repair it, and otherwise the error's code. */
int heal_take_log_error(struct member *me, struct err *err);
int heal_take_state_error(struct member *me, struct err *err);
/* Returns whether no file of the state is open. Once there is a replica, that is MEMBER_STATELESS. */
bool heal_lacks_state(const struct member *me);
/* Returns whether this member serves no clients until a repair has ended. */
bool heal_refuses_clients(const struct member *me);
void heal_start(struct member *me); /* in place of the replica, in MEMBER_LOG_LOST */
void heal_called_from(struct member *me, const char *url); /* a member of its cluster is there */
void heal_replica_started(struct member *me);

/* ---- while the member runs ---- */

void heal_poll(struct member *me, uint64_t now_us);
void heal_iterate(struct member *me); /* needs a replica */
/* These are for a fatal error. They restart the process if that leads to a repair, and otherwise return. */
void heal_state_failed(struct member *me, const struct err *err);
void heal_log_failed(struct member *me, const struct err *err);
/* Records that a read has met damage. If another member could serve it, `err` becomes an error with which clients try
 * one. Returns its code. */
int heal_read_failed(struct member *me, struct err *err);
/* Halts the replica. `err` is NULL if the damage is known. */
void heal_state_unusable(struct member *me, enum damage_extent extent, const struct err *err);
void heal_log_damaged(struct member *me, struct log_damage damage, const char *cause);
/* Returns the index up to which the log is to give up its tail, or 0. */
raft_index heal_log_shed(const struct member *me);
/* Asks the cluster at `url` to let this node replace `silent`, unless such a request is in flight. */
void heal_ask_replacement(struct member *me, const char *url, const struct member_address *silent);
/* Returns whether the leader finds that the member cannot catch up: it is silent, or its disk is full or hangs. */
bool heal_is_stalled(const struct member *me, raft_id id);
/* Returns why the zones forbid that the spare replaces the voter, as a constant text, or NULL. */
const char *heal_zone_objection(const struct member *me, raft_id voter, raft_id spare);
/* Returns why the leader has refused that request, if the reason is its --heal-limit, and otherwise NULL. */
const char *heal_replacements_stopped(const struct member *me);

/* ---- what the cluster remembers of its replacements ---- */

const char *heal_replacements_text(const struct member *me);      /* NULL if there were none */
void heal_replacements_told(struct member *me, const char *text); /* `text` may be NULL */
/* These three are for a leader. `successor` and `name` are the newcomer's name. */
void heal_note_replacement(struct member *me, raft_id former, const char *successor,
                           bool automatic);
int heal_judge_replacement(const struct member *me, raft_id former, const char *successor,
                           struct err *err);
int heal_judge_joiner(const struct member *me, const char *name, struct err *err);
/* A member at `url` has sent a hello. This node may be one that it knows to be replaced. */
void heal_greeted_by(struct member *me, const char *url);
/* Restarts the node as an empty one, and keeps the files of its member. */
void heal_retire(struct member *me, const char *cause);
bool heal_has_retired(const struct member *me); /* just before this start */

/* ---- what may be the only copy ---- */

#define MEMBER_CONFLICT                                                                            \
    "this node has committed entries that its leader lacks, so the cluster has lost acknowledged " \
    "writes; the node keeps its data, and takes no entries or snapshots"

/* Returns whether the member has a commit conflict. Only an operator ends that. */
bool heal_has_conflict(const struct member *me);
const struct term_history *heal_terms(struct member *me);
const char *heal_terms_text(struct member *me, char out[TERM_HISTORY_BYTES]); /* returns `out` */
void heal_store_terms(struct member *me); /* before the log is compacted */
void heal_terms_told(struct member *me, raft_id leader,
                     const char *text); /* by its leader's heartbeat */
/* Returns false if the member has a commit conflict, which the term history of the snapshot's sender may begin. */
bool heal_admits_snapshot(struct member *me, const struct term_history *senders);
/* These three follow an installation. The second comes after its commit point, and the former state may be deleted only
 * if it returns 0. `senders` ends with the snapshot's last entry. */
void heal_snapshot_begins(struct member *me);
int heal_snapshot_committed(struct member *me, struct err *err);
void heal_snapshot_installed(struct member *me, raft_id sender, const struct term_history *senders);
/* These two follow the transfer before it. */
void heal_snapshot_progressed(struct member *me, raft_id sender, uint64_t offset, uint64_t bytes);
void heal_snapshot_refused(struct member *me, raft_id sender, const struct err *err);
/* Returns the size of this member's state if it may be deleted to make room for the sender's, and otherwise 0. */
uint64_t heal_expendable_bytes(struct member *me, raft_id sender);
void heal_assert_expendable(const struct member *me, raft_id sender); /* before it is deleted */

/* ---- reports ---- */

int heal_describe_task(const struct member *me, struct buf *out); /* if heal_refuses_clients */
void heal_state_damaged(struct member *me, const char *cause);    /* records a finding */
bool heal_state_is_damaged(const struct member *me);
#define MEMBER_UNREPAIRED "this node cannot use its state, and only votes"
bool heal_is_unrepaired(const struct member *me); /* that is so, and no repair is in progress */
#define MEMBER_HALTED_ALONE                                                                        \
    "the only member cannot apply an entry, and needs raftkv-check recover --salvage or a restore"
bool heal_has_halted_alone(const struct member *me);
/* Adds a warning of /readyz for each finding, and for the repairs of the last day. */
void heal_describe(const struct member *me, struct problems *checks);
void heal_stats(const struct member *me, struct member_stats *out);

/* ---- the stop, in the order of the calls ---- */

void heal_leave(struct healing *h);
void heal_close(struct healing *h);
void heal_free(struct healing *h);

#endif
