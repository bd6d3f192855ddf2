/*
 * etcd stores one row for each revision of a key, in the order of the revisions, whereas a state has
 * its rows in the order of their keys. An export therefore lists what it will write, without the
 * values, and sorts the list. It then goes through the list twice, as bolt_write.h demands:
 *
 *   ROWS -> EVENTS -> LEASES -> MEASURE -> WRITE -> DONE
 *   '------ the list -------'
 *
 * The *base* is the last version whose events are not exported. Bucket `key` gets each key as it was
 * at the base, and then all later events. A key that has changed since is found as the former row of
 * its first such event.
 */
#include "lib/etcd_files/export.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/sha256.h"
#include "lib/etcd_files/export_auth.h"
#include "lib/etcd_files/export_sort.h"
#include "lib/etcd_files/release.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/watch/floor.h"
#include "lib/net/grpc/etcd_proto.h"

enum {
    SORT_BYTES = 8 << 20,
    STEP_ITEMS = 512,
    STEP_BYTES = 256 << 10,
    REVISION_BYTES = 17, /* without the mark of a delete */
    LEASE_ID = 1,        /* the fields of leasepb.Lease */
    LEASE_TTL = 2,
};

enum stage { STAGE_ROWS, STAGE_EVENTS, STAGE_LEASES, STAGE_MEASURE, STAGE_WRITE, STAGE_DONE };

enum source {
    FROM_ROW,    /* the key's present row */
    FROM_FORMER, /* the former row of the key's event at `found_at` */
    FROM_PUT,    /* the row of that event */
    FROM_DELETE,
    FROM_LEASE,
};

/* An item of the list. The items of keys sort before those of leases, and then by the first three
 * fields. */
struct item {
    uint64_t number; /* a version, or the id of a lease */
    uint16_t step;   /* as in struct event */
    uint64_t order;  /* for a lease: UINT64_MAX less its TTL in seconds, so the longest is first */
    enum source source;
    kv_version found_at;
    uint32_t bytes; /* of its mvccpb.KeyValue */
    struct slice key;
};
enum { AT_NUMBER = 1, AT_STEP = 9, AT_ORDER = 11, AT_SOURCE = 19, AT_FOUND = 20, AT_BYTES = 28 };
enum { AT_KEY = 32 };

struct export {
    struct kv_view *view;
    struct auth *auth;
    bool closed_status;
    kv_version version, base;
    kv_version compacted; /* 0: the history is complete */
    enum stage stage;
    struct export_sort *list;
    uint64_t listed;      /* the items of keys */
    uint64_t after_lease; /* the last lease that has been listed */

    struct bolt_writer *writer;
    bool in_leases;   /* bucket `key` is complete */
    uint64_t number;  /* of the last item of this bucket; 0: none */
    uint64_t sub;     /* etcd's position of that item within its revision */
    bool after_event; /* the history's cursor follows the last item that came from it */
    struct buf message, out;
    struct sha256 *sum;
    uint64_t left;
};

/* ---- the list ---- */

static int list_add(struct export *e, const struct item *item, struct err *err)
{
    uint8_t record[AT_KEY + LIMIT_KEY_BYTES];
    if (item->key.len > LIMIT_KEY_BYTES)
        return err_set(err, ERR_CORRUPT, "a key of the state has %zu bytes", item->key.len);
    record[0] = item->source == FROM_LEASE;
    be64enc(record + AT_NUMBER, item->number);
    be16enc(record + AT_STEP, item->step);
    be64enc(record + AT_ORDER, item->order);
    record[AT_SOURCE] = (uint8_t)item->source;
    be64enc(record + AT_FOUND, item->found_at);
    be32enc(record + AT_BYTES, item->bytes);
    if (item->key.len > 0)
        memcpy(record + AT_KEY, item->key.data, item->key.len);
    return export_sort_add(e->list, slice_of(record, AT_KEY + item->key.len), err);
}

static int list_next(struct export *e, struct item *item, struct err *err)
{
    struct slice record;
    int code = export_sort_next(e->list, &record, err);
    if (code)
        return code;
    if (record.len < AT_KEY)
        return err_set(err, ERR_IO, "the scratch file for sorting the keys is damaged");
    *item = (struct item){.number = be64dec(record.data + AT_NUMBER),
                          .order = be64dec(record.data + AT_ORDER),
                          .source = (enum source)record.data[AT_SOURCE],
                          .found_at = be64dec(record.data + AT_FOUND),
                          .bytes = be32dec(record.data + AT_BYTES),
                          .key = slice_of(record.data + AT_KEY, record.len - AT_KEY)};
    return 0;
}

static struct etcd_key_value key_value_of(struct row row, enum source source)
{
    if (source == FROM_DELETE)
        return (struct etcd_key_value){.key = row.key};
    row_complete(&row);
    return (struct etcd_key_value){.key = row.key,
                                   .create_revision = (int64_t)row.created,
                                   .mod_revision = (int64_t)row.version,
                                   .version = (int64_t)row.writes,
                                   .value = row.value,
                                   .lease = (int64_t)row.lease};
}

/* `item` has the fields that the row does not determine. */
static int list_key(struct export *e, const struct row *row, struct item item, struct err *err)
{
    const struct etcd_key_value kv = key_value_of(*row, item.source);
    item.number = row->version;
    item.order = e->listed++;
    item.bytes = (uint32_t)protobuf_size(&etcd_key_value_message, &kv);
    item.key = row->key;
    return list_add(e, &item, err);
}

static int list_lease(struct export *e, uint64_t id, uint64_t seconds, struct err *err)
{
    const struct item item = {.number = id, .order = UINT64_MAX - seconds, .source = FROM_LEASE};
    return list_add(e, &item, err);
}

/* Each of the next three functions returns ERR_NOT_FOUND once its stage is complete. */

/* A large lease that has ended still has keys for a while, and etcd would keep a key for ever whose
 * lease it lacks. So each key lists its lease with one second, which only counts in that case. */
static int list_row(struct export *e, struct err *err)
{
    const struct state_base *base = &e->view->base;
    struct row row;
    int code = base->next(base->self, &row, err);
    if (code == 0 && row.lease != 0)
        code = list_lease(e, row.lease, 1, err);
    if (code == 0 && row.version <= e->base)
        code = list_key(e, &row, (struct item){.source = FROM_ROW}, err);
    return code;
}

static int list_event(struct export *e, struct err *err)
{
    const struct history_base *history = e->view->base.history;
    struct event v;
    int code = history->next(history->self, &v, err);
    if (code == 0)
        code = history->values(history->self, EVENT_VALUE | EVENT_FORMER, &v, err);
    if (code)
        return code;
    struct item item = {.source = FROM_FORMER, .found_at = v.row.version};
    v.former.key = v.row.key;
    if (v.former.version > 0 && v.former.version <= e->base)
        code = list_key(e, &v.former, item, err);
    item.source = v.deleted ? FROM_DELETE : FROM_PUT;
    item.step = v.step;
    return code ? code : list_key(e, &v.row, item, err);
}

static void keep_lease(void *kept, const struct lease *lease)
{
    *(struct lease *)kept = *lease;
}

static int list_live_lease(struct export *e, struct err *err)
{
    struct lease lease = {};
    bool more;
    int code = 0;
    if (state_upgraded(state_header(e->view->state)))
        code = state_leases(e->view->state, e->after_lease, 1, keep_lease, &lease, &more, err);
    if (code || lease.id == 0)
        return code ? code : ERR_NOT_FOUND;
    e->after_lease = lease.id;
    return list_lease(e, lease.id, (lease.ttl_ms + 999) / 1000, err);
}

/* ---- the values ---- */

/* Most events are wanted in the order in which they are stored, which saves the search. */
static int event_find(struct export *e, const struct item *item, struct event *v, struct err *err)
{
    const struct history_base *history = e->view->base.history;
    int code = e->after_event ? history->next(history->self, v, err) : ERR_NOT_FOUND;
    e->after_event = item->source == FROM_PUT;
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    if (code == 0 && v->row.version == item->found_at && slice_compare(v->row.key, item->key) == 0)
        return 0;
    code = history->seek(history->self, item->found_at, item->key, err);
    return code ? code : history->next(history->self, v, err);
}

static int row_find(struct export *e, const struct item *item, struct row *row, struct err *err)
{
    const struct state_base *base = &e->view->base;
    bool former = item->source == FROM_FORMER;
    struct event v = {};
    if (item->source == FROM_ROW)
        return base->get(base->self, item->key, true, row, err);
    int code = event_find(e, item, &v, err);
    if (code == 0)
        code = base->history->values(base->history->self, former ? EVENT_FORMER : EVENT_VALUE, &v,
                                     err);
    *row = former ? v.former : v.row;
    return code;
}

static int message_encode(struct export *e, const struct item *item, struct err *err)
{
    struct row row = {.version = item->number};
    int code = item->source == FROM_DELETE ? 0 : row_find(e, item, &row, err);
    if (code != 0 && code != ERR_NOT_FOUND)
        return code;
    row.key = item->key;
    const struct etcd_key_value kv = key_value_of(row, item->source);
    buf_clear(&e->message);
    if (code != 0 || protobuf_encode(&etcd_key_value_message, &kv, &e->message) != 0 ||
        e->message.len != item->bytes || row.version != item->number)
        return err_set(err, ERR_CORRUPT,
                       "the state lacks a row of version %" PRIu64 " that it lists", item->number);
    return 0;
}

/* ---- a pass through the list ---- */

static struct slice revision_of(uint64_t version, uint64_t sub, bool deleted,
                                uint8_t out[REVISION_BYTES + 1])
{
    be64enc(out, version);
    out[8] = '_';
    be64enc(out + 9, sub);
    out[REVISION_BYTES] = 't';
    return slice_of(out, REVISION_BYTES + (size_t)deleted);
}

static int put_key(struct export *e, const struct item *item, struct err *err)
{
    uint8_t name[REVISION_BYTES + 1];
    bool writes = e->stage == STAGE_WRITE;
    int code = writes ? message_encode(e, item, err) : 0;
    if (code)
        return code;
    e->sub = item->number == e->number ? e->sub + 1 : 0;
    e->number = item->number;
    bolt_writer_put(e->writer, revision_of(e->number, e->sub, item->source == FROM_DELETE, name),
                    (struct slice){writes ? e->message.data : nullptr, item->bytes});
    return 0;
}

/* etcd continues after the revision of its last row, so an empty row stands for a later version. */
static void keys_end(struct export *e)
{
    uint8_t name[REVISION_BYTES + 1];
    if (e->in_leases)
        return;
    if (e->number < e->version && e->version > STATE_FIRST_VERSION)
        bolt_writer_put(e->writer, revision_of(e->version, 0, false, name), slice_str(""));
    bolt_writer_bucket(e->writer, "lease");
    e->in_leases = true;
    e->number = 0;
}

static void put_lease(struct export *e, const struct item *item)
{
    uint8_t name[8];
    keys_end(e);
    if (item->number == e->number)
        return;
    e->number = item->number;
    be64enc(name, item->number);
    buf_clear(&e->message);
    protobuf_put_number(LEASE_ID, item->number, &e->message);
    protobuf_put_number(LEASE_TTL, UINT64_MAX - item->order, &e->message);
    bolt_writer_put(e->writer, slice_of(name, sizeof(name)),
                    slice_of(e->message.data, e->message.len));
}

static int put_item(struct export *e, struct err *err)
{
    struct item item = {};
    int code = list_next(e, &item, err);
    if (code == 0 && item.source == FROM_LEASE)
        put_lease(e, &item);
    else if (code == 0)
        code = put_key(e, &item, err);
    return code;
}

static int pass_begin(struct export *e, struct err *err)
{
    bolt_writer_bucket(e->writer, "alarm");
    export_auth_write(e->auth, e->writer);
    bolt_writer_bucket(e->writer, "cluster");
    bolt_writer_bucket(e->writer, "key");
    e->in_leases = false;
    e->number = 0;
    return export_sort_rewind(e->list, err);
}

static void pass_end(struct export *e)
{
    uint8_t space[REVISION_BYTES + 1];
    const struct slice compacted = revision_of(e->compacted, 0, false, space);
    keys_end(e);
    bolt_writer_bucket(e->writer, "members");
    bolt_writer_bucket(e->writer, "members_removed");
    bolt_writer_bucket(e->writer, "meta");
    if (e->compacted > 0)
        bolt_writer_put(e->writer, slice_str("finishedCompactRev"), compacted);
    if (e->closed_status)
        bolt_writer_put(e->writer, slice_str(RELEASE_CLOSED_KEY), slice_str("1"));
    if (e->compacted > 0)
        bolt_writer_put(e->writer, slice_str("scheduledCompactRev"), compacted);
}

/* ---- the stages ---- */

static int stage_work(struct export *e, struct err *err)
{
    switch (e->stage) {
    case STAGE_ROWS: return list_row(e, err);
    case STAGE_EVENTS: return list_event(e, err);
    case STAGE_LEASES: return list_live_lease(e, err);
    case STAGE_MEASURE:
    case STAGE_WRITE:
    case STAGE_DONE: break;
    }
    return put_item(e, err);
}

static int stage_next(struct export *e, struct err *err)
{
    const struct history_base *history = e->view->base.history;
    e->stage++;
    switch (e->stage) {
    case STAGE_ROWS:
    case STAGE_LEASES: break;
    case STAGE_EVENTS: return history->seek(history->self, e->base + 1, slice_str(""), err);
    case STAGE_MEASURE: return pass_begin(e, err);
    case STAGE_WRITE:
        pass_end(e);
        kv_view_measure(e->view, false);
        e->left = bolt_writer_rewind(e->writer, &e->out) + SHA256_BYTES;
        return pass_begin(e, err);
    case STAGE_DONE:
        pass_end(e);
        if (!bolt_writer_finish(e->writer))
            return err_set(err, ERR_IO, "the scratch file for sorting the keys has changed");
        break;
    }
    return 0;
}

int export_step(struct export *e, struct slice *piece, struct err *err)
{
    uint8_t sum[SHA256_BYTES];
    int code = 0;
    ASSERT(e->stage != STAGE_DONE);
    buf_clear(&e->out);
    for (unsigned n = 0;
         code == 0 && n < STEP_ITEMS && e->out.len < STEP_BYTES && e->stage != STAGE_DONE; n++) {
        code = stage_work(e, err);
        if (code == ERR_NOT_FOUND)
            code = stage_next(e, err);
    }
    if (code)
        return code;
    sha256_add(e->sum, e->out.data, e->out.len);
    if (e->stage == STAGE_DONE) {
        sha256_finish(e->sum, sum);
        buf_append(&e->out, sum, sizeof(sum));
    }
    e->left -= e->out.len;
    *piece = slice_of(e->out.data, e->out.len);
    return 0;
}

uint64_t export_left(const struct export *e)
{
    return e->left;
}

/* ---- life cycle ---- */

static int refuse_partial(const struct state_header *h, struct err *err)
{
    if (h->mirror_role == MIRROR_COPYING || h->mirror_role == MIRROR_STANDBY)
        return err_set(err, ERR_CONFLICT,
                       "the state is a copy that may be incomplete: its conversion from etcd is "
                       "unfinished (see GOING BACK in raftkv-dropin(7)), or it belongs to the "
                       "standby of a mirror");
    if (h->shard_revision > 0 || h->detached > 0)
        return err_set(err, ERR_CONFLICT,
                       "the state is that of a shard, which has only a part of the keys; use "
                       "raftkv-ctl backup or raftkv-ctl dump");
    return 0;
}

/* etcd can be read and watched from its revision of compaction on, so that one's events are exported.
 * If they are gone, the next revision takes its place, so that no watch misses a delete. Format 2 has no history. */
static void bounds_choose(struct export *e, const struct state *state)
{
    const struct state_header *h = state_header(state);
    e->closed_status = h->closed_status;
    e->version = e->compacted = e->base = state_version(state);
    if (!state_upgraded(h))
        return;
    if (floor_first_watchable(h) < e->version)
        e->compacted = floor_first_watchable(h);
    e->base = e->compacted > h->floor ? e->compacted - 1 : h->floor;
    if (e->compacted <= STATE_FIRST_VERSION && h->compacted == 0)
        e->compacted = 0;
}

static int auth_load(struct export *e, struct err *err)
{
    struct buf changes;
    buf_init(&changes, SIZE_MAX / 8);
    int code = state_auth_changes(e->view->state, &changes, err);
    if (code == 0)
        auth_update(e->auth, slice_of(changes.data, changes.len));
    buf_release(&changes);
    return code;
}

int export_new(struct kv_view *view, const struct export_options *options, struct export **out,
               struct err *err)
{
    int code = refuse_partial(state_header(view->state), err);
    if (code)
        return code;
    struct export *e = mem_zalloc(sizeof(*e));
    e->view = view;
    e->auth = auth_new();
    e->list =
        export_sort_new(options->scratch, options->sort_bytes ? options->sort_bytes : SORT_BYTES);
    e->writer = bolt_writer_new();
    e->sum = sha256_new();
    e->left = UINT64_MAX;
    buf_init(&e->message, SIZE_MAX / 8);
    buf_init(&e->out, SIZE_MAX / 8);
    bounds_choose(e, view->state);
    kv_view_measure(view, true);
    code = auth_load(e, err);
    if (code == 0)
        code = view->base.seek(view->base.self, slice_str(""), false, true, err);
    if (code == 0)
        *out = e;
    else
        export_free(e);
    return code;
}

void export_free(struct export *e)
{
    if (!e)
        return;
    auth_free(e->auth);
    export_sort_free(e->list);
    bolt_writer_free(e->writer);
    sha256_free(e->sum);
    buf_release(&e->message);
    buf_release(&e->out);
    mem_free(e);
}

void export_losses(const struct export *e, void (*tell)(void *self, const char *text), void *self)
{
    export_auth_losses(e->auth, tell, self);
    if (state_header(e->view->state)->indexes > 0)
        tell(self, "etcd has no secondary indexes, so they are left out");
}
