/*
 * The JSON form of the Raft messages between members:
 *
 *   {"v":1,"cluster":"…32 hex…","from":"…16 hex…","to":"…","type":"append","term":3,
 *    …the fields of that type…, "stream":N,"seq":N,"entries":"base64 of entries_encode"}
 *
 * The fields may have any order, but `entries` must be last, because it is cut out before
 * parsing. Only appends and relays have `stream`, `seq` and `entries`. The `context` of a message is local
 * to its receiver and is not sent, and `lost_up_to` is sent in a header. Integers are below
 * 2^53, and ids are hexadecimal strings.
 *
 * In the binary form of an append, `entries` is empty, and a newline and the bytes of entries_encode follow the object.
 *
 * Decoding is strict. An unknown type, a missing or unknown field, a number out of range and a
 * different protocol version are all ERR_BAD_REQUEST, with a message that names the field.
 */
#ifndef RAFTKV_JSON_PEER_H
#define RAFTKV_JSON_PEER_H

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/hash.h"
#include "lib/base/limits.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/raft/raft.h"
#include "lib/replica/message.h"

enum { PEER_PROTOCOL_VERSION = 1 };

/* The reply header that reports a shortage of disk space. PEER_SPACE (no shortage) is not sent,
 * and its name is NULL. */
#define PEER_SPACE_HEADER "RaftKV-Room"
const char *peer_space_name(enum peer_space space);
enum peer_space peer_space_of(const char *name); /* PEER_SPACE for NULL or an unknown name */

/* The reply headers for peer_message.free, as decimal numbers. */
#define PEER_FREE_HEADER         "RaftKV-Write-Space"
#define PEER_FREE_DELETES_HEADER "RaftKV-Delete-Space"

/* The reply header for peer_message.bulk_limit, as a decimal number. 0 is not sent. */
#define PEER_BULK_HEADER "RaftKV-Bulk-Limit"

/* The reply header that reports the member's condition. PEER_UNREPORTED has no name. */
#define PEER_CONDITION_HEADER "RaftKV-Condition"
const char *peer_condition_name(enum peer_condition condition);
enum peer_condition peer_condition_of(const char *name);

/* The reply header whose presence means raft_message.may_lag. */
#define PEER_IDLE_HEADER "RaftKV-Idle"

/* The reply header whose presence means raft_message.doubted. Release 0.5.0 would ignore it. */
#define PEER_DOUBTED_HEADER "RaftKV-Doubted"

/* The header of a reply to a pre-vote whose presence means that the voter understands relays, as 0.5.0 does not. */
#define PEER_RELAYS_HEADER "RaftKV-Relays"

/* The header of a refusal whose presence means peer_refusal.repairing. */
#define PEER_REPAIRING_HEADER "RaftKV-Repairing"

/* The header of a heartbeat that carries struct peer_troubles. */
#define PEER_TROUBLES_HEADER "RaftKV-Troubles"
enum { PEER_TROUBLES_BYTES = RAFT_MEMBERS_MAX * (HEX64_BYTES + sizeof("=stalled")) };
void peer_troubles_write(const struct peer_troubles *t, char out[PEER_TROUBLES_BYTES]);
/* Skips items that it does not understand, which may come from a later release. */
void peer_troubles_read(const char *text, struct peer_troubles *out);

/* The reply header that names the member's zone, and the header of a heartbeat that lists the zones of
 * all members as "ID=ZONE,ID=ZONE". A zone that is absent or invalid is read as "". */
#define PEER_ZONE_HEADER  "RaftKV-Zone"
#define PEER_ZONES_HEADER "RaftKV-Zones"
enum { PEER_ZONES_BYTES = RAFT_MEMBERS_MAX * (HEX64_BYTES + LIMIT_ZONE_BYTES + 1) };
/* Appends nothing if `zone` is "". */
void peer_zones_append(char list[PEER_ZONES_BYTES], raft_id id, const char *zone);
/* These two return `zone`. */
const char *peer_zone_of(struct slice text, char zone[LIMIT_ZONE_BYTES + 1]);
const char *peer_zones_find(const char *list, raft_id id, char zone[LIMIT_ZONE_BYTES + 1]);

/* The request headers for message.lost_up_to and `retained_index`. They are not JSON fields, because
 * members of other releases reject unknown fields. */
#define PEER_LOST_HEADER "RaftKV-Owes"
#define PEER_KEPT_HEADER "RaftKV-Kept"
/* The sender's term history (policy/term_history.h), in heartbeats, snapshots and the reply to a hello. */
#define PEER_TERMS_HEADER "RaftKV-Terms"

int peer_message_encode(const struct peer_message *m, struct buf *out);
/* A leader of 0.5.0 sends the binary form only after a reply to a heartbeat with this header. The append must have entries. */
#define PEER_BINARY_HEADER "RaftKV-Binary"
int peer_append_encode_binary(const struct peer_message *m, struct buf *out);
int peer_message_decode(struct slice body, struct peer_message *m, struct err *err);

/* How a node describes itself at /raft/hello to nodes that bootstrap a cluster with it or add
 * it. */
enum { HELLO_MEMBERS_MAX = RAFT_MEMBERS_MAX };
struct hello {
    char name[LIMIT_NAME_BYTES + 1];
    char url[LIMIT_URL_BYTES + 1];
    raft_id id;
    bool has_cluster;
    struct digest cluster;
    bool empty; /* it has no log entries and no term, so it can bootstrap or be added */
    /* it waits to be added: it has --join or --waiting, or an earlier addition failed */
    bool waits;
    /* The length of `list`, which is sorted by name. During bootstrap it lists the nodes of
     * --cluster, with id 0; afterwards it lists the members. */
    uint32_t count;
    struct member_address list[HELLO_MEMBERS_MAX];
    /* The hash of the initial membership that this node would bootstrap; zero while a node is
     * missing. */
    struct digest view;
};
int hello_encode(const struct hello *h, struct buf *out);
int hello_decode(struct slice body, struct hello *h, struct err *err);

/* A peer's refusal of a message. It is encoded like an error of the client API. */
struct peer_refusal {
    int code; /* ERR_FORBIDDEN (not a member), ERR_WRONG_CLUSTER, ERR_BAD_REQUEST, … */
    /* If the sender is not a member: the index of the committed configuration that excludes it. */
    raft_index configuration_index;
    char message[256];
    bool repairing; /* the peer is repairing its files; this is not part of the body */
};
int peer_refusal_decode(struct slice body, struct peer_refusal *r, struct err *err);
int peer_refusal_encode(const struct peer_refusal *r, struct buf *out);

#endif
