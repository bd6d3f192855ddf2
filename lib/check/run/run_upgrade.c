/* The upgrade during a run: a rolling restart of the nodes that run a former program, and then the switch of the format. */
#include <signal.h>

#include "lib/base/clock.h"
#include "lib/check/run/admin.h"
#include "lib/check/run/run_internal.h"

enum { AGAIN_MS = 300, RESTART_MS = 15000 };

static struct fleet_member *outdated_member(struct fleet *c)
{
    for (struct fleet_member *m = c->members; m < c->members + c->count; m++)
        if (m->outdated && m->state != MEMBER_GONE)
            return m;
    return nullptr;
}

/* A member that does not become ready is reported at the end of the run. */
static void restart(struct run *r, struct fleet_member *m)
{
    struct fleet *c = &r->fleet;
    struct err err;
    load_set_calm(&r->load, false);
    fleet_member_end(c, m, SIGTERM, RESTART_MS);
    m->outdated = false;
    r->report->upgraded_nodes++;
    if (fleet_member_start(c, m, &err) != 0)
        fleet_fail(c, "%s cannot be restarted: %s", m->name, err.text);
    else if (m->votes)
        fleet_await_ready(c, m, RESTART_MS);
}

/* The switch is refused while a member cannot be reached, so it is tried until it succeeds. */
static int try_switch(struct run *r, struct err *err)
{
    int code = admin_upgrade(&r->fleet, r->options->upgrade_format, err);
    r->upgrade_us = code == 0 ? 0 : clock_now_us() + AGAIN_MS * 1000;
    r->report->upgraded_us = code == 0 ? recorder_now_us(&r->recorder) : 0;
    return code;
}

/* The restarts are spread over a third of the run, so that both programs meet the faults together. A fault owns the
 * processes while it lasts. */
void run_upgrade_poll(struct run *r)
{
    if (r->upgrade_us == 0 || clock_now_us() < r->upgrade_us)
        return;
    r->fleet.upgrading = true;
    struct fleet_member *m = outdated_member(&r->fleet);
    if (!m) {
        try_switch(r, nullptr);
    } else if (!r->fault[0]) {
        r->upgrade_us += (uint64_t)r->options->time_ms * 1000 / 3 / r->fleet.count;
        restart(r, m);
    }
}

bool run_upgrade_finish(struct run *r, uint32_t patience_ms)
{
    struct fleet *c = &r->fleet;
    struct err err;
    for (struct fleet_member *m; !c->failed && (m = outdated_member(c)) != nullptr;)
        restart(r, m);
    const uint64_t until_us = clock_now_us() + (uint64_t)patience_ms * 1000;
    while (r->upgrade_us > 0 && try_switch(r, &err) != 0) {
        if (!fleet_wait(c, AGAIN_MS))
            return false;
        if (clock_now_us() < until_us)
            continue;
        run_judge(r->report, RUN_VIOLATED,
                  "the upgrade still fails %u s after all nodes became ready: %s",
                  patience_ms / 1000, err.text);
        return false;
    }
    return !c->failed;
}
