/* Gets, scans and counts: what clients ask, and what they must be told. */
#include <string.h>

#include "lib/base/history_point.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/store/state/kv_store.h"

enum { PAGES_MAX = 12, PAGE_ITEMS = 1000 };

/* ---- the version that a read shows ---- */

static void draw_past(struct client *c, struct call *call, int key)
{
    uint64_t version = draw_version(&c->prng, key);
    if (version > 1 && one_in(&c->prng, theme_weight("get at a time") > 0 ? 2 : 4))
        set_number(call->request, "at", version - prng_below(&c->prng, 2));
    else if (one_in(&c->prng, 8))
        set_flag(call->request, "at_now", true);
    call->past = has(call->request, "at");
}

static json_t *refuse_past(struct sketch *d, uint64_t at, uint32_t keys)
{
    uint64_t oldest = d->commit->floor;
    EACH_KEY(k, keys & d->state->owned)
        oldest = truth_gained(d->commit, k) > oldest ? truth_gained(d->commit, k) : oldest;
    json_t *refusal = sketch_refuse(d, "compacted");
    uint64_t told = number_of(d->reply, "oldest");
    bool one_history = !truth_sharded() && d->commit->cluster->number == 0;
    set_number(refusal, "oldest",
               !one_history && told > at && told <= oldest + 1 ? told : d->commit->floor);
    return refusal;
}

json_t *model_past(struct sketch *d, uint64_t at, uint32_t keys)
{
    if (strcmp(string_of(d->reply, "error"), "compacted") != 0) {
        d->unfit |= at > d->commit->version;
        d->at = at;
        return nullptr;
    }
    json_t *refusal = refuse_past(d, at, keys);
    d->unfit |= at >= number_of(refusal, "oldest");
    return refusal;
}

/* A time is too old if it precedes the history, or may precede the key's arrival in this shard. The small simulator
 * checks at which time the history begins. */
static json_t *refuse_time(struct sketch *d, uint64_t wall_ms)
{
    const int key = __builtin_ctz(d->call->keys);
    const uint64_t begins_ms = d->state->facts->header.timeline_start_ms;
    bool moved = truth_sharded();
    for (const struct change *c = d->state->rows[key]; c && moved; c = c->former)
        moved =
            c->version <= truth_gained(d->commit, key) || c->timestamp + WALL_SHIFT_MS > wall_ms;
    json_t *refusal = refuse_past(d, 0, d->call->keys);
    d->needed |= d->call->keys;
    d->unfit |= begins_ms > 0 && begins_ms <= wall_ms && !moved;
    return refusal;
}

/* Clocks differ, so the version that stands for a time is known only within WALL_SHIFT_MS. */
static json_t *model_time(struct sketch *d)
{
    const char *error = string_of(d->reply, "error");
    const uint64_t at = number_of(d->reply, "index");
    uint64_t time = 0;
    history_point_parse(slice_str(string_of(d->request, "at_time")), &time);
    if (strcmp(error, "compacted") == 0)
        return refuse_time(d, history_point_ms(time));
    for (const struct change *c = truth_head(__builtin_ctz(d->call->keys)); c && world.losses == 0;
         c = c->former) {
        bool known = !d->call->stale && c->commit->known_at < d->call->sent_at;
        d->unfit |=
            c->timestamp > 0 &&
            (c->version <= at ? c->timestamp > history_point_ms(time) + WALL_SHIFT_MS
                              : known && c->timestamp + WALL_SHIFT_MS < history_point_ms(time));
    }
    reach("a read at a time is served");
    return model_past(d, at, d->call->keys);
}

static json_t *model_at(struct sketch *d)
{
    if (has(d->request, "at_time"))
        return model_time(d);
    return d->call->past ? model_past(d, number_of(d->request, "at"), d->call->keys) : nullptr;
}

/* Only gRPC says which version it has read when the key is absent. */
static bool draw_time(struct client *c, struct call *call, const char *field)
{
    char shown[HISTORY_POINT_TEXT_BYTES];
    int key = draw_key(&c->prng);
    const struct change *change = truth_head(key);
    while (change && change->former && !one_in(&c->prng, 4))
        change = change->former;
    if (!change || change->timestamp == 0)
        return false;
    set_string(call->request, field, key_name(key));
    set_string(call->request, "at_time",
               history_point_text(
                   HISTORY_POINT_TIME | (change->timestamp - prng_below(&c->prng, 2)), shown));
    call->keys = KEY(key);
    call->past = true;
    return true;
}

const struct change *sketch_read(struct sketch *d, int key)
{
    d->needed |= KEY(key);
    return present(d->at ? change_at(d->state->rows[key], d->at) : d->state->rows[key]);
}

bool sketch_merges(const struct sketch *d)
{
    return d->call->kind->merges && d->call->version == 0 && truth_sharded();
}

bool sketch_on_standby(const struct sketch *d)
{
    return d->call->stale && world.plan.layout == LAYOUT_MIRROR && !d->state->owned &&
           d->commit->cluster == d->call->node->cluster;
}

uint64_t sketch_index(const struct sketch *d)
{
    const struct commit *latest = cluster_at(d->call->node->cluster, d->call->ended_at);
    if (sketch_merges(d) && latest && number_of(d->reply, "index") <= latest->version)
        return number_of(d->reply, "index");
    return d->at ? d->at : d->commit->version;
}

/* ---- get ---- */

static bool draw_get(struct client *c, struct call *call)
{
    int key = c->last_write && one_in(&c->prng, 2) ? c->last_key : draw_key(&c->prng);
    /* Since an old write, its key may have moved, or a recovery may have lost it. */
    const struct call *old = c->old_writes[prng_below(&c->prng, OLD_WRITES)];
    if (old && one_in(&c->prng, 2))
        key = key_number(string_of(old->request, "key"));
    else
        old = nullptr;
    set_string(call->request, "key", key_name(key));
    call->keys = KEY(key);
    draw_past(c, call, key);
    draw_consistency(c, call);
    if (old) {
        call->own_write = old;
        set_number(call->request, "min_index", old->version);
    }
    if (call->past) {
        json_object_del(call->request, "min_index");
        call->own_write = nullptr;
    }
    return true;
}

static bool draw_timed_get(struct client *c, struct call *call)
{
    return draw_time(c, call, "key");
}

static json_t *model_get(struct sketch *d)
{
    int key = key_number(string_of(d->request, "key"));
    json_t *reply = model_at(d);
    if (reply)
        return reply;
    const struct change *row = sketch_read(d, key);
    if (d->http)
        return row ? item_of(row, true) : sketch_refuse(d, "not_found");
    reply = row ? item_of(row, true) : json_object();
    json_object_del(reply, "key");
    set_flag(reply, "found", row != nullptr);
    set_number(reply, "index", sketch_index(d));
    return reply;
}

static void follow_get(struct client *, const struct call *call)
{
    hear_version(key_number(string_of(call->request, "key")), number_of(call->reply, "version"));
}

/* ---- the other forms of a get over HTTP ---- */

static bool draw_raw(struct client *c, struct call *call)
{
    draw_get(c, call);
    uint64_t version = draw_version(&c->prng, __builtin_ctz(call->keys));
    if (version > 0 && one_in(&c->prng, 2))
        set_number(call->request, "unless_version", version);
    if (one_in(&c->prng, 2))
        set_flag(call->request, "raw", true);
    else
        set_string(call->request, "stream", "application/octet-stream");
    return true;
}

static json_t *raw_from_http(const struct stream *s, json_t *body)
{
    json_decref(body);
    return json_pack("{s:i,s:s%,s:I,s:I,s:I}", "status", s->status, "value",
                     s->body.len > 0 ? (const char *)s->body.data : "", s->body.len, "length",
                     (json_int_t)native_header(s, "content-length"), "version",
                     (json_int_t)native_header(s, "etag"), "lease",
                     (json_int_t)native_header(s, "raftkv-lease"));
}

static json_t *model_raw(struct sketch *d)
{
    json_t *item = model_get(d);
    if (has(item, "error"))
        return item;
    bool same = number_of(item, "version") == number_of(d->request, "unless_version");
    const char *value = string_of(item, "value");
    json_t *reply =
        json_pack("{s:i,s:s,s:I,s:I,s:I}", "status", same ? 304 : 200, "value",
                  same || d->call->kind->route[0] == 'H' ? "" : value, "length",
                  (json_int_t)strlen(value), "version", (json_int_t)number_of(item, "version"),
                  "lease", (json_int_t)number_of(item, "lease"));
    json_decref(item);
    return reply;
}

/* An error has no body, so it could not say up to which version the history is compacted. */
static bool draw_head(struct client *c, struct call *call)
{
    return draw_raw(c, call) && !call->past;
}

/* ---- scan ---- */

static bool draw_span(struct client *c, struct call *call)
{
    call->keys = draw_range(&c->prng, call->request);
    if (call->keys == 0)
        return false;
    if (world.plan.layout != LAYOUT_SHARDS || __builtin_popcount(call->keys) == 1)
        draw_past(c, call, key_among(&c->prng, call->keys));
    if (!call->past)
        draw_consistency(c, call);
    return true;
}

void draw_page(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    if (!one_in(p, 3))
        set_number(call->request, "limit", between(p, 1, 5));
    if (one_in(p, 3))
        set_flag(call->request, "reverse", true);
    if (one_in(p, 3))
        set_flag(call->request, "keys_only", true);
    if (call->protocol == API_BY_HTTP && one_in(p, 4))
        set_number(call->request, "max_bytes", ONE_OF(p, 1, 6, 60, 200));
}

static bool draw_scan(struct client *c, struct call *call)
{
    draw_page(c, call);
    if (call->protocol == API_BY_HTTP && !has(call->request, "keys_only") &&
        world.plan.layout != LAYOUT_SHARDS && one_in(&c->prng, 4)) {
        json_object_clear(
            call->request); /* the cursor of a digest cannot be followed without items */
        set_flag(call->request, "digest", true);
    } else if (!has(call->request, "reverse") && one_in(&c->prng, 3)) {
        set_string(call->request, "delimiter", "/");
    }
    if (!draw_span(c, call))
        return false;
    if (!call->past && !has(call->request, "at_now") && one_in(&c->prng, 4))
        set_flag(call->request, "no_snapshot", true);
    return true;
}

const struct call *first_page(const struct call *call)
{
    return call->previous ? first_page(call->previous) : call;
}

/* Returns the keys of the folder that has this one. */
static uint32_t folder_keys(int key)
{
    return (KEY(GROUP_KEYS) - 1) << (key / GROUP_KEYS * GROUP_KEYS);
}

/* Returns the keys of the range that come after the last item of the earlier pages. */
static uint32_t keys_left(const struct call *call, bool reverse)
{
    for (const struct call *page = call->previous; page; page = page->previous) {
        const json_t *items = json_object_get(page->reply, "items");
        const json_t *item = json_array_get(items, json_array_size(items) - 1);
        int last = key_number(text("%s%s", string_of(item, "key"), has(item, "folder") ? "7" : ""));
        if (last >= 0)
            return call->keys & (reverse ? KEY(last) - 1 : ~(KEY(last) | (KEY(last) - 1)));
    }
    return call->keys;
}

static json_t *model_digest(struct sketch *d, uint32_t keys)
{
    struct digest sum = {};
    json_int_t count = 0;
    EACH_KEY(k, keys) {
        const struct change *c = sketch_read(d, k);
        if (c)
            sum = digest_add(sum, kv_row_digest(&(struct row){
                                      slice_str(key_name(k)), slice_str(c->value), c->version,
                                      c->timestamp, c->created, c->writes, c->lease}));
        count += c != nullptr;
    }
    return json_pack("{s:s,s:I,s:I}", "digest", digest_shown(sum), "keys", count, "index",
                     (json_int_t)sketch_index(d));
}

static json_t *model_page(struct sketch *d, const json_t *scan, uint32_t keys, uint64_t limit)
{
    bool reverse = flag_of(scan, "reverse");
    bool folds = has(scan, "delimiter") && !strchr(string_of(scan, "prefix"), '/');
    uint32_t run = sketch_run(d, keys, reverse), rest = keys & ~run;
    json_t *reply = json_pack("{s:[],s:I}", "items", "index", (json_int_t)sketch_index(d));
    uint64_t count = 0, bytes = 0;
    for (int i = 0; i < KEYS; i++) {
        int key = reverse ? KEYS - 1 - i : i;
        const struct change *row = run & KEY(key) ? sketch_read(d, key) : nullptr;
        bytes +=
            row ? strlen(key_name(key)) + (has(scan, "keys_only") ? 0 : strlen(row->value)) : 0;
        if (has(scan, "max_bytes") && bytes > number_of(scan, "max_bytes") && count > 0 &&
            count < limit)
            limit = count;
        if (!row || count++ >= limit)
            continue;
        append_to(reply, "items",
                  folds ? json_pack("{s:s,s:b}", "key", text("%.2s", key_name(key)), "folder", true)
                        : item_of(row, !flag_of(scan, "keys_only")));
        d->needed |= folds ? run & folder_keys(key) : 0;
        run &= folds ? ~folder_keys(key) : ALL_KEYS;
        rest &= folds ? ~folder_keys(key) : ALL_KEYS;
    }
    /* A full page, or one at a border, may have a cursor although no key follows. */
    bool must = count > limit || rest != 0,
         may = count == limit || truth_sharded() ||
               (has(scan, "max_bytes") && bytes >= number_of(scan, "max_bytes"));
    if (must || (may && has(d->reply, "next")))
        set_string(reply, "next", has(d->reply, "next") ? string_of(d->reply, "next") : "a cursor");
    return without_defaults(reply);
}

/* Returns the keys that existed throughout this page and the empty ones before it. */
static uint32_t lasting_keys(const struct call *page)
{
    uint32_t always, ever;
    judge_presence(page, &always, &ever);
    return page->previous && !has(page->reply, "items") ? always & lasting_keys(page->previous)
                                                        : always;
}

static json_t *model_scan(struct sketch *d)
{
    const struct call *first = first_page(d->call), *previous = d->call->previous;
    const json_t *scan = first->request;
    bool reverse = flag_of(scan, "reverse");
    uint32_t keys = keys_left(d->call, reverse);
    uint64_t limit = has(scan, "limit") ? number_of(scan, "limit") : PAGE_ITEMS;
    uint64_t at = first->past                           ? number_of(scan, "at")
                  : truth_sharded() && d->call->version ? d->call->version
                                                        : first->version;
    if (d->call->past && truth_sharded() && has(d->reply, "error") && !first->past)
        at = previous->version;
    json_t *reply = d->call->past ? model_past(d, at, keys) : nullptr;
    if (reply)
        return reply;
    if (has(scan, "digest"))
        return model_digest(d, keys);
    /* A page of the past ends after a number of slices, however few keys they had. A folder ends a slice. */
    uint64_t items = json_array_size(json_object_get(d->reply, "items"));
    if ((d->call->past || has(scan, "at_now")) && has(d->reply, "next") && items < limit &&
        limit_is_small("page_slices") &&
        (limit_is_small("read_slice_rows") || limit_is_small("scan_steps_back") ||
         has(scan, "delimiter")))
        limit = items;
    reply = model_page(d, scan, keys, limit);
    /* An earlier page may have passed the rest of its shard, so this one may begin at a border. */
    for (int i = BORDER_KEYS;
         truth_sharded() && previous && i <= KEYS && !json_equal(reply, d->reply);
         i += BORDER_KEYS) {
        uint32_t beyond = i == KEYS ? 0 : reverse ? ALL_KEYS >> i : ALL_KEYS << i;
        if (keys & ~beyond & lasting_keys(previous))
            break;
        d->needed = 0;
        json_decref(reply);
        reply = model_page(d, scan, keys & beyond, limit);
    }
    return reply;
}

/* The cursor remembers everything but these. */
void follow_pages(struct client *c, const struct call *call)
{
    static const char *const repeated[] = {"limit", "consistency", "max_bytes", "lease",
                                           "delimiter"};
    const bool keeps_version =
        (call->kind == kind_named("scan") || call->kind == kind_named("lookup")) &&
        !has(call->request, "no_snapshot");
    for (int pages = 1; pages < PAGES_MAX && call_succeeded(call) && has(call->reply, "next");
         pages++) {
        struct call *next = call_new(c, call->kind);
        for (size_t i = 0; i < COUNT(repeated); i++)
            if (has(call->request, repeated[i]))
                json_object_set(next->request, repeated[i],
                                json_object_get(call->request, repeated[i]));
        if (has(call->request, "max_bytes"))
            next->protocol = API_BY_HTTP;
        set_string(next->request, "cursor", string_of(call->reply, "next"));
        next->node = call->kind->local ? call->node : next->node;
        next->keys = call->keys;
        next->stale = call->stale;
        next->past = keeps_version;
        next->previous = call;
        os_sleep(ONE_OF(&c->prng, 0, 0, 10000, 300000));
        call_attempt(c, next);
        call = next;
    }
}

/* ---- count ---- */

static bool draw_count(struct client *c, struct call *call)
{
    set_flag(call->request, "count", true);
    return draw_span(c, call);
}

static bool draw_timed_count(struct client *c, struct call *call)
{
    set_flag(call->request, "count", true);
    return draw_time(c, call, "prefix");
}

static json_t *model_count(struct sketch *d)
{
    json_t *reply = model_at(d);
    uint64_t count = 0, told = number_of(d->reply, "count");
    if (reply)
        return reply;
    EACH_KEY(k, d->call->keys & d->state->owned)
        count += sketch_read(d, k) != nullptr;
    if (d->call->keys & ~d->state->owned) { /* its parts are from different moments */
        uint32_t always, ever;
        judge_presence(d->call, &always, &ever);
        d->unfit |= !truth_sharded();
        if (told >= (uint64_t)__builtin_popcount(always & d->call->keys) &&
            told <= (uint64_t)__builtin_popcount(ever & d->call->keys))
            count = told;
    }
    return json_pack("{s:I,s:I}", "count", (json_int_t)count, "index", (json_int_t)sketch_index(d));
}

const struct kind read_kinds[] = {
    {"get", 10, BY_NATIVE, NATIVE("Get"), "GET /kv/{key}", draw_get, model_get,
     .follow = follow_get, .has_mode = true},
    {"raw get", 2, BY_HTTP, nullptr, "GET /kv/{key}", draw_raw, model_raw,
     .from_http = raw_from_http, .has_mode = true},
    {"head", 1, BY_HTTP, nullptr, "HEAD /kv/{key}", draw_head, model_raw,
     .from_http = raw_from_http, .has_mode = true},
    {"scan", 4, BY_NATIVE, NATIVE("Scan"), "GET /kv", draw_scan, model_scan, .follow = follow_pages,
     .has_mode = true},
    {"count", 2, BY_NATIVE, NATIVE("Scan"), "GET /kv", draw_count, model_count, .has_mode = true},
    {"get at a time", 1, 1 << API_BY_GRPC, NATIVE("Get"), "GET /kv/{key}", draw_timed_get,
     model_get, .has_mode = true},
    {"count at a time", 1, 1 << API_BY_GRPC, NATIVE("Scan"), "GET /kv", draw_timed_count,
     model_count, .has_mode = true},
    {.name = nullptr},
};
