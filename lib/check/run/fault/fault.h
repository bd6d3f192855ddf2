/*
 * The table of faults. Each row gives a fault's name, its prerequisites, and the functions that
 * begin and end it. Several faults can be active at once ("kill+partition").
 *
 * A fault chooses its targets and its severity from its seed when it begins. Most faults affect
 * a minority of the nodes, into which the leader is deliberately put half of the time; a few,
 * such as kill-all, affect all nodes. If the fleet has several sites, the nodes are those of one site.
 *
 * These functions block, and must be called by the thread that owns the fleet.
 */
#ifndef RAFTKV_RUN_FAULT_H
#define RAFTKV_RUN_FAULT_H

#include <stdint.h>

#include "lib/base/err.h"
#include "lib/base/prng.h"
#include "lib/check/run/culprit.h"
#include "lib/check/run/fault/damage.h"
#include "lib/check/run/fleet.h"
#include "lib/check/run/observer.h"
#include "lib/kv/mirror/mirror.h"

enum {
    FAULT_TEXT_BYTES = 200,
    FAULT_SETS_MAX = 32,
    FAULT_PARTS_MAX = 3, /* faults in one set, as in "kill+partition+slow" */
    FAULT_NAME_BYTES = 64,
    FAULT_TICK_MS = 100,
    FAULT_DAMAGE_VOTERS_MIN = 3, /* the fewest that have a majority without the damaged one */
    FAULT_GRAY_VOTERS_MIN = 3,   /* the fewest among which one can be told from its peers */
};

enum fault_needs {
    FAULT_OF_PROCESS = 1, /* node processes that this program started */
    FAULT_OF_LINK = 2,    /* the proxy between the nodes */
    FAULT_OF_NODE = 4,    /* nodes that run with --enable-faults */
    FAULT_OF_CLIENTS = 8, /* nodes that this program started with --max-connections */
    FAULT_OF_NAMES = 16,  /* nodes that this program started with host names as addresses */
    FAULT_OF_SITES = 32,  /* several sites */
    FAULT_OF_MIRROR = 64,
    FAULT_OF_SHARDS = 128,
    /* Nodes that run with --heal all, and no other fault at the same time. */
    FAULT_OF_HEALING = 256,
    FAULT_OF_TIME = 512,    /* a gray fault, which lasts until the cluster can have reacted */
    FAULT_OF_SYNCS = 1024,  /* nodes that were started under the fleet's sync_delay */
    FAULT_OF_RAFTKV = 2048, /* RaftKV's administrative API or its way of stopping */
};

struct fault;
struct noise;

/* What a repair changes in a node's reports. */
struct fault_marks {
    raft_id id;
    uint64_t repairs, copies;
};

/* The state of a fault of fault_damage.c. */
struct fault_damage {
    struct fleet_member *heir;  /* the node that is to be a sound voter: the victim, or the spare */
    char dir[FLEET_PATH_BYTES]; /* its data directory */
    uint32_t voters;            /* of the healed cluster */
    struct fault_marks before;  /* of the victim */
    uint64_t began_us, due_us;  /* of the healing */
    char diverged[DAMAGE_NAME_BYTES]; /* the state file that has diverged, or "" */
    raft_index compared;              /* the index at which the members will notice that */
    raft_index committed;             /* as last seen */
    unsigned comparisons;
};

/* One injection of a fault, active or finished. */
struct fault_run {
    const struct fault *fault;
    struct fleet *fleet;
    unsigned site;
    struct observer *observer; /* of that site */
    struct prng prng;
    uint32_t targets; /* one bit for each index in the fleet's member table */
    uint32_t ticks;
    bool on;
    bool heals; /* the cluster is healing, and the fault lasts until a tick finds that done */
    struct fault_damage damage;
    unsigned step; /* the kind of step at which crash-mirror or crash-shard strikes */
    int *sockets;  /* idle connections that fault_clients.c holds */
    unsigned socket_count;
    struct culprit culprit; /* that the cluster should name */
    struct noise *noise;
    char text[FAULT_TEXT_BYTES]; /* details for the report: "node2", "node1 | node2 node3" */
};

struct fault {
    const char *name, *summary;
    unsigned needs; /* enum fault_needs */
    void (*begin)(struct fault_run *f);
    void (*tick)(struct fault_run *f); /* called every FAULT_TICK_MS; may be NULL */
    void (*end)(struct fault_run *f);  /* NULL: nothing to undo */
};

/* One item of --faults: a single fault, or several that are injected together. */
struct fault_set {
    const struct fault *parts[FAULT_PARTS_MAX];
    unsigned count; /* number of parts */
    char name[FAULT_NAME_BYTES];
};

const struct fault *fault_at(unsigned i); /* NULL after the last one */
const struct fault *fault_find(const char *name);
/* Parses a list such as "kill,pause+slow"; "none" gives no sets. Returns ERR_USAGE with a
 * message that names the invalid item. */
int fault_sets_parse(const char *text, struct fault_set sets[FAULT_SETS_MAX], unsigned *count,
                     struct err *err);
unsigned fault_set_needs(const struct fault_set *set);
unsigned fault_sets_needs(const struct fault_set *sets, unsigned count);
/* Returns a bit for each of the sets that has a gray fault. */
uint64_t fault_sets_gray(const struct fault_set *sets, unsigned count);

/* Gives a fleet that has not been started what faults with these needs require of it, including the
 * proxy. `clients` is the number of clients that must still be able to connect. */
int fault_prepare_fleet(struct fleet *c, unsigned needs, uint64_t seed, uint32_t clients,
                        struct err *err);

/* One injection of a set, whose parts are active together. */
struct fault_group {
    struct fault_run parts[FAULT_PARTS_MAX];
    unsigned count;
    uint64_t seed;
};
void fault_group_begin(struct fault_group *g, const struct fault_set *set, struct fleet *c,
                       unsigned site, struct observer *o, uint64_t seed);
/* Ends the faults of a group. If the run is interrupted, this only releases them, and leaves the
 * nodes as they are. */
void fault_group_end(struct fault_group *g);
void fault_group_describe(const struct fault_group *g, char *out, size_t bytes);

/* Before fault_begin, the caller may set `step`, which the fault otherwise chooses. */
void fault_init(struct fault_run *f, const struct fault *fault, struct fleet *c, unsigned site,
                struct observer *o, uint64_t seed);
void fault_begin(struct fault_run *f);
void fault_tick(struct fault_run *f);
void fault_end(struct fault_run *f);

/* ---- helpers for the implementations of faults ---- */

/* Returns the site's voters whose processes are running, as a bit mask. */
uint32_t fault_candidates(const struct fault_run *f);
/* Chooses a random minority of the voters (at least one), with or without the leader. */
uint32_t fault_minority(struct fault_run *f);
/* Returns the index of a random member of the bit mask `of`, or -1 if the mask is empty. */
int fault_pick(struct fault_run *f, uint32_t of);
int fault_leader(const struct fault_run *f); /* index of the last known leader, or -1 */
[[gnu::format(printf, 2, 3)]] void fault_say(struct fault_run *f, const char *fmt, ...);
/* Appends the nodes' names to the text, and marks the one that is the leader at this moment. */
void fault_say_members(struct fault_run *f, uint32_t which);
/* Starts those of the given nodes that are down, and waits until they are ready. */
void fault_restart(struct fault_run *f, uint32_t which);
/* Stops a node with SIGTERM. The run fails unless it exits with status 0. */
void fault_stop(struct fault_run *f, struct fleet_member *m);
/* Chooses a crash point before or after a persist or an apply. */
const char *fault_draw_point(struct prng *p);
/* Writes the request to /faults for a crash at a step of the fleet's mirror or shards. */
void fault_crash_at_step(const struct fleet *c, const char *point, unsigned step, char *json,
                         size_t bytes);
/* Cuts both directions between one site and the others. */
void fault_cut_site(struct fleet *c, unsigned site);

extern const struct fault fault_partition, fault_halves, fault_alone, fault_one_way, fault_ring,
    fault_flapping, fault_sites, fault_slow, fault_lossy; /* fault_links.c */
extern const struct fault fault_connections;              /* fault_clients.c */
extern const struct fault fault_disk_stall, fault_disk_error, fault_disk_full, fault_clock_jump,
    fault_clock_drift, fault_crash, fault_crash_mirror, fault_crash_shard,
    fault_names;                                                           /* fault_node.c */
extern const struct fault fault_membership, fault_transfer, fault_rolling; /* fault_members.c */
extern const struct fault fault_bit_flip, fault_lost_sector, fault_truncated_file,
    fault_deleted_file, fault_wipe, fault_divergence, fault_lost_machine; /* fault_damage.c */
extern const struct fault fault_slow_disk_leader, fault_slow_disk_follower, fault_far_leader,
    fault_lossy_leader, fault_mtu_leader, fault_partial_leader, fault_partial_followers,
    fault_narrow, fault_noisy_client; /* fault_gray.c */

#endif
