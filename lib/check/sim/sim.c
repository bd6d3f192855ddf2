/* The main loop of a run: virtual time, the event queue and the phases. */
#include "lib/check/sim/sim.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/sim/sim_internal.h"

/* ---- growing arrays ---- */

void *sim_space(void *items, size_t *space, size_t wanted, size_t item_bytes)
{
    size_t grown = *space ? *space : 8;
    if (wanted <= *space)
        return items;
    while (grown < wanted)
        grown *= 2;
    items = mem_realloc(items, grown * item_bytes);
    memset((char *)items + *space * item_bytes, 0, (grown - *space) * item_bytes);
    *space = grown;
    return items;
}

void *sim_ring_grow(void *items, size_t *space, size_t first, size_t item_bytes)
{
    size_t end = *space;
    char *grown = sim_space(items, space, end + 1, item_bytes);
    memcpy(grown + end * item_bytes, grown, first * item_bytes);
    return grown;
}

/* ---- traces and violations ---- */

static size_t stamp(const struct sim *s, raft_id id, char *out, size_t bytes)
{
    uint64_t us = s->now_us - SIM_START_US;
    int len = snprintf(out, bytes, "%3" PRIu64 ".%06" PRIu64 " ", us / 1000000, us % 1000000);
    len += id ? snprintf(out + len, bytes - (size_t)len, "n%" PRIu64 ": ", id)
              : snprintf(out + len, bytes - (size_t)len, "--: ");
    return (size_t)len;
}

void sim_note(struct sim *s, raft_id id, const char *fmt, ...)
{
    char line[SIM_TEXT_BYTES];
    va_list ap;
    if (!s->setup.trace)
        return;
    size_t len = stamp(s, id, line, sizeof(line));
    va_start(ap, fmt);
    vsnprintf(line + len, sizeof(line) - len, fmt, ap);
    va_end(ap);
    s->setup.trace(s->setup.trace_argument, line);
}

static const char *node_name(void *names, raft_id id)
{
    char (*name)[8] = names;
    *name[0] = '\0';
    snprintf(*name, sizeof(*name), "n%" PRIu64, id);
    return *name;
}

/* Records each node's last decisions in the result. */
static void last_decisions(struct sim *s)
{
    enum { LAST = 6 };
    char *out = s->result->last, name[8];
    size_t len = 0, bytes = sizeof(s->result->last);
    for (raft_id id = 1; id <= s->node_count; id++) {
        struct raft_trace t[LAST];
        const struct sim_node *n = &s->nodes[id];
        uint32_t count = n->replica ? raft_trace_read(replica_raft(n->replica), 0, t, LAST) : 0;
        if (!n->replica && len < bytes)
            len += (size_t)snprintf(out + len, bytes - len, "  n%" PRIu64 " is down\n", id);
        for (uint32_t i = 0; i < count && len + 8 < bytes; i++) {
            char sentence[SIM_TEXT_BYTES];
            raft_trace_format(&t[i], sentence, sizeof(sentence), node_name, &name);
            len +=
                (size_t)snprintf(out + len, bytes - len, "  n%" PRIu64 " (term %" PRIu64 "): %s\n",
                                 id, t[i].term, sentence);
        }
    }
}

void sim_violated(struct sim *s, const char *fmt, ...)
{
    va_list ap;
    size_t len = stamp(s, 0, s->result->what, sizeof(s->result->what)) - 4;
    len += (size_t)snprintf(s->result->what + len, sizeof(s->result->what) - len, "s: ");
    va_start(ap, fmt);
    vsnprintf(s->result->what + len, sizeof(s->result->what) - len, fmt, ap);
    va_end(ap);
    s->result->violated = true;
    last_decisions(s);
    longjmp(s->violated, 1);
}

void sim_blame(const struct sim_node *n, const char *deed)
{
    sim_violated(n->sim, "n%" PRIu64 " %s", n->id, deed);
}

static void assertion_failed(void *argument, const char *text)
{
    sim_violated(argument, "%.*s", (int)strcspn(text, "\n"), text);
}

/* ---- the event queue, ordered by time and then by creation ---- */

/* Moves the events to the middle of the array, which leaves free slots at both ends. */
static void centre(struct sim_queue *q)
{
    size_t count = q->end - q->first;
    q->events = sim_space(q->events, &q->space, 3 * count + 64, sizeof(q->events[0]));
    size_t first = (q->space - count) / 2;
    memmove(&q->events[first], &q->events[q->first], count * sizeof(q->events[0]));
    q->first = first;
    q->end = first + count;
}

/* Opens a gap for a new event by shifting others towards the nearer end. Few have to move,
 * because nearly every event is either a message that arrives soon or a timeout later than most
 * others. */
static struct sim_event *make_way(struct sim_queue *q, uint64_t order)
{
    struct sim_event *gap;
    if (q->first == 0 || q->end == q->space)
        centre(q);
    if (q->first == q->end)
        return &q->events[q->end++];
    if (order < q->events[(q->first + q->end) / 2].order)
        for (gap = &q->events[--q->first]; gap[1].order < order; gap++)
            gap[0] = gap[1];
    else
        for (gap = &q->events[q->end++]; gap[-1].order > order; gap--)
            gap[0] = gap[-1];
    return gap;
}

void sim_push(struct sim *s, uint64_t at_us, enum sim_event_kind kind, uint32_t index,
              uint64_t generation)
{
    const uint64_t last_us = UINT64_MAX >> SIM_NUMBER_BITS; /* no run lasts this long */
    at_us = at_us < s->now_us ? s->now_us : at_us;
    at_us = at_us < last_us ? at_us : last_us;
    s->last_number++;
    ASSERT(s->last_number >> SIM_NUMBER_BITS == 0);
    uint64_t order = at_us << SIM_NUMBER_BITS | s->last_number;
    *make_way(&s->queue, order) =
        (struct sim_event){.order = order, .kind = kind, .index = index, .generation = generation};
}

static void do_event(struct sim *s, const struct sim_event *e)
{
    switch (e->kind) {
    case SIM_REQUEST:
    case SIM_REPLY:
    case SIM_FAILED: sim_net_event(s, e); break;
    case SIM_HELLO:
    case SIM_HELLO_ANSWER:
    case SIM_HELLO_FAILED: sim_hello_event(s, e); break;
    case SIM_LINE: sim_bandwidth_event(s, e); break;
    case SIM_COPIED:
    case SIM_ARRIVED:
    case SIM_SENT: sim_snapshot_event(s, e); break;
    case SIM_CALL:
    case SIM_FORWARDED:
    case SIM_PASSED_ON:
    case SIM_ANSWER:
    case SIM_CLIENT: sim_client_event(s, e); break;
    case SIM_FAULT: sim_fault_begin(s, e->index, e->generation); break;
    case SIM_FAULT_END: sim_fault_end(s, e->index, e->generation); break;
    case SIM_ADMIN: sim_admin_event(s); break;
    case SIM_ROLLBACK: sim_rollback_event(s); break;
    case SIM_BACKUP: sim_backup_event(s); break;
    case SIM_RIVAL: sim_fault_rival(s, e->index); break;
    case SIM_WATCH: sim_watcher_event(s, e->index); break;
    case SIM_SEEK: sim_seeker_event(s, e->index); break;
    case SIM_STRAY: sim_snapshot_stray(s); break;
    case SIM_RESTART:
        if (s->nodes[e->index].life == e->generation)
            sim_node_start(&s->nodes[e->index]);
        break;
    }
}

/* Advances time to the next event and executes it. Returns false if there is none up to
 * `until_us`. */
static bool step(struct sim *s, uint64_t until_us)
{
    uint64_t turn_us;
    struct sim_queue *q = &s->queue;
    uint64_t at_us = q->first < q->end ? q->events[q->first].order >> SIM_NUMBER_BITS : UINT64_MAX;
    uint64_t timeout_us = sim_net_timeout_us(s);
    struct sim_node *first = sim_node_soonest(s, &turn_us);
    if (turn_us < at_us)
        at_us = turn_us;
    else
        first = nullptr;
    if (timeout_us < at_us) {
        first = nullptr;
        at_us = timeout_us;
    }
    if (at_us > until_us) {
        s->now_us = until_us;
        return false;
    }
    s->still = at_us > s->now_us ? 0 : s->still + 1;
    s->now_us = at_us > s->now_us ? at_us : s->now_us;
    s->result->events++;
    if (s->still > SIM_STANDSTILL)
        sim_violated(
            s, "virtual time does not advance: some component keeps asking to be woken at once");
    if (first)
        sim_node_next(first);
    else if (timeout_us == at_us)
        sim_net_timeout(s);
    else {
        struct sim_event e = q->events[q->first++];
        do_event(s, &e);
    }
    return true;
}

void sim_run_until(struct sim *s, uint64_t until_us, bool (*enough)(struct sim *))
{
    if (s->setup.until_us > 0 && until_us > SIM_START_US + s->setup.until_us)
        until_us = SIM_START_US + s->setup.until_us;
    while (!(enough && enough(s)) && step(s, until_us)) {
    }
}

/* ---- the run ---- */

static struct sim *make(const struct sim_setup *setup, struct sim_result *result)
{
    struct sim *s = mem_zalloc(sizeof(*s));
    struct prng g;
    s->setup = *setup;
    s->result = result;
    sim_plan_make(&s->plan, setup);
    s->now_us = SIM_START_US;
    memset(s->turns, 0xff, sizeof(s->turns)); /* no node has a job yet */
    prng_seed(&g, setup->seed ^ 0x5eed);
    struct prng *const streams[] = {
        &s->net,        &s->disk,          &s->state,   &s->client,       &s->fault,    &s->admin,
        &s->clock,      &s->batches,       &s->options, &s->returns,      &s->restarts, &s->copies,
        &s->limits,     &s->errors,        &s->backups, &s->rivals,       &s->moves,    &s->txns,
        &s->locks.prng, &s->watchers.prng, &s->users,   &s->indexes.prng, &s->partner};
    for (size_t i = 0; i < sizeof(streams) / sizeof(streams[0]); i++)
        prng_seed(streams[i], prng_next(&g));
    s->model.now.header = s->model.history.header = sim_first_header(&s->plan);
    return s;
}

static void dispose(struct sim *s)
{
    sim_net_free(s);
    sim_hellos_free(s);
    sim_model_free(s);
    sim_rollback_free(s);
    base_map_free(s->backup.copy);
    sim_check_free(s);
    mem_free(s->locks.holdings);
    mem_free(s->queue.events);
    mem_free(s->timeouts);
    mem_free(s->lines);
    mem_free(s->accepted);
    mem_free(s->ops);
    mem_free(s);
}

static void whole_run(struct sim *s)
{
    sim_nodes_make(s);
    sim_clients_make(s);
    sim_watchers_make(s);
    sim_seekers_make(s);
    sim_faults_make(s);
    sim_rollback_make(s);
    sim_snapshot_stray(s);
    sim_backup_event(s);
    sim_run_until(s, SIM_START_US + s->plan.chaos_us, nullptr);
    if (s->setup.until_us == 0 || s->setup.until_us > s->plan.chaos_us)
        sim_end(s);
}

void sim_run(const struct sim_setup *setup, struct sim_result *result)
{
    memset(result, 0, sizeof(*result));
    memset(mark_counts, 0, sizeof(mark_counts));
    struct sim *volatile s = make(setup, result);
    check_set_hook(assertion_failed, s);
    if (setjmp(s->violated) == 0) {
        whole_run(s);
        result->virtual_us = s->now_us - SIM_START_US;
        sim_note(s, 0, "the run is over, and its nodes are ended");
        sim_nodes_free(s); /* their answers during shutdown are checked too */
        check_set_hook(nullptr, nullptr);
        dispose(s);
    } else {
        /* The violation interrupted the run at an arbitrary point, so its memory is not freed. */
        result->virtual_us = s->now_us - SIM_START_US;
        check_set_hook(nullptr, nullptr);
    }
    memcpy(result->marks, mark_counts, sizeof(result->marks));
}
