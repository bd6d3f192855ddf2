/*
 * etcd's Watch service:
 *
 *   watch.c         the requests of a stream, and the beginning and end of its watches
 *   watch_events.c  the responses with events, and the memory that they take
 *
 * Each watch is a call to the server (lib/api/watch.h). A stream handles one request at a time and is
 * held meanwhile, so the replies are in the order of the requests. A stream stays in memory until its
 * exchange and all of its watches have ended.
 */
#ifndef RAFTKV_API_ETCD_WATCH_INTERNAL_H
#define RAFTKV_API_ETCD_WATCH_INTERNAL_H

#include <bsd/sys/queue.h>

#include "lib/api_etcd/exchange_internal.h"
#include "lib/net/grpc/etcd_proto.h"
#include "lib/server/watch/watch.h"

enum {
    ETCD_REVISION_BYTES_MAX = 256 << 20, /* the events of one revision for one watch */
    ETCD_WATCH_TAIL_BYTES = 1024,        /* the fields of a response besides its events */
    ETCD_WATCH_RESPONSE_BYTES = ETCD_REVISION_BYTES_MAX + ETCD_WATCH_TAIL_BYTES,
    ETCD_WATCH_ID_NONE = -1,
    ETCD_WATCH_HEADERS = 256, /* the encoded headers that are kept */
};

/* The most bytes of events in a fragment, unless it has only one. */
extern const uint32_t etcd_fragment_bytes;

TAILQ_HEAD(etcd_watch_list, etcd_watcher);

struct etcd_watcher {
    struct api_call call; /* must be the first field */
    struct api_watch watch;
    struct etcd_stream *stream;
    int64_t id;
    uint64_t filters;
    bool fragments, notifies;
    bool numbered;    /* the stream has chosen its id */
    bool created;     /* the reply to its request has been sent */
    kv_version began; /* the node's revision then; only revisions up to it share a response */
    kv_version told;  /* the client knows that it has all events up to this revision */
    bool busy;        /* it has sent events since the last periodic notification was due */

    /* These belong to watch_events.c. */
    kv_version revision;  /* that of the latest event that it has taken */
    struct buf events;    /* those of `revision`, in key order, until all of them are known */
    struct buf steps;     /* a struct step_run for each run of them that has ended */
    uint16_t step;        /* of the run that has not ended */
    uint32_t step_begins; /* its offset in `events` */
    bool overflowed;      /* `revision` is too large for this watch */
    struct etcd_watch_list *paused; /* the list in which it waits, or NULL */
    TAILQ_ENTRY(etcd_watcher) link;
};

enum etcd_stream_task {
    ETCD_STREAM_IDLE,
    ETCD_STREAM_CREATING,
    ETCD_STREAM_CONFIRMING, /* a progress request waits for its revision */
    ETCD_STREAM_REACHING,   /* it waits for all watches to reach `goal`, and none may pass it */
};

struct etcd_stream {
    struct etcd_exchange *x; /* NULL once it has ended */
    struct etcd_watches *all;
    LIST_ENTRY(etcd_stream) link;
    struct etcd_watcher **watchers; /* sorted by id; not valid once the stream has ended */
    struct etcd_watcher **slots;    /* the allocation within which `watchers` lies */
    size_t count, space;
    int64_t next_id;
    bool held;
    bool half_closed; /* no more requests follow */
    bool has_lost;    /* a watch has been cancelled or refused */
    bool revoked;     /* a watch has been cancelled because its user has lost the right */
    bool closing;     /* etcd_stream_close is running */

    enum etcd_stream_task task;
    struct etcd_watcher *confirmer; /* the watch through which the revision was requested */
    kv_version goal;
    size_t reached; /* so many of the first watchers have reached it */

    struct etcd_watch_list paused; /* until the client has read, or `goal` is reached */
    size_t queued;                 /* the bytes that the client has yet to read */
    uint64_t queued_us;            /* since when there are any */
};

/* An encoded ResponseHeader, which all watches share during one iteration of the loop. */
struct etcd_watch_header {
    kv_version revision;
    uint64_t iteration_us;
    struct buf bytes;
};

/* What the streams of a port share. */
struct etcd_watches {
    struct etcd_api *api;
    LIST_HEAD(, etcd_stream) streams;
    /* The output of the watch that is being served. At most one of the two buffers has any. */
    struct buf batch;          /* the events of whole revisions, for one response */
    struct buf series;         /* whole responses, for etcd_send_series */
    kv_version batch_revision; /* the last one in either */
    struct etcd_watch_header headers[ETCD_WATCH_HEADERS]; /* by revision */

    size_t bytes;                   /* all `events` and `queued` */
    struct etcd_watch_list waiting; /* for memory */
    /* Only one revision at a time may exceed the budget: first in a watch, and then in its queue. */
    struct etcd_watcher *borrower;
    struct etcd_stream *debtor;
    struct loop_timer *timer;
    bool timer_set;
    struct loop_timer *progress_timer; /* NULL unless the port has an interval of its own */
};

/* ---- watch.c ---- */
/* Ends the watches of a stream whose exchange has ended. The server must not be calling. */
void etcd_stream_close(struct etcd_stream *s);

/* ---- watch_events.c ---- */
api_watch_encoder etcd_event_encode;
/* Sends a response that has no events. */
void etcd_stream_tell(struct etcd_stream *s, kv_version revision, struct etcd_watch_response r);
void etcd_stream_count_queue(struct etcd_stream *s); /* after it has drained, or has ended */
void etcd_stream_resume(struct etcd_stream *s);
void etcd_events_init(struct etcd_watcher *w);
bool etcd_events_take(struct api_call *call, const struct api_watch_event *event);
void etcd_events_flush(struct etcd_watcher *w); /* sends the revisions that are complete */
void etcd_events_release(struct etcd_watcher *w);
void etcd_watches_init_output(struct etcd_watches *all);
void etcd_watches_release_output(struct etcd_watches *all);
void etcd_watches_evict(void *watches); /* the timer's callback */

#endif
