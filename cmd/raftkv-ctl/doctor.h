/*
 * What the parts of `doctor` share.
 *
 *   doctor.c          the command, its output, and the examination of the cluster as a whole
 *   doctor_nodes.c    the examination of each endpoint and each member
 */
#ifndef RAFTKV_CMD_CTL_DOCTOR_H
#define RAFTKV_CMD_CTL_DOCTOR_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/api.h"

enum { DOCTOR_PROBLEMS_MAX = 4 * RAFT_MEMBERS_MAX };

/* What was found at one URL. */
struct sighting {
    struct client *client; /* reaches it as endpoint `at` */
    size_t at;
    bool answers;
    bool relayed;       /* only its /node could be read, through the node at that endpoint */
    struct err trouble; /* why it does not, or why it gave no status */
    char sender[LIMIT_NAME_BYTES + 1]; /* RaftKV-Node of the first answer; "": any node will do */
    char cluster[HEX128_BYTES];        /* "": it has none */
    struct api_node node;
};

/* What a finding has said of a member, so that the leader's words for it are not shown again. */
enum topic {
    TOPIC_ABSENT = 1, /* it does not answer, or another node answers in its place */
    TOPIC_UNHEARD = 2,
    TOPIC_SPACE = 4,
    TOPIC_SNAPSHOT = 8,
    TOPIC_DISK = 16,
    TOPIC_DIGEST = 32,
};

/* The leader's answer to GET /health. */
struct leader_health {
    const struct sighting *leader; /* NULL: there is none, or it did not answer */
    bool ok, writable;
    size_t problem_count;
    char *problems[DOCTOR_PROBLEMS_MAX];
};

struct doctor {
    struct ctl *c;
    struct client_reply reply; /* of the last question */
    struct sighting endpoints[LIMIT_ENDPOINTS];
    size_t endpoint_count;

    /* The cluster that is examined. It has no members if no endpoint belongs to one. */
    struct api_status status;
    char cluster[HEX128_BYTES];
    struct client *member_client;
    struct sighting members[RAFT_MEMBERS_MAX]; /* in the order of the status */
    struct leader_health health;

    struct buf found; /* the findings as JSON */
    unsigned count;
    unsigned told[RAFT_MEMBERS_MAX]; /* of enum topic */
    bool leaderless_told, other_cluster_told;
};

/* ---- doctor.c ---- */

/* Reports a finding. In `advice`, which may be empty, '@' stands for `about`. */
void doctor_find(struct doctor *d, const char *about, const char *what, const char *advice);
/* Whether a problem in the leader's /health includes the command that helps. */
bool doctor_has_command(const char *problem);

/* ---- doctor_nodes.c ---- */

typedef int doctor_question(struct client *c, size_t endpoint, const char *path,
                            struct client_reply *reply, struct err *err);
/* A GET whose answer is left in d->reply. It is repeated while a load balancer sends it to a node
 * that is down, or to another node than the one that was sighted. */
int doctor_ask(struct doctor *d, const struct sighting *s, doctor_question *ask, const char *path,
               struct err *err);
/* Asks every endpoint, chooses the cluster to examine, and asks each of its members. */
int doctor_survey(struct doctor *d, struct err *err);
/* Where the member answers, at its own URL or else at an endpoint; NULL if nowhere. */
const struct sighting *doctor_locate(const struct doctor *d, uint32_t member);
void doctor_examine_members(struct doctor *d);
void doctor_examine_endpoints(struct doctor *d);

#endif
