/* The headers and parameters that the requests for keys, transactions and leases share. */
#ifndef RAFTKV_API_HTTP_DECODE_INTERNAL_H
#define RAFTKV_API_HTTP_DECODE_INTERNAL_H

#include "lib/api_http/http_internal.h"

/* A table of parameters begins with those of all writes, or with those of all reads. */
enum {
    P_TIMEOUT,
    P_REDIRECT,
    P_TIMINGS,
    P_WRITE_COUNT,
    P_CONSISTENCY = P_WRITE_COUNT,
    P_MIN_INDEX,
    P_MAX_STALE,
    P_READ_COUNT
};
#define WRITE_PARAMETERS                                                                           \
    [P_TIMEOUT] = {.name = "timeout"}, [P_REDIRECT] = {.name = "redirect"},                        \
    [P_TIMINGS] = {.name = "timings"}
#define READ_PARAMETERS                                                                            \
    WRITE_PARAMETERS, [P_CONSISTENCY] = {.name = "consistency"},                                   \
                      [P_MIN_INDEX] = {.name = "min_index"},                                       \
                      [P_MAX_STALE] = {.name = "max_stale_ms"}

/* ---- decode.c ---- */

int decode_common(struct api_request *q, const struct query_parameter *p, struct err *err);
int parse_consistency(const struct query_parameter *p, enum api_consistency *mode, struct err *err);
int decode_read_options(struct api_request *q, const struct query_parameter *p, struct err *err);
/* For a write that has no parameters of its own. */
int decode_write_parameters(struct http_exchange *x, struct err *err);
/* Parses the query into x->parameters, a copy of `names` that lasts as long as the exchange. */
int keep_parameters(struct http_exchange *x, const struct query_parameter *names, size_t count,
                    struct err *err);
struct slice given_bytes(const struct query_parameter *p); /* data is NULL if it is not given */
/* Returns 0 if `flaw` is NULL, and otherwise an error that quotes the parameter. */
int parameter_flaw(const struct query_parameter *p, const char *flaw, struct err *err);
/* Decodes the session and the fences. */
int decode_write_headers(struct http_exchange *x, struct err *err);
int header_once(const struct http_request *r, const char *name, const char **value,
                struct err *err);

/* ---- kv_decode.c ---- */

/* Decodes If-Match and If-None-Match, or refuses them if the operation has no such condition. */
int decode_conditions(struct http_exchange *x, struct err *err);

/* Initialises `out` with the URLs of `list`, which this destroys, in the form that members use. */
int complete_urls(char *list, struct buf *out, struct err *err);

#endif
