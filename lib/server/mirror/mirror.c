/* The mover's copy of the record, the proposal of steps, and the work that is due; see mirror_internal.h. */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/kv/version_jump.h"
#include "lib/net/transfer.h"
#include "lib/server/mirror/mirror_internal.h"

enum { LOAD_PAUSE_US = 200000, THAW_RETRY_US = 50000, STEP_TIMEOUT_MS = 10000 };

void mover_wake(struct mover *m, uint64_t at_us)
{
    if (at_us < m->timer_us) {
        m->timer_us = at_us;
        loop_timer_at(m->timer, at_us);
    }
}

static bool never_gone(const struct api_call *)
{
    return false;
}

/* Returns a call that has no client. */
static struct api_call own_call(struct mover *m, enum api_op op, api_finisher *ended)
{
    static const struct api_responder responder = {.gone = never_gone};
    return (struct api_call){
        .request = {.op = op, .received_us = clock_now_us(), .timeout_ms = STEP_TIMEOUT_MS},
        .responder = &responder,
        .finish = ended,
        .server = m->server};
}

/* ---- the record ---- */

static void watch_again(struct mover *m)
{
    uint64_t now_us = clock_now_us();
    m->watch = (struct mover_watch){.since_us = now_us};
    m->thaw_us = now_us + MIRROR_SEAL_US;
    m->ask_us = 0;
}

static bool is_same_mirror(const struct mirror_side *a, const struct mirror_side *b)
{
    return digest_equal(a->partner, b->partner) && a->epoch == b->epoch &&
           mirror_owns(a->role) == mirror_owns(b->role);
}

bool mover_secure_fixed_urls(const struct mover *m, struct mirror *record)
{
    struct buf urls;
    if (!record->fixed || (member_tls_flaw(m->server->member) && !m->both_use_tls))
        return false;
    buf_init(&urls, sizeof(record->urls) - 1);
    bool changes =
        link_urls_with_tls(slice_str(record->urls), &urls) == 0 && urls.len > strlen(record->urls);
    if (changes)
        memcpy(record->urls, urls.data, urls.len + 1);
    buf_release(&urls);
    return changes;
}

void mover_take_record(struct mover *m, const struct mirror *record)
{
    const struct mirror_side before = m->record.side, *now = &record->side;
    char partner[HEX128_BYTES];
    if (now->revision <= before.revision)
        return;
    struct mirror taken = *record;
    m->both_use_tls &= digest_equal(now->partner, before.partner);
    mover_secure_fixed_urls(m, &taken);
    bool moved = strcmp(taken.urls, m->record.urls) != 0;
    m->record = taken;
    if (moved || !digest_equal(now->partner, before.partner)) {
        member_partner(m->server->member, now->partner, taken.urls);
        link_look_up(slice_str(taken.urls));
        m->partner = (struct link_choice){};
    }
    mover_wake(m, 0);
    if (now->role == before.role && is_same_mirror(now, &before))
        return;
    if (!is_same_mirror(now, &before))
        watch_again(m);
    m->thaw_us = clock_now_us() + MIRROR_SEAL_US;
    m->ask_us = 0;
    log_info("mirror", "role=%s epoch=%" PRIu64 " version=%" PRIu64 " partner=%s",
             mirror_role_names[now->role], now->epoch, now->version,
             now->role == MIRROR_NONE ? "-" : hex128(now->partner, partner));
}

bool mover_is_current(const struct mover *m)
{
    const struct replica *replica = member_replica(m->server->member);
    return replica && m->record.side.revision >= replica_header(replica)->mirror_revision;
}

struct record_read {
    struct mirror record;
    void (*respond)(struct kv_read *r, struct api_response *response);
};

static int evaluate_record(struct kv_read *r, struct state *state, struct err *err)
{
    return state_mirror(state, &((struct record_read *)r->query)->record, err);
}

static void respond_record(struct kv_read *r, struct api_response *response)
{
    const struct record_read *read = r->query;
    mover_take_record(r->request.server->mover, &read->record);
    if (read->respond)
        read->respond(r, response);
}

void mover_read(struct server *s, struct api_call *call,
                void (*respond)(struct kv_read *r, struct api_response *response))
{
    static const struct read_kind kind = {evaluate_record, respond_record, mem_free,
                                          .any_role = true};
    struct record_read *read = mem_alloc(sizeof(*read));
    read->respond = respond;
    call->request.read = (struct api_read_options){.consistency = API_STALE};
    kv_read_submit(s, call, &kind, read);
}

static void loaded(void *server, struct api_call *call, struct api_response *response)
{
    struct mover *m = ((struct server *)server)->mover;
    m->loading = false;
    m->load_us = response->error || m->term == 0 ? clock_now_us() + LOAD_PAUSE_US : 0;
    mem_free(call);
}

static void load(struct mover *m, uint64_t now_us)
{
    if (m->loading)
        return;
    if (now_us < m->load_us) {
        mover_wake(m, m->load_us);
        return;
    }
    const struct api_call call = own_call(m, API_MIRROR_STATUS, loaded);
    m->loading = true;
    mover_read(m->server, mem_dup(&call, sizeof(call)), nullptr);
    mover_wake(m, 0); /* the replica has already run in this iteration */
}

/* ---- steps ---- */

struct step_call {
    struct api_call call; /* must be the first field */
    mover_step_ended *ended;
    uint64_t argument;
};

static void step_ended(void *server, struct api_call *call, struct api_response *response)
{
    struct mover *m = ((struct server *)server)->mover;
    struct step_call *c = (struct step_call *)call;
    const struct api_error *e = response->written ? nullptr : response->error;
    ASSERT(e || response->written);
    m->steps--;
    if (c->ended)
        c->ended(m, e ? e->code : response->written->status, e, c->argument);
    mover_wake(m, 0);
    mem_free(c);
}

/* Returns whether the step may be proposed. Only a page is large enough to be refused for load or
 * for the disk's reserve. A source must be able to thaw, and to be deposed, whatever its clients
 * do. */
static bool is_admitted(struct replica *replica, const struct mirror_step *step,
                        struct command *command, const struct mirror_page_cost *cost,
                        struct replica_answer *refusal)
{
    raft_id leader;
    bool routed =
        replica_route_write(replica, command_encoded_bytes(command), command_need(command), true,
                            &leader, refusal) == REPLICA_HERE;
    if (step->kind == MIRROR_IMPORT)
        return (routed && replica_admits(replica, command, refusal)) ||
               (cost && cost->known && refusal->code == ERR_DISK_FULL &&
                replica_admits_step(replica, command, cost->bytes, cost->frees, refusal));
    return routed || refusal->code == ERR_OVERLOADED || refusal->code == ERR_DISK_FULL;
}

/* Proposes a step of the mirror. `cost` is NULL unless the step is a page that has been
 * measured. */
static void propose(struct mover *m, const struct mirror_step *step,
                    const struct mirror_page_cost *cost, mover_step_ended *ended, uint64_t argument)
{
    struct step_call *c = mem_alloc(sizeof(*c));
    struct replica_answer refusal;
    struct api_error e;
    struct buf encoded;
    *c = (struct step_call){own_call(m, API_MIRROR_CHANGE, step_ended), ended, argument};
    buf_init(&encoded, LIMIT_ENTRY_BYTES);
    mirror_step_append(&encoded, step);
    c->call.request.timeout_ms += encoded.len / TRANSFER_STORED_BYTES_A_MS;
    struct command command = {.op = COMMAND_MIRROR, .mirror = slice_of(encoded.data, encoded.len)};
    const char *flaw = command_flaw(&command);
    m->steps++;
    if (flaw) {
        api_error_set(&e, ERR_BAD_REQUEST, OUTCOME_NOT_APPLIED, "%s", flaw);
        api_finish_error(&c->call, &e);
    } else if (is_admitted(member_replica(m->server->member), step, &command, cost, &refusal)) {
        kv_write_propose(m->server, &c->call, &command);
        mover_wake(m, 0); /* the replica may have already run in this iteration */
    } else {
        error_from_answer(&e, &refusal);
        api_finish_error(&c->call, &e);
    }
    buf_release(&encoded);
}

struct page_read {
    struct mirror_step step;
    mover_step_ended *ended;
    uint64_t argument;
    struct mirror_page_cost cost;
    uint8_t page[];
};

static int evaluate_cost(struct kv_read *r, struct state *state, struct err *err)
{
    struct page_read *read = r->query;
    return state_page_cost(state, read->step.page, &read->cost, err);
}

static void respond_cost(struct kv_read *r, struct api_response *)
{
    const struct page_read *read = r->query;
    struct mover *m = r->request.server->mover;
    if (m->term > 0)
        propose(m, &read->step, &read->cost, read->ended, read->argument);
}

static void measured(void *server, struct api_call *call, struct api_response *response)
{
    struct mover *m = ((struct server *)server)->mover;
    m->steps--;
    if (response->error)
        m->ask_us = clock_now_us() + LOAD_PAUSE_US;
    mover_wake(m, 0);
    mem_free(call);
}

/* Like a follower, a standby gets the deletes that would free its space only after the writes before them. It
 * therefore uses its reserve for a page, once it has measured that. */
static bool needs_reserve(const struct mover *m, const struct mirror_step *step)
{
    return step->kind == MIRROR_IMPORT && m->record.side.role == MIRROR_STANDBY &&
           m->record.parts == 0 && m->watch.lacks_space;
}

void mover_step(struct mover *m, const struct mirror_step *step, mover_step_ended *ended,
                uint64_t argument)
{
    static const struct read_kind kind = {evaluate_cost, respond_cost, mem_free, .any_role = true};
    if (!needs_reserve(m, step)) {
        propose(m, step, nullptr, ended, argument);
        return;
    }
    struct page_read *read = mem_alloc(sizeof(*read) + step->page.len);
    struct api_call call = own_call(m, API_MIRROR_STATUS, measured);
    *read = (struct page_read){.step = *step, .ended = ended, .argument = argument};
    read->step.page.data = memcpy(read->page, step->page.data, step->page.len);
    call.request.read.consistency = API_STALE;
    m->steps++;
    kv_read_submit(m->server, mem_dup(&call, sizeof(call)), &kind, read);
    mover_wake(m, 0); /* the replica may have already run in this iteration */
}

int mover_promote(struct mover *m, kv_version above, mover_step_ended *ended, struct err *err)
{
    kv_version mine = m->record.side.version, theirs = m->watch.theirs.version, begins;
    int code =
        version_jump_choose(clock_wall_ms(), mine > theirs ? mine : theirs, above, &begins, err);
    if (code == 0)
        propose(m, &(struct mirror_step){MIRROR_PROMOTE, .above = begins - 1}, nullptr, ended, 0);
    else
        err_prefix(err, "not promoted");
    return code;
}

/* ---- each loop iteration ---- */

static void thaw_if_due(struct mover *m, uint64_t now_us)
{
    if (m->record.side.role != MIRROR_SEALED || m->steps > 0)
        return;
    if (now_us >= m->thaw_us) {
        m->thaw_us = now_us + THAW_RETRY_US;
        mover_step(m, &(struct mirror_step){MIRROR_THAW, m->record.side.revision, .parted = 0},
                   nullptr, 0);
    }
    mover_wake(m, m->thaw_us);
}

void mirror_iterate(struct server *s, uint64_t now_us)
{
    struct mover *m = s->mover;
    const struct replica *replica = member_replica(s->member);
    const struct raft *raft = replica_raft(replica);
    raft_term term = raft_state(raft) == RAFT_LEADER && !member_stopping(s->member)
                         ? raft_term_current(raft)
                         : 0;
    if (server_replaces_etcd(s) && replica_header(replica)->stage != STAGE_OPEN)
        return; /* it is the standby of etcd's files; see lib/member/etcd */
    if (term != m->term) {
        m->term = term;
        m->load_us = 0;
        watch_again(m);
    }
    mover_change_iterate(m, now_us);
    if (!mover_is_current(m)) {
        load(m, now_us);
    } else if (m->term > 0 && m->record.side.role != MIRROR_NONE) {
        thaw_if_due(m, now_us);
        mover_ask(m, now_us);
    }
}

/* ---- life cycle ---- */

static void woken(void *mover)
{
    ((struct mover *)mover)->timer_us =
        UINT64_MAX; /* the work is done at the end of the iteration */
}

struct mover *mirror_new(struct server *s)
{
    struct mover *m = mem_zalloc(sizeof(*m));
    m->server = s;
    m->timer = loop_timer_new(s->loop, woken, m);
    m->timer_us = UINT64_MAX;
    return m;
}

void mirror_stop(struct mover *m)
{
    m->term = 0;
    mover_change_iterate(m, clock_now_us());
}

void mirror_free(struct mover *m)
{
    loop_timer_free(m->timer);
    mem_free(m);
}
