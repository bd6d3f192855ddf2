/* Asking one node (replicas_ask.c), all for their digests (replicas.c), reading rows of two (replicas_rows.c), what two rows
 * say of each other (replicas_judge.c). */
#ifndef RAFTKV_VERIFY_REPLICAS_INTERNAL_H
#define RAFTKV_VERIFY_REPLICAS_INTERNAL_H

#include "lib/client/client.h"
#include "lib/json/api.h"
#include "lib/verify/replicas.h"

struct replica {
    size_t endpoint;
    const char *url;
    bool relayed;  /* whichever node answers there is asked to pass requests on to this one */
    bool detoured; /* no other route is looked for */
    struct api_node node;              /* as it said last; once the id is set, it never changes */
    char sender[LIMIT_NAME_BYTES + 1]; /* RaftKV-Node of its answers; "": not known yet */
    struct api_status status;
    bool known;           /* node and status were asked for */
    struct digest digest; /* at the index that all were asked for, as the next ones */
    bool has_sessions;    /* false: a node of an earlier release */
    struct digest sessions;
    bool has_digest;
    bool silent; /* it did not answer, and others were enough: not asked any more */
};

struct replicas {
    const struct replicas_options *options;
    const struct finding_sink *sink;
    struct client *client;
    uint64_t deadline_us;
    struct replica *all;
    size_t count;
    struct client_reply reply;
    struct err why; /* of the last that could not be done */
    uint64_t least; /* no lower index is chosen */
    /* Whether the digests that were told will do. NULL: all are needed, and none falls silent. */
    bool (*suffice)(void *self);
    /* May be NULL. Told each index that is tried, as soon as all are asked for theirs there.
     * ERR_CONFLICT: it is past already; another error, which is `why`, ends the search. */
    int (*chosen)(void *self, uint64_t index, struct err *err);
    void *self;
    /* May be NULL. Another node has answered in place of `x`, which may get a new route. */
    void (*detour)(struct replicas *r, const struct replica *x);
    void *router;       /* for `detour` */
    bool wants_members; /* a request that a node without a cluster answers is sent again */
    bool refused;       /* `chosen` ended the last search: in the next it is told first */
};

void replicas_tell(const struct replicas *r, enum finding kind, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
bool replicas_time_left(const struct replicas *r);
void replicas_pause(void);
enum replicas_request { REPLICAS_GET, REPLICAS_GET_BYTES, REPLICAS_DELETE };
/* One request to one node; the answer is in r->reply. ERR_UNREACHABLE also if only other nodes
 * answer. ERR_NOT_FOUND also if it is to be relayed by a node that cannot do that. */
int replicas_send(struct replicas *r, const struct replica *to, enum replicas_request request,
                  const char *target, struct err *err);
/* One GET of one node; a reply of another status than 200 is an error with the node's words. */
int replicas_get(struct replicas *r, const struct replica *from, const char *target,
                 struct err *err);

/* Sets x->node; digest_at 0: of the last flush. Else `why`. */
int replicas_ask(struct replicas *r, struct replica *x, uint64_t digest_at);
/* The index at which they have told their digests; 0: `why`. */
uint64_t replicas_digests(struct replicas *r);
/* One of those with the digest that most have; how many these are. */
const struct replica *replicas_agree(const struct replicas *r, size_t *count);

/* Reads all rows of both side by side. Tells what differs, and returns how many keys that are, up
 * to the number after which it ends; < 0: what could not be read was told. */
int replicas_rows(struct replicas *r, const struct replica *a, const struct replica *b);

/* ---- two views of one key ---- */

struct replica_view {
    uint64_t index; /* the state it was read from */
    bool there;
    uint64_t version, timestamp_ms;
    struct slice value;
};

enum replica_verdict {
    REPLICAS_SAME,
    REPLICAS_DIFFER,
    REPLICAS_ASK_A, /* once more, at `min_index` or later */
    REPLICAS_ASK_B,
};

enum replica_verdict replicas_judge(const struct replica_view *a, const struct replica_view *b,
                                    uint64_t *min_index);

#endif
