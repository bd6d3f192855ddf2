/*
 * Plans and runs the layout `formats`. No node can be told to serve an old data format, so the store's functions write the
 * directories that a killed cluster of that format would have left. The members then start under faults, and must switch
 * to format 6 by themselves.
 */
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/fault/formats_internal.h"
#include "lib/check/nodes/inspection/inspection_internal.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/kv/lease/lease.h"
#include "lib/kv/txn/txn.h"
#include "lib/store/state/kv_store.h"

/* The number of keys that are read. One more is written, and is deleted after the switch. */
enum { OLD_KEYS = 6 };
enum { MEMBERS_MAX = 5, COMMITTED_MAX = 60, TAIL_MAX = 5 };
enum { ENTRIES_MAX = COMMITTED_MAX + 2 * TAIL_MAX };
enum { FIRST_TERM = 2, LAST_TERM = 3 }; /* of the old leaders */
enum { POLL_US = 50000, ANSWER_US = 1000000, LARGE_BYTES = 20000 };

#define FULL_DISKS "formats: a cluster switches on full disks"

struct old_member {
    struct entry *log[ENTRIES_MAX + 1]; /* by index */
    raft_index last, applied;
};

static struct {
    unsigned format;
    struct membership first;
    struct old_member members[MEMBERS_MAX];
    raft_index committed;          /* a majority has the entries up to this one */
    const char *answers[OLD_KEYS]; /* each key's first answer from any member; "" if absent */
    struct stream stream;
} scene;

/* ---- the old logs ---- */

static struct entry *entry_of(const struct command *c)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    return e;
}

static void append(struct old_member *m, struct entry *e, raft_term term)
{
    entry_place(e, ++m->last, term);
    m->log[m->last] = e;
}

/* Appends a random put or delete to a member's log. Each value is unique. Some are large, because
 * format 2 keeps those in a table from which the switch must move them. */
static void append_write(struct prng *p, struct old_member *m, raft_term term)
{
    struct command c = {.op = one_in(p, 5) ? COMMAND_DELETE : COMMAND_PUT,
                        .wall_ms = os_wall_ms(world.nodes->host, os_now()),
                        .key = slice_str(text("old%u", (unsigned)prng_below(p, OLD_KEYS + 1)))};
    if (c.op == COMMAND_PUT)
        c.value = slice_str(
            text("%" PRIu64 "/%0*" PRIu64, term, one_in(p, 4) ? LARGE_BYTES : 1, m->last + 1));
    if (one_in(p, 3)) {
        c.client = slice_str(text("client%" PRIu64, m->last));
        c.seq = 1;
    }
    append(m, entry_of(&c), term);
}

/* Appends the upgrade to the old format, and the grant of a lease. The lease ends soon, so the next
 * leader has a tick to propose before it has switched. */
static void append_switch(struct old_member *m)
{
    const struct command upgrade = {
        .op = COMMAND_UPGRADE, .format = scene.format > STATE_FORMAT_3 ? (uint8_t)scene.format : 0};
    struct buf steps = {.max = BUFFER_BYTES};
    append(m, entry_of(&upgrade), FIRST_TERM);
    txn_step_append(&steps, &(struct txn_step){
                                .part = TXN_THEN, .kind = TXN_GRANT, .ttl_ms = LEASE_TTL_MIN_MS});
    append(m,
           entry_of(&(struct command){.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)}),
           FIRST_TERM);
    buf_release(&steps);
}

static struct entry *first_entry(struct prng *p)
{
    struct buf bytes = {.max = BUFFER_BYTES};
    raft_id id = 0;
    scene.first.configuration =
        (struct raft_configuration){.index = 1, .count = world.plan.members};
    EACH_NODE(n) {
        struct member_address *a = &scene.first.addresses[n - world.nodes];
        a->id = id += between(p, 1, UINT32_MAX);
        snprintf(a->name, sizeof(a->name), "%s", n->host->name);
        snprintf(a->url, sizeof(a->url), "%s", n->peer_url);
        scene.first.configuration.members[n - world.nodes] =
            (struct raft_member){.id = id, .flags = RAFT_VOTER};
    }
    membership_encode(&scene.first, &bytes);
    struct entry *e = entry_new(RAFT_CONFIGURATION, bytes.data, bytes.len);
    buf_release(&bytes);
    return e;
}

/* Draws the members' logs. Each is a prefix of the first leader's log, and one may continue with
 * the entries of a second leader. */
static void draw_logs(struct prng *p)
{
    const unsigned count = world.plan.members, offset = (unsigned)prng_below(p, count);
    struct old_member leader = {};
    scene.committed = between(p, 6, COMMITTED_MAX);
    const raft_index switches_after = between(p, 2, scene.committed - 2);
    append(&leader, first_entry(p), 1);
    append(&leader, entry_new(RAFT_NOOP, nullptr, 0), FIRST_TERM);
    while (leader.last < scene.committed + TAIL_MAX) {
        if (leader.last == switches_after && scene.format > STATE_FORMAT_2)
            append_switch(&leader);
        else
            append_write(p, &leader, FIRST_TERM);
    }
    for (unsigned i = 0; i < count; i++) {
        struct old_member *m = &scene.members[(i + offset) % count];
        *m = leader;
        m->last = between(p, i <= count / 2 ? scene.committed : 1, leader.last);
        m->applied = between(p, 0, MIN(m->last, scene.committed));
        if (i > 0 || one_in(p, 2))
            continue;
        append(m, entry_new(RAFT_NOOP, nullptr, 0), LAST_TERM);
        for (uint64_t left = prng_below(p, TAIL_MAX); left > 0; left--)
            append_write(p, m, LAST_TERM);
    }
}

/* ---- the old directories ---- */

static void write_state(struct data_dir *dir, uint64_t generation, const struct old_member *m)
{
    const struct digest cluster_id = membership_cluster_id(&scene.first);
    struct kv_image *image = mem_alloc(sizeof(*image));
    struct kv_writer *writer;
    struct kv_reader *reader;
    struct state_base base;
    MUST(kv_store_prepare(dir, generation, true, &offline_err));
    MUST(kv_writer_open(dir, generation, &cluster_id, &writer, &offline_err));
    MUST(kv_writer_image(writer, image, &offline_err));
    MUST(kv_reader_open(dir, generation, &reader, &offline_err));
    kv_reader_base(reader, &base);
    struct state *s = state_new(&state_options_default, &base, &image->image);
    for (raft_index i = 1; i <= m->applied; i++) {
        struct apply_result result;
        MUST(state_apply(s, m->log[i], &result, &offline_err));
        REQUIRE(result.status == 0, "old entry %" PRIu64 " has the status %d", i, result.status);
    }
    for (const struct memtable *t; (t = state_freeze(s)) != nullptr; state_flushed(s, t)) {
        MUST(kv_writer_flush(writer, t, &(struct digest){}, &(uint64_t){}, &offline_err));
        kv_reader_refresh(reader);
    }
    state_free(s);
    mem_free(image);
    kv_reader_close(reader);
    kv_writer_close(writer);
}

static void write_directories()
{
    EACH_NODE(n) {
        const struct old_member *m = &scene.members[n - world.nodes];
        const struct log_write all = {.hard_state = true,
                                      .hard = {.term = LAST_TERM},
                                      .entries = &m->log[1],
                                      .entry_count = m->last,
                                      .set_cluster = true,
                                      .cluster_id = membership_cluster_id(&scene.first),
                                      .member_id = scene.first.addresses[n - world.nodes].id};
        struct data_dir *dir;
        struct log_store *log;
        struct log_store_state found;
        MUST(data_dir_open(node_directory(n), &dir, &offline_err));
        MUST(log_store_open(dir, n->host->name, &log, &found, &offline_err));
        MUST(log_store_write(log, &all, 1, &offline_err));
        MUST(log_store_close(log, &offline_err));
        write_state(dir, found.kv_generation, m);
        data_dir_close(dir);
        tell("plan", "%s has %" PRIu64 " entries up to term %" PRIu64 ", and has applied %" PRIu64,
             n->host->name, m->last, m->log[m->last]->term, m->applied);
    }
}

/* ---- no new entry and no read may precede the switch ---- */

void formats_follow(const struct state *s, const struct entry *e)
{
    struct command c;
    if (state_format(state_header(s)) >= STATE_FORMAT_6 || e->term <= LAST_TERM ||
        e->kind != RAFT_NORMAL)
        return;
    if (command_decode(slice_of(e->data, e->size), &c, nullptr) != 0 || c.op != COMMAND_UPGRADE)
        violated(PROMISE_PROTOCOL, ALL_KEYS,
                 "a leader has written entry %" PRIu64 " before it has switched the format",
                 e->index);
    aims_pass(AIM_KEYS);
}

/* Reads an old key at a member, and returns whether the member has answered. All old entries
 * precede the switch, and nobody writes their keys again, so even a stale read has only one right
 * answer. */
static bool read_key(const struct node *n, unsigned key)
{
    struct stream *s = &scene.stream;
    stream_begin(s, &(struct stream_request){n, PORT_HTTP, "GET",
                                             text("/kv/old%u?consistency=stale&raw", key), nullptr,
                                             .body = slice_str("")});
    for (const uint64_t until = os_now() + ANSWER_US; stream_advance(s, until);)
        continue;
    world.result->calls++;
    if (!s->complete)
        stream_close(s);
    if (!s->complete || (s->status != 200 && s->status != 404))
        return false;
    const char *answer = s->status == 200 ? (const char *)s->body.data : "";
    if (!scene.answers[key])
        scene.answers[key] = text("%s", answer);
    if (strcmp(scene.answers[key], answer) != 0)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "old%u was \"%.20s\" and is \"%.20s\" at %s, so a member has served it before the "
                 "switch",
                 key, scene.answers[key], answer, n->host->name);
    return true;
}

/* ---- the outcome ---- */

/* Returns whether the answers follow from a prefix of this member's log that has all committed
 * entries. */
static bool explains_answers(const struct old_member *m)
{
    struct slice values[OLD_KEYS + 1] = {};
    for (raft_index i = 1; i <= m->last; i++) {
        const struct entry *e = m->log[i];
        struct command c;
        bool equal = i >= scene.committed;
        if (e->kind == RAFT_NORMAL &&
            command_decode(slice_of(e->data, e->size), &c, nullptr) == 0 &&
            (c.op == COMMAND_PUT || c.op == COMMAND_DELETE))
            values[c.key.data[strlen("old")] - '0'] = c.value;
        for (unsigned key = 0; key < OLD_KEYS; key++)
            equal &= slice_compare(values[key], slice_str(scene.answers[key])) == 0;
        if (equal)
            return true;
    }
    return false;
}

static void insist(const struct node *n, const char *request, const char *parts,
                   const char *complaint)
{
    const struct exchange e = {request, 200, parts, .waits = true};
    const uint64_t began = os_now();
    for (const char *why; (why = exchange_try(n, &e)) != nullptr; os_sleep(POLL_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s %s: %s", n->host->name, complaint, why);
}

/* Requires that some member accepts a delete. Any member may answer, because one that lags may lack
 * the space for the old entries. */
static void require_delete(struct prng *p, const struct cluster *c)
{
    const struct exchange e = {text("DELETE /kv/old%d", OLD_KEYS), 200, .waits = true};
    const uint64_t began = os_now();
    for (const char *why; (why = exchange_try(node_among(p, c), &e)) != nullptr; os_sleep(POLL_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "no member takes a delete: %s", why);
}

static void require_old_keys()
{
    bool explained = false;
    EACH_NODE(n) {
        insist(n, "GET /metrics", "\nraftkv_data_format 6\n", "does not switch to format 6");
        for (unsigned key = 0; key < OLD_KEYS; key++)
            for (const uint64_t began = os_now(); !read_key(n, key); os_sleep(POLL_US))
                if (os_now() > patience_from(began))
                    violated(PROMISE_PROGRESS, ALL_KEYS, "%s serves no reads", n->host->name);
        explained |= explains_answers(&scene.members[n - world.nodes]);
    }
    if (!explained)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "after the switch, the keys follow from no log that has the committed entries");
}

/* ---- the run ---- */

static const char *situation_of(unsigned format)
{
    return text("formats: a cluster switches from format %u", format);
}

void formats_register()
{
    for (unsigned format = STATE_FORMAT_2; format < STATE_FORMAT_6; format++)
        coverage_add_to(LAYOUT_FORMATS, situation_of(format));
    coverage_add_to(LAYOUT_FORMATS, FULL_DISKS);
}

/* Draws the plan of the layout. Its format is the latest, in which the nodes would found a cluster,
 * and which must not apply to the old directories. */
void formats_plan(struct prng *p, struct plan *plan)
{
    *plan = (struct plan){.layout = LAYOUT_FORMATS,
                          .os = plan->os,
                          .clusters = 1,
                          .format = STATE_FORMAT_LATEST,
                          .election_ms = plan->election_ms};
    plan->members = (unsigned)ONE_OF(p, 1, 2, 3, 3, 3, MEMBERS_MAX);
    plan->faults = (unsigned)ONE_OF(p, 0, 4, 8, 16);
    plan->duration = ONE_OF(p, 3, 6, 12) * plan->election_ms * OS_MS;
}

void formats_run()
{
    struct prng chance = random_stream("formats", 0);
    struct prng *p = &chance;
    struct cluster *c = cluster_new();
    const bool full = one_in(p, 3);
    scene.format = STATE_FORMAT_2 + (unsigned)(world.setup->seed % 4);
    tell("plan", "the directories are in format %u%s", scene.format, full ? ", on full disks" : "");
    limits_choose();
    for (unsigned i = 0; i < world.plan.members; i++)
        node_prepare(c);
    draw_logs(p);
    offline_process(write_directories, false);
    EACH_NODE(n) {
        if (full) /* the free space is less than the reserve, so no write may add data */
            os_disk_limit(n->host, os_disk_used(n->host) + (between(p, 4, 45) << 20), OS_NEVER);
        n->start[0] = cluster_option(c);
        node_start(n);
    }
    os_thread(budget_watch, nullptr);
    for (faults_start(); world.busy > 0; os_sleep(POLL_US))
        read_key(node_among(p, c), (unsigned)prng_below(p, OLD_KEYS));
    require_delete(p, c);
    EACH_NODE(n)
        n->host->full_until = 0;
    require_old_keys();
    EACH_NODE(n) {
        insist(n, "GET /readyz", nullptr, "does not become ready");
        insist(n, "PUT /kv/new?ttl=1s value", nullptr, "takes no write");
    }
    reach(situation_of(scene.format));
    if (full)
        reach(FULL_DISKS);
    exchanges_close();
    stream_close(&scene.stream);
    nodes_stop();
    directories_compare(c);
}
