/* Secondary indexes: creating, dropping and listing them, and lookups. */
#include <stdlib.h>
#include <string.h>

#include "lib/check/nodes/client/client_internal.h"

enum { PAGE_ITEMS = 1000 };

/* A name always has the same path and type, so a bound suits whichever index has that name; see draw_value. */
static const struct field {
    const char *name, *path;
    bool number;
} fields[] = {{"by-n", "/n", true}, {"by-tag", "/t", false}, {"whole", "", true}};

static const struct field *draw_field(struct prng *p)
{
    return &fields[ONE_OF(p, 0, 0, 1, 1, 2)];
}

static const json_t *definition_in(const struct snapshot *s, const char *name)
{
    return json_object_get(s->facts->definitions, name);
}

/* Returns the newest index of that name, which may be being dropped, or NULL. */
static json_t *listed_in(const struct snapshot *s, const char *name)
{
    json_t *found = nullptr;
    for (size_t i = 0; i < json_array_size(s->facts->indexes); i++)
        if (strcmp(string_of(json_array_get(s->facts->indexes, i), "name"), name) == 0)
            found = json_array_get(s->facts->indexes, i);
    return found;
}

static bool is_ready(const json_t *index)
{
    return strcmp(string_of(index, "state"), "INDEX_READY") == 0;
}

/* ---- creating and dropping ---- */

static json_t *creation_of(const struct field *f, const char *prefix)
{
    return json_pack("{s:s,s:s,s:s,s:s*}", "name", f->name, "prefix", prefix, "path", f->path,
                     "type", f->number ? "INDEX_NUMBER" : nullptr);
}

static bool draw_create(struct client *c, struct call *call)
{
    const struct field *f = draw_field(&c->prng);
    int key = draw_key(&c->prng);
    call->request = creation_of(f, one_in(&c->prng, 3) ? text("%.2s", key_name(key)) : "");
    call->keys = KEY(0);
    call->writes = true;
    return true;
}

static bool draw_drop(struct client *c, struct call *call)
{
    set_string(call->request, "name", draw_field(&c->prng)->name);
    call->keys = KEY(0);
    call->writes = true;
    return true;
}

static void create_for_http(json_t *request)
{
    json_object_set_new(request, "body",
                        json_pack("{s:s,s:s,s:s}", "prefix", string_of(request, "prefix"), "path",
                                  string_of(request, "path"), "type",
                                  has(request, "type") ? "number" : "string"));
    json_object_del(request, "prefix");
    json_object_del(request, "path");
    json_object_del(request, "type");
}

static json_t *created_from_http(const struct stream *s, json_t *body)
{
    if ((s->status == 201) != has(body, "created"))
        set_number(body, "status", (uint64_t)s->status);
    return body;
}

/* The shard with the lowest keys makes the changes. */
static json_t *model_change(struct sketch *d)
{
    const char *name = string_of(d->request, "name");
    const json_t *known = definition_in(d->state, name);
    bool creates = has(d->request, "path");
    uint64_t id = known ? number_of(known, "id") : d->commit->serial;
    json_t *wanted = without_defaults(
        json_pack("{s:s,s:s,s:s,s:s,s:I}", "name", name, "prefix", string_of(d->request, "prefix"),
                  "path", string_of(d->request, "path"), "type", string_of(d->request, "type"),
                  "id", (json_int_t)id));
    bool refused = creates ? known && !json_equal(known, wanted) : !known;
    json_t *due = json_copy(d->state->facts->definitions);
    if (creates)
        json_object_set(due, name, wanted);
    else
        json_object_del(due, name);
    d->unfit |= !json_equal(due, d->commit->after->facts->definitions);
    json_decref(due);
    json_decref(wanted);
    d->needed |= KEY(0);
    if (refused)
        return sketch_refuse(d, creates ? "index_exists" : "not_found");
    d->changes_indexes = !creates || !known;
    json_t *reply = json_pack("{s:I}", "version", (json_int_t)d->commit->version);
    set_flag(reply, d->http ? "created" : "changed", d->changes_indexes && (creates || !d->http));
    set_number(reply, "id", d->http ? 0 : id);
    return reply;
}

/* A change is acknowledged only when every shard has it. */
static void follow_change(struct client *, const struct call *call)
{
    bool changed = has(call->reply, "created") || has(call->reply, "changed") ||
                   (call_succeeded(call) && !has(call->request, "path"));
    EACH_CLUSTER(shard) {
        const struct commit *x = cluster_latest(shard);
        if (changed && world.losses == 0 && !shard->stopped && x && x->after->owned &&
            x->after->facts->map && truth_gained(x, __builtin_ctz(x->after->owned)) <= 1 &&
            x->after->facts->header.catalog_version < call->version)
            violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "%s; but cluster %c lacks that change",
                     call_shown(call), shard->name);
    }
}

/* ---- the list ---- */

static bool draw_list(struct client *c, struct call *call)
{
    if (one_in(&c->prng, 2))
        set_string(call->request, "name", draw_field(&c->prng)->name);
    draw_consistency(c, call);
    return true;
}

static json_t *list_from_http(const struct stream *s, json_t *body)
{
    if (has(body, "name"))
        body = json_pack("{s:[o],s:I}", "indexes", body, "index",
                         (json_int_t)strtoull(string_of(s->headers, "raftkv-index"), nullptr, 10));
    EACH_IN(index, body, "indexes") {
        const char *state = string_of(index, "state"), *type = string_of(index, "type");
        set_number(index, "id", strtoull(string_of(index, "id"), nullptr, 10));
        set_string(index, "state",
                   strcmp(state, "ready") == 0      ? "INDEX_READY"
                   : strcmp(state, "dropping") == 0 ? "INDEX_DROPPING"
                   : strcmp(state, "building") == 0 ? ""
                                                    : "invalid");
        set_string(index, "type",
                   strcmp(type, "number") == 0   ? "INDEX_NUMBER"
                   : strcmp(type, "string") == 0 ? ""
                                                 : "invalid");
    }
    return body;
}

struct progress {
    const json_t *index;
    uint32_t ready, unready; /* the keys whose owners were in that state at some moment */
};

static bool note_progress(struct commit *x, void *progress)
{
    struct progress *p = progress;
    const json_t *index = listed_in(x->after, string_of(p->index, "name"));
    bool ready = is_ready(index) && number_of(index, "id") == number_of(p->index, "id");
    *(ready ? &p->ready : &p->unready) |= x->after->owned;
    return false;
}

/* An index is ready when all shards have built it, and `done` is the sum over moments that the reply does not name. */
static void add_progress(const struct sketch *d, json_t *index, const json_t *told)
{
    struct progress p = {.index = index};
    judge_each_moment(d->call, note_progress, &p);
    if (is_ready(index) && (p.ready != ALL_KEYS || (p.unready && !has(told, "state"))))
        json_object_del(index, "state");
    if (number_of(told, "done") > number_of(index, "done"))
        set_number(index, "done", number_of(told, "done"));
}

static json_t *model_list(struct sketch *d)
{
    const json_t *all = d->state->facts->indexes;
    json_t *named = listed_in(d->state, string_of(d->request, "name"));
    d->needed |= sketch_on_standby(d) ? 0 : KEY(0);
    if (has(d->request, "name") && !named)
        return sketch_refuse(d, "not_found");
    json_t *reply = json_pack("{s:I}", "index", (json_int_t)sketch_index(d));
    for (size_t i = 0; i < (named ? 1 : json_array_size(all)); i++) {
        json_t *index = json_copy(named ? named : json_array_get(all, i));
        if (sketch_merges(d))
            add_progress(d, index, json_array_get(json_object_get(d->reply, "indexes"), i));
        append_to(reply, "indexes", index);
    }
    return reply;
}

/* ---- lookups ---- */

static const char *draw_bound(struct prng *p, const struct field *f)
{
    static const char *const forms[] = {"", "", ".0", ".5", "e0", "e3"};
    unsigned n = (unsigned)prng_below(p, 5);
    return f->number ? text("%u%s", n, forms[prng_below(p, COUNT(forms))]) : text("%c", 'a' + n);
}

static bool draw_lookup(struct client *c, struct call *call)
{
    struct prng *p = &c->prng;
    const struct field *f = draw_field(p);
    /* The first move turns a lookup into a walk, which is hardest for one that has begun. */
    if (world.plan.layout == LAYOUT_SHARDS && !truth_sharded() && one_in(p, 2))
        truth_await_step(os_now() + OS_S);
    set_string(call->request, "index", f->name);
    if (one_in(p, 4))
        set_string(call->request, "eq", draw_bound(p, f));
    for (int upper = 0; upper < 2 && !has(call->request, "eq"); upper++) {
        const char *bound = text("%ct%s", upper ? 'l' : 'g', one_in(p, 2) ? "e" : "");
        if (one_in(p, 2))
            set_string(call->request, bound, draw_bound(p, f));
    }
    if (one_in(p, theme_weight("count") > 0 ? 2 : 4))
        set_flag(call->request, "count", true);
    else
        draw_page(c, call);
    if (one_in(p, 4))
        set_flag(call->request, "no_snapshot", true);
    draw_consistency(c, call);
    return true;
}

/* The strings are single letters, so they are compared as numbers too. */
static long double rank_of(const char *word, bool number)
{
    return number ? strtold(word, nullptr) : word[0];
}

static bool is_within(const json_t *lookup, long double rank, bool number)
{
    static const struct {
        const char *name;
        bool below, equal, above;
    } bounds[] = {
        {"eq", 0, 1, 0}, {"gt", 0, 0, 1}, {"gte", 0, 1, 1}, {"lt", 1, 0, 0}, {"lte", 1, 1, 0}};
    for (size_t i = 0; i < COUNT(bounds); i++) {
        long double bound = rank_of(string_of(lookup, bounds[i].name), number);
        if (has(lookup, bounds[i].name) && !(rank < bound   ? bounds[i].below
                                             : rank > bound ? bounds[i].above
                                                            : bounds[i].equal))
            return false;
    }
    return true;
}

/* Where a key appears in a lookup. */
struct place {
    bool matches;
    long double rank; /* its lowest field within the bounds */
    int key;
};

static struct place place_of(const json_t *lookup, const struct change *row)
{
    const struct field *f = fields;
    while (strcmp(f->name, string_of(lookup, "index")) != 0)
        f++;
    struct place place = {.key = row ? row->key : 0};
    json_t *value = present(row) ? json_loads(row->value, JSON_DECODE_ANY, nullptr) : nullptr;
    const json_t *found = *f->path ? json_object_get(value, f->path + 1) : value;
    for (size_t i = 0; i < (json_is_array(found) ? json_array_size(found) : 1); i++) {
        const json_t *field = json_is_array(found) ? json_array_get(found, i) : found;
        if (!(f->number ? json_is_integer(field) : json_is_string(field)))
            continue;
        long double rank = f->number ? (long double)json_integer_value(field)
                                     : rank_of(json_string_value(field), false);
        if (is_within(lookup, rank, f->number) && (!place.matches || rank < place.rank))
            place = (struct place){true, rank, row->key};
    }
    json_decref(value);
    return place;
}

static struct place place_of_item(const json_t *lookup, const json_t *item)
{
    int key = key_number(string_of(item, "key"));
    EACH_CLUSTER(c) {
        const struct change *row =
            key >= 0 && c->commit_count > 0
                ? change_at(cluster_latest(c)->after->rows[key], number_of(item, "version"))
                : nullptr;
        if (row && row->version == number_of(item, "version") &&
            row->timestamp == number_of(item, "timestamp"))
            return place_of(lookup, row);
    }
    return (struct place){};
}

static bool precedes(const json_t *lookup, struct place a, struct place b)
{
    int order = a.rank < b.rank ? -1 : a.rank > b.rank ? 1 : a.key - b.key;
    return flag_of(lookup, "reverse") ? order > 0 : order < 0;
}

/* What the moments of a lookup allow. A page covers the places after `after` and up to `last`, where these match. */
struct survey {
    const json_t *lookup, *items;
    uint64_t newest_id; /* a later index cannot serve the cursor */
    struct place after, last;
    bool since_first; /* the moments include those of the earlier pages */
    uint32_t shown;   /* the keys whose items were right at some moment */
    uint32_t in, out; /* the keys that were within the page at some moment, and outside it */
    const struct change *rows[KEYS]; /* those that `places` belong to */
    struct place places[KEYS];
};

static const json_t *index_for(const struct survey *v, const struct snapshot *s)
{
    const char *name = string_of(v->lookup, "index");
    const json_t *index = definition_in(s, name) ? listed_in(s, name) : nullptr;
    return number_of(index, "id") <= v->newest_id ? index : nullptr;
}

static void survey_state(struct survey *v, const struct snapshot *s, const json_t *index)
{
    uint32_t covered = keys_with_prefix(string_of(index, "prefix"));
    if (!(covered & ~s->owned)) /* no other shard is asked, so its definition does not matter */
        v->out |= ALL_KEYS & ~covered;
    EACH_KEY(k, s->owned) {
        bool fresh = v->rows[k] != s->rows[k];
        const struct place later = v->places[k];
        if (fresh)
            v->places[k] = place_of(v->lookup, v->rows[k] = s->rows[k]);
        struct place p = v->places[k];
        if (v->since_first && later.matches && p.matches && later.rank != p.rank)
            v->out |= KEY(k); /* it may have moved behind the cursor */
        bool within = (covered & KEY(k)) && p.matches &&
                      (!v->after.matches || precedes(v->lookup, v->after, p)) &&
                      (!v->last.matches || !precedes(v->lookup, v->last, p));
        *(within ? &v->in : &v->out) |= KEY(k);
        if (!within || (!fresh && (v->shown & KEY(k))))
            continue;
        json_t *item = without_defaults(item_of(s->rows[k], !flag_of(v->lookup, "keys_only")));
        for (size_t i = 0; i < json_array_size(v->items); i++)
            v->shown |= json_equal(item, json_array_get(v->items, i)) ? KEY(k) : 0;
        json_decref(item);
    }
}

static bool survey_moment(struct commit *x, void *survey)
{
    const json_t *index = index_for(survey, x->after);
    if (is_ready(index))
        survey_state(survey, x->after, index);
    return false;
}

/* Returns the keys of the items, or says in `ordered` that they are not in order. */
static uint32_t survey_items(struct survey *v, const struct call *call, bool *ordered)
{
    uint32_t keys = 0;
    for (const struct call *page = call->previous; page && !v->after.matches; page = page->previous)
        EACH_IN(item, page->reply, "items")
            v->after = place_of_item(v->lookup, item);
    struct place last = v->after;
    EACH_IN(item, call->reply, "items") {
        struct place p = place_of_item(v->lookup, item);
        *ordered &= p.matches && (!last.matches || precedes(v->lookup, last, p));
        keys |= KEY(p.key);
        last = p;
    }
    if (has(call->reply, "next"))
        v->last = last;
    return keys;
}

/* A page may end early, and its cursor may lie beyond its last item. A key can then have moved in between unseen. */
static bool page_fits(const struct sketch *d, struct survey *v, uint32_t keys)
{
    const struct call *call = d->call;
    uint64_t limit = has(v->lookup, "limit") ? number_of(v->lookup, "limit") : PAGE_ITEMS,
             count = json_array_size(v->items), bytes = 0;
    bool may_be_short =
        limit_is_small("index_visits_max") || truth_sharded() || has(v->lookup, "max_bytes");
    EACH_IN(item, call->reply, "items")
        bytes += strlen(string_of(item, "key")) + strlen(string_of(item, "value"));
    if (count > limit || (keys & ~v->shown) ||
        (has(v->lookup, "max_bytes") && count > 1 && bytes > number_of(v->lookup, "max_bytes")) ||
        (has(call->reply, "next") && count < limit && !may_be_short))
        return false;
    if (has(call->reply, "next") && count == 0)
        return true;
    if (call->previous && !call->past && may_be_short && (keys | v->out) != ALL_KEYS) {
        struct call all = *call;
        all.first = first_page(call)->first;
        v->since_first = true;
        judge_each_moment(&all, survey_moment, v);
    }
    return (keys | v->out) == ALL_KEYS;
}

/* The reply is compared with the moments, because neither its length nor, in a sharded store, its moment is fixed. */
static json_t *model_lookup(struct sketch *d)
{
    const struct call *first = first_page(d->call);
    const bool bounds_id = first->version && !revisions_are_dense(d->commit);
    struct survey v = {.lookup = first->request,
                       .items = json_object_get(d->reply, "items"),
                       .newest_id = d->call->previous && bounds_id ? first->version : UINT64_MAX};
    const json_t *index = index_for(&v, d->state);
    bool standby = sketch_on_standby(d), ordered = true;
    bool replaced = d->call->previous && !bounds_id && index &&
                    strcmp(string_of(d->reply, "error"), "not_found") == 0 &&
                    d->commit->applied_at >= first->sent_at;
    /* In a sharded store, the model accepts any refusal as compacted: each part has a version that
     * only the cursor knows, and any move invalidates the cursor. */
    if (d->call->past && strcmp(string_of(d->reply, "error"), "compacted") == 0)
        return truth_sharded() ? json_deep_copy(d->reply) : model_past(d, first->version, ALL_KEYS);
    if (!index || replaced || (!is_ready(index) && (!d->call->stale || has(d->reply, "error")))) {
        json_t *refusal = sketch_refuse(d, index && !replaced ? "index_building" : "not_found");
        d->unfit = !d->state->owned && !standby;
        return refusal;
    }
    uint32_t keys = survey_items(&v, d->call, &ordered);
    if (sketch_merges(d))
        judge_each_moment(d->call->past ? first : d->call, survey_moment, &v);
    else
        survey_state(&v, d->state, index);
    if (d->call->past) {
        d->at = first->version;
        d->unfit |= !sketch_merges(d) && d->commit->version != d->at;
    }
    const uint64_t shown = d->call->past ? number_of(first->reply, "index") : sketch_index(d);
    json_t *reply = json_pack("{s:I}", "index", (json_int_t)shown);
    d->unfit |= (v.in | v.out) != ALL_KEYS;
    if (has(v.lookup, "count")) {
        uint64_t told = number_of(d->reply, "count"), most = (uint64_t)__builtin_popcount(v.in);
        set_number(reply, "count",
                   told >= (uint64_t)__builtin_popcount(~v.out) && told < most ? told : most);
    } else if (ordered && page_fits(d, &v, keys)) {
        json_object_set_new(reply, "items", json_deep_copy(v.items));
        set_string(reply, "next", string_of(d->reply, "next"));
    } else {
        EACH_KEY(k, v.in)
            append_to(reply, "keys", json_string(key_name(k)));
        d->unfit = true;
    }
    return reply;
}

/* The server sees a scan, and only then finds that it is a lookup. */
static void follow_lookup(struct client *c, const struct call *call)
{
    if (call_succeeded(call))
        reach("operation lookup");
    follow_pages(c, call);
}

void indexes_create_all(struct client *c)
{
    for (const struct field *f = fields; f < fields + COUNT(fields); f++)
        call_simply(c, "index creation", creation_of(f, ""), true);
}

void indexes_look_up_all(struct client *c)
{
    for (const struct field *f = fields; f < fields + COUNT(fields); f++)
        follow_pages(c, call_simply(c, "lookup", json_pack("{s:s}", "index", f->name), false));
}

const char *indexes_unsettled(void)
{
    const struct facts *first = nullptr;
    EACH_CLUSTER(c) {
        const struct commit *x = c->stopped || c->superseded ? nullptr : cluster_latest(c);
        const struct facts *f = x && x->after->owned ? x->after->facts : nullptr;
        first = first ? first : f;
        if (f && (f->header.indexes_building > 0 || f->header.indexes_dropping > 0 ||
                  !json_equal(f->definitions, first->definitions)))
            return text("cluster %c still has the indexes %s", c->name, json_shown(f->indexes));
    }
    return nullptr;
}

const struct kind index_kinds[] = {
    {"index creation", 3, BY_NATIVE, NATIVE("IndexCreate"), "PUT /indexes/{name}", draw_create,
     model_change, follow_change, .sessions = true, .for_http = create_for_http,
     .from_http = created_from_http},
    {"index drop", 1, BY_NATIVE, NATIVE("IndexDrop"), "DELETE /indexes/{name}", draw_drop,
     model_change, follow_change, .sessions = true},
    {"index list", 1, BY_NATIVE, NATIVE("IndexList"), "GET /indexes/{name}", draw_list, model_list,
     .merges = true, .has_mode = true, .from_http = list_from_http},
    {"lookup", 5, BY_NATIVE, NATIVE("Scan"), "GET /kv", draw_lookup, model_lookup, follow_lookup,
     .merges = true, .has_mode = true},
    {.name = nullptr},
};
