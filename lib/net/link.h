/*
 * The link carries a node's requests to other nodes, of its own cluster or of another. It tells the
 * receiver whom a request is meant for, checks who has answered, judges what has become of the
 * request, and chooses among a cluster's addresses. Encodings, credentials and retries belong to
 * the callers. Raft's messages use peer_transport.h instead.
 *
 * Use it only on the loop's thread.
 */
#ifndef RAFTKV_NET_LINK_H
#define RAFTKV_NET_LINK_H

#include "lib/api/types.h"
#include "lib/net/tls/tls_lane.h"

struct http_client;
struct loop;

/* A pool of connections. Each kind of traffic has its own, so that none can starve another. */
struct link {
    struct http_client *client; /* NULL while the link is closed */
};

/* `connections` is the limit for each node. Does nothing if the link is open already. */
int link_open(struct link *link, struct loop *loop, unsigned connections,
              unsigned connect_timeout_ms, enum tls_lane lane, struct err *err);
void link_close(struct link *link); /* ends the calls that are in flight */

/* ---- requests ---- */

enum link_method { LINK_GET, LINK_HEAD, LINK_PUT, LINK_POST, LINK_DELETE };
enum { LINK_HEADERS = 8, LINK_PATH_BYTES = 32 };
#define LINK_BINARY "application/octet-stream"

struct link_header {
    const char *name, *value; /* it is not sent if `value` is NULL */
};

struct link_request {
    enum link_method method;
    const char *url;  /* complete and encoded, or the address of a node if there is a `path` */
    const char *path; /* NULL, or at most LINK_PATH_BYTES */

    const char *cluster;  /* the id of the receiver's cluster; any other refuses the request */
    const char *member;   /* the receiver's name, or NULL if any member of that cluster will do */
    bool to_leader;       /* the reply of another member counts, since only a leader would act */
    raft_id forwarded_by; /* this node, if the request is to have a client's rights; otherwise 0 */
    uint64_t data_format; /* that of this node's cluster, or 0 if the receiver does not need it */

    struct link_header headers[LINK_HEADERS];
    const char *content_type; /* may be NULL */
    struct buf *body_take;    /* the link takes its memory; if it is NULL or empty, */
    struct slice body;        /* this is copied instead */

    /* At least one of these is set. The first limits the whole call, and the second its pauses, as in transfer.h. */
    uint32_t timeout_ms, silence_ms;
    size_t reply_max;
    bool budgeted;   /* the reply must fit into the memory budget */
    bool idempotent; /* it is sent again if a reused connection breaks before the reply */
};

enum link_verdict {
    LINK_UNKNOWN,     /* the request may have taken effect, or may still do so */
    LINK_NOT_APPLIED, /* it has not taken effect, and never will */
    LINK_ANSWERED,    /* the right node has replied, though perhaps with an error */
};

/* It is valid only during the callback. */
struct link_reply {
    enum link_verdict verdict;
    /* Why the request is not answered; the code is 0 if it is. ERR_TIMEOUT means that no reply came
     * in time, and ERR_UNREACHABLE that the request did not get to the right node or was not let
     * in. ERR_OVERLOADED means that the receiver, or the budget for the reply, had no room. */
    int code;
    const char *why;
    /* The rest is set only if the request is answered. */
    int status;
    struct slice body;
    const void *opaque;
};

/* The caller embeds this in its record of a request, and keeps it in place until the callback. */
typedef void link_ended(void *argument, const struct link_reply *reply);
struct link_call {
    link_ended *ended;
    void *argument;
    void *pending; /* NULL unless the request is in flight */
    char cluster[HEX128_BYTES], member[LIMIT_NAME_BYTES + 1];
    bool to_leader;
};

/* Calls `ended` exactly once. That happens before this function returns only if the request has a
 * `path`, and its address is malformed. */
void link_send(struct link link, struct link_call *call, const struct link_request *request,
               link_ended *ended, void *argument);
/* These need a call in flight. They return whether a part of it may have been sent, and how much of the reply has come. The
 * third makes it end at `until_us` at the latest, but never runs the callback itself. */
bool link_sent(const struct link_call *call);
size_t link_received(const struct link_call *call);
void link_shorten(struct link_call *call, uint64_t until_us);

/* Returns a header of an answer, or NULL. */
const char *link_reply_header(const struct link_reply *reply, const char *name);
/* Returns true if the reply is an answer with status 200. Otherwise it describes the failure or the
 * node's refusal in `e`, whose outcome is either OUTCOME_NOT_APPLIED or OUTCOME_UNKNOWN. */
bool link_served(const struct link_reply *reply, struct api_error *e);
struct http_result;
/* Decodes the error in a node's response, with its cause. Returns false if the body has none. */
bool link_error_decode(const struct http_result *result, struct api_error *e);

/* ---- the addresses of a cluster, which are URLs separated by commas ---- */

uint32_t link_url_count(struct slice urls); /* at least 1 */
/* Copies the URL at `position`, which wraps around, and returns `out`. */
const char *link_url_at(struct slice urls, uint32_t position, char out[LIMIT_URL_BYTES + 1]);
/* Resolves the host names of `urls` in advance, so that an election in either cluster needs no
 * resolver. */
void link_look_up(struct slice urls);
/* Appends the URLs to the empty buffer `out`, each with the scheme https. */
int link_urls_with_tls(struct slice urls, struct buf *out);

/* The address that gets the requests for a cluster, until one of them fails. It begins as zeros. */
struct link_choice {
    char url[LIMIT_URL_BYTES + 1]; /* the latest choice */
    bool kept;                     /* no request to it has failed */
    bool redirected; /* it comes from link_redirect; the caller clears this when a leader answers */
    uint32_t next;   /* the position of the URL to try after it */
};

/* Returns the address for the next request. With `tls` its scheme becomes https: a cluster learns
 * new addresses only over a working link, so after a restart with TLS it may know only http URLs. */
const char *link_choose(struct link_choice *c, struct slice urls, bool tls);
/* Reports that a request to `url` has failed. The requests to a node that hangs time out long after
 * the first has led to another node, so this has no effect unless `url` is still the choice. */
void link_give_up(struct link_choice *c, const char *url);
/* Chooses the first of `urls`, which a member has named as its leader. */
void link_prefer(struct link_choice *c, struct slice urls);
/* The same for a caller that will ask again at once. Returns false, and has no effect, if `urls` is
 * empty or the present choice is a redirection too: members may name each other in a circle. */
bool link_redirect(struct link_choice *c, struct slice urls);

#endif
