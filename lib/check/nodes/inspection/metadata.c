/* The part of a snapshot that is neither keys nor leases, in the form in which reports must show it. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/index/index.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_page.h"

static json_t *logged[CLUSTERS_MAX];

static const char *string_from(struct slice s)
{
    return text("%.*s", (int)s.len, s.len > 0 ? (const char *)s.data : "");
}

const char *digest_shown(struct digest d)
{
    char digits[HEX128_BYTES];
    return text("%s", hex128(d, digits));
}

/* ---- members ---- */

static json_t *members_of(const struct membership *m)
{
    static const char *const roles[] = {"learner", "incoming", "outgoing", "voter"};
    json_t *members = json_array();
    for (uint32_t i = 0; i < m->configuration.count; i++) {
        const struct member_address *a = &m->addresses[i];
        unsigned flags = m->configuration.members[i].flags;
        bool votes = flags & RAFT_VOTER,
             voted = m->configuration.joint ? flags & RAFT_VOTER_OLD : votes;
        json_array_append_new(members, json_pack("{s:s,s:s,s:s,s:s}", "name", a->name, "id",
                                                 text("%016" PRIx64, a->id), "url", a->url, "role",
                                                 roles[votes + 2 * voted]));
    }
    return members;
}

bool metadata_logged(const struct cluster *c, const json_t *members)
{
    for (size_t i = 0; i < json_array_size(logged[c->number]); i++)
        if (json_equal(json_array_get(logged[c->number], i), members))
            return true;
    return false;
}

bool metadata_always_voted(const struct node *n)
{
    const json_t *all = logged[n->cluster->number];
    size_t votes = 0;
    for (size_t i = 0; i < json_array_size(all); i++) {
        const json_t *members = json_array_get(all, i);
        for (size_t j = 0; j < json_array_size(members); j++) {
            const json_t *m = json_array_get(members, j);
            votes += strcmp(string_of(m, "name"), n->host->name) == 0 &&
                     strcmp(string_of(m, "role"), "voter") == 0;
        }
    }
    return votes == json_array_size(all);
}

/* A configuration takes effect when it is in the log, although it may never be committed. */
WRAP(size_t, membership_encode, const struct membership *m, struct buf *out)
{
    const struct node *n = node_current();
    if (n) {
        json_t **list = &logged[n->cluster->number];
        os_unbilled_begin();
        json_t *members = members_of(m);
        *list = *list ? *list : json_array();
        if (!metadata_logged(n->cluster, members))
            json_array_append(*list, members);
        json_decref(members);
        os_unbilled_end();
    }
    return real_membership_encode(m, out);
}

/* ---- the map ---- */

static json_t *bounds_of(struct key_range range)
{
    return json_pack("{s:s,s:s}", "start", string_from(range.low), "end", string_from(range.high));
}

static json_t *move_of(const struct shard_move *m)
{
    json_t *move = bounds_of(shard_move_range(m));
    set_number(move, "id", m->id);
    set_string(move, "role", m->gives ? "source" : "target");
    set_string(move, "state", move_state_names[m->state]);
    set_string(move, "outcome", move_outcome_names[m->outcome]);
    if (!digest_equal(m->partner, (struct digest){}))
        set_string(move, "partner", digest_shown(m->partner));
    set_flag(move, "force", m->forced);
    return move;
}

static json_t *map_of(const struct shard_map *m)
{
    json_t *map = json_pack("{s:s,s:s,s:I,s:b}", "store", digest_shown(m->store), "cluster",
                            digest_shown(m->self), "revision", (json_int_t)m->revision, "detached",
                            m->detached);
    for (const struct shard_row *row = m->rows; row < m->rows + m->row_count; row++) {
        json_t *range = bounds_of(shard_row_range(m, row));
        set_string(range, "owner", digest_shown(row->owner));
        set_number(range, "epoch", row->epoch);
        if (!digest_equal(row->former, (struct digest){})) {
            set_string(range, "former", digest_shown(row->former));
            set_number(range, "former_epoch", row->former_epoch);
        }
        append_to(map, "ranges", range);
    }
    for (const struct shard_cluster *c = m->clusters; c < m->clusters + m->cluster_count; c++) {
        json_t *cluster =
            json_pack("{s:s,s:I}", "id", digest_shown(c->id), "stamp", (json_int_t)c->stamp);
        for (const char *url = c->urls; *url; url += strcspn(url, ","), url += *url == ',')
            append_to(cluster, "urls", json_stringn(url, strcspn(url, ",")));
        append_to(map, "clusters", cluster);
    }
    if (m->move.id > 0 || m->move.state != MOVE_IDLE)
        json_object_set_new(map, "move", move_of(&m->move));
    return without_defaults(map);
}

/* ---- indexes ---- */

static void note_index(void *facts, const struct index *i)
{
    static const char *const states[] = {"", "INDEX_READY", "INDEX_DROPPING"};
    struct facts *f = facts;
    const char *name = string_from(i->definition.name);
    json_t *live = json_pack(
        "{s:s,s:s,s:s,s:s,s:I}", "name", name, "prefix", string_from(i->definition.prefix), "path",
        string_from(i->definition.path), "type",
        i->definition.type == INDEX_NUMBER ? "INDEX_NUMBER" : "", "id", (json_int_t)i->id);
    json_t *listed = json_copy(without_defaults(live));
    set_string(listed, "state", states[i->state]);
    set_number(listed, "done", i->done);
    set_number(listed, "truncated", i->truncated);
    json_array_append_new(f->indexes, without_defaults(listed));
    if (i->state != INDEX_DROPPING)
        json_object_set(f->definitions, name, live);
    json_decref(live);
}

static const struct commit *last_as_owner(const struct cluster *c, uint64_t version)
{
    size_t i = c->commit_count;
    while (i > 0 && (c->commits[i - 1]->version > version || !c->commits[i - 1]->after->owned))
        i--;
    return i > 0 ? c->commits[i - 1] : nullptr;
}

/* A cluster that takes over from its partner, or from a backup, must have the indexes that belong to the keys. */
static void check_inherited(const struct commit *x, const struct facts *f)
{
    const struct cluster *c = x->cluster;
    uint64_t version = f->header.mirror_role == MIRROR_PROMOTED ? f->header.gap_after
                       : c->restored && !c->has_served          ? c->restored_after
                                                                : x->version;
    const struct commit *theirs = last_as_owner(c->source, version),
                        *own = last_as_owner(c, version);
    const struct commit *last = !theirs || (own && own->version > theirs->version) ? own : theirs;
    const struct facts *due = last ? last->after->facts : f;
    if (!json_equal(f->definitions, due->definitions))
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "cluster %c has taken over the indexes %s instead of %s", c->name,
                 json_shown(f->definitions), json_shown(due->definitions));
}

void metadata_read(struct commit *x, struct state *s, struct snapshot *now)
{
    static const struct facts none;
    const struct facts *before = x->before->facts ? x->before->facts : &none;
    const struct membership *m = state_membership(s);
    struct facts *f = mem_dup(before, sizeof(*f));
    struct err err;
    f->header = *state_header(s);
    f->cluster_ms = state_cluster_time_ms(s);
    if (!f->members || f->configuration != m->configuration.index)
        f->members = members_of(m);
    f->configuration = m->configuration.index;
    if (f->header.shard_revision != before->header.shard_revision)
        f->map = f->header.shard_revision > 0 ? map_of(state_shards(s, &err)) : nullptr;
    if (!f->indexes || f->header.indexes > 0 || before->header.indexes > 0) {
        f->indexes = json_array();
        f->definitions = json_object();
    }
    if (f->header.indexes > 0 &&
        state_indexes(s, (struct identity){.user = AUTH_MEMBER}, note_index, f, &err) != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "the indexes cannot be read: %s", err.text);
    now->facts = f;
    x->changes_indexes = x->before->owned && x->op != COMMAND_SHARD &&
                         !json_equal(f->definitions, before->definitions);
    if (!x->before->owned && now->owned && !f->map && x->cluster->source)
        check_inherited(x, f);
}
