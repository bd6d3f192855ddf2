/* The state of one run: its plan, its clusters and nodes, and the threads that act on them. */
#ifndef RAFTKV_NODES_WORLD_INTERNAL_H
#define RAFTKV_NODES_WORLD_INTERNAL_H

#include <inttypes.h>
#include <jansson.h>

#include "lib/base/buf.h"
#include "lib/check/nodes/nodes.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
enum { BUFFER_BYTES = 1 << 30 }; /* the limit of each buffer */

/* ---- keys: "a/0" to "d/7". A set of them is a uint32_t. ---- */

enum { KEYS = 32, GROUP_KEYS = 8, COUNTER_KEY = 6, LOCK_KEY = 7 };
enum { BORDER_KEYS = 4 }; /* shards are divided only before every fourth key */
#define ALL_KEYS UINT32_MAX
#define KEY(k)   (UINT32_C(1) << (k))
#define EACH_KEY(k, of)                                                                            \
    for (int k = 0; k < KEYS; k++)                                                                 \
        if ((of) & KEY(k))

const char *key_name(int key);
int key_number(const char *name);                          /* -1 if it is none of them */
uint32_t keys_between(const char *start, const char *end); /* either may be "" */
uint32_t keys_with_prefix(const char *prefix);

/* ---- the plan, which the seed chooses ---- */

enum {
    CLUSTERS_MAX = 8, /* in a whole run; at most three run at a time */
    NODES_MAX = 48,
    FAULTS_MAX = 64,
    ACTS_MAX = 32,
    WATCHERS_MAX = 8,
    CLIENTS_MAX = 8,
    REQUESTS_MAX = 400, /* of one client */
    /* The first numbers of the items. */
    ITEM_FAULTS = 0,
    ITEM_ACTS = 100,
    ITEM_WATCHERS = 200,
    ITEM_ARCHIVE_FAULTS = 220,
    ITEM_ARCHIVE_READS = 250,
    ITEM_FORK = 290,
    ITEM_LATE_DAMAGE = 291,
    ITEM_FLOODS = 300,
    ITEM_SCRIPTS = 350,
    ITEM_REQUESTS = 400,
};
static_assert(ITEM_REQUESTS + CLIENTS_MAX * REQUESTS_MAX <= NODES_ITEMS, "each item has a number");

enum { WALL_SHIFT_MS = 3000 }; /* the most by which the wall clocks of hosts differ */
enum { PORT_HTTP = 5001, PORT_GRPC = 5002, PORT_ETCD = 2379, PORT_ETCD_PEERS = 2380 };

struct plan {
    enum layout layout;
    struct os_options os;
    unsigned clusters, members, clients, watchers, faults, acts;
    unsigned restore_at;  /* this act is a restore, so that the later ones meet what it leaves */
    unsigned requests;    /* of each client */
    uint64_t duration;    /* of the time with faults */
    uint32_t keys;        /* those that clients use */
    uint32_t value_bytes; /* of a large value */
    unsigned large_odds;  /* one in so many values is large */
    const struct theme *theme; /* the feature on which the run concentrates; may be NULL */
    unsigned format;
    uint64_t election_ms;
    uint64_t memory_limit; /* 0: the node's default */
    uint64_t quota_bytes;  /* of raftkv-etcd; 0: none */
    uint64_t retention_ms; /* of its automatic compaction; 0: none */
    bool two_peer_urls;    /* each of its nodes also has the port after PORT_ETCD_PEERS */
    bool etcd;             /* the nodes are raftkv-etcd */
    bool mirrors;          /* the second cluster is a standby, not a shard */
    bool tls, auth, audit;
    bool certificates; /* the nodes have --tls-client-ca, so each client presents a certificate */
    bool unbounded;    /* ranges may lack an end, so no key is written beyond those of the model */
    bool injects;      /* the nodes have --enable-faults */
    bool reads_stale;  /* the nodes have --read-mode=stale, so each read names its consistency */
    bool slow_watches; /* the nodes read only a few events at a time */
    bool small;        /* an entry may pass or delete only a few rows */

    const char *heal;  /* the nodes' --heal */
    uint64_t scrub_ms; /* their --scrub-interval; 0: the default */
    bool unattended;   /* the operator repairs nothing, and changes no members */
    bool strands;      /* a majority may lose its logs */
    unsigned spares;
    uint64_t spare_ms;

    bool archives; /* archivers run */

    bool without_zones;
    bool keeps_slow_leader; /* the nodes have --hand-over off */
};

/* ---- clusters and nodes ---- */

struct commit;

struct cluster {
    unsigned number;
    char name;
    bool stopped; /* for good */
    uint64_t stopped_at;
    bool in_store;          /* it has been connected to the first cluster, so clients use it */
    bool superseded;        /* another cluster has taken its keys by force */
    bool moving;            /* it takes part in a move */
    int move_state;         /* enum move_state */
    uint64_t role;          /* enum mirror_role */
    struct cluster *source; /* whose backup it has restored, or whose standby it is */
    bool restored, adopting, has_served;
    struct node *first_to_apply; /* its latest entry; usually the leader */
    uint64_t silences_until;     /* the next node to apply a write is isolated until then */
    uint64_t restored_after;     /* the version of that backup */
    uint32_t backup_owned;       /* the keys that it owned at its own latest backup */
    uint64_t backup_version;     /* it had been committed when that backup began */
    bool backup_sharded;
    bool replaced_unattended; /* a leader has begun a replacement that no operator has asked for */
    struct commit **commits;
    size_t commit_count;
};

struct node {
    struct cluster *cluster;
    struct os_host *host;
    struct os_process *process; /* its latest one */
    char url[32], peer_url[32]; /* they differ only under raftkv-etcd */
    const char *start[4];       /* the options that say how it finds its cluster */
    bool retired;               /* it is not started again */
    bool member;                /* according to the latest entry that any member has applied */
    bool stopping;              /* it has got SIGTERM */
    bool spare;                 /* it has --spare */
    struct member *running;     /* the member in its process; NULL before the first */
    bool leaving; /* raftkv-etcd may exit, because the operator takes it out of its cluster */
    bool returns; /* it is then not retired, because it will be added again */
    unsigned served_start; /* the last one in which raftkv-etcd has begun to serve; 0: none */
    unsigned served_wipes; /* those of its directory until then */
    bool abandons; /* it has given up waiting for its audit log, and leaves that to the exit */
    uint64_t led_from,
        led_until;   /* its latest time as a leader; the end is OS_NEVER while it lasts */
    unsigned starts; /* also those within a process, for a repair */
    uint64_t started_at, restart_at;
    uint64_t disturbed_until;     /* it may not have answered until then */
    uint64_t loses_replies_until; /* its connections may be reset when it applies a write */
    uint64_t paused_full_until;   /* the end of a pause that began while its disk was full */
    uint64_t applied;
    struct os_usage usage; /* at the last check of its budget */
};

extern struct world {
    const struct nodes_setup *setup;
    struct nodes_result *result;
    struct nodes_programs *programs;
    struct plan plan;
    struct cluster clusters[CLUSTERS_MAX];
    struct node nodes[NODES_MAX];
    unsigned cluster_count, node_count;
    uint64_t began;     /* when the items begin */
    uint64_t healed_at; /* when all faults have ended; OS_NEVER until the last has begun */
    /* The renewals on open streams, and those that have been there in this second. They become calls only when answered. */
    uint64_t renewals, renewals_lately;
    unsigned busy; /* the threads of clients, faults and the operator that have not ended */
    /* The entries that nodes have applied over a second after the first node did. */
    uint64_t caught_up;
    unsigned losses;   /* the restores and promotions so far */
    uint64_t lost_at;  /* the time of the last one */
    bool clock_jumped; /* the wall clock of some node has */
    /* Whether rollback.c, wipes.c or spoilt_states.c has begun, so that the model no longer
     * applies. */
    bool rolled_back;
    unsigned heal_limit; /* of the nodes that start; 0: one that no run reaches */
    bool ending;         /* the watchers stop */
} world;

#define EACH_NODE(n) for (struct node *n = world.nodes; n < world.nodes + world.node_count; n++)
#define EACH_CLUSTER(c)                                                                            \
    for (struct cluster *c = world.clusters; c < world.clusters + world.cluster_count; c++)

/* ---- random.c ---- */

/* Each part of a run has a generator of its own, so that leaving out one changes no other. */
struct prng random_stream(const char *part, uint64_t number);
uint64_t between(struct prng *p, uint64_t least, uint64_t most);
bool one_in(struct prng *p, unsigned odds);
#define ONE_OF(p, ...)                                                                             \
    ((const uint64_t[]){__VA_ARGS__})[prng_below(p, COUNT(((const uint64_t[]){__VA_ARGS__})))]
int key_among(struct prng *p, uint32_t keys); /* there must be one */
/* Returns the weight of a choice in this seed: 0 in a third of them, and otherwise up to eight times the usual. It is
 * much higher if the theme favours the choice. */
unsigned weight_of(const char *choice, unsigned usual);

/* ---- plan.c ---- */
void plan_register(void);
void plan_draw(void);
bool plan_has_model(void); /* otherwise no commits are recorded, and the layout has its own judge */
bool plan_has_scenes(const struct plan *plan); /* it plays one scene, with the real limits */
bool plan_has_damage(const struct plan *plan); /* its faults may damage files */
bool item_runs(unsigned number);               /* also records that the run has this item */

/* ---- themes.c ---- */
void themes_register(void);
void theme_draw(struct plan *plan);  /* it may choose the layout */
void theme_apply(struct plan *plan); /* after the independent draws */
void theme_tell(void);
unsigned theme_weight(
    const char *choice); /* of a call, an act, a fault or a limit; 0 unless it is favoured */

/* ---- timeline.c ---- */
void timeline_start(void);
[[gnu::format(printf, 2, 3)]] void tell(const char *who, const char *format, ...);
bool tells_detail(uint32_t keys); /* whether something that concerns these keys is to be told now */
/* Ends the run. The first form is for a violation that happened at an earlier time. */
[[noreturn, gnu::format(printf, 4, 5)]] void violated_at(uint64_t at, enum promise p, uint32_t keys,
                                                         const char *format, ...);
#define violated(...) violated_at(os_now(), __VA_ARGS__)
/* These return strings that last until the run ends. */
[[gnu::format(printf, 1, 2)]] const char *text(const char *format, ...);
const char *json_shown(const json_t *j); /* with long strings cut */

/* ---- coverage.c ---- */
void coverage_init(void);
void coverage_add(const char *name, bool required);         /* only from coverage_init */
void coverage_add_to(enum layout layout, const char *name); /* likewise; see nodes_situation */
void reach(const char *name);                               /* it must have been added */
void coverage_finish(void);

/* ---- changes.c ---- */
struct api_call;
struct api_response;
void changes_register(void);
void changes_hear(const struct api_call *call, const struct api_response *response); /* any one */
void changes_judge(void);

/* ---- refusals.c; both ask about any cluster, at any time so far ---- */
bool disk_was_full(void);
bool majority_lacked_space(void); /* only then may a cluster give up its history */

/* ---- command_lines.c ---- */
enum { ARGUMENTS_MAX = 64 };
struct arguments {
    const char *list[ARGUMENTS_MAX];
    size_t count;
};

void arguments_add(struct arguments *a, const char *argument); /* NULL adds nothing */
struct arguments node_command_line(const struct node *n);

/* ---- limits.c ---- */
void limits_register(void);
void limits_draw(struct plan *plan);
/* Sets a limit for all nodes. Call it before limits_choose. */
void limits_set(const char *name, uint64_t value);
/* Sets the limits that keep the log short. Call it before limits_choose. */
void limits_shorten_log(void);
/* Puts the limits into effect. Call it before the first node starts. */
void limits_choose(void);
void limits_add_options(struct arguments *a, struct prng *p);
struct member_options;
void limits_set_member(struct member_options *o); /* of the node that is starting */
bool limit_is_small(const char *name); /* at some node; the name is that of a row of the table */
unsigned limits_range_rows(void);      /* the most keys that one range delete removes */

/* ---- fleet.c ---- */
struct cluster *cluster_new(void);
/* Starts a node, with up to three further options. A thread of its own restarts it until it is retired. */
struct node *node_new(struct cluster *c, const char *first, const char *second, const char *third);
struct node *node_prepare(struct cluster *c); /* the same without starting it */
void node_start(struct node *n);
struct cluster *cluster_found(unsigned members);
bool node_runs(const struct node *n);
const char *node_zone(const struct node *n);
bool node_has_served(
    const struct node *n); /* with its present directory; true of any raftkv-node */
/* Returns its peer URLs, each between those two texts, and separated by commas. */
const char *node_peer_urls(const struct node *n, const char *before, const char *after);
void node_kill(struct node *n, uint64_t restart_at);
void node_stop(struct node *n, uint64_t restart_at); /* with SIGTERM */
void node_retire(struct node *n);
void node_disturb(struct node *n, uint64_t until);
void cluster_stop(struct cluster *c);
struct node *node_current(void); /* the one whose code is running, or NULL */
/* Returns any node of the cluster, or of all in the store if that is NULL. It may be down, or no member, but it has served. */
struct node *node_among(struct prng *p, const struct cluster *c);
const char *cluster_urls(const struct cluster *c);   /* of the same nodes, separated by commas */
const char *cluster_option(const struct cluster *c); /* that lists its nodes, except retired ones */

/* ---- faults.c ---- */
void faults_register(void);
void faults_start(void);       /* in a thread which `busy` counts */
bool faults_have_lasted(void); /* so long that a leader may have stopped counting on a member */
void faults_follow_write(const struct node *n); /* it is the first to have applied one */

/* ---- rollback.c ---- */
void rollback_try(void); /* when the nodes of a single cluster have stopped */
struct exchange;
/* Repeats the request until it gets that response. The complaint follows the node's name if it never does. */
void rollback_insist(const struct node *n, const struct exchange *e, const char *complaint);

/* ---- wipes.c ---- */
void wipes_register(void);
void wipes_try(void); /* when all nodes have stopped; they must have --heal all */
/* Founds a further cluster, and waits until all its members have the key `paid`. */
struct cluster *wipes_found(unsigned founders, unsigned joiners);

/* ---- spoilt_states.c ---- */
void spoilt_states_try(void); /* when all nodes have stopped */

/* ---- operator.c ---- */
void operator_register(void);
void operator_prepare(void); /* before the first node starts */
void operator_set_up(void);  /* before the items begin */
void operator_run(void *unused);
void operator_prove_progress(void);
void operator_inspect(void); /* at the end, when all is well */

/* ---- operator_rights.c ---- */
bool rights_plan(struct prng *p, struct plan *plan); /* returns whether it has added TLS or users */

/* ---- floods.c ---- */
void floods_register(void);
void floods_start(void);

/* ---- scripted_clients.c ---- */
void scripted_clients_register(void);
void scripted_clients_start(void);                  /* those that run beside the ordinary clients */
void scripted_client_lists_across_compaction(void); /* runs in the caller's thread */

/* ---- read_back.c ---- */
void read_back(void); /* when all members have caught up */

/* ---- budget.c ---- */
void budget_watch(void *unused);
void budget_allow_chunk(void); /* the calling node handles a chunk of a snapshot */

/* ---- run.c ---- */
void run_seed(void);   /* the first thread */
void nodes_stop(void); /* each must stop in order */
/* Returns the time by which something that begins now must have succeeded. It recedes while faults last. */
uint64_t patience_from(uint64_t since);
void thread_ends(void); /* of one that `busy` counts */

#endif
