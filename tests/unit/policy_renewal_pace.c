/* Which renewals wait for others. Each commit takes a millisecond. */
#include "lib/policy/renewal_pace.h"
#include "tests/unit/tap.h"

enum { COMMIT_US = 1000, SECOND_US = 1000000 };

static struct renewal_pace pace;
static uint64_t now_us;

static bool waits(uint64_t connection)
{
    const struct renewal_arrival a = {connection, 5 * SECOND_US, 5 * SECOND_US};
    return renewal_pace_arrives(&pace, &a, now_us);
}

static void commit(uint64_t first, uint64_t last)
{
    now_us += COMMIT_US;
    for (uint64_t connection = first; connection <= last; connection++)
        renewal_pace_ends(&pace, connection, now_us);
}

/* Leaves renewals waiting, after those of two connections have overlapped. */
static void begin_sharing(void)
{
    pace = (struct renewal_pace){};
    now_us += SECOND_US;
    must(!waits(1) && waits(2));
}

/* Returns how many of 100 renewals wait if each follows the answer to the last. `stride` is 0 for one connection. */
static unsigned sequential_waits(uint64_t stride)
{
    unsigned count = 0;
    for (uint64_t i = 0, connection = 1000; i < 100; i++, connection += stride) {
        if (waits(connection)) {
            count++;
            now_us += RENEWAL_PACE_US;
            renewal_pace_wait_over(&pace);
        }
        commit(connection, connection);
    }
    return count;
}

static void lone_clients(void)
{
    now_us = SECOND_US;
    is_u64(sequential_waits(0), 0, "a lone client never waits");
    is_u64(sequential_waits(1), 0, "nor does one that connects for each renewal");
    unsigned count = 0;
    for (int i = 0; i < 100; i++)
        count += waits(7);
    is_u64(count, 0, "nor does a burst on one connection");

    begin_sharing();
    renewal_pace_wait_over(&pace);
    commit(1, 2);
    is_u64(sequential_waits(1), 1, "the waits end when they have gathered nothing twice");
    begin_sharing();
    is_u64(sequential_waits(0), 1, "beside others, a sequential client waits only at first");
}

static void many_clients(void)
{
    unsigned count = 0;
    begin_sharing();
    for (uint64_t connection = 3; connection < 3 + 160; connection++, now_us += 3000)
        count += !waits(connection);
    is_u64(count, 10, "16 renewals of different connections leave together");

    begin_sharing();
    ok(!renewal_pace_arrives(&pace, &(struct renewal_arrival){3, 399000, SECOND_US}, now_us),
       "a renewal with a short timeout does not wait");
    ok(!renewal_pace_arrives(&pace, &(struct renewal_arrival){4, SECOND_US, 499000}, now_us),
       "nor does any while a lease is about to end");
    ok(!waits(0), "nor one whose connection is unknown");
    now_us += RENEWAL_PACE_RECENT_US;
    ok(!waits(5), "nor one after a pause");
}

int main(void)
{
    lone_clients();
    many_clients();
    return done();
}
