/*
 * Follows the changes of a key or a range. If the stream ends, breaks or falls silent, the watch
 * continues at another node from the same position, so no event is missed or repeated.
 *
 * A watch uses its client's connection. Other calls on that client are allowed, but each makes the
 * watch reconnect, so a busy program gives the watch a client of its own.
 *
 * In a sharded store, the watch follows its keys from owner to owner, over a connection of its own. It
 * uses no http URL of theirs if one of the client's endpoints has https. If the keys belong to several
 * shards, it fails with ERR_CROSS_SHARD, and client_watch_split can divide it.
 *
 * With CLIENT_ETCD, `from` cannot be CLIENT_NOW, one call may return several versions, and no event is
 * marked as expired.
 */
#ifndef RAFTKV_CLIENT_WATCH_H
#define RAFTKV_CLIENT_WATCH_H

#include "lib/client/client.h"
#include "lib/json/client_replies.h"

struct client_watch_options {
    struct slice key; /* one key; if its data is NULL, `range` applies */
    struct client_range range;
    /* The first version wanted, or CLIENT_NOW. With 0 the present state comes first. It is read by
     * a scan at one version, which, unlike a stream, can continue at another node. */
    uint64_t from;
    bool no_values, before;
    bool catches_up;     /* progress is reported as soon as the watch has reached the present */
    uint32_t silence_ms; /* a stream is abandoned after this long without a byte; 0: 15 s */
};

struct client_watch;

/* Contacts no node yet. The client and the slices of the options must outlive the watch. */
struct client_watch *client_watch_new(struct client *c, const struct client_watch_options *options);
void client_watch_free(struct client_watch *w);

/*
 * Waits for the events of the next version, a part of the present state, or a report of progress,
 * which has no events. Each new stream begins with such a report. After a success, the caller
 * releases `events`. `reply` describes the request that opened the stream, so pass the same one
 * each time.
 *
 * Fails if no node opens a stream within the client's timeout, if the client's `stop` returns true,
 * or with ERR_COMPACTED if the position has left the history. The position is kept, so the function
 * may be called again after any failure.
 */
int client_watch_next(struct client_watch *w, struct client_reply *reply,
                      struct reply_events *events, struct err *err);
/* The same, but it returns ERR_AGAIN if the stream has nothing to read at `until_us` (clock_now_us).
 * The stream then stays open. Opening a stream takes as long as the client's timeout allows. */
int client_watch_next_until(struct client_watch *w, uint64_t until_us, struct client_reply *reply,
                            struct reply_events *events, struct err *err);
/* Returns true and the next events if they have arrived on the open stream. It neither waits nor connects, and leaves
 * a failure for the functions above to find again. */
bool client_watch_poll(struct client_watch *w, struct client_reply *reply,
                       struct reply_events *events);

/*
 * A position has a meaning only in the store that it comes from. Its origin is the ids of the cluster that has
 * served it, of the cluster at the endpoints, and of a mirror's partner, separated by commas. A watch continues
 * only at one of these, at its partner, or at a shard to which one of these refers it. Elsewhere it fails with
 * ERR_WRONG_CLUSTER. The origin "" is unknown, and suits any cluster.
 */
struct client_origin {
    char ids[3 * HEX128_BYTES];
};
bool client_origin_parse(struct slice text, struct client_origin *out);
const struct client_origin *client_watch_origin(const struct client_watch *w);
/* Call it before the first event is requested. */
void client_watch_set_origin(struct client_watch *w, const struct client_origin *origin);

/* After ERR_CROSS_SHARD, returns a key within the range at which another shard begins. It is empty if the node has
 * named none. */
struct slice client_watch_border(const struct client_watch *w);
/* Leaves the keys below `border` to a watch of a range that has no open stream, and returns a watch of the others
 * from version `from` on. That has its own connections, so another thread may use it. The border must have at most
 * SHARD_BORDER_BYTES. Returns NULL on failure. */
struct client_watch *client_watch_split(struct client_watch *w, struct slice border, uint64_t from,
                                        struct err *err);

#endif
