/* Counts the leader's writes in a policy/top_writers.h, notices when they cut the history short, and reports both. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/policy/top_writers.h"
#include "lib/server/writers_internal.h"

enum { SHORT_HISTORY_SHARE = 4, FULL_HISTORY_SHARE = 16 };

struct writers {
    struct top_writers *top; /* NULL unless this node leads */
    bool knows_floor;
    uint64_t floor_bytes; /* as in the state's header, in the last loop iteration */
    uint64_t cut_ms;      /* its timeline_start_ms after the last trim for size; otherwise 0 */
};

struct writers *writers_new(void)
{
    return mem_zalloc(sizeof(struct writers));
}

void writers_free(struct writers *w)
{
    top_writers_free(w->top);
    mem_free(w);
}

/* ---- the history ---- */

void writers_state_replaced(struct writers *w)
{
    w->knows_floor = false;
}

/* The state does not say why its floor has risen, so each member compares the size before that with its own limit. Of a
 * state that it has just opened, it can only see whether the history is nearly full. */
static void observe_floor(struct writers *w, const struct state_header *h, uint64_t limit)
{
    if (w->knows_floor && w->floor_bytes == h->floor_bytes)
        return;
    const bool was_full =
        w->knows_floor ? h->history_bytes - w->floor_bytes > limit
                       : h->history_bytes - h->floor_bytes > limit - limit / FULL_HISTORY_SHARE;
    w->cut_ms = was_full && h->floor_bytes > 0 ? h->timeline_start_ms : 0;
    w->floor_bytes = h->floor_bytes;
    w->knows_floor = true;
}

struct api_history writers_history(const struct server *s)
{
    const struct state_header *h = replica_header(member_replica(s->member));
    const struct member_options *o = member_options(s->member);
    const uint64_t now_ms = clock_wall_ms(), start_ms = h->timeline_start_ms;
    struct api_history history = {
        .age_ms = start_ms > 0 && now_ms > start_ms ? now_ms - start_ms : 0,
        .bytes = h->history_bytes - h->floor_bytes,
        .age_limit_ms = o->history_ms <= API_NUMBER_MAX ? o->history_ms : 0,
        .bytes_limit = o->history_bytes <= API_NUMBER_MAX ? o->history_bytes : API_NUMBER_MAX};
    history.is_short = start_ms > 0 && start_ms == s->writers->cut_ms &&
                       history.age_ms < history.age_limit_ms / SHORT_HISTORY_SHARE;
    return history;
}

/* ---- counting ---- */

/* Returns the tables as of now, or NULL if this node does not lead. */
static struct top_writers *top_of(const struct server *s, uint64_t now_us)
{
    const struct replica *replica = member_replica(s->member);
    struct writers *w = s->writers;
    if (!replica || raft_state(replica_raft(replica)) != RAFT_LEADER) {
        top_writers_free(w->top);
        w->top = nullptr;
    } else if (w->top) {
        top_writers_advance(w->top, now_us / 1000);
    } else {
        w->top = top_writers_new(now_us, now_us / 1000);
    }
    return w->top;
}

void writers_iterate(struct server *s, uint64_t now_us)
{
    const struct replica *replica = member_replica(s->member);
    top_of(s, now_us);
    if (replica)
        observe_floor(s->writers, replica_header(replica),
                      member_options(s->member)->history_bytes);
}

/* The writes of one request. */
struct tally {
    struct top_writers *top;
    uint64_t amounts[WRITER_MEASURES];
};

static void count_key(struct tally *t, struct slice key, bool is_range, size_t value_len)
{
    top_writers_add_key(t->top, key, is_range, key.len + value_len);
    t->amounts[WRITER_BYTES] += key.len + value_len;
    t->amounts[WRITER_WRITES]++;
}

static void count_step(struct tally *t, const struct txn_step *step)
{
    if (step->kind == TXN_PUT || step->kind == TXN_ADD || step->kind == TXN_DELETE)
        count_key(t, step->key, false, step->value.len);
    else if (step->kind == TXN_CLEAR || step->kind == TXN_DELETE_RANGE)
        count_key(t, step->key, step->kind == TXN_DELETE_RANGE || step->end.len > 0, 0);
}

/* Whatever an entry carries loads the log and the links, whether or not it takes effect. */
void writers_count(struct server *s, const struct api_request *q)
{
    const struct api_caller *c = &q->caller;
    struct tally t = {.top = s->writers->top};
    struct command_write write;
    struct txn_step step;
    if (!t.top)
        return;
    if (q->op == API_PUT || q->op == API_DELETE) {
        count_key(&t, q->key, false, q->value.len);
    } else if (q->op == API_BATCH) {
        for (struct slice rest = q->batch.writes; command_write_next(&rest, &write);)
            count_key(&t, write.key, false, write.value.len);
    } else if (q->op == API_COMMAND && q->command.command->op == COMMAND_TXN) {
        for (struct txn_walk walk = {.rest = {q->command.command->steps}};
             txn_walk_next(&walk, &step);)
            count_step(&t, &step);
    }
    if (t.amounts[WRITER_WRITES] == 0)
        return;
    if (c->who.user > 0)
        top_writers_add(t.top, WRITER_USER, slice_of(&c->who.user, sizeof(c->who.user)), t.amounts);
    static const uint8_t unknown[sizeof(c->client)] = {};
    const uint8_t *client = api_client_of(c);
    const bool is_known = memcmp(client, unknown, sizeof(unknown)) != 0;
    top_writers_add(t.top, is_known ? WRITER_CLIENT : WRITER_FORWARDER,
                    slice_of(is_known ? client : c->address, sizeof(c->address)), t.amounts);
}

/* ---- the report ---- */

struct viewer {
    const struct auth *auth;
    struct identity who;
    bool is_admin;
};

static bool rename_row(struct api_writer *row, const char *name)
{
    row->name_len = (uint32_t)strlen(name);
    memcpy(row->name, name, row->name_len);
    return true;
}

/* A prefix and its amounts tell about all keys below it, so the viewer must be able to read them all. */
static bool admits(void *viewer, struct api_writer *row)
{
    const struct viewer *v = viewer;
    char address[API_ADDRESS_BYTES];
    uint64_t id;
    if (row->kind == WRITER_KEY)
        return auth_check_span(v->auth, v->who, AUTH_READ,
                               (struct span){.key = writer_name(row)}) == 0;
    if (row->kind == WRITER_PREFIX)
        return auth_check_scan(v->auth, v->who, AUTH_READ,
                               &(struct state_scan){.prefix = writer_name(row)}) == 0;
    if (row->kind != WRITER_USER)
        return rename_row(row, api_address_text(row->name, address));
    memcpy(&id, row->name, sizeof(id));
    const struct auth_user *user = auth_user(v->auth, id);
    const char *other = id == AUTH_MEMBER ? "(a member's certificate)" : "(a removed user)";
    return (v->is_admin || id == v->who.user) && rename_row(row, user ? user->name : other);
}

void writers_serve(struct server *s, struct api_call *call)
{
    const struct top_writers *top = top_of(s, clock_now_us());
    if (!top) {
        api_refuse(call, ERR_NO_LEADER, "the leader, which counts the writes, does not answer");
        return;
    }
    struct viewer viewer = {member_auth(s->member), call->request.caller.who, false};
    viewer.is_admin = auth_check(viewer.auth, viewer.who, AUTH_ADMIN) == 0;
    struct api_writers report = {.restricted = !viewer.is_admin, .history = writers_history(s)};
    snprintf(report.cluster, sizeof(report.cluster), "%s", s->site->cluster);
    snprintf(report.leader, sizeof(report.leader), "%s", s->site->name);
    top_writers_report(top, admits, &viewer, &report);
    api_finish(call, &(struct api_response){.writers = &report});
}
