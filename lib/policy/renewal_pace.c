/* Which renewals wait for others; see renewal_pace.h. */
#include "lib/policy/renewal_pace.h"

#include "lib/base/hash.h"

enum {
    TRIES = 2,
    TIMEOUT_MIN_US = 8 * RENEWAL_PACE_RECENT_US,
    /* The node's view of the deadlines is as old as the last entry that it has applied. */
    EXPIRY_MIN_US = 10 * RENEWAL_PACE_RECENT_US,
};

/* Records that the connection is active, and returns whether it has just been. */
static bool note_activity(struct renewal_pace *p, uint64_t connection, uint64_t now_us)
{
    auto slot = &p->recent[hash64(&connection, sizeof(connection), 0) % RENEWAL_PACE_CONNECTIONS];
    const bool again =
        slot->connection == connection && now_us < slot->at_us + RENEWAL_PACE_RECENT_US;
    slot->connection = connection;
    slot->at_us = p->last_us = now_us;
    return again;
}

bool renewal_pace_arrives(struct renewal_pace *p, const struct renewal_arrival *a, uint64_t now_us)
{
    const bool frequent = now_us < p->last_us + RENEWAL_PACE_RECENT_US;
    const bool hurries = note_activity(p, a->connection, now_us) || a->connection == 0;
    if (p->in_progress++ > 0 && a->connection != p->last_connection)
        p->tries = TRIES;
    p->last_connection = a->connection;
    const bool waits = p->tries > 0 && frequent && !hurries &&
                       p->waiting < RENEWAL_PACE_WAITING_MAX && a->timeout_us >= TIMEOUT_MIN_US &&
                       a->expiry_in_us >= EXPIRY_MIN_US;
    p->waiting = waits ? p->waiting + 1 : 0;
    return waits;
}

void renewal_pace_wait_over(struct renewal_pace *p)
{
    p->tries -= p->waiting == 1 && p->tries > 0;
    p->waiting = 0;
}

void renewal_pace_ends(struct renewal_pace *p, uint64_t connection, uint64_t now_us)
{
    p->in_progress--;
    note_activity(p, connection, now_us);
}
