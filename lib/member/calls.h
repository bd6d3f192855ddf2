/* The calls that reach an empty node, or one that has just founded a cluster. lib/policy/founding.h judges them. */
#ifndef RAFTKV_MEMBER_CALLS_H
#define RAFTKV_MEMBER_CALLS_H

#include "lib/member/member.h"
#include "lib/policy/founding.h"

struct http_request;

/* The times are 0 until the event. */
struct calls {
    uint64_t began_us, called_us, founded_us;
    struct member_address caller; /* the id and the URL of one that has named them, or zeros */
};

void calls_begin(struct member *me); /* the node has no cluster, and begins to answer */
/* Reports a request from a member of a cluster that is not this node's. `url` is the member's, or NULL. */
void calls_note(struct member *me, struct http_request *r, raft_id from, const char *url);
void calls_forget_caller(struct member *me); /* the next one is then kept */
/* Whether the program that has started the node guarantees that no cluster has a member at its address. */
bool calls_address_is_new(const struct member *me);
enum founding_verdict calls_judge(const struct member *me);
void calls_describe(const struct member *me, struct buf *out); /* FOUNDING_FORBIDDEN, in words */

#endif
