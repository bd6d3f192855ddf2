/*
 * A run with a mirror: binds the two sites, has a thread ask for switches during the faults, and compares
 * the standby with the source at the end. The clients' history shows whether a switch lost anything.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/run_internal.h"
#include "lib/json/api_write.h"
#include "lib/json/client_items.h"
#include "lib/json/client_replies.h"

enum {
    AGAIN_MS = 50,
    APART_MAX_MS = 600, /* between two requests for a switch */
    LULL_EVERY = 24,
    PAGE_ITEMS = 500,
    ITEM_BYTES_MAX = 8 << 20,
};

static uint64_t reach_deadline_us(void)
{
    return clock_now_us() + (uint64_t)RUN_REACH_MS * 1000;
}

static void give_up(struct run *r, const char *goal, const struct err *last)
{
    struct api_mirror m[FLEET_MIRROR_SITES];
    char sides[FLEET_MIRROR_SITES][RUN_TEXT_BYTES];
    for (unsigned site = 0; site < FLEET_MIRROR_SITES; site++)
        if (admin_mirror(&r->fleet, site, &m[site], nullptr) != 0)
            snprintf(sides[site], RUN_TEXT_BYTES, "does not answer");
        else
            snprintf(sides[site], RUN_TEXT_BYTES, "is %s at version %" PRIu64 "%s%.120s",
                     mirror_role_names[m[site].side.role], m[site].side.version,
                     m[site].problem[0] ? ": " : "", m[site].problem);
    run_judge(r->report, RUN_VIOLATED, "%s did not complete within %d s; site 1 %s; site 2 %s%s%s",
              goal, RUN_REACH_MS / 1000, sides[0], sides[1], last->code ? "; " : "",
              last->code ? last->text : "");
}

/* Pauses before another attempt. After the deadline, it says which goal was missed and returns false. */
static bool goes_on(struct run *r, uint64_t until_us, const char *goal, const struct err *last)
{
    if (clock_now_us() < until_us)
        return fleet_wait(&r->fleet, AGAIN_MS);
    give_up(r, goal, last);
    return false;
}

/* ---- single steps ---- */

static bool crashes_at_steps(const struct run_options *o)
{
    for (unsigned i = 0; i < o->set_count; i++)
        for (unsigned n = 0; n < o->sets[i].count; n++)
            if (o->sets[i].parts[n] == &fault_crash_mirror)
                return true;
    return false;
}

static bool has_taken(struct run *r, unsigned site, enum mirror_step_kind step)
{
    static const enum mirror_role after[MIRROR_STEPS] = {[MIRROR_FOLLOW] = MIRROR_COPYING,
                                                         [MIRROR_OFFER] = MIRROR_SOURCE,
                                                         [MIRROR_PROMOTE] = MIRROR_PROMOTED,
                                                         [MIRROR_DEPOSE] = MIRROR_DEPOSED};
    struct api_mirror m;
    return admin_mirror(&r->fleet, site, &m, nullptr) == 0 && m.side.role == after[step];
}

bool run_mirror_step(struct run *r, unsigned site, enum mirror_step_kind step,
                     void (*meanwhile)(void *argument), void *argument)
{
    char goal[64];
    struct fault_run crash;
    struct err last = {};
    bool armed = crashes_at_steps(r->options), taken;
    snprintf(goal, sizeof(goal), "the step %s of site %u", mirror_step_names[step], site + 1);
    fault_init(&crash, &fault_crash_mirror, &r->fleet, site, r->observers[site],
               r->options->seed + step);
    crash.step = step;
    if (armed)
        fault_begin(&crash);
    uint64_t until_us = reach_deadline_us();
    do {
        if (armed && (crash.targets & ~fault_candidates(&crash))) {
            fault_end(&crash); /* the node may be needed for a majority */
            armed = false;
        }
        if (meanwhile)
            meanwhile(argument);
        if (step != MIRROR_DEPOSE)
            admin_mirror_step(&r->fleet, site, step, &last);
        taken = has_taken(r, site, step);
    } while (!taken && goes_on(r, until_us, goal, &last));
    if (armed && taken)
        fault_end(&crash);
    return taken;
}

/* ---- switches ---- */

/* Asks the sites in turn. A request that goes to the standby, or comes too early, is refused. */
static void *ask_for_switches(void *run)
{
    struct run *r = run;
    struct prng prng;
    unsigned asked = 0;
    prng_seed(&prng, r->options->seed);
    for (unsigned site = 0; !atomic_load(&r->switches.stop); site = !site) {
        uint64_t ms = ++asked % LULL_EVERY ? prng_below(&prng, APART_MAX_MS) : RUN_LULL_MS;
        for (uint64_t rested = 0; rested <= ms && !atomic_load(&r->switches.stop);
             rested += AGAIN_MS)
            worker_rest(AGAIN_MS);
        admin_mirror_step(&r->fleet, site, MIRROR_SEAL, nullptr);
    }
    return nullptr;
}

bool run_mirror_bind(struct run *r)
{
    return run_mirror_step(r, 1, MIRROR_FOLLOW, nullptr, nullptr) &&
           run_mirror_step(r, 0, MIRROR_OFFER, nullptr, nullptr);
}

bool run_mirror_start(struct run *r)
{
    r->switches.started = pthread_create(&r->switches.thread, nullptr, ask_for_switches, r) == 0;
    if (!r->switches.started)
        run_judge(r->report, RUN_INCONCLUSIVE, "cannot start the thread that asks for switches");
    return r->switches.started;
}

void run_mirror_stop(struct run *r)
{
    atomic_store(&r->switches.stop, true);
    if (r->switches.started)
        pthread_join(r->switches.thread, nullptr);
}

/* Returns whether one site is the source and the other its standby, and notes which. */
static bool is_at_rest(struct run *r)
{
    struct api_mirror m[FLEET_MIRROR_SITES];
    if (admin_mirror(&r->fleet, 0, &m[0], nullptr) != 0 ||
        admin_mirror(&r->fleet, 1, &m[1], nullptr) != 0)
        return false;
    unsigned source = m[1].side.role == MIRROR_SOURCE;
    r->switches.source = source;
    r->switches.epoch = m[source].side.epoch;
    return m[source].side.role == MIRROR_SOURCE && m[!source].side.role == MIRROR_STANDBY &&
           m[0].side.epoch == m[1].side.epoch;
}

bool run_mirror_settle(struct run *r)
{
    struct err last = {};
    uint64_t until_us = reach_deadline_us();
    r->fault = "switching";
    do {
        if (is_at_rest(r) &&
            admin_mirror_step(&r->fleet, r->switches.source, MIRROR_SEAL, &last) == 0)
            return true;
    } while (goes_on(r, until_us, "after all faults were removed, a switch", &last));
    return false;
}

/* ---- one switch at a time ---- */

static bool choose_switch(struct run *r, const struct strike_plan *, unsigned sites[STRIKE_SIDES])
{
    struct run_switches *s = &r->switches;
    uint64_t until_us = reach_deadline_us();
    s->refusal = (struct err){};
    while (!is_at_rest(r) || s->epoch < s->wanted_epoch)
        if (!goes_on(r, until_us, "before a switch, the standby's copy", &s->refusal))
            return false;
    s->wanted_epoch = s->epoch + 1;
    sites[STRIKE_SOURCE] = s->source;
    sites[STRIKE_TARGET] = !s->source;
    return true;
}

/* A source that has lost the request, or has given up its seal, is asked again. */
static bool advance_switch(struct run *r)
{
    struct run_switches *s = &r->switches;
    if (!is_at_rest(r))
        return false;
    if (s->epoch + 1 == s->wanted_epoch)
        admin_mirror_step(&r->fleet, s->source, MIRROR_SEAL, &s->refusal);
    return s->epoch >= s->wanted_epoch;
}

static uint64_t completed_switches(const struct run *r)
{
    return r->switches.epoch;
}

static void give_up_switch(struct run *r, const char *goal)
{
    give_up(r, goal, &r->switches.refusal);
}

const struct run_hand_over run_mirror_switch = {"switch", choose_switch, advance_switch,
                                                completed_switches, give_up_switch};

/* ---- comparing the sites ---- */

struct side {
    struct client *client;
    struct client_reply reply;
    struct api_page page;
    struct buf item; /* one item with all its fields, as text */
};

static int read_page(struct side *s, struct slice start, uint64_t at, struct err *err)
{
    struct client_scan scan = {.start = start, .at = at, .limit = PAGE_ITEMS};
    api_page_release(&s->page);
    return client_scan(s->client, &scan, &s->reply, &s->page, err);
}

static const char *item_text(struct side *s, size_t i)
{
    if (i >= s->page.count)
        return "nothing";
    buf_clear(&s->item);
    const struct reply_item item = reply_item_of(&s->page.items[i]);
    struct json_writer *w = JSON_TO(&s->item);
    reply_item_fields(w, &item);
    ASSERT(w->code == 0);
    return (const char *)s->item.data;
}

/* Leases may still end, so the source is read at the version of the standby's page. That must be at least
 * `goal`. Returns ERR_CORRUPT if the two differ. */
static int compare_page(struct side *source, struct side *standby, struct slice start,
                        uint64_t goal, struct err *err)
{
    int code = read_page(standby, start, 0, err);
    uint64_t version = standby->reply.index;
    if (code == 0 && version < goal)
        code = err_set(err, ERR_AGAIN, "the standby has version %" PRIu64 ", and needs %" PRIu64,
                       version, goal);
    if (code == 0)
        code = read_page(source, start, version, err);
    for (size_t i = 0; code == 0 && (i < source->page.count || i < standby->page.count); i++) {
        const char *wanted = item_text(source, i), *found = item_text(standby, i);
        if (strcmp(wanted, found) != 0)
            code =
                err_set(err, ERR_CORRUPT, "at version %" PRIu64 ", it has %.180s instead of %.180s",
                        version, found, wanted);
    }
    return code;
}

static int compare_all(struct side *source, struct side *standby, uint64_t goal, uint64_t *keys,
                       struct err *err)
{
    struct buf start;
    int code;
    buf_init(&start, ITEM_BYTES_MAX);
    *keys = 0;
    while ((code = compare_page(source, standby, slice_of(start.data, start.len), goal, err)) ==
               0 &&
           standby->page.count > 0) {
        const struct buf *key = &standby->page.items[standby->page.count - 1].key;
        *keys += standby->page.count;
        buf_clear(&start);
        ASSERT(buf_append(&start, key->data, key->len) == 0 && buf_append_byte(&start, '\0') == 0);
    }
    buf_release(&start);
    return code;
}

/* Sets `goal` once, to a version that includes all writes of the load. */
static int compare_sites(struct run *r, uint64_t *goal, uint64_t *keys, struct err *err)
{
    struct side sides[2] = {{.client = admin_client(&r->fleet, r->switches.source, nullptr)},
                            {.client = admin_client(&r->fleet, !r->switches.source, "stale")}};
    int code = 0;
    for (unsigned i = 0; i < 2; i++) {
        client_reply_init(&sides[i].reply);
        buf_init(&sides[i].item, ITEM_BYTES_MAX);
    }
    if (*goal == 0 && (code = read_page(&sides[0], slice_of(nullptr, 0), 0, err)) == 0)
        *goal = sides[0].reply.index;
    if (code == 0)
        code = compare_all(&sides[0], &sides[1], *goal, keys, err);
    for (unsigned i = 0; i < 2; i++) {
        client_free(sides[i].client);
        client_reply_release(&sides[i].reply);
        api_page_release(&sides[i].page);
        buf_release(&sides[i].item);
    }
    return code;
}

bool run_mirror_compare(struct run *r)
{
    struct err last = {};
    uint64_t until_us = reach_deadline_us(), goal = 0, keys = 0;
    int code;
    do
        code = is_at_rest(r) ? compare_sites(r, &goal, &keys, &last) : ERR_AGAIN;
    while (code != 0 && code != ERR_CORRUPT &&
           goes_on(r, until_us, "after the load, the standby's copy", &last));
    if (code == ERR_CORRUPT)
        run_judge(r->report, RUN_VIOLATED, "the standby differs from the primary: %s", last.text);
    if (code == 0)
        snprintf(r->report->mirror, sizeof(r->report->mirror),
                 "switches: %" PRIu64 "; the standby has the primary's %" PRIu64 " keys",
                 r->switches.epoch, keys);
    return code == 0;
}
