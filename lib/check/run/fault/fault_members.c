/*
 * Administrative actions under load: membership changes, leadership transfers and rolling
 * restarts; see fault.h.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/fault/fault.h"

enum {
    CHANGE_MS = 6000, /* wait for a change; one that takes longer may still complete later */
    ASK_AGAIN_MS = 50,
    TRANSFER_TICKS = 4,
    READY_MS = 10000,
};

/* ---- membership ---- */

static bool has_voter(const struct api_status *s, const char *name)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, name) == 0)
            return strcmp(s->members[i].role, "voter") == 0;
    return false;
}

static bool has_member(const struct api_status *s, const char *name)
{
    for (uint32_t i = 0; i < s->member_count; i++)
        if (strcmp(s->members[i].name, name) == 0)
            return true;
    return false;
}

/* Waits until `in` is a voter, `out` is no longer a member, and no change is in progress. Either
 * name may be NULL. */
static bool await_members(struct fault_run *f, const char *in, const char *out)
{
    struct api_status status;
    uint64_t until = clock_now_us() + (uint64_t)CHANGE_MS * 1000;
    while (clock_now_us() < until) {
        if (admin_members(f->fleet, f->site, &status, nullptr) == 0 && !status.change.kind &&
            (!in || has_voter(&status, in)) && (!out || !has_member(&status, out)))
            return true;
        if (!fleet_wait(f->fleet, ASK_AGAIN_MS))
            return false;
    }
    return false;
}

/* Updates which nodes are voters, because an earlier change may have completed late. */
static void look_at_members(struct fault_run *f)
{
    struct api_status status;
    if (admin_members(f->fleet, f->site, &status, nullptr) != 0)
        return;
    for (unsigned i = 0; i < f->fleet->count; i++)
        if (f->fleet->members[i].site == f->site)
            f->fleet->members[i].votes = has_voter(&status, f->fleet->members[i].name);
}

static unsigned voters(const struct fault_run *f)
{
    unsigned count = 0;
    for (unsigned i = 0; i < f->fleet->count; i++)
        count += f->fleet->members[i].votes && f->fleet->members[i].site == f->site;
    return count;
}

/* Adds `in`, removes `out`, or replaces `out` with `in`. If the request's outcome is unknown,
 * await_members finds out whether it took effect. */
static void change_members(struct fault_run *f, struct fleet_member *in, struct fleet_member *out)
{
    struct err err;
    int code;
    if (in && out)
        code = admin_replace(f->fleet, out->name, in, &err);
    else if (in)
        code = admin_add(f->fleet, in, &err);
    else
        code = admin_remove(f->fleet, f->site, out->name, &err);
    if (code != 0)
        fault_say(f, " (%.80s)", err.text);
    if (!await_members(f, in ? in->name : nullptr, out ? out->name : nullptr)) {
        fault_say(f, " (did not finish in time)");
        return;
    }
    if (in)
        in->votes = true;
    if (out)
        fleet_member_gone(f->fleet, out);
}

static void begin_membership(struct fault_run *f)
{
    struct err err;
    struct fleet_member *in = nullptr, *out = nullptr;
    look_at_members(f);
    unsigned have = voters(f), wanted = f->fleet->first_count;
    bool add = have <= wanted, both = have == wanted && prng_chance(&f->prng, 1, 2);
    if (add) {
        in = fleet_add(f->fleet, f->site, START_WAITING, &err);
        if (!in) {
            fault_say(f, "%s", err.text);
            return;
        }
        fleet_await_alive(f->fleet, in, READY_MS); /* the leader will ask the node for its id */
    }
    if (!add || both) {
        int place = fault_pick(f, fault_candidates(f));
        out = place >= 0 ? &f->fleet->members[place] : nullptr;
    }
    if (!in && !out)
        return;
    if (in)
        fault_say(f, "add %s%s", in->name, out ? " to replace " : "");
    else
        fault_say(f, "remove ");
    if (out)
        fault_say(f, "%s", out->name);
    change_members(f, in, out);
}

/* ---- transfer ---- */

static void hand_over(struct fault_run *f)
{
    struct err err;
    int to = fault_pick(f, fault_candidates(f));
    if (to < 0)
        return;
    int code = admin_transfer(f->fleet, f->site,
                              f->fleet->program ? f->fleet->members[to].name : nullptr, &err);
    fault_say(f, "%s%s%s", f->text[0] ? ", " : "to ",
              f->fleet->program ? f->fleet->members[to].name : "any member",
              code ? " (refused)" : "");
}

static void tick_transfer(struct fault_run *f)
{
    if (f->ticks % TRANSFER_TICKS == 0)
        hand_over(f);
}

/* ---- rolling restart ---- */

static void begin_rolling(struct fault_run *f)
{
    struct err err;
    for (unsigned i = 0; i < f->fleet->count; i++) {
        struct fleet_member *m = &f->fleet->members[i];
        if (!fleet_member_answers(m) || m->site != f->site)
            continue;
        fault_stop(f, m);
        if (fleet_member_start(f->fleet, m, &err) != 0 ||
            !fleet_await_ready(f->fleet, m, READY_MS)) {
            fault_say(f, " (%s is not ready)", m->name);
            return;
        }
    }
    fault_say(f, "all nodes, one at a time");
}

const struct fault fault_membership = {"membership",
                                       "add, remove or replace a member",
                                       FAULT_OF_PROCESS | FAULT_OF_RAFTKV,
                                       begin_membership,
                                       nullptr,
                                       nullptr};
const struct fault fault_transfer = {"transfer",      "transfer leadership repeatedly",
                                     FAULT_OF_RAFTKV, hand_over,
                                     tick_transfer,   nullptr};
const struct fault fault_rolling = {"rolling-restart",
                                    "restart all nodes, one at a time",
                                    FAULT_OF_PROCESS | FAULT_OF_RAFTKV,
                                    begin_rolling,
                                    nullptr,
                                    nullptr};
