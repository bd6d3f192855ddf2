/*
 * Declarations shared by the parts of doctor.
 *
 *   doctor.c            the report, and the checks of the cluster as a whole
 *   doctor_advice.c     the advice that differs between raftkv-node and raftkv-etcd
 *   doctor_health.c     the problems in the leader's /health
 *   doctor_history.c    the note on a history that is too short
 *   doctor_sightings.c  which node answers at each endpoint and each member's URL
 *   doctor_nodes.c      the checks of each endpoint and each member
 *   doctor_copies.c     copies of a member, and nodes whose options list another cluster
 *   doctor_faults.c     the faults that were injected into a node
 *   doctor_readiness.c  the checks in a node's /readyz, and their advice
 *   doctor_majority.c   the check whether only a recovery helps
 *   doctor_production.c the checklist for production
 *   doctor_zones.c      the checks of how the voters are spread over zones
 *   doctor_mirror.c     the checks of a mirror
 *   doctor_shards.c     the checks of a sharded store
 *
 * A finding is one reported problem: its cause, its subject, a description, and advice.
 */
#ifndef RAFTKV_DOCTOR_DOCTOR_INTERNAL_H
#define RAFTKV_DOCTOR_DOCTOR_INTERNAL_H

#include "lib/api/problems.h"
#include "lib/client/topology.h"
#include "lib/doctor/doctor.h"
#include "lib/doctor/reports.h"
#include "lib/doctor/survey.h"

enum { DOCTOR_PROBLEMS_MAX = 6 * RAFT_MEMBERS_MAX, DOCTOR_ARCHIVE_LINES = 16 };

/* The result of querying one URL. */
struct sighting {
    struct client *client; /* the URL is endpoint number `at` of this client */
    size_t at;
    bool answers;
    bool denied;        /* the node answered 401 or 403, so nothing is known about it */
    bool relayed;       /* only /node could be read, relayed by the node at that endpoint */
    struct err trouble; /* why it did not answer, or why it gave no status */
    char sender[LIMIT_NAME_BYTES + 1]; /* RaftKV-Node of the first reply; "" accepts any node */
    char cluster[HEX128_BYTES];        /* "" if the node belongs to no cluster */
    char partner[HEX128_BYTES];        /* "" unless that cluster is in a mirror */
    struct api_node node;
    uint64_t asked_ms, answered_ms; /* for `node`, by this machine's wall clock */
};

/* Kinds of finding about a member. Once one is reported, the leader's description of the same
 * problem is suppressed. */
enum topic {
    TOPIC_ABSENT = 1, /* the member does not answer, or another node answers in its place */
    TOPIC_UNHEARD = 2,
    TOPIC_SPACE = 4,
    TOPIC_SNAPSHOT = 8,
    TOPIC_DISK = 16,
    TOPIC_DIGEST = 32,
    TOPIC_DAMAGE = 64,
    TOPIC_CONFLICT = 128,
    TOPIC_LOST = 256, /* its data is gone, and the majority with it */
};

/* A node's answer to GET /health. */
struct health_report {
    bool ok;
    bool unwritable;
    int fault_tolerance;
    bool link_is_ok;     /* the one that is being read */
    bool links_unproved; /* some link has not failed, but has not been measured yet either */
    bool lacks_archive;  /* an archive has a problem, which explains why the status is not ok */
    struct problems problems; /* and warnings, except those about archives */
};

struct doctor {
    struct doctor_options options;
    struct client_reply reply; /* the reply to the most recent request */
    struct sighting endpoints[LIMIT_ENDPOINTS];
    size_t endpoint_count;
    struct topology topology; /* the clusters that have given a status with members */
    const char *wanted;       /* the id of the cluster to examine; NULL for the preferred one */

    /* The cluster that is examined. It has no members if no endpoint belongs to one. */
    struct api_status status;
    char cluster[HEX128_BYTES];
    struct client *member_client;
    struct sighting members[RAFT_MEMBERS_MAX]; /* in the same order as status.members */
    const struct sighting *leader;             /* NULL if there is no leader or it did not answer */
    struct health_report health;               /* the leader's */
    uint64_t version;                          /* the one that the leader has applied */
    struct problems archives;                  /* what all shards report about their archives */
    struct api_mirror mirror;                  /* its role is MIRROR_NONE if it is not known */
    const struct sighting *partner; /* an endpoint of the mirror's other cluster, or NULL */
    struct survey *shards;          /* NULL unless the store is sharded */
    struct err no_map;              /* set if it is not known whether the store is sharded */

    struct buf *report;
    struct problems notes;
    struct problems copies;               /* the copies of members that have been reported */
    unsigned count;                       /* of findings */
    unsigned told[RAFT_MEMBERS_MAX];      /* for each member, the reported topics as a bit set */
    bool ready[RAFT_MEMBERS_MAX];         /* doctor itself has seen that it is */
    bool write_denied;                    /* the user may not make the trial write */
    bool unsecured[RAFT_MEMBERS_MAX];     /* it says that its TLS does not protect the users */
    bool open_status;                     /* some member shows etcd's status without a login */
    struct err repairs[RAFT_MEMBERS_MAX]; /* what it says of its successful repairs, or empty */
    struct err replacements;              /* what a member says of the last ones, or empty */
    uint64_t silent_outsiders; /* the set of silent endpoints that are no member's address */
    bool leaderless_told, other_cluster_told;
};

/* ---- doctor.c ---- */

/* Reports a finding. `advice` may be empty; it passes through doctor_put_advice. */
void doctor_find(struct doctor *d, int cause, const char *about, const char *what,
                 const char *advice);
/* Adds a note, which does not count as a finding. */
void doctor_note(struct doctor *d, int cause, const char *text);
uint32_t doctor_voters(const struct doctor *d);
bool doctor_authenticates(struct doctor *d); /* whether the cluster requires it */

/* ---- doctor_advice.c ---- */

/* Appends the advice. Each '@' becomes `about`, and a name in braces becomes that phrase for the program that the members run. */
void doctor_put_advice(const struct doctor *d, const char *about, const char *advice,
                       struct buf *out);

/* ---- doctor_copies.c; each returns whether the matter is one of its own ---- */

bool doctor_report_copy(struct doctor *d, const char *name,
                        const struct problem *p); /* of /readyz */
bool doctor_explain_refusal(struct doctor *d, const struct sighting *s, const char *about);
bool doctor_examine_copy(struct doctor *d, const struct sighting *s); /* at an endpoint */

/* ---- doctor_faults.c; each returns whether it has reported that a fault stops or cuts off the node ---- */

bool doctor_report_fault(struct doctor *d, const struct sighting *s, const char *about, int cause);
/* Examines the member's /readyz. A fault that neither stops the member nor cuts it off becomes a
 * note. */
bool doctor_examine_faults(struct doctor *d, uint32_t member, const struct problems *checks);

/* ---- doctor_health.c ---- */

/* Returns false if the reply is invalid. What it says about archives goes to d->archives. `shard_url` is NULL for the
 * examined cluster. The caller releases out->problems. */
bool doctor_read_health(struct doctor *d, const struct client_reply *reply, const char *shard_url,
                        struct health_report *out);
void doctor_ask_leader(struct doctor *d);
/* Adds to the leader's report what the followers know of their links, which a leader learns later. */
void doctor_ask_followers(struct doctor *d);
bool doctor_leader_says(const struct doctor *d, const char *member, int cause);
/* Reports the leader's problems, except duplicates. Returns whether one of those reported says that writes do not
 * commit. */
bool doctor_report_problems(struct doctor *d);

/* ---- doctor_history.c ---- */

void doctor_note_history(struct doctor *d);

/* ---- doctor_majority.c ---- */

/* Reports that too few voters still have their data, and then marks the others with TOPIC_LOST. */
void doctor_examine_majority(struct doctor *d);

/* ---- doctor_mirror.c ---- */

void doctor_survey_mirror(struct doctor *d);
/* Returns whether the endpoint belongs to the mirror's other cluster, and reports it if it is down. */
bool doctor_examine_partner(struct doctor *d, const struct sighting *s);
void doctor_examine_mirror(struct doctor *d);
/* Writes a note about the cluster's role, or returns false if it has none. */
bool doctor_describe_mirror(const struct doctor *d, struct err *text);

/* ---- doctor_nodes.c ---- */

void doctor_examine_members(struct doctor *d);
void doctor_examine_endpoints(struct doctor *d);

/* ---- doctor_production.c ---- */

/* Writes the checklist, which must follow all findings. */
void doctor_examine_production(struct doctor *d);

/* ---- doctor_readiness.c ---- */

const char *doctor_advice(int cause); /* for a check of /readyz; NULL if there is none */
/* Adds the failures and warnings of /readyz?verbose. Returns false, and sets `err`, if the node does not answer. */
bool doctor_ask_checks(struct doctor *d, const struct sighting *s, struct problems *checks,
                       struct err *err);
const struct problem *doctor_failure_of(const struct problems *checks,
                                        const char *check); /* or NULL */
/* Returns whether the leader says that this member lacks the space for a snapshot. */
bool doctor_needs_help(const struct doctor *d, const char *name);
void doctor_report_check(struct doctor *d, const char *name, const struct problem *p);
void doctor_report_failures(struct doctor *d, uint32_t member, const struct problems *checks);
void doctor_report_warnings(struct doctor *d, uint32_t member, const struct problems *checks);

/* ---- doctor_sightings.c ---- */

typedef int doctor_question(struct client *c, size_t endpoint, const char *path,
                            struct client_reply *reply, struct err *err);
/* Sends a GET and leaves the reply in d->reply. Retries briefly if a load balancer routes the
 * request to a node that is down, or to a different node from the one that first answered at
 * this URL. */
int doctor_ask(struct doctor *d, const struct sighting *s, doctor_question *ask, const char *path,
               struct err *err);
/* Queries every endpoint, chooses the cluster to examine, and queries each of its members. Fails if
 * no endpoint answers and one of them has denied access. */
int doctor_survey(struct doctor *d, struct err *err);
/* Returns where the member answers: at its own URL, or else at an endpoint. NULL if neither. */
const struct sighting *doctor_locate(const struct doctor *d, uint32_t member);
const struct sighting *doctor_endpoint_at(const struct doctor *d, const char *url); /* or NULL */
const char *doctor_url_of(const struct sighting *s);
const char *doctor_address_of(const struct doctor *d, uint32_t member);
bool doctor_is_foreign(const struct doctor *d, const struct sighting *s); /* of another cluster */
bool doctor_is_member(const struct doctor *d, const struct sighting *s, uint32_t member);

/* ---- doctor_shards.c ---- */

void doctor_survey_shards(struct doctor *d);
bool doctor_is_other_shard(const struct doctor *d, const struct sighting *s);
bool doctor_is_detached(const struct doctor *d);
/* Replaces a key of another shard by one of the examined cluster. Returns false if that owns none. */
bool doctor_choose_key(const struct doctor *d, struct slice *key);
void doctor_examine_shards(struct doctor *d);

/* ---- doctor_zones.c ---- */

void doctor_examine_zones(struct doctor *d);
void doctor_note_zones(struct doctor *d);

#endif
