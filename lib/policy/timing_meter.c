/* The figures of a member's timings, and the pace of its link probes; see timing_meter.h. */
#include "lib/policy/timing_meter.h"

#include <string.h>
#include <sys/param.h>

enum {
    PROBE_PAUSE_US = 2000000,
    PROBE_PAUSE_MAX_US = 8000000,
    PROBE_SHARE = 20,        /* probes occupy a link for at most 1/N of the time */
    QUICK_PAUSE_US = 300000, /* while the samples disagree */
    ROUND_TRIP_RANK = 3,
    RATE_RISE_US = 2000000,
    RATE_FALL_US = 10000000,
    REFUSED_PAUSE_US = 1000000,
    LARGE_FAILURES = 2,
};

/* Returns the highest sample that `rank` samples reach. */
static uint64_t ranked(const uint64_t *samples, unsigned count, unsigned rank)
{
    uint64_t found = 0;
    for (unsigned i = 0; i < count; i++) {
        unsigned not_below = 0;
        for (unsigned k = 0; k < count; k++)
            if (samples[k] >= samples[i])
                not_below++;
        if (not_below >= rank)
            found = MAX(found, samples[i]);
    }
    return found;
}

uint64_t median_meter_add(struct median_meter *m, uint64_t sample)
{
    m->samples[m->next] = sample;
    m->next = (m->next + 1) % MEDIAN_SAMPLES;
    return ranked(m->samples, MEDIAN_SAMPLES, MEDIAN_SAMPLES / 2 + 1);
}

uint64_t peak_meter_add(struct peak_meter *m, uint64_t sample)
{
    m->samples[m->next] = sample;
    m->next = (m->next + 1) % PEAK_SAMPLES;
    return ranked(m->samples, PEAK_SAMPLES, 1);
}

uint64_t rate_meter_add(struct rate_meter *m, uint64_t bytes, uint64_t now_us)
{
    const uint64_t passed_us = MIN(now_us - m->at_us, RATE_RISE_US);
    m->average -= m->average * passed_us / RATE_RISE_US;
    m->average += (bytes - m->bytes) * 1000000 / RATE_RISE_US;
    m->rate = MAX(m->average, m->rate - m->rate * passed_us / RATE_FALL_US);
    m->bytes = bytes;
    m->at_us = now_us;
    return m->rate;
}

uint64_t link_meter_round_trip_us(const struct link_meter *m)
{
    return ranked(m->samples_us, LINK_SAMPLES, ROUND_TRIP_RANK);
}

static uint64_t shortest_of_latest(const struct link_meter *m, unsigned count)
{
    uint64_t shortest_us = 0;
    for (unsigned i = 1; i <= count; i++) {
        const uint64_t sample_us = m->samples_us[(m->next + LINK_SAMPLES - i) % LINK_SAMPLES];
        if (sample_us > 0 && (shortest_us == 0 || sample_us < shortest_us))
            shortest_us = sample_us;
    }
    return shortest_us;
}

uint64_t link_meter_shortest_us(const struct link_meter *m)
{
    return shortest_of_latest(m, LINK_SAMPLES);
}

/* These three return the pause before the next link probe. */
static uint64_t note_large_answer(struct link_meter *m, const struct link_probe_result *r)
{
    m->state = LINK_WORKS;
    m->large_failures = 0;
    m->samples_us[m->next] = MAX(r->took_us, 1);
    m->next = (m->next + 1) % LINK_SAMPLES;
    const uint64_t shortest_us = shortest_of_latest(m, ROUND_TRIP_RANK);
    if (link_meter_round_trip_us(m) == 0)
        return MAX(QUICK_PAUSE_US, r->took_us);
    if (timing_far_exceeds(ranked(m->samples_us, LINK_SAMPLES, 1), shortest_us))
        return MIN(MAX(PROBE_SHARE * shortest_us, MAX(QUICK_PAUSE_US, r->took_us)),
                   PROBE_PAUSE_MAX_US);
    return MIN(MAX(PROBE_SHARE * r->took_us, PROBE_PAUSE_US), PROBE_PAUSE_MAX_US);
}

/* If even a small link probe waits behind this member's own data, the large one has failed for the same reason. */
static uint64_t note_small_answer(struct link_meter *m, const struct link_probe_result *r)
{
    const uint64_t usual_us = link_meter_shortest_us(m);
    const bool queued = r->leads && usual_us > 0 && timing_far_exceeds(r->took_us, usual_us);
    if (queued)
        m->large_failures = 0;
    m->state = m->large_failures >= LARGE_FAILURES ? LINK_DROPS_LARGE : LINK_WORKS;
    m->probes_small = false;
    return queued ? PROBE_PAUSE_MAX_US : 0;
}

static uint64_t note_failure(struct link_meter *m, const struct link_probe_result *r)
{
    if (r->outcome == LINK_PROBE_SILENT && r->full && m->state == LINK_WORKS) {
        m->excused = true;
        return PROBE_PAUSE_MAX_US;
    }
    if (r->outcome == LINK_PROBE_SILENT && !m->probes_small) {
        if (m->large_failures < LARGE_FAILURES)
            m->large_failures++;
    } else {
        m->state = LINK_DOWN;
        memset(m->samples_us, 0, sizeof(m->samples_us));
        m->large_failures = 0;
    }
    m->probes_small = true;
    /* A broken connection counts as silence too, but ends at once. */
    return m->state == LINK_WORKS || r->took_us > REFUSED_PAUSE_US ? 0 : REFUSED_PAUSE_US;
}

void link_meter_note(struct link_meter *m, const struct link_probe_result *r, uint64_t now_us)
{
    m->excused = false;
    const uint64_t pause_us = r->outcome != LINK_PROBE_ANSWERED ? note_failure(m, r)
                              : m->probes_small                 ? note_small_answer(m, r)
                                                                : note_large_answer(m, r);
    m->due_us = now_us + pause_us;
}
