/*
 * Coverage marks: one counter for each rare situation. Only the simulator reads them. It reports
 * the situations that were never reached (raftkv-check sim --coverage), because a check that
 * never meets its situation passes without testing anything.
 *
 * Put MARK(id) where the situation occurs. The counters are not atomic, so only one thread may
 * use each mark.
 */
#ifndef RAFTKV_BASE_MARK_H
#define RAFTKV_BASE_MARK_H

#include <stdint.h>

#define MARK_TABLE(X)                                                                              \
    /* elections */                                                                                \
    X(COUNTED_ON, "a learner must stand, since a candidate counts on its vote")                    \
    X(STANDS_DROPPED, "a member stands that the latest configuration has dropped")                 \
    X(VOTE_LOST_ENTRIES, "a vote is refused for what an older copy of a disk owes")                \
    X(VOTE_LOST_TERM, "such a vote is refused to a longer log of an earlier term")                 \
    X(ONE_VOTE_TWICE, "a candidate asks again for the vote that it has")                           \
    /* leaders */                                                                                  \
    X(STOPS_READING, "a leader steps down with reads waiting")                                     \
    X(STOPS_JOINT, "a leader steps down within a joint configuration")                             \
    X(STOPS_TRANSFER, "a leader is deposed while it hands over")                                   \
    X(WITHHELD_WAITS, "a stalled leader waits for a successor's log")                              \
    X(LEADS_DIVERGED, "a diverged member is elected to pass its log on")                           \
    X(TRANSFER_TIMEOUT, "a transfer takes too long, and the leader goes on")                       \
    X(ROLLED_BACK, "a configuration is rolled back")                                               \
    X(ROLLED_BACK_JOINT, "a joint configuration is rolled back")                                   \
    X(CONFIGURATIONS_FULL, "the table of configurations is full, and the oldest is forgotten")     \
    X(APPEND_CUT, "an append has more terms or configurations than a follower takes at once")      \
    /* reads */                                                                                    \
    X(READ_JOINT, "a round of reads is confirmed by both majorities of a joint configuration")     \
    X(READ_LEASE_JOINT, "a read by lease within a joint configuration")                            \
    X(ASKER_CONFIRMS, "a follower's question confirms its leader")                                 \
    X(READ_ANEW, "a lease ends while a read is on its way, which is read anew")                    \
    X(CACHE_HIT, "a GET is answered from the read cache")                                          \
    /* forwarding */                                                                               \
    X(FORWARD_RESENT, "a forwarded write that may be applied is sent again, to a new leader")      \
    X(FORWARD_REFUSED_LATER, "the new leader refuses such a write")                                \
    /* disks and snapshots */                                                                      \
    X(WRITES_FULL, "more writes wait for the disk than can be told apart")                         \
    X(REPLIES_FULL, "as many replies wait for the disk as can")                                    \
    X(LOG_HANGS, "a follower refuses entries because a write of its log hangs")                    \
    X(FLUSH_HANGS, "a leader transfers leadership because its flush hangs")                        \
    X(BACKLOG_FULL, "a write is refused because of entries that no client waits for")              \
    X(TAIL_TAKEN, "a follower takes an uncommitted tail for which only its log has space")         \
    X(STATE_SYNC_FAILS, "a sync of kv.db fails, and what it was to save is gone")                  \
    X(LOST_ENTRIES, "a follower has lost what it had acknowledged")                                \
    X(TAIL_KEPT, "a snapshot is installed, and the log behind it stays")                           \
    X(INSTALL_OVERTAKEN, "the log overtakes a snapshot that is to be installed")                   \
    X(SUPERSEDED, "a snapshot hides what became of a write")                                       \
    X(REPLACED, "another entry is committed where a client's write was")                           \
    /* the state machine */                                                                        \
    X(SESSION_PUSHED_OUT, "a session is pushed out by others")                                     \
    X(SESSION_RETURNS, "a client comes back that was just forgotten")                              \
    X(SESSION_EXPIRES, "a session's time is over")                                                 \
    X(SESSION_REPLAYS, "a write comes again, and gets its first answer")                           \
    X(SESSION_BEHIND, "a write comes after a later one of its client")                             \
    X(RESTORED, "a backup is restored")                                                            \
    X(DIVERGED, "a node whose state has diverged is quarantined")                                  \
    X(HEALED, "a snapshot heals a node that had diverged")                                         \
    X(PAGE_FULL, "a scan ends before its range does")

enum mark {
#define MARK_ENUM_(id, sentence) MARK_##id,
    MARK_TABLE(MARK_ENUM_)
#undef MARK_ENUM_
        MARKS
};

extern uint64_t mark_counts[MARKS];

#define MARK(id) ((void)(mark_counts[MARK_##id]++))

const char *mark_sentence(enum mark mark);

#endif
