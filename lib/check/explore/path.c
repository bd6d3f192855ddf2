/*
 * Reconstructs the path to a violation. The search keeps only each state's fingerprint and the
 * state from which it was first reached. So the path is replayed from the initial state,
 * choosing at each step the successor that has the next fingerprint.
 */
#include <string.h>

#include "lib/base/buf.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/explore/explore_internal.h"

enum { TEXT_BYTES_MAX = 1 << 16 };

/* ---- describing a step ---- */

static void tell_change(struct buf *b, const struct action *a)
{
    int id = a->b & 15, new = a->b >> 4;
    switch (a->a) {
    case CHANGE_ADD: (void)buf_printf(b, "adds node %d as a learner", id); break;
    case CHANGE_ADD_VOTER:
        (void)buf_printf(b, "adds node %d, to be promoted once it has caught up", id);
        break;
    case CHANGE_PROMOTE: (void)buf_printf(b, "promotes node %d", id); break;
    case CHANGE_REMOVE: (void)buf_printf(b, "removes node %d", id); break;
    default: (void)buf_printf(b, "replaces node %d with node %d", id, new); break;
    }
}

static void tell_action(struct buf *b, const struct action *a, const char *message)
{
    switch (a->kind) {
    case EXPLORE_TIMEOUT: (void)buf_printf(b, "reaches its election timeout"); break;
    case EXPLORE_HEARTBEAT: (void)buf_printf(b, "reaches its heartbeat interval"); break;
    case EXPLORE_LATE:
        (void)buf_printf(b, "times out waiting for a transfer or a leaving member");
        break;
    case EXPLORE_PERSISTED: (void)buf_printf(b, "completes its oldest disk write"); break;
    case EXPLORE_CRASH:
        (void)buf_printf(b, "crashes and restarts");
        if (a->a > 0)
            (void)buf_printf(b, ", after %d pending writes have reached the disk", a->a);
        break;
    case EXPLORE_PROPOSE: (void)buf_printf(b, "receives a proposal"); break;
    case EXPLORE_CHANGE: tell_change(b, a); break;
    case EXPLORE_TRANSFER:
        (void)buf_printf(b, "is asked to transfer leadership to node %d", a->a);
        break;
    case EXPLORE_COMPACT: (void)buf_printf(b, "compacts its log"); break;
    case EXPLORE_READ: (void)buf_printf(b, "receives a read"); break;
    case EXPLORE_RELAY: (void)buf_printf(b, "offers its log to node %d", a->a); break;
    case EXPLORE_SNAPSHOT_FAILS:
        (void)buf_printf(b, "fails to send its snapshot to node %d", a->a);
        break;
    case EXPLORE_DELIVER: (void)buf_printf(b, "receives %s", message); break;
    case EXPLORE_DUPLICATE:
        (void)buf_printf(b, "receives %s, and a duplicate stays in flight", message);
        break;
    case EXPLORE_KINDS: break;
    }
}

static void tell_lost(struct buf *b, const struct expansion *x, const struct child *c)
{
    const char *before = "; lost: ";
    for (uint32_t i = 0; i < c->outcome->count; i++) {
        if (!(c->action.lost >> i & 1))
            continue;
        const struct message_item *m = store_message(x->store, c->outcome->messages[i]);
        const char *name = m->kind == MESSAGE_RAFT ? raft_message_name(m->type) : "snapshot";
        (void)buf_printf(b, "%s%s to node %d", before, name, m->to);
        before = ", ";
    }
}

static struct explore_step tell_step(const struct expansion *x, const struct state *s,
                                     const struct child *c)
{
    struct buf b;
    buf_init(&b, TEXT_BYTES_MAX);
    char *message =
        c->action.message != 0 ? step_message_text(x->scratch, c->action.message) : nullptr;
    (void)buf_printf(&b, "node %d ", c->action.node + 1);
    tell_action(&b, &c->action, message ? message : "");
    if (c->action.event >> EVENT_HEIR_SHIFT & 7)
        (void)buf_printf(&b, ", choosing node %d as its successor",
                         (int)(c->action.event >> EVENT_HEIR_SHIFT & 7));
    tell_lost(&b, x, c);
    mem_free(message);
    struct explore_step step = {
        .text = (char *)buf_take(&b, nullptr),
        .trace = step_trace(x->scratch, s->items[c->action.node], c->action.event),
    };
    return step;
}

/* ---- replaying the path ---- */

static void add_step(struct explore_report *report, const struct expansion *x,
                     const struct state *s, const struct child *c)
{
    report->steps = mem_realloc(report->steps, (report->step_count + 1) * sizeof(report->steps[0]));
    report->steps[report->step_count++] = tell_step(x, s, c);
}

static const struct child *find_next(struct expansion *x, const struct state *s,
                                     const struct seen *seen, uint32_t slot)
{
    expand(x, s);
    for (uint32_t i = 0; i < x->count; i++)
        if (!x->children[i].violation && seen_is(seen, slot, x->children[i].fingerprint))
            return &x->children[i];
    return nullptr;
}

static const struct child *find_violation(struct expansion *x, const struct state *s,
                                          struct state *next, const char **violation)
{
    expand(x, s);
    for (uint32_t i = 0; i < x->count; i++) {
        const struct child *c = &x->children[i];
        *violation = c->violation;
        if (!*violation) {
            expand_child(x, s, c, next);
            *violation = check_state(x, next, c->action.node);
        }
        if (*violation)
            return c;
    }
    return nullptr;
}

void path_walk(struct expansion *x, const struct seen *seen, uint32_t slot,
               struct explore_report *report, struct state *at)
{
    size_t bytes = state_bytes(x->options), count = 0;
    for (uint32_t before = slot; before != SEEN_NO_PARENT; before = seen_parent(seen, before))
        count++;
    uint32_t *way = mem_calloc(count, sizeof(*way));
    for (size_t i = count; i > 0; i--, slot = seen_parent(seen, slot))
        way[i - 1] = slot;
    struct state *next = mem_zalloc(bytes);
    expand_root(x, at);
    for (size_t i = 1; i < count; i++) {
        const struct child *c = find_next(x, at, seen, way[i]);
        ASSERT(c);
        add_step(report, x, at, c);
        expand_child(x, at, c, next);
        memcpy(at, next, bytes);
    }
    mem_free(way);
    mem_free(next);
}

void path_tell(struct expansion *x, const struct seen *seen, uint32_t slot,
               struct explore_report *report)
{
    size_t bytes = state_bytes(x->options);
    struct state *at = mem_zalloc(bytes), *next = mem_zalloc(bytes);
    path_walk(x, seen, slot, report, at);
    const struct child *c = find_violation(x, at, next, &report->violation);
    ASSERT(c);
    add_step(report, x, at, c);
    mem_free(at);
    mem_free(next);
}
