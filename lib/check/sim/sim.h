/*
 * The deterministic simulator: a whole cluster in one thread and in virtual time. It runs the
 * production replicas, Raft cores and state machines against a virtual network, virtual disks,
 * skewed clocks, simulated clients and injected faults. Every random choice derives from one
 * number, the seed, so a run can be repeated byte for byte on any machine.
 *
 * A run has these phases:
 *
 * 1. Clients send requests while faults are injected.
 * 2. A majority is healed and the other nodes are frozen. Each healthy member must serve requests
 *    within a time bound.
 * 3. All nodes are healed and must converge. Every response that a client received is checked
 *    once more.
 * 4. Some runs then build a lasting fault, which must not stop progress (lasting_faults.c).
 * 5. In the calm phase, links and disks are fast, and no operation may wait for a timer.
 *
 * The checks are listed in check.c, witness.h, audit.h, model.h and calm.c.
 *
 * Threads, sockets, files and HTTP are not simulated, and a snapshot is sent in one piece.
 *
 * A process can execute only one run at a time, because a run sets the global hook for failed
 * assertions (lib/base/check.h) and resets the global coverage counters (lib/base/mark.h).
 */
#ifndef RAFTKV_SIM_SIM_H
#define RAFTKV_SIM_SIM_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/mark.h"
#include "lib/raft/raft.h"

enum {
    SIM_NODES_MAX = 12, /* members and candidates for membership over the whole run */
    SIM_VOTERS_MAX = 7,
    SIM_CLIENTS_MAX = 16,
    SIM_FAULTS_MAX = 64, /* per run; a set of faults is a 64-bit mask */
    SIM_TEXT_BYTES = 512,
    SIM_DESCRIPTION_BYTES = 2048,
    SIM_LAST_BYTES = 16384,
};

/* Faults: each begins at a scheduled time and lasts for a while. The second column is the
 * fault's name in traces and statistics, and the third is its description. */
#define SIM_FAULT_TABLE(X)                                                                         \
    X(KILL, "kill", "the process of a node is killed")                                             \
    X(KILL_ALL, "kill-all", "all processes are killed")                                            \
    X(POWER, "power", "a node loses power, and with it all unsynced writes")                       \
    X(POWER_ALL, "power-all", "all nodes lose power, and with it all unsynced writes")             \
    X(PAUSE, "pause", "a node is paused and resumes later")                                        \
    X(HALVES, "halves", "the network is partitioned into two parts")                               \
    X(ISOLATE, "isolate", "a node is cut off")                                                     \
    X(ONE_WAY, "one-way", "a node can receive messages but cannot send any")                       \
    X(RING, "ring", "each node reaches only its neighbours")                                       \
    X(CUT, "cut", "one link to a node is cut")                                                     \
    X(CLOG, "clog", "messages from a node are held back and then arrive together")                 \
    X(FLAP, "flap", "the links of a node go up and down repeatedly")                               \
    X(SLOW, "slow", "the links of a node are slow")                                                \
    X(LOSSY, "lossy", "many messages are lost and many are duplicated")                            \
    X(DISK_STALL, "disk-stall", "the disk of a node stops responding")                             \
    X(DISK_SLOW, "disk-slow", "the disk of a node is slow")                                        \
    X(DISK_ERROR, "disk-error", "a sync of raft.db or kv.db fails and the node exits")             \
    X(DISK_FULL, "disk-full", "the disk of a node is full")                                        \
    X(FLUSH_ERROR, "flush-error", "a node cannot flush to kv.db")                                  \
    X(STATE_STALL, "state-stall", "the state machine of a node stalls")                            \
    X(WIPE, "wipe", "a node loses its data directory permanently and is replaced")                 \
    X(ADD, "add", "a new member is added")                                                         \
    X(PROMOTE, "promote", "a learner is promoted")                                                 \
    X(REMOVE, "remove", "a member is removed")                                                     \
    X(REPLACE, "replace", "a member is replaced by a new one")                                     \
    X(TRANSFER, "transfer", "leadership is transferred")                                           \
    X(CLOCK_RATE, "clock-rate", "the clock of a node runs faster or slower")                       \
    X(WALL_JUMP, "wall-jump", "the wall clock of a node jumps")                                    \
    X(STOP, "stop", "a node shuts down gracefully, transferring leadership first")                 \
    X(MOVE, "move", "a member moves to a new address")                                             \
    X(DIVERGE, "diverge", "the state digests of a node diverge until it restarts")                 \
    X(DEAF, "deaf", "a node can send messages but cannot receive any")                             \
    X(ECHO, "echo", "a request arrives hundreds of times")

enum sim_fault_kind {
#define SIM_FAULT_ENUM_(id, word, sentence) SIM_##id,
    SIM_FAULT_TABLE(SIM_FAULT_ENUM_)
#undef SIM_FAULT_ENUM_
        SIM_FAULT_KINDS
};

/* Traits: background conditions, each of which is either on or off for a whole run. The second
 * column is the trait's name for --without, and the third is its description. */
#define SIM_TRAIT_TABLE(X)                                                                         \
    X(LOSS, "loss", "messages are lost")                                                           \
    X(DUPLICATION, "duplication", "messages arrive twice")                                         \
    X(SLOW_LINKS, "slow-links", "some messages are delayed")                                       \
    X(SLOW_DISKS, "slow-disks", "some disk writes are slow")                                       \
    X(DRIFT, "drift", "clocks drift")                                                              \
    X(READS, "reads", "clients read")                                                              \
    X(SCANS, "scans", "clients scan")                                                              \
    X(CONDITIONS, "conditions", "clients write conditionally")                                     \
    X(SESSIONS, "sessions", "clients use sessions and retry")                                      \
    X(CODEC, "codec", "messages pass through the JSON codec")                                      \
    X(BATCHES, "batches", "clients write several keys at once")                                    \
    X(LINES, "lines", "links have limited bandwidth")                                              \
    X(OPTIONS, "options", "members have different options")                                        \
    X(RETURNS, "returns", "clients retry after their sessions have expired")                       \
    X(RESTARTS, "restarts", "nodes restart while they receive a snapshot")                         \
    X(COPIES, "copies", "disks are rolled back to older copies")                                   \
    X(LIMITS, "limits", "limits are small")                                                        \
    X(PAIRS, "pairs", "faults come in pairs")                                                      \
    X(NEWCOMERS, "newcomers", "one of two members added at the end does not answer")               \
    X(AMBUSHES, "ambushes", "faults strike early at state changes")                                \
    X(BACKUPS, "backups", "backups are made and restored")                                         \
    X(READ_ERRORS, "read-errors", "reads of kv.db fail")                                           \
    X(RIVALS, "rivals", "votes are delayed and new leaders are soon cut off")                      \
    X(STRAYS, "strays", "unsolicited snapshots arrive")                                            \
    X(LAGGARD, "laggard", "one disk is slow throughout the fault phase")                           \
    X(BURSTS, "bursts", "leaders pause between bursts of appends and proposals")                   \
    X(HARDSHIPS, "hardships",                                                                      \
      "a majority must commit despite full or dead disks and diverged members")                    \
    X(MOVES, "moves", "members restart at new addresses")                                          \
    X(UPGRADE, "upgrade", "a cluster in format 6 is upgraded to format 7")                         \
    X(SHIFT, "shift", "versions differ from log indexes")                                          \
    X(TRANSACTIONS, "transactions", "clients send transactions, additions and range deletes")      \
    X(LEASES, "leases", "clients use leases")                                                      \
    X(LOCKS, "locks", "clients wait for locks")                                                    \
    X(HISTORY, "history", "clients watch and read the past")                                       \
    X(ADVANCE, "advance", "the version is advanced before the first key is written")               \
    X(USERS, "users", "clients change users and roles, and write as those users")                  \
    X(INDEXES, "indexes", "clients create, drop and use indexes")                                  \
    X(ZONES, "zones", "members have zones, and clients change the preferred one")                  \
    X(MIRROR, "mirror", "the cluster is sealed, and gives its keys to a partner for a while")      \
    X(SHARDS, "shards", "a range of keys moves to another shard and back")                         \
    X(LAZINESS, "laziness", "idle members get and apply their entries in batches")

enum sim_trait {
#define SIM_TRAIT_ENUM_(id, word, sentence) SIM_WITH_##id,
    SIM_TRAIT_TABLE(SIM_TRAIT_ENUM_)
#undef SIM_TRAIT_ENUM_
        SIM_TRAITS
};

/* Selects a run. A field that is zero leaves the choice to the seed. */
struct sim_setup {
    uint64_t seed;
    uint64_t voters;   /* 1 to SIM_VOTERS_MAX; 0: chosen by the seed */
    uint64_t clients;  /* upper bound; 0: chosen by the seed */
    uint64_t requests; /* limit on all requests during the fault phase; 0: no limit */
    uint64_t from_us;  /* virtual time at which clients start */
    /* virtual time at which to end, skipping later phases; 0: run to the end */
    uint64_t until_us;
    uint64_t without;     /* traits to disable, a bit mask of enum sim_trait */
    uint64_t faults_kept; /* faults to inject, a bit mask by fault number */
    bool fewer_faults;    /* true: inject only faults_kept; false: inject all */
    void (*trace)(void *argument, const char *line); /* receives each trace line; may be NULL */
    void *trace_argument;
    /* Optional. Writes a second wording of a decision of node `self`, which follows a tab in that
     * decision's trace line. */
    void (*explain)(const struct raft_trace *t, raft_id self, char *out, size_t out_bytes,
                    const char *(*name)(void *, raft_id), void *name_argument);
};

/* Parses one option of `raftkv-check sim` that selects a run, such as "--until" with "2s".
 * Returns 0 or ERR_USAGE. */
int sim_setup_read(struct sim_setup *setup, const char *option, const char *text, struct err *err);
/* Appends the setup as command-line options, each preceded by a space. */
void sim_setup_write(const struct sim_setup *setup, struct buf *out);

struct sim_result {
    bool violated;
    char what[SIM_TEXT_BYTES]; /* description of the violation */
    char last[SIM_LAST_BYTES]; /* each node's last decisions before the violation */
    uint64_t steps;            /* calls of raft_step */
    uint64_t events;           /* simulation events */
    uint64_t virtual_us;
    uint64_t requests; /* requests that clients started */
    uint64_t elections, installs, changes, transfers;
    uint64_t writes, reads, scans, unknown, refused; /* outcomes as clients saw them */
    uint64_t faults[SIM_FAULT_KINDS];                /* faults that took effect, by kind */
    uint64_t replayed;                               /* retries answered with the stored response */
    uint64_t transactions, locks, watched; /* transactions answered, locks granted, events read */
    uint64_t marks[MARKS];                 /* how often each coverage mark was reached */
};

void sim_run(const struct sim_setup *setup, struct sim_result *result);

/* Describes the parameters that the seed selects, in several lines. Returns the full length of
 * the text, which may exceed `bytes`. */
size_t sim_describe(const struct sim_setup *setup, char *out, size_t bytes);
/* The number of faults that the seed schedules, and one of them as a line without a newline. */
uint32_t sim_fault_count(const struct sim_setup *setup);
void sim_fault_text(const struct sim_setup *setup, uint32_t fault, char *out, size_t bytes);
const char *sim_fault_word(enum sim_fault_kind kind);
const char *sim_trait_word(enum sim_trait trait);

/*
 * Searches for a smaller run that fails with the same violation: one with fewer nodes, faults,
 * clients, requests and traits.
 *
 * `run` executes one run (for example in a separate process) and fills in the result; it returns
 * false to abandon the search. On entry, `setup` and `result` must describe a failing run. On
 * return they describe the smallest failing run found. Returns the number of runs tried.
 */
uint32_t sim_minimise(struct sim_setup *setup, struct sim_result *result,
                      bool (*run)(void *argument, const struct sim_setup *, struct sim_result *),
                      void *argument);

#endif
