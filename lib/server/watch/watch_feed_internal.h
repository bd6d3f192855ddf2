/*
 * The private state of the watches:
 *
 *   watch.c             their beginning and end
 *   watch_schedule.c    the scheduling of passes
 *   watch_admit.c       the checks of their arguments and of their number
 *   watch_read_index.c  the read index that they share
 *   watch_feed.c        the delivery of events, and the memory that undelivered ones take
 *   watch_pass.c        the reads on the state machine thread
 *   watch_scan.c        the one among them that serves the watchers which are behind
 *   watch_shard.c       the versions of which a shard has the events
 *   watch_index.c       the tree that finds the feeds of a key
 *
 * A watcher is a position, and takes its events from a feed. Watchers that are up to date share one
 * feed for each range and form. A watcher that is behind has a private feed, which is filled with one
 * slice of the history at a time. Queued events can always be dropped, because they can be read again.
 *
 *                        it has reached the live position
 *     starting -> private -------------------------------> shared
 *                    ^------------------------------------------'
 *                        it holds too much, or the live position has left the history
 *
 * All reading is done by one pass at a time. A pass reads on from the live position for all shared
 * feeds, and then a slice for some private ones, in one scan if it can. While a pass runs, the loop
 * leaves the tree and the passes' fields of the feeds alone, so no lock is needed.
 */
#ifndef RAFTKV_SERVER_WATCH_FEED_INTERNAL_H
#define RAFTKV_SERVER_WATCH_FEED_INTERNAL_H

#include "lib/base/prng.h"
#include "lib/kv/watch/bridge.h"
#include "lib/kv/watch/join.h"
#include "lib/server/server_internal.h"
#include "lib/server/watch/watch.h"

enum {
    WATCH_PASS_SLICES = 1024,
    /* The bytes that are divided among the slices, and again among the front ends' buffers. */
    WATCH_SHARES_BYTES = 8 << 20,
    WATCH_SHARE_MIN_BYTES = 3 << 10,
    WATCH_HELD_BYTES = 32 << 20,    /* all queued events, apart from the largest */
    WATCH_PRIVATE_BYTES = 16 << 20, /* beyond this in private feeds, they read no large event */
};

#define WATCH_ENDLESS UINT64_MAX

/* An encoded event, which several feeds may have queued. */
struct watch_note {
    struct api_watch_event event;
    struct slice key;
    uint8_t *text; /* the key and the encoded event */
    size_t bytes;
    uint32_t links;
    bool counted; /* in held_bytes */
};

struct watch_link {
    struct watch_link *next;
    struct watch_note *note;
    uint64_t since_us;
    uint64_t offset;  /* the feed's `appended` after this link */
    uint32_t readers; /* the watchers that have yet to pass it */
};

/* Everything before `version` has been read, and its events up to `key` unless that is empty. With
 * `initial`, the state before `version` has been read up to `key`. */
struct watch_cursor {
    kv_version version;
    bool initial;
    struct buf key;
};

struct watch_selection {
    struct slice low, high; /* `high` is exclusive; empty: unbounded */
    api_watch_encoder *encoder;
    unsigned parts;
};

TAILQ_HEAD(watchers, watcher);

struct watch_feed {
    struct watch_selection selection;

    /* The tree of shared feeds, or of the private ones in a scan. */
    struct watch_feed *left, *right;
    struct slice reach; /* the highest `high` in this subtree */
    uint64_t priority;

    /* These belong to the pass while it is under way. */
    struct watch_link *fresh, *fresh_last;
    LIST_ENTRY(watch_feed) touched_link;
    bool touched;
    kv_version touched_version; /* that of its latest event */
    struct watch_cursor end;    /* private: where its slice begins, and afterwards where it ends */
    bool needs_space;           /* private: the slice has stopped before a large event */
    struct bridge *bridge;      /* private: while its position is being moved past the floor */
    bool etcd, ignores_puts;    /* private: as in its watch */
    kv_version until;           /* private: that of its watcher */
    bool was_read, scanning;    /* private: its slice has begun; the scan still adds to it */
    bool scans_alone;           /* private: a scan with others has met damage */
    size_t slice_bytes;         /* private: so far */
    kv_version seen;            /* private: the state's version at its last slice, or 0 */
    int code;

    /* These belong to the loop. */
    bool shared;
    bool reading, has_end; /* private: a pass has it; its watcher has yet to advance to `end` */
    uint32_t members;
    struct watcher *owner; /* private */
    struct watchers idle;  /* shared: the members that have taken all events */
    struct watch_link *last;
    uint64_t appended;
    SLIST_ENTRY(watch_feed) unused_link;

    uint8_t bounds[];
};

struct watcher {
    struct watches *watches;
    struct api_call *call;
    struct watch_feed *feed;
    struct watch_link *head; /* the next event to offer; NULL: none is queued */
    struct watch_cursor at;  /* the version is 0 while it is starting */
    TAILQ_ENTRY(watcher) all_link, kind_link, idle_link, confirm_link, link;
    struct watchers *list; /* the list that `link` is in, or NULL */
    uint64_t round;        /* the first read index after its arrival, or its request for one */
    kv_version began;      /* the node's version when it was accepted */
    uint64_t began_us;
    /* The last version whose events this shard has, or WATCH_ENDLESS. With a limit, the feed stays private. */
    kv_version until;
    uint64_t deadline_us, progress_us, delivered_us, check_us;
    enum api_watch_flush why;          /* for the next flush */
    server_watch_confirmed *confirmed; /* NULL unless it is in the list `confirming` */
    bool local; /* it may begin after the present pass, without a read index */
    bool paused;
    bool refused; /* the front end may have taken a part of the next event */
};

struct watch_pass {
    struct replica_request handle; /* must be the first field; the replica never sees it */
    struct machine_read work;
    struct member *member;
    uint64_t round; /* the read index that it follows */
    bool local;     /* some starting watcher is `local` */
    struct watch_feed *tree;
    struct event_position live;
    struct watch_feed *slices[WATCH_PASS_SLICES];
    uint32_t slice_count;
    size_t slice_bytes, most_bytes; /* for one slice, and for a scan that is late */
    uint64_t scans;
    bool has_space;          /* for large events in slices */
    uint64_t shard_revision; /* that of the map which the loop has */

    /* The results. */
    LIST_HEAD(, watch_feed) touched; /* shared feeds with new events, or an unfinished version */
    kv_version cut; /* where the time of a scan ran out although it had found little, or 0 */
    int live_code;
    struct err err;
    kv_version version, floor, begun;
    /* The result of floor_first_watchable, and the version of the last TXN_COMPACT. */
    kv_version compacted, compacted_by_request;
    bool is_empty; /* see join_is_possible */
    /* A copy of the map if it has changed. No slice is read then, because the limits may be out of date. */
    struct shard_map *shards;
    bool expecting; /* the cluster is the target of a move, and may have been given the range */
};

enum watch_read_index { WATCH_READ_INDEX_IDLE, WATCH_READ_INDEX_ASKED, WATCH_READ_INDEX_READY };

struct watches {
    struct server *server;
    struct loop_timer *sweep, *gathered;
    struct loop_wake *wake;
    struct prng prng;
    bool stopped;

    struct watchers all;
    struct watchers native, etcd; /* all of each API, in the order in which sweeps visit them */
    struct watchers starting;     /* waiting for a read index, in the order of arrival */
    struct watchers ready;        /* due for a delivery */
    struct watchers behind;       /* due for a slice, or to join a shared feed */
    struct watchers gathering;    /* the same, once a long scan continues */
    struct watchers large;        /* the same, once there is space for a large event */
    struct watchers confirming;   /* see server_watch_confirm */
    uint64_t open, etcd_open, sharing, events, compacted;

    struct watch_pass pass;
    bool passing;
    bool local_due; /* a watch has arrived, or a sweep has passed, since the last pass was posted */
    bool advanced;  /* the state has changed since the last pass was posted */
    kv_version version;         /* the state's version in the last pass */
    struct event_position live; /* the shared feeds have all events before it */
    struct shard_map *shards;   /* as of the last pass; NULL unless the store is sharded */
    bool is_empty;              /* as of the last pass */
    struct watch_feed *tree;
    SLIST_HEAD(, watch_feed) unused; /* shared feeds without members, which are still in the tree */

    kv_version cut; /* the last one of any pass */
    /* When the pass of `cut` ended, and when the last watcher began that far back. */
    uint64_t cut_us, began_us;

    size_t held_bytes, private_bytes;
    const struct watch_note *largest;

    /* Read indexes are numbered in rounds. */
    struct replica_request request;
    enum watch_read_index read_index_state;
    bool read_index_wanted;
    /* The last round that was requested, obtained, and read after. */
    uint64_t asked, indexed, served;
    uint64_t served_us;
    uint64_t doubt_us; /* when a confirmation became due; 0: none is */
    raft_index stored; /* the durable index when the commit index was last asked for */
    unsigned commit_requests;
};

/* ---- watch.c ---- */
void watcher_end(struct watcher *w, const struct api_error *e); /* `e` may be NULL; frees `w` */
void watcher_fail(struct watcher *w, int code, const char *why);
void watcher_end_trimmed(struct watcher *w); /* its position has left the history */
void watches_end_if_unfit(struct watches *ws);
void watcher_begin(struct watcher *w,
                   uint64_t now_us); /* after a pass that follows its read index */
/* `cause` is empty, or the beginning of a clause. */
void watcher_end_compacted(struct watcher *w, kv_version needed, kv_version oldest,
                           const char *cause);

/* ---- watch_shard.c; these need a map ---- */
enum watch_place { WATCH_HERE, WATCH_UNDECIDED, WATCH_ENDED };
bool watch_shard_is_here(const struct watcher *w); /* this cluster has its events from `from` on */
/* Sets the limit of a watcher that is about to begin, or ends it, or leaves it to a later pass. */
enum watch_place watch_shard_admit(struct watcher *w);
void watch_shards_changed(struct watches *ws); /* before the events of that pass are published */
/* For a watcher that has passed its limit. Returns whether it has ended the watcher. */
bool watch_shard_leave(struct watcher *w);

/* ---- watch_admit.c ---- */
enum { WATCH_BOUND_BYTES = SPAN_BOUND_BYTES + 1 };
/* Checks a request, and returns its selection, which may point into `space`. */
int watch_admit(const struct watches *ws, const struct api_watch *q,
                uint8_t space[WATCH_BOUND_BYTES], struct watch_selection *selection,
                struct err *err);

/* ---- watch_read_index.c ---- */
void watch_read_index_iterate(struct watches *ws, struct replica *replica, uint64_t now_us);
void watch_read_index_tick(struct watches *ws,
                           uint64_t now_us); /* regularly, while a watch is open */
/* Returns whether the node has gone too long without a confirmation that it is up to date. */
bool watch_read_index_overdue(const struct watches *ws, uint64_t now_us);
void watch_read_index_passed(struct watches *ws, uint64_t now_us); /* after each pass */
void watch_read_index_forget(struct watcher *w); /* withdraws its request for a confirmation */

/* ---- watch_feed.c ---- */
void watch_cursor_set(struct watch_cursor *c, kv_version version, struct slice key);
void watcher_move(struct watcher *w, struct watchers *list); /* NULL: to no list */
void watcher_attach(struct watcher *w, const struct watch_selection *selection); /* privately */
/* Updates the position that the front end sees, and takes the watcher from its feed. */
void watcher_detach(struct watcher *w);
void watcher_wake(struct watcher *w); /* schedules a delivery, unless something else will */
void watcher_deliver(struct watcher *w, uint64_t now_us); /* may end the watcher */
/* Moves a watcher with an empty private feed to a shared one, if it has reached the live position.
 * No pass may be under way. */
bool watcher_share(struct watcher *w);
/* Drops the queued events, and makes the feed private. */
void watcher_fall_behind(struct watcher *w);
bool watcher_holds_too_much(const struct watcher *w, uint64_t now_us);
/* Queues the events that a pass has read, and wakes the watchers. If `keep` is false, or there are no
 * watchers, it discards them. */
void watch_feed_publish(struct watches *ws, struct watch_feed *f, bool keep, uint64_t now_us);
void watch_feed_free(struct watch_feed *f);
void watch_feeds_prune(struct watches *ws);                 /* no pass may be under way */
void watch_feeds_shed(struct watches *ws, uint64_t now_us); /* enforces WATCH_HELD_BYTES */

/* ---- watch_pass.c ---- */
void watch_pass_evaluate(struct replica_request *handle, struct state *state);

/* ---- watch_index.c ---- */
bool watch_selects(const struct watch_selection *s, struct slice key);
bool watch_selects_one_key(const struct watch_selection *s);
struct watch_feed *watch_index_find(struct watch_feed *tree, const struct watch_selection *s);
/* These return the new root. A feed that is inserted must have a random priority. */
struct watch_feed *watch_index_insert(struct watch_feed *tree, struct watch_feed *f);
struct watch_feed *watch_index_remove(struct watch_feed *tree, const struct watch_feed *f);
/* Calls `each` for the feeds that select the key. */
void watch_index_visit(struct watch_feed *tree, struct slice key,
                       void (*each)(void *, struct watch_feed *), void *argument);

#endif
