/*
 * The end mark, raft.db-end: the last entry and the last vote that raft.db has synced.
 *
 * A WAL that has lost its end looks like one whose last commits were never synced, and a lost write to raft.db may leave
 * a valid earlier log. A member that went on with either could vote twice, or help to elect a leader that lacks
 * acknowledged entries. It therefore notes both after each sync, and refuses to start with a log that ends before a note.
 *
 * The mark itself is never synced, so it costs one write to the page cache. It may be old, damaged
 * or missing, which only hides a loss, but it is never ahead of the log. It names only entries of
 * the current term, which no leader of that term replaces. Once raft.db has a later term, the mark
 * means nothing, so it stays harmless if a release that does not know it has run meanwhile.
 *
 *     term | index | XXH3 of both, seeded with the member's id       (8 bytes each, little-endian)
 *     term | vote  | the same                                       (not in release 0.3.0)
 *     term | index | the same                                       (not in release 0.3.0)
 *
 * The third record names a committed entry, which may be ahead of the log. kv.db can be a minute old, so without that
 * record a member that restarts and finds no leader would serve stale reads from a state that old.
 */
#ifndef RAFTKV_STORE_LOG_END_H
#define RAFTKV_STORE_LOG_END_H

#include "lib/store/log/log_store.h"

#define LOG_END_NAME "raft.db-end"

struct log_end {
    raft_id member;
    raft_term term; /* the current term */
    raft_index index;
};

/* `*fd` is -1 until the first call opens it, and the caller closes it. Failures are ignored. */
void log_end_note(struct data_dir *dir, int *fd, struct log_end synced);
void log_end_note_vote(struct data_dir *dir, int *fd, raft_id member,
                       struct raft_hard_state synced);
void log_end_note_commit(struct data_dir *dir, int *fd, raft_id member, struct log_commit commit);
struct log_commit log_end_commit(const struct data_dir *dir, raft_id member);
/* Returns the term of the vote in the mark if the log has lost that vote, and otherwise 0. */
raft_term log_end_lost_vote(const struct data_dir *dir, raft_id member,
                            struct raft_hard_state found);
/* Returns the index in the mark if the log has lost that entry, and otherwise 0. */
raft_index log_end_lost(const struct data_dir *dir, struct log_end found);
/* Call it before a log is created, which may later get the id of the member that left the mark. */
void log_end_delete(struct data_dir *dir);

#endif
