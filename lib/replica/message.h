/*
 * The messages between members: a message of the core, plus the data that accompanies it.
 * lib/json encodes them for the network.
 */
#ifndef RAFTKV_REPLICA_MESSAGE_H
#define RAFTKV_REPLICA_MESSAGE_H

#include "lib/base/hash.h"
#include "lib/kv/entry.h"
#include "lib/raft/raft.h"
#include "lib/replica/flow_window.h"

/* The digest of the state at a log index. Index 0 means that there is none. */
struct peer_digest {
    raft_index index;
    struct digest value;
};

/* Which writes a member has the disk space for. This is sent in a header of each reply rather
 * than in the JSON body, where members of other releases would reject it. A reply without that
 * header means PEER_SPACE. */
enum peer_space {
    PEER_SPACE,
    PEER_SPACE_DELETES, /* space for deletes only */
    PEER_SPACE_NONE,
};

/* The same in bytes, as in replica_disk_space. Members of earlier releases do not report it. */
struct peer_free {
    bool known;
    uint64_t writes, deletes;
};

/* Whether a member is able to store entries and to lead. A header of its replies carries this, as
 * it does enum peer_space. */
enum peer_condition {
    PEER_SOUND,
    PEER_DIVERGED,    /* it stores entries, but its state differs from that of the majority */
    PEER_STATE_HANGS, /* it stores entries, but cannot apply or flush them */
    PEER_LOG_HANGS,   /* it stores no entries */
    PEER_LOG_SLOW,   /* it stores entries, but each write takes about an election timeout or more */
    PEER_DAMAGED,    /* it works, but has found damage in its files */
    PEER_UNREPORTED, /* the reply had no such header, as those of earlier releases */
    PEER_CONDITIONS
};

/* The leader's view of each member's problems, which followers cannot observe themselves. It is
 * sent in a header of the heartbeats, for the same reason as enum peer_space. Leaders of the
 * first release do not send it. */
enum peer_trouble {
    PEER_WELL,
    PEER_SILENT,
    PEER_FULL,    /* it has no disk space for writes */
    PEER_BEHIND,  /* it needs a snapshot before it can accept entries */
    PEER_STALLED, /* PEER_LOG_HANGS */
    PEER_SLOW,    /* PEER_STATE_HANGS */
    PEER_DIFFERS, /* PEER_DIVERGED */
    PEER_BLOCKED, /* the leader itself has an obstacle: see replica_obstacle */
    PEER_LAGS,    /* PEER_LOG_SLOW */
    PEER_FLAWED,  /* PEER_DAMAGED */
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
    /* Includes sender and receiver; runs and configurations are unset. */
    struct raft_message message;
    /* APPEND: the message's position among the appends from one leader to one follower (see
     * peers.c). Both are 0 for other types. */
    uint64_t stream, seq;
    struct flow_flight flight; /* APPEND: its place in the sender's window; it is not sent */
    /* In a HEARTBEAT, a digest that a majority agrees on, if one is known. In its reply, the
     * sender's own latest digest. */
    struct peer_digest digest;
    /* HEARTBEAT: the sender's replica_log_retained, which is also sent as a header. */
    raft_index retained_index;
    enum peer_space space;         /* in replies */
    enum peer_condition condition; /* in replies */
    struct peer_free free;         /* in replies, except those to appends */
    uint64_t bulk_limit;           /* in replies; see replica_bulk_limit */
    const char *zone; /* in replies that have been received; borrowed, and NULL if there is none */
    /* APPEND: an array of message.entry_count entries. The message owns the array and one
     * reference to each entry. */
    struct entry **entries;
};

/* What the sender remembers about a request. It is passed back to the replica with the reply or
 * the failure, so that neither can be attributed to another request, whatever the peer claims. */
struct peer_request_info {
    raft_id to;
    enum raft_message_type type;
    raft_term term;
    uint64_t round, sent_us;
    uint64_t stream, seq;      /* APPEND */
    struct flow_flight flight; /* APPEND */
};
struct peer_request_info peer_request_info_of(const struct peer_message *request);

void peer_message_release(struct peer_message *m);

#endif
