/* Records the commits of all clusters, and checks what must hold between them; see truth_internal.h. */
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/etcd/conversion_internal.h"
#include "lib/check/nodes/etcd/etcd_internal.h"
#include "lib/check/nodes/fault/formats_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/auth/auth.h"
#include "lib/kv/index/index.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/kv/shard/shard_page.h"
#include "lib/member/member.h"

enum { LEASES_MAX = 4096 };

static const struct snapshot nothing;
static const struct change *heads[KEYS];
static uint64_t highest[KEYS]; /* of all versions of each key, also lost ones */
static bool sharded;
static struct node *stepped; /* the last node that was the first to apply a step */

/* ---- questions ---- */

const struct change *change_at(const struct change *c, uint64_t version)
{
    while (c && c->version > version)
        c = c->former;
    return c;
}

const struct lease *snapshot_lease(const struct snapshot *s, uint64_t id)
{
    for (size_t i = 0; i < s->lease_count; i++)
        if (s->leases[i].id == id)
            return &s->leases[i];
    return nullptr;
}

bool truth_at(const struct cluster *c, int key, uint64_t version, const struct change **out)
{
    bool known = false;
    for (size_t i = c->commit_count; i > 0 && c->commits[i - 1]->version >= version; i--) {
        const struct commit *x = c->commits[i - 1];
        if ((x->before->owned | x->after->owned) & KEY(key)) {
            *out = x->after->rows[key];
            known = true;
        }
    }
    *out = known ? change_at(*out, version) : nullptr;
    return known;
}

const struct change *truth_head(int key)
{
    return heads[key];
}

bool truth_lost(const struct change *c)
{
    return change_at(heads[c->key], c->version) != c;
}

uint64_t truth_gained(const struct commit *c, int key)
{
    struct commit *const *x = &c->cluster->commits[c->index - c->cluster->commits[0]->index];
    while (x > c->cluster->commits && ((*x)->before->owned & KEY(key)))
        x--;
    return (*x)->version;
}

bool truth_expired(const struct change *c)
{
    if (c->value || c->commit->op != COMMAND_TICK)
        return false;
    struct commit *const *first = c->commit->cluster->commits;
    struct commit *const *x = first + (c->commit->index - first[0]->index);
    while (x > first && !snapshot_lease((*x)->before, c->former->lease))
        x--;
    return (*x)->op != COMMAND_TXN; /* ticks also delete what a revocation has left */
}

const struct member_address *truth_place_of(const struct node *n, const struct membership *m)
{
    for (uint32_t i = 0; world.plan.etcd && i < m->configuration.count; i++)
        if (strcmp(m->addresses[i].url, n->peer_url) == 0)
            return &m->addresses[i];
    return membership_by_name(m, n->host->name);
}

bool truth_sharded(void)
{
    return sharded;
}

void truth_step(struct node *n, enum aim aim)
{
    aims_pass(aim);
    stepped = n;
    os_notify_supervisor(&stepped);
}

struct node *truth_await_step(uint64_t until)
{
    return os_await(&stepped, until) ? stepped : nullptr;
}

/* ---- reading a node's state ---- */

static void check(int code, const struct err *err)
{
    if (code != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "the state of %s cannot be read: %s",
                 node_current()->host->name, err->text);
}

static int note_version(void *versions, const struct row *row)
{
    char name[sizeof("a/0")] = "";
    if (row->key.len < sizeof(name))
        memcpy(name, row->key.data, row->key.len);
    if (key_number(name) >= 0)
        ((uint64_t *)versions)[key_number(name)] = row->version;
    return 0;
}

static void note_lease(void *snapshot, const struct lease *lease)
{
    struct snapshot *s = snapshot;
    s->leases = mem_realloc(s->leases, (s->lease_count + 1) * sizeof(*lease));
    s->leases[s->lease_count++] = *lease;
}

static struct change *read_row(struct state *s, int key)
{
    struct change *c = mem_zalloc(sizeof(*c));
    struct row row;
    struct err err;
    int code = state_get(s, slice_str(key_name(key)), &row, &err);
    c->key = key;
    if (code == ERR_NOT_FOUND)
        return c;
    check(code, &err);
    c->value = text("%.*s", (int)row.value.len, row.value.len ? (const char *)row.value.data : "");
    c->version = row.version;
    c->timestamp = row.timestamp_ms;
    c->created = row.created;
    c->writes = row.writes;
    c->lease = row.lease;
    return c;
}

static uint32_t read_owned(struct cluster *c, struct state *s)
{
    const struct state_header *h = state_header(s);
    struct err err;
    const struct shard_map *map = h->shard_revision > 0 ? state_shards(s, &err) : nullptr;
    uint32_t owned = 0;
    c->role = h->mirror_role;
    c->adopting = h->adopting != 0;
    c->move_state = map ? (int)map->move.state : MOVE_IDLE;
    c->moving = c->move_state != MOVE_IDLE;
    c->in_store |= map || h->mirror_role != MIRROR_NONE || c->restored;
    sharded |= map != nullptr;
    EACH_KEY(k, c->in_store && mirror_owns(h->mirror_role) ? ALL_KEYS : 0)
        owned |= !map || shard_owns(map, slice_str(key_name(k))) ? KEY(k) : 0;
    return owned;
}

static void read_members(const struct cluster *c, const struct membership *m)
{
    EACH_NODE(n)
        if (n->cluster == c)
            n->member = truth_place_of(n, m) != nullptr;
}

static int ignore_row(void *, const struct row *)
{
    return 0;
}

static void ignore_lease(void *, const struct lease *)
{
}

static void ignore_index(void *, const struct index *)
{
}

/* A commit cannot be recorded by halves. A damaged node therefore reads all that first, and ends as it would if a
 * client had asked for it. Another member then shows the commit. */
static void read_or_exit(struct state *s)
{
    const struct state_scan all = {.limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    struct lock_queue queue;
    struct row row;
    struct err err = {};
    bool more;
    int code = state_scan(s, &all, ignore_row, nullptr, &more, &err);
    EACH_KEY(k, ALL_KEYS) {
        code = code ? code : state_get(s, slice_str(key_name(k)), &row, &err);
        code = code == ERR_NOT_FOUND ? 0 : code;
        if (code == 0 && state_header(s)->waiters > 0)
            code = state_lock_queue(s, slice_str(key_name(k)), &queue, &err);
    }
    if (code == 0 && state_header(s)->leases > 0)
        code = state_leases(s, 0, LEASES_MAX, ignore_lease, nullptr, &more, &err);
    if (code == 0 && state_header(s)->indexes > 0)
        code =
            state_indexes(s, (struct identity){.user = AUTH_MEMBER}, ignore_index, nullptr, &err);
    if (code != 0 || (state_header(s)->shard_revision > 0 && !state_shards(s, &err)))
        member_fatal(node_current()->running, &err);
}

/* ---- keys that change hands ---- */

bool rows_equal(const struct change *a, const struct change *b)
{
    if (!present(a) || !present(b))
        return !present(a) && !present(b);
    return a->version == b->version && a->timestamp == b->timestamp && a->created == b->created &&
           a->writes == b->writes && a->lease == b->lease && strcmp(a->value, b->value) == 0;
}

/* After a move or a switch the key must be what it was. After a restore or a promotion, it must be what it was in the
 * source at the version at which the two parted. */
static const struct change *inherit(const struct commit *x, struct state *s, int key, bool by_force)
{
    struct cluster *c = x->cluster;
    const struct change *found = read_row(s, key), *due = heads[key];
    uint64_t parted = c->role == MIRROR_PROMOTED ? state_header(s)->gap_after : c->restored_after;
    if (by_force && !truth_at(c->source, key, parted, &due))
        due = cluster_latest(c->source)->after->rows[key];
    if (!rows_equal(found, due))
        violated(PROMISE_LINEARIZABILITY, KEY(key),
                 "cluster %c has taken over %s with version %" PRIu64 " instead of %" PRIu64,
                 c->name, key_name(key), found->version, present(due) ? due->version : 0);
    EACH_CLUSTER(other) {
        if (other == c || other->superseded || !other->commit_count ||
            !(cluster_latest(other)->after->owned & KEY(key)))
            continue;
        if (!by_force && !other->stopped)
            violated(PROMISE_LINEARIZABILITY, KEY(key), "clusters %c and %c both own %s",
                     other->name, c->name, key_name(key));
        other->superseded = by_force;
    }
    return heads[key] = due;
}

/* ---- one commit ---- */

static const struct change *note_change(struct commit *x, struct state *s, int key)
{
    struct change *c = read_row(s, key);
    if (c->value && c->version != x->version)
        violated(PROMISE_LINEARIZABILITY, KEY(key),
                 "the entry with version %" PRIu64 " has given %s the version %" PRIu64, x->version,
                 key_name(key), c->version);
    c->former = x->before->rows[key];
    c->commit = x;
    c->version = x->version;
    c->timestamp = x->timestamp;
    x->changed |= KEY(key);
    if (!x->cluster->superseded && c->version <= highest[key])
        violated(PROMISE_FENCES, KEY(key),
                 "%s gets the version %" PRIu64 " in cluster %c, but has had %" PRIu64,
                 key_name(key), c->version, x->cluster->name, highest[key]);
    highest[key] = c->version > highest[key] ? c->version : highest[key];
    if (!x->cluster->superseded)
        heads[key] = c;
    return c;
}

static void read_keys(struct commit *x, struct state *s, struct snapshot *now)
{
    const struct cluster *c = x->cluster;
    uint64_t versions[KEYS] = {};
    struct err err;
    bool more;
    const struct state_scan all = {
        .end = slice_str("e"), .keys_only = true, .limit = UINT32_MAX, .bytes_max = UINT64_MAX};
    check(state_scan(s, &all, note_version, versions, &more, &err), &err);
    bool by_force =
        x->before->owned == 0 && (c->role == MIRROR_PROMOTED || (c->restored && !c->has_served));
    if (by_force && now->owned != 0) {
        world.losses++;
        world.lost_at = os_now();
    }
    EACH_KEY(k, now->owned) {
        struct lock_queue queue = {};
        const struct change *was = present(x->before->rows[k]);
        if (!(x->before->owned & KEY(k)))
            now->rows[k] = inherit(x, s, k, by_force);
        else if (versions[k] != (was ? was->version : 0))
            now->rows[k] = note_change(x, s, k);
        if (k % GROUP_KEYS == LOCK_KEY && state_header(s)->waiters > 0)
            check(state_lock_queue(s, slice_str(key_name(k)), &queue, &err), &err);
        now->waiters[k] = (uint8_t)queue.length;
    }
}

static void read_leases(struct commit *x, struct state *s, struct snapshot *now)
{
    struct err err;
    bool more;
    now->leases = nullptr;
    now->lease_count = 0;
    if (state_header(s)->leases > 0)
        check(state_leases(s, 0, LEASES_MAX, note_lease, now, &more, &err), &err);
    x->changes_leases = now->lease_count != x->before->lease_count;
    for (size_t i = 0; i < now->lease_count; i++)
        x->changes_leases |= !snapshot_lease(x->before, now->leases[i].id);
}

static const char *keys_shown(const char *verb, uint32_t keys)
{
    const char *shown = keys ? text("; it %s", verb) : "";
    EACH_KEY(k, keys)
        shown = text("%s %s", shown, key_name(k));
    return shown;
}

static const char *effect_shown(const struct commit *x)
{
    return text("%s%s%s%s", keys_shown("changes", x->changed),
                keys_shown("gains", x->after->owned & ~x->before->owned),
                keys_shown("gives up", x->before->owned & ~x->after->owned),
                x->changes_leases ? text("; %zu leases remain", x->after->lease_count) : "");
}

/* `e` is NULL for the state with which a cluster begins. */
static void record(struct node *n, struct state *s, const struct entry *e, uint64_t outcome)
{
    struct cluster *c = n->cluster;
    struct commit *x = mem_zalloc(sizeof(*x));
    struct command command = {};
    uint64_t role = c->role;
    int move_state = c->move_state;
    if (e && e->kind == RAFT_NORMAL)
        command_decode(slice_of(e->data, e->size), &command, nullptr);
    *x = (struct commit){.cluster = c,
                         .index = state_applied(s),
                         .version = state_version(s),
                         .serial = state_serial_at(state_header(s), state_applied(s)),
                         .timestamp = command.wall_ms,
                         .floor = state_header(s)->floor,
                         .compacted = state_readable(state_header(s)),
                         .applied_at = os_now(),
                         .known_at = os_now(),
                         .outcome = outcome,
                         .op = (int)command.op,
                         .waiter = command.queue == QUEUE_NONE ? 0 : command.waiter,
                         .before = c->commit_count > 0 ? cluster_latest(c)->after : &nothing};
    struct snapshot *now = mem_dup(x->before, sizeof(*now));
    now->owned = read_owned(c, s);
    if (world.plan.layout == LAYOUT_CONVERSION && c->commit_count == 0)
        conversion_opens(x, heads);
    read_keys(x, s, now);
    read_leases(x, s, now);
    read_members(c, state_membership(s));
    if (!e || !now->members || e->kind == RAFT_CONFIGURATION)
        now->members = mem_dup(state_membership(s), sizeof(struct membership));
    now->compaction = state_header(s)->compacted;
    etcd_read_contenders(x, s, now);
    metadata_read(x, s, now);
    x->term = e ? e->term : 0;
    x->after = now;
    if (world.plan.etcd)
        revisions_follow(x, cluster_latest(c), s, now);
    x->moving = c->moving;
    x->apart = !c->in_store;
    x->number = world.result->commits++;
    c->has_served |= now->owned != 0;
    c->first_to_apply = n;
    if ((c->commit_count & (c->commit_count + 1)) == 0)
        c->commits = mem_realloc(c->commits, (2 * c->commit_count + 1) * sizeof(struct commit *));
    c->commits[c->commit_count++] = x;
    healing_follow(x);
    if (world.plan.etcd)
        retention_follow(x, command.who.user == AUTH_MEMBER);
    if (world.plan.layout == LAYOUT_CONVERSION)
        conversion_follow(x);
    if (x->changed ? tells_detail(x->changed) : world.setup->telling == TELL_ALL)
        tell(n->host->name, "applies entry %" PRIu64 " as version %" PRIu64 "%s", x->index,
             x->version, effect_shown(x));
    if (c->role != role || c->move_state != move_state)
        truth_step(n, AIM_KEYS);
    else if (e && e->kind == RAFT_CONFIGURATION)
        truth_step(n, AIM_MEMBERS);
}

WRAP(struct state *, state_new, const struct state_options *options, const struct state_base *base,
     const struct state_image *image)
{
    struct state *s = real_state_new(options, base, image);
    struct node *n = node_current();
    if (n && plan_has_model() && world.plan.layout != LAYOUT_CONVERSION &&
        n->cluster->commit_count == 0 && (!n->cluster->restored || image->origin.begins > 0)) {
        n->cluster->restored_after = image->origin.after;
        if (n->cluster->restored && image->origin.after < n->cluster->source->backup_version)
            violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                     "a backup has version %" PRIu64 ", but %" PRIu64
                     " was committed before it began",
                     image->origin.after, n->cluster->source->backup_version);
        os_unbilled_begin();
        record(n, s, nullptr, 0);
        os_unbilled_end();
    }
    return s;
}

WRAP(int, state_apply, struct state *s, struct entry *e, struct apply_result *result,
     struct err *err)
{
    struct node *n = node_current();
    bool converts = n && world.plan.layout == LAYOUT_CONVERSION;
    if (converts)
        conversion_applies(s);
    if (n && world.plan.layout == LAYOUT_FORMATS)
        formats_follow(s, e);
    int code = real_state_apply(s, e, result, err);
    if (code != 0 || !n)
        return code;
    if (converts)
        conversion_applied(n, state_header(s));
    if (!plan_has_model() || (converts && state_header(s)->stage != STAGE_OPEN)) {
        world.result->commits++;
        return 0;
    }
    const struct cluster *c = n->cluster;
    const uint64_t facts[] = {e->term,         e->crc,           (uint64_t)result->status,
                              result->version, result->replayed, result->existed,
                              state_version(s)};
    uint64_t outcome = hash64(facts, sizeof(facts), 0);
    uint64_t first = c->commit_count > 0 ? c->commits[0]->index : e->index;
    os_unbilled_begin();
    if (e->index == first + c->commit_count) {
        if (damage_of(n)->present)
            read_or_exit(s);
        record(n, s, e, outcome);
        sessions_follow(cluster_latest(c), s, e, result);
        if (cluster_latest(c)->changed)
            faults_follow_write(n);
    } else if (e->index < first || e->index > first + c->commit_count ||
               c->commits[e->index - first]->outcome != outcome) {
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "%s has applied entry %" PRIu64 " differently from another member", n->host->name,
                 e->index);
    }
    os_unbilled_end();
    world.caught_up += c->commits[e->index - first]->applied_at + OS_S < os_now();
    n->applied = e->index;
    os_preempt();
    return 0;
}
