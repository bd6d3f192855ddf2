/* The figures of a member's timings, and the pace of its probes; see timing_meter.h. */
#include "lib/policy/timing_meter.h"

#include <string.h>
#include <sys/param.h>

enum {
    PROBE_PAUSE_US = 2000000,
    PROBE_PAUSE_MAX_US = 8000000,
    PROBE_SHARE = 20,        /* probes occupy a link for at most 1/N of the time */
    QUICK_PAUSE_US = 300000, /* while the figure is about to change */
    CHANGE_US = 40000,
    REFUSED_PAUSE_US = 1000000,
    LARGE_FAILURES = 2,
};

uint64_t median_meter_add(struct median_meter *m, uint64_t sample)
{
    uint64_t median = UINT64_MAX;
    m->samples[m->next++ % MEDIAN_SAMPLES] = sample;
    m->next %= MEDIAN_SAMPLES;
    for (unsigned i = 0; i < MEDIAN_SAMPLES; i++) {
        unsigned not_above = 0;
        for (unsigned k = 0; k < MEDIAN_SAMPLES; k++)
            not_above += m->samples[k] <= m->samples[i];
        if (not_above > MEDIAN_SAMPLES / 2)
            median = MIN(median, m->samples[i]);
    }
    return median;
}

uint64_t peak_meter_add(struct peak_meter *m, uint64_t sample)
{
    uint64_t peak = 0;
    m->samples[m->next] = sample;
    m->next = (m->next + 1) % PEAK_SAMPLES;
    for (unsigned i = 0; i < PEAK_SAMPLES; i++)
        peak = MAX(peak, m->samples[i]);
    return peak;
}

uint64_t link_meter_round_trip_us(const struct link_meter *m)
{
    uint64_t shortest_us = UINT64_MAX;
    for (unsigned i = 0; i < LINK_SAMPLES; i++)
        shortest_us = MIN(shortest_us, m->samples_us[i]);
    return shortest_us;
}

/* These three return the pause before the next probe. */
static uint64_t note_large_answer(struct link_meter *m, const struct probe_result *r)
{
    const uint64_t pause_us =
        MIN(MAX(PROBE_SHARE * r->took_us, PROBE_PAUSE_US), PROBE_PAUSE_MAX_US);
    const uint64_t before_us = link_meter_round_trip_us(m);
    m->state = LINK_WORKS;
    m->large_failures = 0;
    if (r->crowded && before_us > 0 && r->on_link_us > before_us + CHANGE_US) {
        m->excuse = EXCUSE_CROWDED;
        return pause_us;
    }
    m->samples_us[m->next] =
        MAX(r->crowded ? MIN(r->on_link_us, before_us + CHANGE_US) : r->on_link_us, 1);
    m->next = (m->next + 1) % LINK_SAMPLES;
    const uint64_t after_us = link_meter_round_trip_us(m);
    return after_us == 0 || timing_far_exceeds(r->on_link_us, after_us)
               ? MAX(QUICK_PAUSE_US, r->took_us)
               : pause_us;
}

/* If even a small probe waits behind this member's own data, the large one has failed for the same reason. */
static uint64_t note_small_answer(struct link_meter *m, const struct probe_result *r)
{
    const uint64_t usual_us = link_meter_round_trip_us(m);
    const bool queued = r->crowded && usual_us > 0 && timing_far_exceeds(r->took_us, usual_us);
    if (queued) {
        m->excuse = EXCUSE_CROWDED;
        m->large_failures = 0;
    }
    m->state = m->large_failures >= LARGE_FAILURES ? LINK_DROPS_LARGE : LINK_WORKS;
    m->probes_small = false;
    return queued ? PROBE_PAUSE_MAX_US : 0;
}

static uint64_t note_failure(struct link_meter *m, const struct probe_result *r)
{
    if (r->outcome == PROBE_SILENT && r->full && m->state == LINK_WORKS) {
        m->excuse = EXCUSE_FULL;
        return PROBE_PAUSE_MAX_US;
    }
    if (r->outcome == PROBE_SILENT && !m->probes_small) {
        m->large_failures += m->large_failures < LARGE_FAILURES;
    } else {
        m->state = LINK_DOWN;
        memset(m->samples_us, 0, sizeof(m->samples_us));
        m->large_failures = 0;
    }
    m->probes_small = true;
    /* A broken connection counts as silence too, but ends at once. */
    return m->state == LINK_WORKS || r->took_us > REFUSED_PAUSE_US ? 0 : REFUSED_PAUSE_US;
}

void link_meter_note(struct link_meter *m, const struct probe_result *r, uint64_t now_us)
{
    m->excuse = EXCUSE_NONE;
    const uint64_t pause_us = r->outcome != PROBE_ANSWERED ? note_failure(m, r)
                              : m->probes_small            ? note_small_answer(m, r)
                                                           : note_large_answer(m, r);
    m->due_us = now_us + pause_us;
}
