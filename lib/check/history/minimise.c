/*
 * Finds the moment of a violation by bisection, and a minimal set of operations that shows it by
 * delta debugging (Zeller and Hildebrandt, 2002).
 *
 * A trial that runs out of steps is inconclusive. Anything that depends on such a trial is
 * repeated in the next round, which allows more steps, so that a hard trial does not use up the
 * time of the easy ones.
 */
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/history/check_internal.h"
#include "lib/check/history/proof.h"
#include "lib/check/history/sources_internal.h"

enum { FIRST_STEPS = 100000, FIRST_STEPS_AN_OPERATION = 20, ROUND_GROWTH = 8 };

struct minimiser {
    struct history_part part; /* ends at the earliest return known to give a violation */
    enum history_method method;
    const struct history_limits *limits;
    uint64_t steps; /* step limit of a trial in this round */
    bool more_steps_help;
    bool
        /* The index method was not applicable in some trial, so that trial may have missed a
         * violation that only indexes show. */
        by_values;
    uint64_t *returns;  /* part_returns of the whole part */
    uint32_t good, bad; /* the first `good` returns are linearizable; the first `bad` are not */
    struct sources *sources;
    uint32_t *set; /* sorted places in the part: a violating set that includes its sources */
    uint32_t count;
    bool *in;      /* by place: included in the current trial */
    uint32_t *ops; /* scratch array for a trial */
};

static const struct history_operation *operation(const struct minimiser *m, uint32_t place)
{
    return &m->part.history->operations[m->part.ops[place]];
}

static uint64_t memory_left(const struct minimiser *m)
{
    return limits_memory_left(m->limits, m->part.history,
                              m->sources ? sources_bytes(m->sources) : 0);
}

static bool at_limit(const struct minimiser *m)
{
    return limits_stop(m->limits) || memory_left(m) == 0;
}

/* Checks a candidate. If the index method finds a valid order, that settles it. A violation that
 * it reports counts only if the index method found the original violation. */
static enum history_verdict trial(struct minimiser *m, const struct history_part *p)
{
    char why[HISTORY_WHY_BYTES];
    enum history_verdict v = check_index(p, m->limits, why);
    m->by_values = m->by_values || (m->method == METHOD_INDEX && v == VERDICT_UNFIT);
    if (v == VERDICT_UNFIT || (v == VERDICT_VIOLATED && m->method != METHOD_INDEX))
        v = check_zones(p, why);
    if (v != VERDICT_UNFIT)
        return v;
    struct search *s = search_new(p);
    do
        v = search_run(s, SLICE_STEPS, memory_left(m));
    while (v == VERDICT_OPEN && search_steps(s) < m->steps && !search_is_full(s) && !at_limit(m));
    if (v == VERDICT_OPEN && !search_is_full(s))
        m->more_steps_help = true;
    search_free(s);
    return v;
}

/* ---- the moment ---- */

static bool moment_is_known(const struct minimiser *m)
{
    return m->good + 1 == m->bad;
}

/* Bisects for the first violating return, which works because every prefix of a linearizable
 * history is linearizable. Returns true if the part now ends earlier. */
static bool find_moment(struct minimiser *m)
{
    uint32_t until = m->part.until;
    for (uint32_t low = m->good; low + 1 < m->bad && !at_limit(m);) {
        uint32_t middle = low + (m->bad - low) / 2;
        struct history_part prefix = m->part;
        prefix.until = (uint32_t)(m->returns[middle - 1] >> 32) + 1;
        enum history_verdict v = trial(m, &prefix);
        if (v == VERDICT_LINEARIZABLE)
            m->good = middle;
        if (v == VERDICT_VIOLATED) {
            m->bad = middle;
            m->part.until = prefix.until;
        } else {
            low = middle;
        }
    }
    return m->part.until != until;
}

static bool returns_last(const struct minimiser *m, uint32_t place)
{
    return part_return(&m->part, operation(m, place)) == m->part.until - 1;
}

/* The set may end earlier than any prefix that was found to be violated. If so, shortens the
 * part to match and returns true. */
static bool end_with_set(struct minimiser *m)
{
    uint32_t until = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        uint32_t ret = part_return(&m->part, operation(m, m->set[i]));
        if (ret != HISTORY_NEVER && ret >= until)
            until = ret + 1;
    }
    if (until == m->part.until)
        return false;
    m->part.until = until;
    while (m->bad > 1 && m->returns[m->bad - 2] >> 32 >= until - 1)
        m->bad--;
    m->good = m->good < m->bad ? m->good : 0;
    return true;
}

/* Returns the operation whose return causes the violation, or HISTORY_NO_ID. If several return
 * at the same moment, it can be identified only when the set is minimal. */
static uint32_t breaking_operation(const struct minimiser *m, bool smallest)
{
    uint32_t last = 0, count = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        uint32_t place = m->set[i];
        if (returns_last(m, place) &&
            (count++ == 0 || operation(m, place)->return_line > operation(m, last)->return_line))
            last = place;
    }
    return moment_is_known(m) && (count == 1 || smallest) ? m->part.ops[last] : HISTORY_NO_ID;
}

/* ---- the set ---- */

/* Checks the operations of the set that are marked in `in`. If they show a violation, they
 * become the new set. */
static enum history_verdict try_subset(struct minimiser *m)
{
    struct history_part p = m->part;
    bool reaches_moment = false;
    p.ops = m->ops;
    p.count = 0;
    for (uint32_t i = 0; i < m->count; i++) {
        if (!m->in[m->set[i]])
            continue;
        m->ops[p.count++] = m->part.ops[m->set[i]];
        reaches_moment = reaches_moment || returns_last(m, m->set[i]);
    }
    if (moment_is_known(m) && !m->by_values && !reaches_moment)
        return VERDICT_LINEARIZABLE;
    enum history_verdict v = p.count == m->count ? VERDICT_VIOLATED : trial(m, &p);
    if (v != VERDICT_VIOLATED)
        return v;
    m->count = 0;
    for (uint32_t i = 0; m->count < p.count; i++)
        if (m->in[m->set[i]])
            m->set[m->count++] = m->set[i];
    return v;
}

/* Includes an operation and, transitively, its sources. Returns false if a limit was reached
 * first. */
static bool take_in(struct minimiser *m, uint32_t place)
{
    uint32_t *waiting = m->ops, waiting_count = 0, count;
    m->in[place] = true;
    waiting[waiting_count++] = place;
    while (waiting_count > 0 && !at_limit(m)) {
        const uint32_t *sources = sources_of(m->sources, waiting[--waiting_count], &count);
        for (uint32_t i = 0; i < count; i++) {
            if (!m->in[sources[i]])
                waiting[waiting_count++] = sources[i];
            m->in[sources[i]] = true;
        }
    }
    return waiting_count == 0;
}

/* Finds an initial set. Most violations involve the operations that returned last, so it tries
 * the last 1, 2, 4, … of them with their sources. */
static void begin_set(struct minimiser *m)
{
    if (m->sources)
        sources_free(m->sources);
    m->sources = sources_new(&m->part);
    m->count = 0;
    uint32_t returned = 0;
    for (uint32_t i = 0; i < m->part.count; i++) {
        m->in[i] = false;
        returned += part_return(&m->part, operation(m, i)) != HISTORY_NEVER;
        if (part_has(&m->part, operation(m, i)))
            m->set[m->count++] = i;
    }
    for (uint32_t n = 1; n <= returned && take_in(m, (uint32_t)m->returns[returned - n]); n++)
        if ((n & (n - 1)) == 0 && try_subset(m) == VERDICT_VIOLATED)
            return;
}

static bool lacks_source(struct minimiser *m, uint32_t place)
{
    uint32_t count;
    const uint32_t *sources = sources_of(m->sources, place, &count);
    for (uint32_t i = 0; i < count; i++)
        if (!m->in[sources[i]])
            return true;
    return false;
}

/* Tries the set without the range [from, to), and without every operation that thereby loses a
 * source. */
static enum history_verdict leave_out(struct minimiser *m, uint32_t from, uint32_t to)
{
    enum { BETWEEN_LOOKS = 64 };
    for (uint32_t i = 0; i < m->count; i++)
        m->in[m->set[i]] = i < from || i >= to;
    for (bool more = true; more;) {
        more = false;
        for (uint32_t i = 0; i < m->count; i++) {
            if (i % BETWEEN_LOOKS == 0 && at_limit(m))
                return VERDICT_OPEN;
            if (m->in[m->set[i]] && lacks_source(m, m->set[i])) {
                m->in[m->set[i]] = false;
                more = true;
            }
        }
    }
    return try_subset(m);
}

/* Removes ranges of operations, halving their length each time. Returns true if the set is
 * minimal, so that removing any operation makes it linearizable. */
static bool shrink(struct minimiser *m)
{
    for (uint32_t size = (m->count + 1) / 2; !at_limit(m); size = (size + 1) / 2) {
        uint32_t before = m->count;
        bool sure = true;
        for (uint32_t from = 0; from < m->count;) {
            enum history_verdict v = leave_out(m, from, from + size);
            if (v == VERDICT_OPEN && at_limit(m))
                return false;
            sure = sure && v != VERDICT_OPEN;
            from += v == VERDICT_VIOLATED ? 0 : size;
        }
        if (size == 1 && m->count == before)
            return sure;
    }
    return false;
}

void history_prove(const struct history_part *p, enum history_method method,
                   const struct history_limits *limits, struct history_proof *proof)
{
    struct minimiser m = {.part = *p, .method = method, .limits = limits};
    m.returns = part_returns(p, &m.bad);
    ASSERT(m.bad > 0); /* a violation needs at least one response */
    m.part.until = (uint32_t)(m.returns[m.bad - 1] >> 32) + 1;
    m.steps = FIRST_STEPS + (uint64_t)p->count * FIRST_STEPS_AN_OPERATION;
    m.set = mem_calloc(p->count, sizeof(*m.set));
    m.ops = mem_calloc(p->count, sizeof(*m.ops));
    m.in = mem_calloc(p->count, sizeof(*m.in));
    bool smallest = false, again;
    do {
        m.more_steps_help = false;
        if (find_moment(&m) || !m.sources) {
            begin_set(&m);
            smallest = false;
        }
        smallest = smallest || shrink(&m);
        again = end_with_set(&m) || m.more_steps_help;
        m.steps *= m.more_steps_help ? ROUND_GROWTH : 1;
    } while (again && !(smallest && moment_is_known(&m)) && !at_limit(&m));
    *proof = (struct history_proof){.ops = m.ops, .count = m.count, .smallest = smallest};
    proof->breaks = breaking_operation(&m, smallest);
    proof->until = proof->breaks == HISTORY_NO_ID ? HISTORY_NEVER : m.part.until;
    for (uint32_t i = 0; i < m.count; i++)
        proof->ops[i] = p->ops[m.set[i]];
    sources_free(m.sources);
    mem_free(m.returns);
    mem_free(m.set);
    mem_free(m.in);
}

void history_proof_release(struct history_proof *proof)
{
    mem_free(proof->ops);
    *proof = (struct history_proof){};
}
