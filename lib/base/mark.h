/*
 * Coverage marks: one counter for each rare situation. Only the simulators read them. They report
 * the situations that were never reached, because a check that never meets its situation passes
 * without testing anything. `raftkv-check sim --coverage` requires the marks of the first table,
 * and `raftkv-check nodes --coverage` those of the second.
 *
 * Put MARK(id) where the situation occurs. Threads that share a mark, as those of a search do,
 * may lose counts.
 */
#ifndef RAFTKV_BASE_MARK_H
#define RAFTKV_BASE_MARK_H

#include <stdint.h>

#define SIM_MARK_TABLE(X)                                                                          \
    /* elections */                                                                                \
    X(COUNTED_ON, "a learner must campaign, because a candidate needs its vote")                   \
    X(STANDS_DROPPED, "a node campaigns although its latest configuration omits it")               \
    X(VOTE_LOST_ENTRIES, "a member with a rolled-back disk refuses a vote")                        \
    X(VOTE_LOST_TERM, "such a member refuses a longer log with an earlier last term")              \
    X(ONE_VOTE_TWICE, "a candidate asks again for a vote that it was granted")                     \
    X(RELAY_TAKEN, "a member without a leader takes entries that another one relays")              \
    X(RELAY_TRUNCATES, "relayed entries replace some of the receiver's")                           \
    /* leaders */                                                                                  \
    X(STOPS_READING, "a leader steps down with reads waiting")                                     \
    X(STOPS_JOINT, "a leader steps down within a joint configuration")                             \
    X(STOPS_TRANSFER, "a leader steps down during a leadership transfer")                          \
    X(WITHHELD_WAITS, "a stalled leader waits for its successor to catch up")                      \
    X(LEADS_DIVERGED, "a diverged member is elected to replicate its log")                         \
    X(TRANSFER_TIMEOUT, "a leadership transfer times out, and the leader continues")               \
    X(ROLLED_BACK, "a configuration is rolled back")                                               \
    X(ROLLED_BACK_JOINT, "a joint configuration is rolled back")                                   \
    X(CONFIGURATIONS_FULL, "the table of configurations is full, and the oldest is forgotten")     \
    X(APPEND_CUT, "an append is cut short for having too many terms or configurations")            \
    X(APPEND_TO_FORMER, "a leader appends to a member that left before this leader's start")       \
    X(LEAVING_BLOCKED, "a leader that is removing itself cannot take writes")                      \
    X(LEADER_LIMIT_EXCUSES, "a write may fail, because the leader's limit on values is lower")     \
    /* reads */                                                                                    \
    X(READ_JOINT, "a round of reads is confirmed by both majorities of a joint configuration")     \
    X(READ_LEASE_JOINT, "a read lease is used in a joint configuration")                           \
    X(ASKER_CONFIRMS, "a follower's request for a read index itself confirms the leader")          \
    X(READ_ANEW, "a read is repeated because its read lease expired meanwhile")                    \
    X(CACHE_HIT, "a GET is answered from the read cache")                                          \
    /* forwarding */                                                                               \
    X(FORWARD_RESENT, "a forwarded write of unknown outcome is resent to a new leader")            \
    X(FORWARD_REFUSED_LATER, "the new leader refuses such a write")                                \
    /* disks and snapshots */                                                                      \
    X(WRITES_FULL, "the table of pending log writes is full, and two are merged")                  \
    X(REPLIES_FULL, "the queue of replies that wait for the disk is full")                         \
    X(LOG_HANGS, "a follower refuses entries because a write of its log hangs")                    \
    X(FLUSH_HANGS, "a leader transfers leadership because its flush hangs")                        \
    X(BACKLOG_FULL, "a write is refused because of entries that no client waits for")              \
    X(TAIL_TAKEN, "a follower takes an uncommitted tail for which only its log has space")         \
    X(STATE_SYNC_FAILS, "a sync of kv.db fails, and the unsynced data is lost")                    \
    X(COMMIT_OVERDUE, "the lazy followers become eager, because a commit is overdue")              \
    X(LOST_ENTRIES, "a follower has lost entries that it had acknowledged")                        \
    X(TAIL_KEPT, "a snapshot is installed, and the log after it is kept")                          \
    X(INSTALL_OVERTAKEN, "the log overtakes a snapshot that is to be installed")                   \
    X(SUPERSEDED, "a snapshot leaves the outcome of a write unknown")                              \
    X(REPLACED, "another entry is committed at the index of a client's write")                     \
    /* the state machine */                                                                        \
    X(SESSION_PUSHED_OUT, "a session is evicted from a full table")                                \
    X(SESSION_RETURNS, "a client returns just after its session was removed")                      \
    X(SESSION_EXPIRES, "a session expires")                                                        \
    X(SESSION_REPLAYS, "a retried write gets the stored result of its first attempt")              \
    X(SESSION_BEHIND, "a write arrives after a later write of the same client")                    \
    X(SINCE_REFUSES, "a late retry is refused, because its session has been forgotten")            \
    X(READ_COMPACTED, "a read asks for a version that is older than the history")                  \
    X(WATCHER_COMPACTED, "a watcher has fallen behind the history")                                \
    X(WATCHER_MOVES, "a watcher continues on another node within a version")                       \
    X(RESULTS_FROM_HISTORY, "the results of a retried transaction are read from the history")      \
    X(RESULTS_GONE, "the history no longer has those results")                                     \
    X(TXN_UNDONE, "a transaction is refused after one of its operations has written a key")        \
    X(COMPARE_AFTER_WRITE, "a nested comparison covers a key that its transaction has written")    \
    X(RANGE_AFTER_WRITE, "a range read covers a key that its transaction has written")             \
    X(CLEARED_TWICE, "a transaction clears a span in which it has already deleted a key")          \
    X(SORTED_AND_CUT, "the limit cuts a range read that is not in the order of keys")              \
    X(MIRROR_REFUSES, "a write that was proposed behind a seal is refused")                        \
    X(MIRROR_SHIFTS, "the shift rises when a standby opens")                                       \
    X(SHARD_REFUSES, "a write is refused, because its range is sealed or has been given away")     \
    X(SHARD_SHIFTS, "the shift rises above the version of another shard")                          \
    X(ADVANCED, "the version is advanced in a running cluster")                                    \
    X(LEASE_ID_SKIPPED, "the next id for a lease has been chosen by a client")                     \
    X(LEASE_IN_STEPS, "a lease has more keys than one entry may delete")                           \
    X(LEASE_DETACHED, "a lease ends after a plain put has taken a key from it")                    \
    X(WAITER_EXPIRES, "a waiter that is not heard from loses its place")                           \
    X(WAITER_BEHIND, "a request for a free lock must wait, because another waiter is ahead")       \
    X(FENCED_OFF, "a client writes behind the fence of a lock that it has lost")                   \
    X(RENEWAL_PASSES, "a renewal is accepted while other writes are refused")                      \
    X(PLAIN_PUT_DENIED, "a plain put is in the log behind the change that takes its right")        \
    X(LEASE_KEY_DENIED, "a user names a lease that has a key which the user may not write")        \
    X(RETRY_DENIED, "a write has been applied, and its retry is no longer allowed")                \
    X(CLIENT_ID_SHARED, "two users have sessions with the same client id")                         \
    X(USERS_INSTALLED, "a snapshot changes the users of a node")                                   \
    X(INDEX_WRITE_BEHIND, "a key is written after the building of an index has passed it")         \
    X(INDEX_DROPPED_EARLY, "an index is dropped while it is being built")                          \
    X(INDEX_NAME_REUSED, "an index gets the name of one that is still being dropped")              \
    X(INDEXES_FULL, "an index is refused, because there are too many")                             \
    X(INDEX_STEP_IDLE, "a step finds that a drop has left it no work")                             \
    X(INDEX_WORK_INHERITED, "a new leader goes on building or dropping an index")                  \
    X(INDEX_WORK_INSTALLED, "a snapshot has an index that is being built or dropped")              \
    X(INDEX_WITHOUT_SPACE, "all disks fill up while an index is built or dropped")                 \
    X(INDEX_TRUNCATED, "a value has more fields than an index takes")                              \
    X(INDEXED_KEY_EXPIRES, "a lease runs out with a key that is in an index")                      \
    X(INDEX_STOPS_RANGE, "a range delete stops, because it has changed many rows of indexes")      \
    X(INDEX_STOPS_LEASE, "the end of a lease is divided for the same reason")                      \
    X(INDEX_REFUSES, "a batch or transaction is refused for the same reason")                      \
    X(LOOKUP_KEY_AGAIN, "a lookup passes a key that it lists at a lower field")                    \
    X(LOOKUP_LOSES_INDEX, "the index of a lookup is missing at its next page")                     \
    X(COUNT_CORRECTED, "a write changes the part of an index that a count has passed")             \
    X(COUNT_COMPACTED, "the history no longer reaches back to the last slice of a count")          \
    X(ZONE_TRANSFER, "a leader hands over to the preferred zone")                                  \
    X(ZONE_TRANSFER_AGAIN, "a leader does so after a failure, and has waited longer")              \
    X(RESTORED, "a backup is restored")                                                            \
    X(DIVERGED, "a node whose state has diverged is quarantined")                                  \
    X(HEALED, "a snapshot repairs a node that had diverged")                                       \
    X(PEAK_AWAITED, "a leader holds a proposal, because many writes were pending lately")          \
    X(PAGE_FULL, "a scan fills its page before the end of its range")

/* Only whole nodes reach these. */
#define NODES_MARK_TABLE(X)                                                                        \
    X(LEADER_LACKS_COMMITTED, "a member keeps committed entries that its leader lacks")            \
    X(HEARTBEAT_LACKS_COMMITTED, "such a member learns that from the terms in a heartbeat")        \
    X(SNAPSHOT_LACKS_COMMITTED, "such a member refuses a snapshot")                                \
    X(SHARDING_ENDS, "the last shard deletes its map")                                             \
    X(FOUNDING_FORBIDDEN, "an empty node founds no cluster, because a member calls it")            \
    X(FOUNDING_WITHDRAWN, "a node gives up a cluster that it has founded just before such a call") \
    X(VOLUME_RETURNED, "a data directory comes back after its member was replaced")                \
    X(COPY_FOUND, "a node finds that it runs on a copy of a member's data directory")              \
    X(REPLACEMENTS_STOPPED, "a leader refuses to replace a node too often")                        \
    X(DAMAGED_STATE_DELETED, "a damaged state is deleted to make room for another")                \
    X(REPAIR_REPLAYS, "the state of a repair ends before entries that were applied")               \
    X(APPLYING_HALTED, "a member keeps voting although it cannot apply entries")                   \
    X(WAL_REUSED, "a roll of the log takes the WAL of a spare")                                    \
    X(LOG_DROPPED, "a start drops a damaged part of the log, which the state has")                 \
    X(WAL_CORRECTED, "a start replaces a WAL of the log that has a flipped bit")                   \
    X(RESULT_SETTLED, "a result names a version that its entry then gives back")                   \
    X(TALLY_TRIMMED, "the history no longer has the events that would correct a tally")            \
    X(MEMTABLE_GROWN, "a member enlarges its memtables for a large store")                         \
    X(SHARD_REPLY_LOST, "a write gets no reply from another shard")

#define MARK_TABLE(X) SIM_MARK_TABLE(X) NODES_MARK_TABLE(X)

enum mark {
#define MARK_ENUM_(id, sentence) MARK_##id,
    MARK_TABLE(MARK_ENUM_)
#undef MARK_ENUM_
        MARKS
};

/* The marks of the first table are those below this number. */
enum {
#define MARK_PLACE_(id, sentence) SIM_MARK_PLACE_##id,
    SIM_MARK_TABLE(MARK_PLACE_)
#undef MARK_PLACE_
        SIM_MARKS
};

extern uint64_t mark_counts[MARKS];

/* This is a function, so that the simulator of whole nodes can aim a fault at the moment of its call. */
void mark_reach(enum mark mark);
#define MARK(id) mark_reach(MARK_##id)

const char *mark_sentence(enum mark mark);

#endif
