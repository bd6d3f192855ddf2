/*
 * The pace of the scrubs. A pass takes --scrub-interval, and each step is due when the same share of that time has gone
 * by as of the store has been read.
 *
 * A pass over the state follows the time of day, so a node that restarts often still reads every page. A start verifies
 * the whole log, so the first pass over that comes later.
 */
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/store/sqlite/page_sum.h"

enum { SCRUB_QUIET_US = 600000000 }; /* after the start, while the caches fill */

struct scrub {
    struct scrub_work work;
    struct healing *healing;
    bool busy, begun;
    bool failing;             /* its next step cannot be read, which has been logged */
    int64_t began_us, due_us; /* of the pass, and of its next step */
    uint64_t generation;      /* of the state when the step was posted */
};

struct scrubs {
    struct scrub state, log;
    uint64_t bytes; /* read by both */
};

struct scrubs *scrubs_new(struct healing *h)
{
    struct scrubs *all = mem_zalloc(sizeof(*all));
    all->state.healing = all->log.healing = h;
    return all;
}

uint64_t scrubs_bytes(const struct scrubs *all)
{
    return all->bytes;
}

static int64_t interval_us(const struct healing *h)
{
    return (int64_t)h->member->options.scrub_interval_ms * 1000;
}

static void post_if_due(struct scrub *s, uint64_t now_us);

static void advance(struct scrub *s, uint64_t now_us)
{
    struct scrub_step *step = &s->work.step;
    const int64_t whole_us = interval_us(s->healing), late_us = (int64_t)now_us - whole_us;
    double share = 0;
    if (step->next < step->end) {
        share = (double)(step->next - step->first) / (double)(step->end - step->first);
    } else {
        *step = (struct scrub_step){};
        s->began_us = s->began_us < late_us ? (int64_t)now_us : s->began_us + whole_us;
    }
    s->due_us = s->began_us + (int64_t)(share * (double)whole_us);
}

/* Logs that the scrub cannot read, or has resumed. A step that fails is repeated at every poll, so
 * only a change is logged. */
static void note_failure(struct scrub *s, const char *store)
{
    const bool failing = s->work.code == ERR_IO;
    if (failing && !s->failing)
        heal_log(LOG_WARN, "scrub cannot read", store, s->work.err.text);
    else if (!failing && s->failing)
        heal_log(LOG_INFO, "scrub resumed", store, nullptr);
    s->failing = failing;
}

static void stepped(struct work *w)
{
    struct scrub *s = (struct scrub *)w;
    struct healing *h = s->healing;
    const uint64_t now_us = clock_now_us();
    const bool of_log = s == &h->scrubs->log;
    s->busy = false;
    if (h->stopped || s->work.code == ERR_AGAIN)
        return;
    note_failure(s, of_log ? "the log" : "the state");
    if (s->failing)
        return;
    h->scrubs->bytes += s->work.step.bytes;
    if (s->work.code != 0 && of_log) {
        heal_log_damaged(h->member, s->work.damage, s->work.err.text);
    } else if (s->work.code != 0 && s->generation == h->member->kv_generation) {
        heal_log(LOG_ERROR, "scrub found damage", s->work.err.text, nullptr);
        heal_state_damaged(h->member, s->work.err.text);
    }
    advance(s, now_us);
    if (s->work.step.bytes > 0 && s->work.step.end > 0)
        post_if_due(s, now_us);
}

static void post_if_due(struct scrub *s, uint64_t now_us)
{
    struct member *me = s->healing->member;
    if (s->busy || (int64_t)now_us < s->due_us || member_stopping(me))
        return;
    s->work.work.done = stepped;
    s->generation = me->kv_generation;
    if (s == &s->healing->scrubs->state) {
        s->busy = machine_post_scrub(me->machine, &s->work);
    } else {
        s->busy = true;
        s->work.work.kind = DISK_SCRUB;
        worker_post(disk_worker(me->disk), &s->work.work);
    }
}

/* Members differ in their phase, so that they do not read their disks at the same moments. */
static void begin_state(struct scrub *s, uint64_t now_us)
{
    const struct member *me = s->healing->member;
    const uint64_t whole_ms = me->options.scrub_interval_ms;
    const uint64_t phase_ms = (clock_wall_ms() + me->id % whole_ms) % whole_ms;
    struct machine_stats m;
    machine_stats(me->machine, &m);
    const uint64_t pages = m.kv_bytes / PAGE_BYTES, step_pages = SCRUB_STEP_BYTES / PAGE_BYTES;
    const uint64_t page = (uint64_t)((double)phase_ms / (double)whole_ms * (double)pages);
    s->work.step.next = page - page % step_pages;
    s->began_us = (int64_t)now_us - (int64_t)phase_ms * 1000;
    s->begun = true;
}

void scrub_poll(struct healing *h, uint64_t now_us)
{
    const int64_t ran_us = (int64_t)(now_us - h->member->started_us), half_us = interval_us(h) / 2;
    if (half_us == 0)
        return;
    if (!h->scrubs->state.begun && (ran_us >= half_us || ran_us >= SCRUB_QUIET_US))
        begin_state(&h->scrubs->state, now_us);
    if (!h->scrubs->log.begun && ran_us >= half_us) {
        h->scrubs->log.begun = true;
        h->scrubs->log.began_us = (int64_t)now_us;
    }
    if (h->scrubs->state.begun)
        post_if_due(&h->scrubs->state, now_us);
    if (h->scrubs->log.begun)
        post_if_due(&h->scrubs->log, now_us);
}
