/*
 * The private state of the HTTP front end, shared by the files of lib/api_http.
 *
 *   router.c        matching a route, and the checks that every request passes
 *   origin.c        the checks of Host and Origin, against foreign web pages
 *   admission.c     who has sent a request, and whether the route allows it
 *   routes.c        the table of operations' routes, and the path of a call through it
 *   decode.c        the sessions, fences and parameters that requests share; see also fence.h
 *   kv_decode.c     requests for keys: conditions and parameters
 *   kv_encode.c     their responses
 *   txn_decode.c    transactions, range deletes and the calls on leases
 *   txn_encode.c    their responses
 *   indexes.c       the requests and responses of /indexes
 *   forwarded.c     the routes that only followers use
 *   admin_decode.c  requests about the cluster and the node
 *   admin_encode.c  their responses
 *   auth_routes.c   users, roles and tokens
 *   mirror.c        the routes under /mirror
 *   prometheus.c    the text of /metrics
 *   openapi.c       the description of the public routes, which is openapi.json
 *   link.c          the other direction: requests that are forwarded to the leader
 *   relay.c         /node and /backup of another member
 */
#ifndef RAFTKV_API_HTTP_HTTP_INTERNAL_H
#define RAFTKV_API_HTTP_HTTP_INTERNAL_H

#include "lib/api_http/http_api.h"
#include "lib/json/api.h"
#include "lib/json/api_txn.h"

/* One HTTP request and the call that it was decoded into. */
struct http_exchange {
    struct api_call call; /* must be the first field */
    struct http_api *api;
    struct http_request *http;
    const struct operation_route *route;

    /* Memory that the request points to. It is freed with the exchange. */
    struct buf bytes; /* a decoded key, or the writes of a batch */
    struct query_parameter *parameters;
    size_t parameter_count;
    void *arguments, *fences;

    uint64_t limit, actual; /* set by a decoder that fails with ERR_TOO_LARGE */
    bool by_accept;         /* get: the Accept header has selected the form of the value */
    bool if_changed;        /* get: the request has If-None-Match */
    bool verbose;           /* readiness: the request has ?verbose */
};

/* Fills x->call. `argument` is as in struct http_route. */
typedef int http_decoder(struct http_exchange *x, struct slice argument, struct err *err);
/* Completes a reply that has status 200 and an empty JSON body. */
typedef void http_encoder(const struct http_exchange *x, const struct api_response *response,
                          struct reply *reply);

struct operation_route {
    enum api_op op;
    enum http_method method;
    const char *path;
    enum route_body body;
    http_decoder *decode;
    http_encoder *encode;
};

/* An entry of the router's table. Exactly one of `operation` and `mount` is set. */
struct router_entry {
    struct http_route route;
    const struct operation_route *operation;
    const struct http_routes *mount;
};

enum { ROUTER_ENTRIES_MAX = 112, ROUTER_MOUNTS_MAX = 4 };

struct http_api {
    struct http_api_options options;
    struct loop *loop;
    struct server *server;
    struct api_site *site;
    struct http_server *listener;
    char lease_header[DECIMAL_BYTES]; /* for the reply that is being sent */
    struct router_entry entries[ROUTER_ENTRIES_MAX];
    struct http_routes mounts[ROUTER_MOUNTS_MAX];
    size_t entry_count, mount_count;
    struct link leader_link;
    struct link relay_link; /* closed until it is first used */
    unsigned relays;        /* the number of relayed requests in flight */
};

/* ---- admission.c ---- */
/* Fills in the caller's protocol, address and credentials. The request must have passed the gate. */
int admission_identify(const struct http_api *api, const struct http_request *r,
                       const struct server_visitor *visitor, bool forwarded,
                       struct api_caller *caller, struct err *err);
/* Refuses the request or passes it to its handler, now or later. */
void admission_begin(struct http_api *api, struct http_request *r, const struct router_entry *e,
                     struct slice argument, const struct api_caller *caller);

/* ---- routes.c ---- */
extern const struct operation_route operation_routes[];
extern const size_t operation_route_count;
const struct operation_route *route_of(enum api_op op);
/* Decodes the request and submits it to the server. */
void exchange_begin(struct http_api *api, const struct operation_route *route,
                    struct http_request *r, struct slice argument, const struct api_caller *caller);

/* ---- kv_decode.c, kv_encode.c ---- */
http_decoder decode_get, decode_put, decode_delete, decode_scan, decode_batch, decode_page_write;
http_encoder encode_get, encode_put, encode_delete, encode_scan, encode_batch;
extern const struct api_row_encoder rows_as_json, rows_as_bytes, rows_as_digest;
/* Returns whether the request's If-None-Match lists this version. */
bool client_has_version(const struct http_exchange *x, uint64_t version);

/* ---- txn_decode.c, txn_encode.c ---- */
http_decoder decode_txn, decode_delete_range, decode_lease_write, decode_lease_read, decode_advance;
http_encoder encode_txn, encode_add, encode_result, encode_leases, encode_advance;
/* Returns the response for a client whose results do not fit among the unread replies. It may point to
 * `e`. */
struct api_response txn_without_results(const struct api_request *q,
                                        const struct api_response *response, struct api_error *e);

/* ---- indexes.c ---- */
http_decoder decode_index_change, decode_index_read;
http_encoder encode_index_change, encode_indexes;

/* ---- forwarded.c ---- */
http_decoder decode_command, decode_bundle, decode_exchange;
http_encoder encode_command, encode_clock, encode_exchange;
void forwarded_command_encode(const struct command *command, struct buf *body);
/* Decodes the body of a reply with status 200 to API_COMMAND, API_BUNDLE or API_CLOCK. */
int forwarded_reply_decode(const struct api_request *q, struct slice body,
                           struct apply_result *storage, struct api_response *response);

/* ---- admin_decode.c, admin_encode.c, prometheus.c ---- */
http_decoder decode_nothing, decode_node, decode_ready, decode_newcomer, decode_member_change,
    decode_transfer, decode_prefer, decode_upgrade, decode_backup, decode_log, decode_fault,
    decode_fault_id, decode_archive;
http_encoder encode_status, encode_members, encode_node, encode_leader, encode_ready, encode_health,
    encode_backup, encode_log, encode_nothing, encode_faults, encode_fault, encode_metrics,
    encode_writers, encode_archives;
/* Appends the buckets, sum and count of one series. `labels` has no braces, and may be empty. */
void prometheus_histogram(struct buf *out, const char *name, const char *labels,
                          const struct hist *h);

/* ---- auth_routes.c ---- */
struct auth_route {
    struct operation_route route; /* must be the first field */
    enum api_auth_subject subject;
    enum auth_action action;
};
extern const struct auth_route auth_routes[];
extern const size_t auth_route_count;

/* ---- mirror.c ---- */
struct mirror_route {
    struct operation_route route; /* must be the first field */
    enum mirror_step_kind kind;
};
extern const struct mirror_route mirror_routes[];
extern const size_t mirror_route_count;
extern const struct operation_route shard_routes[];
extern const size_t shard_route_count;
/* These serve the link. */
const struct operation_route *mirror_route_of(const struct api_request *q);
void mirror_change_encode(const struct mirror_step *step, struct buf *body);

/* ---- openapi.c ---- */
void serve_openapi(void *api, struct http_request *r, struct slice none);

/* ---- relay.c ---- */
void relay_node(void *api, struct http_request *r, struct slice member);
void relay_backup(void *api, struct http_request *r, struct slice member);
void relay_stop(struct http_api *api);

#endif
