/*
 * What all HTTP handlers of a node share: the description of a route, replies with the common
 * headers, relaying, and typed query parameters. The router itself is in lib/api_http; the member and the page
 * give it tables of their own routes.
 */
#ifndef RAFTKV_NET_HTTP_ROUTE_H
#define RAFTKV_NET_HTTP_ROUTE_H

#include "lib/api/api.h"
#include "lib/net/http/http_server.h"
#include "lib/net/link.h"

/* ---- routes ---- */

/* The kind of body that a route takes, which determines its size limit. */
enum route_body {
    BODY_NONE,
    BODY_EMPTY, /* nothing or an empty object, with any Content-Type */
    BODY_VALUE,
    BODY_BATCH,
    BODY_SMALL,
    BODY_PEER,
    BODY_CHUNK,
    BODY_COMMAND
};

/* Who may use a route. The last three are allowed to anybody while authentication is disabled. */
enum route_need {
    ROUTE_DENIED, /* nobody; this is what a row gets that states no need */
    ROUTE_OPEN,
    ROUTE_MEMBER,
    ROUTE_USER,
    ROUTE_MONITOR,
    ROUTE_ADMIN,
    ROUTE_NEEDS
};

struct http_route {
    enum http_method method; /* GET includes HEAD */
    const char *path;        /* "{id}" matches one segment, and a final "*" the rest of the path */
    enum route_body body;
    unsigned access; /* enum api_access */
    /* `argument` is the part of the path that "{id}" or "*" matched, still percent-encoded. */
    void (*handle)(void *self, struct http_request *r, struct slice argument);
    enum route_need need;
};

struct reply;

struct http_routes {
    const struct http_route *table;
    size_t count;
    void *self;
    /* Only for routes with BODY_PEER: a part of a large append has arrived, or a body was too large. */
    void (*part)(void *self, uint64_t began_us);
    void (*too_large)(void *self, const char *why);
    /* Called when the TLS rules refuse a request for one of the routes, so that it can amend the
     * refusal. May be NULL. */
    void (*refused)(void *self, struct http_request *r, struct api_error *e, struct reply *reply);
};

/* Returns the decoded name or id of a member in a path. A segment that decodes to neither is
 * returned unchanged, so that it matches no member and can be quoted in the error. */
struct slice route_member(struct slice argument, char decoded[LIMIT_NAME_BYTES + 1]);

enum { ROUTE_USER_BYTES = 2 * DECIMAL_BYTES };
/* Writes the value of RaftKV-User, by which a forwarded request names its sender, and returns
 * `out`. Returns NULL if the sender is anonymous. */
const char *route_user(struct identity who, char out[ROUTE_USER_BYTES]);

/* ---- replies ---- */

struct reply {
    int status;
    const char *content_type; /* NULL: application/json, and a newline is added to the body */
    struct buf *body;         /* reply_send takes its memory; NULL: none */
    raft_index index;         /* 0: the node's applied index */
    uint64_t etag;            /* 0: none */
    bool replayed;
    bool by_accept; /* another Accept header would have selected another body */
    bool no_store;  /* no cache may keep it */
    bool to_member; /* a 401 concerns the certificate of a member, so it has no challenge */
    struct http_header extra[12];
    size_t extra_count;
    bool close;
};

static inline void reply_header(struct reply *reply, const char *name, const char *value)
{
    reply->extra[reply->extra_count++] = (struct http_header){name, value};
}

/* Returns false if a 429 was sent instead, because too many replies are waiting to be read. */
bool reply_send(struct api_site *site, struct http_request *r, struct reply *reply);
/* Like http_stream_begin, with the common headers. `reply` has a content type and no body. */
bool reply_stream_begin(const struct api_site *site, struct http_request *r,
                        const struct reply *reply, const struct http_stream *stream);
/* Sends `e` as the body of `reply`. If the status is 0, that of the error is used. */
bool reply_send_error(struct api_site *site, struct http_request *r, struct reply *reply,
                      const struct api_error *e);
void reply_error(struct api_site *site, struct http_request *r, const struct api_error *e);
void reply_err(struct api_site *site, struct http_request *r, const struct err *err,
               enum outcome outcome);
/* Reports that the request had no effect. */
[[gnu::format(printf, 4, 5)]] void reply_failure(struct api_site *site, struct http_request *r,
                                                 int code, const char *fmt, ...);

/* Passes the request on to `path` of another member, and replies with that member's answer. The caller
 * sets the credentials, the body and the limits in `q`. `*in_flight` counts the request until its end.
 * To reach any member of another cluster, set `q.cluster` and leave the name in `to` empty. */
void route_relay(struct api_site *site, struct http_request *r, struct link link,
                 const struct member_address *to, struct slice path, struct link_request q,
                 unsigned *in_flight);

/* ---- query parameters: each leaves its output unchanged if the parameter is absent ---- */

int query_flag(const struct query_parameter *p, bool *out, struct err *err);
int query_number(const struct query_parameter *p, uint64_t max, uint64_t *out, struct err *err);
int query_timeout(const struct query_parameter *p, uint64_t *ms, struct err *err);
/* For a route without parameters. If the request has one, refuses the request and returns false. */
bool query_none(struct api_site *site, struct http_request *r);

#endif
