/*
 * The one queue before the log. Nothing can overtake an entry of the log, so a write waits here while the log holds as much as
 * commits soon (replica/admission.c). Writes then take turns by their size, between classes of writes, users and clients
 * (policy/fair_queue.h). A follower holds writes in the same way while its link to the leader is full. Renewals never wait.
 *
 * Writes whose cost depends on the stored keys also wait while too many of their kind are pending. A write that has no turn
 * within three quarters of its timeout is refused as not applied.
 */
#ifndef RAFTKV_SERVER_TURNS_INTERNAL_H
#define RAFTKV_SERVER_TURNS_INTERNAL_H

#include "lib/kv/txn/delete_cost.h"
#include "lib/server/server_internal.h"

enum turn_kind {
    TURN_SCAN, /* it has a range or revokes a lease; as many run as are applied without delay */
    TURN_LARGE, /* it is long, has failed its trial (kv/txn/trial.h) or is measured; one runs at a time */
    TURN_NONE,
};

struct turn {
    struct api_call *call;
    enum turn_kind kind;
    uint64_t deadline_us;
    bool granted; /* it has waited already */
};

struct turns_stats {
    uint64_t writes, bytes; /* that wait */
    uint64_t refused;
};

struct turns *turns_new(struct server *s);
void turns_stop(struct turns *t); /* refuses the writes that wait */
void turns_free(struct turns *t);
void turns_serve(struct turns *t); /* call it in each loop iteration */
struct turns_stats turns_stats(const struct turns *t);

enum turn_kind turn_kind_of(const struct api_request *q);
/* Returns false if the write, of that size, may be proposed or forwarded now. Otherwise it has taken the call, and either
 * passes it to kv_write_in_turn later or refuses it before the deadline. */
bool turns_hold(struct turns *t, const struct turn *turn, uint64_t bytes);
/* These count a write of the kind TURN_NONE while it is forwarded. The second ignores a flight of zeros, and
 * `response` is NULL if the leader has given none. */
struct flow_flight turns_forward_begins(struct turns *t, uint64_t bytes);
void turns_forward_ends(struct turns *t, const struct flow_flight *flight,
                        const struct api_response *response);
/* Like forward_call, for a write that may have waited. */
void forward_write(struct server *s, const struct turn *turn, uint64_t bytes);
/* `cost` is NULL unless the write has been measured. */
void kv_write_in_turn(struct server *s, const struct turn *turn, const struct delete_cost *cost);
/* Measures the deletes of a large write that has its turn, and passes it to kv_write_in_turn again. */
void turns_measure(struct turns *t, const struct turn *turn);
/* Measures the deletes of `steps` for `inner`, which has been initialized as a read. */
void txn_measure_submit(struct server *s, struct api_call *inner, struct slice steps,
                        struct delete_cost *out);
/* Returns true if it has taken the call, to refuse it or to pass it to kv_write_in_turn. */
bool write_probe_takes(struct server *s, const struct turn *turn);
void kv_write_submit(struct server *s, struct api_call *call, enum turn_kind kind,
                     uint64_t deadline_us);

/* A write of the kind TURN_SCAN has a place in the window while the replica has it, and again while its results
 * are read. The former ends with turns_scan_answered, and the latter with turns_scan_ends. */
void turns_scan_begins(struct turns *t);
void turns_scan_answered(struct turns *t, raft_index index);
void turns_scan_ends(struct turns *t);

/* space_wait.c */
struct space_wait *space_wait_new(struct server *s);
void space_wait_stop(struct space_wait *q); /* refuses the writes that wait */
void space_wait_free(struct space_wait *q);
/* For a write of that size which has been refused for lack of space. Returns true if it has taken the call, to
 * pass it to kv_write_submit soon. */
bool space_wait_takes(struct space_wait *q, const struct turn *turn, uint64_t bytes, bool deletes);

#endif
