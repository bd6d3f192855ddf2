/* A simulated run: its settings, the beginning of the two clusters, and the phase of random actions. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/check/pair/world_internal.h"

#define ONE_OF(w, ...)                                                                             \
    ((const uint32_t[]){__VA_ARGS__})[pick(w, sizeof((uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t))]

void world_fail(struct world *w, const char *fmt, ...)
{
    va_list ap;
    if (w->violation[0])
        return;
    va_start(ap, fmt);
    vsnprintf(w->violation, PAIR_VIOLATION_BYTES, fmt, ap);
    va_end(ap);
}

void world_trace(struct world *w, const char *fmt, ...)
{
    char line[256];
    va_list ap;
    if (!w->trace || w->violation[0])
        return;
    int len = snprintf(line, sizeof(line), "%7" PRIu64 " ms  ", w->now_ms);
    va_start(ap, fmt);
    vsnprintf(line + len, sizeof(line) - (size_t)len, fmt, ap);
    va_end(ap);
    w->trace(line);
}

bool world_expect(struct world *w, int code, const struct err *err)
{
    if (code != 0)
        world_fail(w, "the state fails with %s: %s", err_name(code), err->text);
    return code == 0;
}

void world_pass_time(struct world *w, uint64_t ms)
{
    w->now_ms += ms;
    for (struct site *s = w->sites; s < w->sites + SITES; s++)
        s->clock_ms += ms;
}

bool world_order(struct world *w, struct site *s, enum mirror_step_kind kind)
{
    const struct site *partner = partner_of(w, s);
    bool binds = kind == MIRROR_FOLLOW || kind == MIRROR_OFFER;
    const struct mirror_step step = {
        .kind = kind,
        .revision = kind >= MIRROR_THAW ? s->header.revision : 0,
        .partner = binds ? partner->id : (struct digest){0},
        .urls = slice_str(binds || kind == MIRROR_ADDRESS ? partner->urls : "")};
    return link_propose(w, s, &step);
}

/* ---- the beginning ---- */

static void choose_settings(struct world *w)
{
    struct settings *o = &w->settings;
    o->forgets_sessions = one_in(w, 2);
    o->may_stop = one_in(w, 4);
    o->may_promote = one_in(w, 3);
    pair_choose_options(&w->prng, o->forgets_sessions, &o->state);
    o->state.leases_max = LEASES_MAX;
    o->pages.bytes = ONE_OF(w, 100, 1000, 1 << 20);
    o->pages.items = ONE_OF(w, 2, 6, 30, 1000);
    o->pages.sessions = ONE_OF(w, 1, 3, 100);
    o->keys = ONE_OF(w, 3, 10, 30);
    o->actions = ONE_OF(w, 100, 300, 800);
    o->fault_percent = ONE_OF(w, 0, 5, 20, 40);
    o->keep_ms = ONE_OF(w, 0, 2000, 20000);
    o->keep_bytes = ONE_OF(w, 2000, 1 << 20);
    o->standby_bytes = one_in(w, 6) ? ONE_OF(w, 10000, 50000) : UINT64_MAX;
}

/* Either log may be the longer one. The source may have rows from format 2, and the standby users of its
 * own. */
static void begin(struct world *w)
{
    struct site *source = &w->sites[0], *standby = &w->sites[1];
    *source = (struct site){.name = "east", .urls = "http://e1,http://e2", .line = w->lines};
    *standby = (struct site){.name = "west", .urls = "http://w1"};
    for (size_t i = 0; i < SITES; i++) {
        buf_init(&w->lines[i].events, TEXT_BYTES_MAX);
        site_init(w, &w->sites[i]);
    }
    buf_init(&w->text, TEXT_BYTES_MAX);
    for (uint32_t n = ONE_OF(w, 0, 0, 10); n > 0; n--)
        clients_write(w, source);
    for (struct site *s = w->sites; s < w->sites + SITES;
         s++) /* the random id chooses the format */
        site_commit(
            w, s,
            (struct command){.op = COMMAND_UPGRADE, .format = s->id.lo % 2 ? STATE_FORMAT_4 : 0});
    for (uint32_t n = ONE_OF(w, 0, 10, 80); n > 0; n--)
        clients_write(w, source);
    for (uint32_t n = ONE_OF(w, 0, 0, 300); n > 0; n--)
        site_elect(w, standby);
    for (uint32_t n = ONE_OF(w, 0, 10); n > 0; n--)
        clients_change_users(w, standby);
}

/* ---- random actions ---- */

/* Clients mostly know which cluster owns the keys. */
static struct site *chosen_by_client(struct world *w, struct site *s)
{
    return mirror_owns(s->header.role) || one_in(w, 8) ? s : partner_of(w, s);
}

static void act_write(struct world *w, struct site *s)
{
    clients_write(w, chosen_by_client(w, s));
}

static void act_repeat(struct world *w, struct site *s)
{
    (one_in(w, 4) ? clients_retry : clients_repeat_old)(w, chosen_by_client(w, s));
}

static void act_poll(struct world *w, struct site *s)
{
    for (uint32_t n = ONE_OF(w, 1, 1, 3, 10); n > 0; n--)
        link_poll(w, s);
}

static void act_deliver(struct world *w, struct site *s)
{
    (void)s;
    link_deliver_one(w);
}

static void act_wait(struct world *w, struct site *s)
{
    world_pass_time(w, pick(w, ONE_OF(w, 10, 200, 200, 4000)));
    site_tick(w, s);
}

static void act_as_operator(struct world *w, struct site *s)
{
    const struct settings *o = &w->settings;
    enum mirror_step_kind start =
        s->line && s->header.role != MIRROR_STANDBY ? MIRROR_OFFER : MIRROR_FOLLOW;
    if (s->header.revision == 0 || (one_in(w, 8) && !w->promoted))
        world_order(w, s, start);
    else if (one_in(w, 10))
        world_order(w, s, MIRROR_ADDRESS);
    else if (o->may_stop && one_in(w, 10))
        w->stopped |= world_order(w, s, MIRROR_STOP);
    else if (o->may_promote && !w->promoted && one_in(w, 6))
        world_order(w, s, MIRROR_PROMOTE);
    else
        world_order(w, s, s->header.role == MIRROR_SEALED ? MIRROR_THAW : MIRROR_SEAL);
}

static void act(struct world *w)
{
    static const struct {
        uint32_t percent;
        void (*run)(struct world *w, struct site *s);
    } actions[] = {
        {34, act_write}, {6, act_repeat},   {20, act_poll},  {10, act_deliver},
        {12, act_wait},  {8, site_disturb}, {3, site_elect}, {7, act_as_operator},
    };
    const uint64_t switches = w->counts[PAIR_SWITCHES];
    struct site *s = &w->sites[pick(w, SITES)];
    size_t i = 0;
    for (uint64_t left = pick(w, 100); left >= actions[i].percent; i++)
        left -= actions[i].percent;
    actions[i].run(w, s);
    if (w->counts[PAIR_SWITCHES] > switches && one_in(w, 2))
        clients_retry(w, chosen_by_client(w, s));
}

/* ---- a run ---- */

static void release(struct world *w)
{
    for (size_t i = 0; i < SITES; i++) {
        site_release(&w->sites[i]);
        timeline_release(&w->lines[i]);
    }
    for (size_t i = 0; i < w->parcel_count; i++)
        buf_release(&w->parcels[i].bytes);
    for (size_t i = 0; i < w->request_count; i++)
        entry_unref(w->requests[i].command);
    mem_free(w->requests);
    buf_release(&w->text);
}

static void run(void *world)
{
    struct world *w = world;
    choose_settings(w);
    begin(w);
    for (uint32_t i = 0; i < w->settings.actions && !w->violation[0]; i++)
        act(w);
    if (!w->violation[0])
        ending_run(w);
    release(w);
}

bool pair_simulate(uint64_t seed, pair_tracer *trace, uint64_t counts[PAIR_COUNTS],
                   char violation[PAIR_VIOLATION_BYTES])
{
    struct world w = {.trace = trace, .counts = counts, .violation = violation};
    prng_seed(&w.prng, seed);
    return pair_run_guarded(run, &w, violation);
}
