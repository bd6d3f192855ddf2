/* The delay of the syncs of child processes. */
#include "lib/check/run/fault/sync_delay.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "tests/support/cases.h"

enum { DELAY_MS = 50, HOUR_MS = 3600000 };

/* The child exits with 0 if both kinds of sync succeed. */
static pid_t start_child(struct sync_delay *d, unsigned place)
{
    pid_t pid = fork();
    if (pid == 0) {
        int fd = memfd_create("synced", 0);
        _exit(sync_delay_enter(d, place) && fsync(fd) == 0 && fdatasync(fd) == 0 ? 0 : 1);
    }
    return pid;
}

static bool succeeds(pid_t pid)
{
    int status;
    return pid > 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

static void each_sync_is_delayed_and_then_succeeds(void)
{
    struct sync_delay *d;
    REQUIRE(sync_delay_new(&d, nullptr) == 0);
    sync_delay_set(d, 0, DELAY_MS);
    uint64_t from_us = clock_now_us();
    CHECK(succeeds(start_child(d, 0)));
    CHECK(clock_now_us() - from_us >= UINT64_C(2000) * DELAY_MS);
    sync_delay_free(d);
}

static void a_waiting_child_delays_neither_another_nor_its_successor(void)
{
    struct sync_delay *d;
    REQUIRE(sync_delay_new(&d, nullptr) == 0);
    sync_delay_set(d, 1, HOUR_MS);
    pid_t waiting = start_child(d, 1);
    REQUIRE(waiting > 0);
    CHECK(succeeds(start_child(d, 2)));
    kill(waiting, SIGKILL);
    CHECK(!succeeds(waiting));
    sync_delay_set(d, 1, 0);
    CHECK(succeeds(start_child(d, 1)));
    sync_delay_free(d);
}

static const struct test_case cases[] = {
    {"each_sync_is_delayed_and_then_succeeds", each_sync_is_delayed_and_then_succeeds},
    {"a_waiting_child_delays_neither_another_nor_its_successor",
     a_waiting_child_delays_neither_another_nor_its_successor},
};

CASES_MAIN(cases)
