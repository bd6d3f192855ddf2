/*
 * What members send each other: a message of the core, and what goes with it. lib/json puts it on
 * the wire.
 */
#ifndef RAFTKV_REPLICA_MESSAGE_H
#define RAFTKV_REPLICA_MESSAGE_H

#include "lib/base/hash.h"
#include "lib/kv/entry.h"
#include "lib/raft/raft.h"

/* The state digest at a log index: index 0 is none. */
struct peer_digest {
    raft_index index;
    struct digest value;
};

/* What a member's disk has room for. No part of the JSON, which members of other releases would
 * refuse: a header of the reply bears it, and none means PEER_ROOM. */
enum peer_space {
    PEER_SPACE,
    PEER_SPACE_DELETES, /* only */
    PEER_SPACE_NONE,
};

/* Whether a member is able to store entries and to lead. A header of its replies carries this, as
 * it does enum peer_space. */
enum peer_condition {
    PEER_SOUND,
    PEER_DIVERGED,    /* it stores entries, but its state differs from that of the majority */
    PEER_STATE_HANGS, /* it stores entries, but cannot apply or flush them */
    PEER_LOG_HANGS,   /* it stores no entries */
    PEER_LOG_SLOW,   /* it stores entries, but each write takes about an election timeout or more */
    PEER_UNREPORTED, /* the reply had no such header, as those of earlier releases */
    PEER_CONDITIONS
};

/* What a leader knows of the members and its followers cannot. A header of its heartbeats bears it,
 * for the same reason; leaders of the first release send none. */
enum peer_trouble {
    PEER_WELL,
    PEER_SILENT,
    PEER_FULL,    /* no room for writes */
    PEER_BEHIND,  /* needs a snapshot first */
    PEER_STALLED, /* PEER_LOG_HANGS */
    PEER_SLOW,    /* PEER_STATE_HANGS */
    PEER_DIFFERS, /* PEER_DIVERGED */
    PEER_BLOCKED, /* the leader itself has an obstacle: see replica_obstacle */
    PEER_LAGS,    /* PEER_LOG_SLOW */
    PEER_TROUBLE_KINDS
};

struct peer_troubles {
    uint32_t count;
    struct {
        raft_id id;
        enum peer_trouble what;
    } of[RAFT_MEMBERS_MAX];
};

enum peer_trouble peer_trouble_of(const struct peer_troubles *t, raft_id id);

struct peer_message {
    struct digest cluster;
    struct raft_message message; /* from, to inside; runs and configurations are not set here */
    uint64_t stream,
        seq; /* APPEND: order within what one leader sends to one follower; 0 otherwise */
    /* HEARTBEAT: what a majority has at that index, if one is known; its reply: what the sender
     * has. */
    struct peer_digest digest;
    raft_index kept;               /* HEARTBEAT, in a header too: the sender's replica_log_kept */
    enum peer_space space;         /* a reply's */
    enum peer_condition condition; /* a reply's */
    struct entry **entries; /* APPEND: message.entry_count of them, one reference each; owned */
};

/* What its sender keeps of a request, and gives back beside the reply or the failure, so that none
 * is taken for that of another request, whatever a peer says. */
struct peer_asked {
    raft_id to;
    enum raft_message_type type;
    raft_term term;
    uint64_t round, sent_us;
    uint64_t stream, seq; /* APPEND */
};
struct peer_asked peer_asked_of(const struct peer_message *request);

void peer_message_release(struct peer_message *m);

#endif
