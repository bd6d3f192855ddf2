/* The watches of a node, as the rest of the server sees them. */
#ifndef RAFTKV_SERVER_WATCH_INTERNAL_H
#define RAFTKV_SERVER_WATCH_INTERNAL_H

#include <stdint.h>

struct api_call;
struct replica_answer;
struct replica_request;
struct server;
struct watches;

struct watches *watches_new(struct server *s);
void watches_free(struct watches *w);
void watch_serve(struct server *s, struct api_call *call);
/* The replica's `read` and `answer` callbacks. These return false if the request is not the watches'. */
bool watches_read_ready(struct watches *w, const struct replica_request *r);
bool watches_read_refused(struct watches *w, const struct replica_request *r,
                          const struct replica_answer *a);
/* Reports that the state has advanced, by entries or by a snapshot. */
void watches_applied(struct watches *w);
void watches_iterate(struct watches *w, uint64_t now_us); /* at the end of each loop iteration */
/* Asks for a read index, and returns its round. It is asked for only once, and may be refused. */
uint64_t watches_request_read_index(struct watches *w);
bool watches_read_index_applied(const struct watches *w,
                                uint64_t round); /* this or a later one is applied */
/* Ends the watches whose users have lost the right to them. Those of etcd's API outlast evictions of logins. */
void watches_check_rights(struct watches *w, bool only_evictions);
struct watcher;
/* Returns the bounds of the keys that the watcher selects. */
struct state_scan watcher_keys(const struct watcher *w);
/* Ends all watches, and refuses new ones, because the node is stopping. May be called again. */
void watches_stop(struct watches *w);

struct watch_stats {
    uint64_t open, behind; /* watches now, and those of them that are not up to date */
    uint64_t etcd;         /* those of the open ones that have no connection of their own */
    uint64_t events;       /* delivered since the start */
    uint64_t compacted;    /* watches that ended because their position left the history */
};
struct watch_stats watches_stats(const struct watches *w);

#endif
