/*
 * Clients of etcd's API; see raftkv-etcd-api(7). A reply has lost its header, which is checked on arrival, and
 * whose revision is the call's `version`. The `route` of a kind is not used, because the method implies it.
 */
#ifndef RAFTKV_NODES_ETCD_INTERNAL_H
#define RAFTKV_NODES_ETCD_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

#define ETCD(method) "/etcdserverpb." method

/* ---- etcd.c ---- */
void etcd_register(void);
void etcd_begin(struct client *c, const struct call *call); /* as native_begin and native_end */
void etcd_end(struct client *c, struct call *call);
/* Begins a call with an array of requests, which it takes. In gRPC, etcd_write can add more if `duplex` is set. */
void etcd_open(struct client *c, const struct call *call, json_t *requests, bool duplex);
void etcd_write(struct client *c, const struct call *call, const json_t *request);
/* Returns the next response or the error that ends the stream, and sets the call's `version` or `message`.
 * Returns NULL if neither has arrived. */
json_t *etcd_next(struct client *c, struct call *call);
/* Ends the run if `version` is below a revision that the node had sent before the call was. */
void etcd_require_recent(const struct call *call);
/* For a stream whose responses the judge takes for calls. The second waits for one, and returns a copy of `call` with
 * that reply, for call_record. It returns NULL at the end of the stream, and at the time `until`. */
void etcd_stream_open(struct client *c, struct call *call, json_t *requests);
struct call *etcd_stream_call(struct client *c, const struct call *call, uint64_t until);
const char *etcd_error_in(
    const char *reason); /* of a cancelled watch; the reason itself if it names none */
bool etcd_is_member_id(const struct node *n, uint64_t id); /* now or earlier */

/* ---- etcd_kv.c ---- */
extern const struct kind etcd_kv_kinds[];
json_t *etcd_kv(const struct change *row, bool with_value);
/* Adds `key` and perhaps `range_end`, beginning at one of the keys, and returns all that they select. */
uint32_t etcd_draw_span(struct prng *p, uint32_t keys, json_t *request);
uint32_t etcd_span(const json_t *request);
bool etcd_is_outdated(
    const struct sketch *d); /* a later commit was known before the call was sent */

/* ---- etcd_leases.c, etcd_members.c and etcd_maintenance.c ---- */
extern const struct kind etcd_lease_kinds[], etcd_member_kinds[], etcd_maintenance_kinds[];

/* ---- etcd_locks.c ---- */
struct state;
extern const struct kind etcd_lock_kinds[];
void etcd_read_contenders(const struct commit *x, struct state *s,
                          struct snapshot *now); /* after its leases */
void etcd_locks_register(void);
void etcd_prove_progress(struct client *c);

/* ---- etcd_watch.c ---- */
struct watcher;
void etcd_watches_register(void);
void etcd_watch_once(struct watcher *w, uint64_t until); /* one stream */
void etcd_judge_orders(void); /* of the events within revisions; after judge_calls */

#endif
