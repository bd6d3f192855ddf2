/*
 * Decides which clusters a list of endpoints stands for.
 *
 * Every reply of a node names its cluster, that cluster's partner in a mirror, and its leader. A topology groups the
 * endpoints by these. Two clusters are *related* if they are the sites of a mirror, or shards of one store. An endpoint
 * is *silent* if no node has answered there; a node that belongs to no cluster yet is not silent.
 *
 * topology.c makes the decisions, and performs no I/O. topology_ask.c sends the requests.
 */
#ifndef RAFTKV_CLIENT_TOPOLOGY_H
#define RAFTKV_CLIENT_TOPOLOGY_H

#include "lib/client/client.h"

struct shard_map;

/* The clusters that the endpoints of a command may lead to. */
enum topology_scope : uint8_t {
    SCOPE_ANY,
    SCOPE_REPORT, /* related ones, and others without a leader, which may be left over from a former cluster */
    SCOPE_STORE,   /* related ones */
    SCOPE_CLUSTER, /* exactly one */
};

static_assert(LIMIT_ENDPOINTS <= 64, "a set of endpoints or of clusters is one word");

struct topology_cluster {
    char id[HEX128_BYTES];
    char partner[HEX128_BYTES]; /* "" unless it is in a mirror */
    uint64_t endpoints;         /* the set of those at which it has answered */
    bool has_leader;
    uint32_t members; /* their number, if the caller has set it */
    bool is_shard;
    struct digest store;
    uint64_t named; /* the set of this topology's clusters that its map names */
};

struct topology {
    const struct client *endpoints; /* set this, and clear the rest */
    uint64_t answered;              /* the set of the endpoints that are not silent */
    uint64_t foreign; /* the set of those that a cluster has named as another's addresses */
    size_t count;
    struct topology_cluster clusters[LIMIT_ENDPOINTS]; /* in the order of their first replies */
};

/* ---- topology.c ---- */

/* Records any reply from that endpoint, also a refusal. Returns its cluster, or NULL if it names none. */
struct topology_cluster *topology_add(struct topology *t, size_t endpoint,
                                      const struct client_reply *reply);
/* Records a cluster's map of shards. Add all replies first. */
void topology_add_map(struct topology *t, struct topology_cluster *c, const struct shard_map *map);
/* Records the addresses, separated by commas, that a cluster has for its partner or for another shard. */
void topology_add_foreign(struct topology *t, const char *urls);
bool topology_are_partners(const struct topology_cluster *a, const struct topology_cluster *b);
/* Returns the cluster that stands for the endpoints: one with a leader, then the largest, then the first. NULL if there
 * is none. */
const struct topology_cluster *topology_preferred(const struct topology *t);
/* Fails with ERR_USAGE if the clusters exceed the scope. */
[[nodiscard]] int topology_check(const struct topology *t, enum topology_scope scope,
                                 struct err *err);
/* Returns whether these silent endpoints, which are no members' addresses, may be a site or shard that is down. A single one beside
 * several that answer is taken for an alias, or for a member that has been removed, unless it is known to be foreign. */
bool topology_may_hide_cluster(const struct topology *t, uint64_t silent);
/* Returns whether such endpoints may be an unrelated cluster that the user has named first. They are taken for aliases or
 * removed members only if those that answer outnumber them. */
bool topology_may_hide_intended(const struct topology *t, uint64_t silent);
/* Appends the endpoints of the cluster, separated by commas. */
void topology_urls(const struct topology *t, const struct topology_cluster *c, struct buf *out);

/* ---- topology_ask.c ---- */

struct topology_answer {
    int code; /* as of client_fetch_from */
    struct err err;
    struct client_reply reply;
    struct topology_cluster *cluster; /* NULL if the reply names none */
};

struct topology_answers {
    struct topology topology;
    size_t count;
    struct topology_answer list[]; /* one for each endpoint */
};

/* Sends one GET to all endpoints at once, so that those that are gone cost one timeout together. The maps are recorded if
 * the path is /shards. The client must outlive the result. */
struct topology_answers *topology_ask(const struct client *c, const char *path,
                                      uint32_t timeout_ms);
void topology_answers_free(struct topology_answers *all);
/* Like topology_check. Shards look unrelated without their maps, so if all clusters deny access, that is the error. */
[[nodiscard]] int topology_answers_check(const struct topology_answers *all,
                                         enum topology_scope scope, struct err *err);

/*
 * Checks the endpoints against the scope, and binds the client to their cluster if there is only one. It
 * sends nothing for a single endpoint, and otherwise fails like a read if none answers.
 *
 * Except for a report, it also fails if silent endpoints may be a cluster beyond the scope. A command would otherwise act
 * on another cluster just because the intended one is down.
 */
[[nodiscard]] int topology_resolve(struct client *c, enum topology_scope scope,
                                   struct client_reply *reply, struct err *err);

#endif
