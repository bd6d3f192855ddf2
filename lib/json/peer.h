/*
 * Raft messages between members, as JSON.
 *
 * {"v":1,"cluster":"…32 hex…","from":"…16 hex…","to":"…","type":"append","term":3, …the type's own
 * members…, "stream":N,"seq":N,"entries":"base64 of entries_encode"}
 *
 * `entries` stands last, whatever order the others have: it is taken out before the parse. A reply
 * is the same without stream and entries. `context` is the receiver's own and not sent, `owes` is
 * in a header. Integers are below 2^53; ids are hex strings. Decoding is strict: an unknown type, a
 * missing or surplus member, a number out of range, another version are ERR_BAD_REQUEST and named.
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

/* Header of a reply, and the word in it; NULL for PEER_SPACE, which needs none. */
#define PEER_SPACE_HEADER "RaftKV-Room"
const char *peer_space_name(enum peer_space space);
enum peer_space peer_space_of(const char *name); /* NULL, or a word that is not known: PEER_SPACE */

/* The same for the condition of the member that replies; PEER_UNREPORTED has no word. */
#define PEER_CONDITION_HEADER "RaftKV-Condition"
const char *peer_condition_name(enum peer_condition condition);
enum peer_condition peer_condition_of(const char *name);

/* The header of a heartbeat that carries struct peer_troubles. */
#define PEER_TROUBLES_HEADER "RaftKV-Troubles"
enum { PEER_TROUBLES_BYTES = RAFT_MEMBERS_MAX * (HEX64_BYTES + sizeof("=stalled")) };
void peer_troubles_write(const struct peer_troubles *t, char out[PEER_TROUBLES_BYTES]);
/* What is not known, of a later release, is passed over. */
void peer_troubles_read(const char *text, struct peer_troubles *out);

/* Of a request that has message.owes: members of other releases would refuse it in the JSON. */
#define PEER_LOST_HEADER "RaftKV-Owes"
#define PEER_KEPT_HEADER "RaftKV-Kept" /* … and one that has `kept` */

int peer_message_encode(const struct peer_message *m, struct buf *out);
int peer_message_decode(struct slice body, struct peer_message *m, struct err *err);

/* What a node says of itself at /raft/hello, to those who form a cluster with it or add it. */
enum { HELLO_MEMBERS_MAX = RAFT_MEMBERS_MAX };
struct hello {
    char name[LIMIT_NAME_BYTES + 1];
    char url[LIMIT_URL_BYTES + 1];
    raft_id id;
    bool has_cluster;
    struct digest cluster;
    bool empty; /* nothing in its log, no term: may form or be added */
    bool waits; /* to be added: started with --join or --standby, or an addition came to nothing */
    /* of `list`, sorted by name: forming: that of --cluster, ids 0; else the members */
    uint32_t count;
    struct member_address list[HELLO_MEMBERS_MAX];
    /* hash of the first membership as it would form it; zero while somebody is missing */
    struct digest view;
};
int hello_encode(const struct hello *h, struct buf *out);
int hello_decode(struct slice body, struct hello *h, struct err *err);

/* A refusal between peers: an error of the API with, for a stranger, what it was measured
 * against. */
struct peer_refusal {
    int code; /* ERR_FORBIDDEN (not a member), ERR_WRONG_CLUSTER, ERR_BAD_REQUEST, … */
    /* not a member: of the committed configuration of the refusing node */
    raft_index configuration_index;
    char message[256];
};
int peer_refusal_decode(struct slice body, struct peer_refusal *r, struct err *err);
int peer_refusal_encode(const struct peer_refusal *r, struct buf *out);

#endif
