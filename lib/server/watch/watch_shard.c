/*
 * Watches in a sharded store. The events of a key are divided among clusters by version: its owner has those after
 * the epoch of its row, and the former owner has those before. A cluster's history also has events that no client
 * has caused, such as the deletes of a purge, but only outside its own share of the versions.
 *
 * The map comes from the passes, so it is always that of the state from which the events are read.
 */
#include <inttypes.h>

#include "lib/base/check.h"
#include "lib/server/watch/watch_feed_internal.h"

static const kv_version present = UINT64_MAX;

/* Who has the events of a selection from one version on. */
struct holders {
    bool own;
    kv_version until;                /* this cluster has them up to here */
    const struct shard_row *foreign; /* the first row whose events it does not have */
    const struct shard_row *border;  /* the first row that differs in this from the one before it */
    kv_version oldest;               /* if not 0, nobody has all the events before this version */
    bool owned;                      /* this cluster owns all the keys now */
    kv_version epoch;                /* the highest of the rows */
};

/* The epoch 1 stands for the beginning of the store. */
static kv_version first_after(kv_version epoch)
{
    return epoch > 1 ? epoch + 1 : 0;
}

static const struct shard_cluster *former_of(const struct shard_map *map,
                                             const struct shard_row *row)
{
    bool withdrawn = map->detached && digest_equal(row->former, map->self);
    return withdrawn ? nullptr : shard_cluster_of(map, row->former);
}

/* Returns NULL if no cluster has the row's events from this version on. */
static const struct shard_cluster *holder_of(const struct shard_map *map,
                                             const struct shard_row *row, kv_version version)
{
    if (version >= first_after(row->epoch))
        return shard_cluster_of(map, row->owner);
    return version >= first_after(row->former_epoch) ? former_of(map, row) : nullptr;
}

static struct holders holders_of(const struct watcher *w, kv_version version)
{
    const struct shard_map *map = w->watches->shards;
    const struct shard_row *first = shard_row_of(map, w->feed->selection.low),
                           *last = shard_row_below(map, w->feed->selection.high);
    struct holders h = {.until = WATCH_ENDLESS, .owned = true};
    for (const struct shard_row *row = first; row <= last; row++) {
        const struct shard_cluster *holder = holder_of(map, row, version);
        bool own = holder && !map->detached && digest_equal(holder->id, map->self);
        kv_version oldest = first_after(former_of(map, row) ? row->former_epoch : row->epoch);
        if (!h.border && row > first && own != h.own)
            h.border = row;
        if (!own && !h.foreign)
            h.foreign = row;
        if (own && version < first_after(row->epoch) && row->epoch < h.until)
            h.until = row->epoch;
        if (!holder && oldest > h.oldest)
            h.oldest = oldest;
        h.own |= own;
        h.owned &= shard_owns_row(map, row);
        h.epoch = row->epoch > h.epoch ? row->epoch : h.epoch;
    }
    return h;
}

static struct api_owner owner_of(const struct shard_map *map, const struct shard_row *row,
                                 kv_version version)
{
    const struct shard_cluster *holder = holder_of(map, row, version);
    const struct key_range range = shard_row_range(map, row);
    return (struct api_owner){.start = range.low,
                              .end = range.high,
                              .cluster = holder->id,
                              .epoch = digest_equal(holder->id, row->owner) ? row->epoch
                                                                            : row->former_epoch,
                              .urls = slice_str(holder->urls)};
}

/* Ends a watch whose events another shard has. A watch that has begun ends with ERR_WRONG_SHARD
 * even if only some of its keys have moved. */
static void refer(struct watcher *w, const struct holders *h, kv_version version)
{
    const struct shard_map *map = w->watches->shards;
    ASSERT(h->foreign);
    bool spans = h->border && w->at.version == 0;
    const struct api_owner owner = owner_of(map, spans ? h->border : h->foreign, version);
    struct api_error e;
    bool unowned = map->detached && digest_equal(owner.cluster, map->self);
    if (unowned) {
        api_error_set(&e, ERR_WRONG_SHARD, OUTCOME_NONE, "%s", shard_refusal_texts[SHARD_DETACHED]);
    } else if (h->border) {
        api_error_set(&e, spans ? ERR_CROSS_SHARD : ERR_WRONG_SHARD, OUTCOME_NONE,
                      "the keys of the watch %s several shards; watch the range of each shard "
                      "separately",
                      spans ? "belong to" : "have been divided among");
    } else {
        api_error_set(&e, ERR_WRONG_SHARD, OUTCOME_NONE,
                      "another shard has the events of these keys; watch them at one of its nodes "
                      "(%.300s)",
                      (const char *)owner.urls.data);
    }
    e.owner = unowned ? nullptr : &owner;
    watcher_end(w, &e);
}

/* Ends a watcher of which this cluster lacks some events from `version` on. The clients of etcd's API cannot
 * visit a former owner, so they are referred to the present one, which reports a compaction. */
static void send_away(struct watcher *w, const struct holders *h, kv_version version)
{
    bool etcd = w->call->request.watch->etcd;
    if (etcd ? h->owned : h->oldest > 0) {
        watcher_end_compacted(w, version, etcd ? h->epoch + 1 : h->oldest,
                              "its keys have since moved between shards, and ");
    } else if (etcd) {
        const struct holders now = holders_of(w, present);
        refer(w, &now, present);
    } else {
        refer(w, h, version);
    }
}

/* A target that may have been given the keys would send the client to the source, which would send it back. */
static bool may_arrive(const struct watches *ws, const struct shard_row *row,
                       const struct watch_selection *s)
{
    const struct key_range incoming = shard_move_range(&ws->shards->move);
    const struct slice start = shard_key(&row->start);
    return ws->pass.expecting &&
           key_range_has(incoming, slice_compare(start, s->low) > 0 ? start : s->low);
}

bool watch_shard_is_here(const struct watcher *w)
{
    return !holders_of(w, w->call->request.watch->from).foreign;
}

enum watch_place watch_shard_admit(struct watcher *w)
{
    const struct api_watch *q = w->call->request.watch;
    kv_version version = q->begin == API_WATCH_VERSION ? q->from : present;
    const struct holders h = holders_of(w, version);
    w->until = h.until;
    if (!h.foreign)
        return WATCH_HERE;
    if (may_arrive(w->watches, h.foreign, &w->feed->selection))
        return WATCH_UNDECIDED;
    send_away(w, &h, version);
    return WATCH_ENDED;
}

/* The initial state is read only from keys that the cluster owns, because an import would change their past. */
static kv_version judge(const struct watcher *w, struct holders *h)
{
    *h = holders_of(w, w->at.version);
    if (!w->at.initial || h->owned)
        return w->at.version;
    *h = holders_of(w, present);
    return present;
}

/* A watcher keeps a limit that it has, because a later map may no longer say that this cluster has its events. */
void watch_shards_changed(struct watches *ws)
{
    struct watcher *w;
    struct holders h;
    TAILQ_FOREACH(w, &ws->all, all_link)
    {
        if (!ws->shards) /* any limit lies before the history of a cluster that is no longer a shard */
            w->until = WATCH_ENDLESS;
        if (!ws->shards || w->list == &ws->starting ||
            (w->until != WATCH_ENDLESS && !ws->shards->detached))
            continue;
        server_watch_refresh(w->call->request.watch);
        judge(w, &h);
        w->until = h.foreign ? w->at.version - 1 : h.until;
        if (w->until != WATCH_ENDLESS && w->feed->shared)
            watcher_fall_behind(w);
    }
}

bool watch_shard_leave(struct watcher *w)
{
    struct holders h;
    kv_version version = judge(w, &h);
    if (h.foreign)
        send_away(w, &h, version);
    else
        w->until = h.until;
    return h.foreign != nullptr;
}
