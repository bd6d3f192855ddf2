/* What happens to a write next; see write_choice.h. */
#include "lib/policy/write_choice.h"

static struct write_choice refuse(enum write_obstacle obstacle)
{
    return (struct write_choice){WRITE_REFUSE, obstacle};
}

static struct write_choice hold(const struct write_facts *f, enum write_obstacle obstacle)
{
    return (struct write_choice){f->overdue ? WRITE_REFUSE : WRITE_WAIT, obstacle};
}

/* Returns `action` if the write has its turn. The order of turns only spreads the writes over time,
 * so it does not hold an overdue write. Under overload, most writes get their turn late. A plain
 * write that would then time out in the log is refused, or the links would carry little else. */
static struct write_choice in_turn(const struct write_facts *f, enum write_action action)
{
    if (f->behind && !f->overdue)
        return hold(f, OBSTACLE_LOG);
    if (f->misses_turn && f->class == WRITE_PLAIN)
        return refuse(OBSTACLE_LOG);
    return (struct write_choice){action, OBSTACLE_NONE};
}

static struct write_choice on_leader(const struct write_facts *f)
{
    if (f->sealed)
        return hold(f, OBSTACLE_SEAL);
    if (f->class == WRITE_RENEWAL)
        return (struct write_choice){WRITE_PROPOSE, OBSTACLE_NONE};
    if (f->too_slow)
        return refuse(OBSTACLE_SIZE);
    if (f->admitted)
        return (struct write_choice){WRITE_PROPOSE, OBSTACLE_NONE};
    if (f->lacks_buffer)
        return hold(f, OBSTACLE_BUFFER);
    if (f->paced && !f->overdue)
        return hold(f, OBSTACLE_LOG);
    if (f->window_full && !(f->class == WRITE_SMALL && f->small_due))
        return hold(f, OBSTACLE_LOG);
    if (f->class_busy)
        return hold(f, OBSTACLE_CLASS);
    return in_turn(f, WRITE_PROPOSE);
}

/* Decides about a write on a follower. Scans and large writes are forwarded at once, and wait for
 * their turn on the leader. */
static struct write_choice on_follower(const struct write_facts *f)
{
    if (f->forwarded)
        return refuse(OBSTACLE_OUTLOOK);
    if (f->redirects || (f->class != WRITE_SMALL && f->class != WRITE_PLAIN))
        return (struct write_choice){WRITE_FORWARD, OBSTACLE_NONE};
    return f->window_full ? hold(f, OBSTACLE_LOG) : in_turn(f, WRITE_FORWARD);
}

struct write_choice write_choose(const struct write_facts *f)
{
    switch (f->outlook) {
    case OUTLOOK_LEADS: return on_leader(f);
    case OUTLOOK_FOLLOWS: return on_follower(f);
    case OUTLOOK_FULL:
    case OUTLOOK_BLOCKED: return hold(f, OBSTACLE_OUTLOOK);
    case OUTLOOK_NO_LEADER:
        return f->forwarded ? refuse(OBSTACLE_OUTLOOK) : hold(f, OBSTACLE_OUTLOOK);
    default: return refuse(OBSTACLE_OUTLOOK);
    }
}

/*
 * The buffer shrinks only by whole memtables, so a class that could fill it would stop all others for as long as a flush takes.
 * Small writes may use all of it, and one scan at a time nearly all, so that a lock can be taken and released. Several
 * scans must stop early, because each reserves its worst case.
 *
 * A weight counts as at most an eighth of the buffer. Every write thus fits at some time, and the first of a class waits only
 * while more than three quarters are used, where a flush that hangs is noticed.
 */
bool write_fits_buffer(enum write_class class, uint64_t weight, bool has_peers,
                       struct write_buffer_use buffer)
{
    const uint64_t part = buffer.max / 16;
    if (class == WRITE_SMALL || class == WRITE_RENEWAL)
        return true;
    const uint64_t parts_kept = class != WRITE_SCAN ? 2 : has_peers ? 4 : 1;
    return buffer.used + (weight < 2 * part ? weight : 2 * part) <= buffer.max - parts_kept * part;
}
