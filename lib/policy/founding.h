/*
 * Whether an empty node may found a cluster. Its options cannot tell a first start from the loss of its data directory,
 * but the members of a cluster keep calling the address of one that they miss. README.md has the reasons for the times.
 */
#ifndef RAFTKV_POLICY_FOUNDING_H
#define RAFTKV_POLICY_FOUNDING_H

#include <stdint.h>

#define FOUNDING_NEVER UINT64_MAX

/* The first three are ages, or FOUNDING_NEVER. A call is a Raft message or a claim from a member of any cluster, except
 * the one that the node founds. */
struct founding_facts {
    uint64_t listened_us; /* since the node began to answer */
    uint64_t called_us;   /* since the last call */
    uint64_t founded_us;  /* since it founded its cluster */
    bool written;         /* that cluster may have a client's write */
    bool patient;         /* it also waits for members that have no leader */
    uint64_t heartbeat_interval_us, election_timeout_us;
};

enum founding_verdict {
    FOUNDING_LISTENS,   /* it is too early to tell */
    FOUNDING_ALLOWED,   /* nobody misses this node */
    FOUNDING_FORBIDDEN, /* somebody does */
    FOUNDING_WITHDRAWN, /* the call has come late, and the node gives up the cluster that it has founded */
    FOUNDING_FINAL, /* the node keeps that cluster */
};

enum founding_verdict founding_judge(const struct founding_facts *f);

#endif
