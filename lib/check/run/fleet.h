/*
 * A fleet is the set of node processes of a local cluster. These functions start, kill, suspend
 * and wait for the processes. Nodes reach each other through the proxy (proxy.h) if there is
 * one, and clients connect to the nodes directly. To test a mirror or shards, a fleet has several sites,
 * each of which is a cluster of its own.
 *
 * The fleet belongs to one thread, which must outlive the nodes, because the kernel kills them
 * when that thread ends. Other threads may call the functions that write URLs. Waits are woken by the
 * exit of a process (pidfd) and by SIGINT or SIGTERM (signalfd).
 */
#ifndef RAFTKV_RUN_FLEET_H
#define RAFTKV_RUN_FLEET_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/check/run/fault/proxy.h"
#include "lib/check/run/fault/sync_delay.h"
#include "lib/client/client.h"
#include "lib/client/credentials.h"

enum {
    FLEET_NODES_MAX = PROXY_NODES_MAX, /* including removed nodes */
    FLEET_TEXT_BYTES = 256,
    FLEET_PATH_BYTES = 512,
    FLEET_SITES_MAX = 4,
    FLEET_MIRROR_SITES = 2,
    FLEET_SITES_APART_MS = 40, /* the delay between the sites of a mirror, in each direction */
};

enum member_state {
    MEMBER_DOWN, /* its process was killed or has exited */
    MEMBER_RUNS,
    MEMBER_STOPPED, /* suspended by SIGSTOP */
    MEMBER_GONE,    /* removed from the cluster */
};

/* How a node that has no data finds its cluster. */
enum member_start {
    START_FOUNDER, /* --cluster */
    START_WAITING, /* --waiting */
    START_JOINING, /* --join, with the other nodes of its site */
    START_SPARE,   /* the same, and --spare */
};

/* How the cluster has healed after a member was damaged. */
enum fleet_remedy {
    REMEDY_FETCHED,
    REMEDY_COPIED,
    REMEDY_REPLACED,
    REMEDY_SPARE,
    REMEDY_NONE,
    REMEDIES
};
extern const char *const fleet_remedy_texts[REMEDIES];

struct fleet_repairs {
    uint32_t faults; /* that have damaged a member */
    uint32_t healed[REMEDIES];
    uint64_t longest_us; /* from the damage until the cluster had healed */
};

struct fleet_member {
    char name[LIMIT_NAME_BYTES + 1];
    char url[LIMIT_URL_BYTES + 1];      /* for clients */
    char peer_url[LIMIT_URL_BYTES + 1]; /* advertised to peers; the proxy's port, if any */
    uint16_t port, grpc_port; /* the second is for the fleet's protocol, unless that is HTTP */
    unsigned place;           /* index in the proxy and in `members` */
    unsigned site;
    enum member_state state;
    enum member_start start;
    bool votes;    /* a voter, according to the last known configuration */
    bool may_end;  /* an injected fault may make the process exit */
    bool crashed;  /* it has exited by itself, and has not been started again */
    bool outdated; /* it runs the fleet's former program */
    int status;    /* from waitpid, if it has crashed */
    pid_t pid;
    int pidfd;
};

struct fleet {
    const char *program;           /* path of raftkv-node; NULL for an external cluster */
    const char *former_program;    /* unless it is NULL, nodes run it until they are upgraded */
    bool upgrading;                /* new nodes no longer get that one */
    bool runs_etcd;                /* that program is etcd instead */
    const char *dir;               /* directory for data and logs */
    bool faults;                   /* start nodes with --enable-faults */
    bool heals;                    /* start nodes with --heal all, and let them scrub often */
    struct proxy *proxy;           /* NULL: nodes connect to each other directly */
    struct sync_delay *syncs;      /* NULL: the syncs of the nodes cannot be delayed */
    uint32_t trailing_entries;     /* --trailing-entries; 0: the node's default */
    uint32_t connections;          /* --max-connections; 0: the node's default */
    bool names;                    /* nodes address each other by host name */
    uint32_t data_format;          /* --data-format of the founders; 0: the node's default */
    uint32_t election_timeout_ms;  /* --election-timeout; 0: the node's default */
    enum client_protocol protocol; /* of the clients; each node gets a port for it */
    unsigned sites;                /* 1, unless it is raised before fleet_start */
    bool sharded;                  /* the sites are shards, not a mirror */
    /* Each site's cluster id, once it is known. Requests carry it, so that a node of another cluster
     * that later takes over one of the ports is not mistaken for a member. */
    char clusters[FLEET_SITES_MAX][HEX128_BYTES];
    uint64_t etcd_cluster; /* its id in etcd's API, if that is the protocol */
    char etcd_token[CREDENTIALS_SECRET_BYTES + 1]; /* for that API, or "" */
    pthread_mutex_t lock; /* protects etcd_token, count, and each member's name, url and state */
    struct fleet_member members[FLEET_NODES_MAX];
    unsigned count, first_count; /* of all nodes, and of those with which each site began */
    unsigned crashed_steps;      /* a bit for each kind of step at which a node was crashed */
    struct fleet_repairs repairs;
    atomic_uint damage_sequence; /* incremented before and after each fault that damages a member */
    int signals;                 /* signalfd; -1: none */
    atomic_bool interrupted;     /* SIGINT or SIGTERM was received */
    bool failed;                 /* a failure ended the run; see fleet_fail */
    char why[FLEET_TEXT_BYTES];
};

/* `endpoints` is the comma-separated list of URLs of an external cluster, or NULL. Blocks SIGINT
 * and SIGTERM in this thread and in the threads that it starts later; fleet_wait receives them. */
int fleet_init(struct fleet *c, const char *program, const char *dir, const char *endpoints,
               enum client_protocol protocol, struct err *err);
/* Returns true for a cluster that is known only through etcd's API. */
bool fleet_is_foreign(const struct fleet *c);
/* Kills the nodes that are still running, and frees the proxy and the delay of syncs. */
void fleet_release(struct fleet *c);
/* Returns true if the option appears in the program's --help. */
bool program_has_option(const char *program, const char *option);
bool program_has_format(const char *program, uint32_t data_format);

/* Creates `count` nodes for each site, and starts them as one cluster. */
int fleet_start(struct fleet *c, unsigned count, struct err *err);
/* Starts one more node. Returns NULL if the fleet is full or the node cannot be started. */
struct fleet_member *fleet_add(struct fleet *c, unsigned site, enum member_start start,
                               struct err *err);
/* Lets a member that may lose its data start with --join from now on, unless --cluster still names the members. */
void fleet_member_update_seeds(struct fleet *c, struct fleet_member *m);
void fleet_data_dir(const struct fleet *c, const struct fleet_member *m,
                    char out[FLEET_PATH_BYTES]);
void fleet_log_path(const struct fleet *c, const struct fleet_member *m,
                    char out[FLEET_PATH_BYTES]);
int fleet_member_start(struct fleet *c, struct fleet_member *m, struct err *err);
/* Sends the signal and waits for the process to exit. Sends SIGKILL after `wait_ms`, or earlier
 * if the run is interrupted. Returns the status from waitpid, or -1 if the process was not
 * running. */
int fleet_member_end(struct fleet *c, struct fleet_member *m, int signum, uint32_t wait_ms);
void fleet_member_stop(struct fleet *c, struct fleet_member *m);
void fleet_member_continue(struct fleet *c, struct fleet_member *m);
void fleet_member_gone(struct fleet *c,
                       struct fleet_member *m);          /* marks it as removed and kills it */
bool fleet_member_answers(const struct fleet_member *m); /* true in state MEMBER_RUNS */

/* Returns one site's nodes that have not been removed, with a bit for each place. */
uint32_t fleet_site_members(const struct fleet *c, unsigned site);

/* Records a failure, which ends the run. Only the first failure is kept. */
[[gnu::format(printf, 2, 3)]] void fleet_fail(struct fleet *c, const char *fmt, ...);
/* Returns true if SIGINT or SIGTERM was received. Long operations that do not call fleet_wait
 * poll this, on any thread. */
bool fleet_interrupted(void *fleet);
/* Waits for `ms`, and reaps the nodes that exit meanwhile. Returns false as soon as the run is
 * interrupted or has failed. */
bool fleet_wait(struct fleet *c, uint32_t ms);
/* Like fleet_wait, but returns as soon as any node exits. */
bool fleet_await_exit(struct fleet *c, uint32_t ms);
/* Waits until /readyz returns 200 on `m`, or on all running nodes if `m` is NULL. etcd is asked
 * for /health, and an external foreign cluster is not asked. */
bool fleet_await_ready(struct fleet *c, const struct fleet_member *m, uint32_t ms);

/* Waits until /livez of the node answers, which shows that it is listening. */
bool fleet_await_alive(struct fleet *c, const struct fleet_member *m, uint32_t ms);

/* Appends one node's URL. With `clients`, it is that for the fleet's protocol. */
void fleet_member_url(const struct fleet_member *m, bool clients, struct buf *out);
/* Writes the comma-separated URLs of the nodes that have not been removed, starting with number
 * `first` (modulo their count). With `clients`, they are those for the fleet's protocol. */
void fleet_urls(struct fleet *c, unsigned first, bool clients, struct buf *out);
/* Writes the URLs of one site's nodes that have not been removed. */
void fleet_site_urls(struct fleet *c, unsigned site, bool clients, struct buf *out);
/* Like fleet_urls, but writes only the URL of node number `which`. */
void fleet_url(struct fleet *c, unsigned which, bool clients, struct buf *out);
/* Like fleet_urls, but writes only those of the site of node number `first`, and at most `most`. Returns
 * that site. */
unsigned fleet_shard_urls(struct fleet *c, unsigned first, unsigned most, struct buf *out);
/* Writes as many as fit of the URLs at which other nodes reach one site, and returns them. */
struct slice fleet_peer_urls(struct fleet *c, unsigned site, char *out, size_t bytes);
/* Formats a status from waitpid, as "signal 9 (Killed)" or "exit status 70". */
void describe_status(int status, char *out, size_t bytes);

#endif
