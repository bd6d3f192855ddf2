#include "lib/node/systemd.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <systemd/sd-daemon.h>
#include <time.h>

#include "lib/api/problems.h"
#include "lib/base/progress.h"
#include "lib/member/member.h"
#include "lib/server/server.h"

enum {
    STATUS_BYTES = 1024,
    INTERVAL_MAX_US = 1000000,
    INTERVAL_MIN_US = 1000, /* the resolution of the loop's timers */
};

#define EXTEND_TIMEOUT "EXTEND_TIMEOUT_USEC=90000000\n"

/* sd_notify() blocks while systemd is not reading, so it runs on a thread of its own, which
 * lives as long as the process. */
static struct {
    pthread_mutex_t mutex;
    pthread_cond_t news;
    char status[STATUS_BYTES]; /* the status to send; empty once the thread has taken it */
    bool ready;
    bool opening; /* from systemd_opening() until the next systemd_notify() */
    bool started;
} teller = {.mutex = PTHREAD_MUTEX_INITIALIZER, .news = PTHREAD_COND_INITIALIZER};

/* Returns whether a SIGTERM is pending. A node that opens its files again has SIGTERM blocked, and
 * must not prolong the time that systemd gives it to stop. */
static bool stop_is_pending(void)
{
    sigset_t pending;
    return sigpending(&pending) == 0 && sigismember(&pending, SIGTERM) == 1;
}

/* Sends a keep-alive and extends systemd's timeout, if the work on the files has made progress. The
 * extension is a message of its own, because it also postpones the watchdog, which a keep-alive in
 * the same message would undo. One sync of a large file may take longer than the watchdog allows
 * the event loop. */
static void tell_progress(void)
{
    if (!progress_take() || stop_is_pending())
        return;
    sd_notify(0, "WATCHDOG=1\nSTATUS=not ready: this node is opening its files");
    sd_notify(0, EXTEND_TIMEOUT);
}

static struct timespec after_interval(void)
{
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    const uint64_t ns = (uint64_t)t.tv_nsec + systemd_interval_us() * 1000;
    return (struct timespec){.tv_sec = t.tv_sec + (time_t)(ns / 1000000000),
                             .tv_nsec = (long)(ns % 1000000000)};
}

/* Waits for a status from the event loop, and reports the progress with the files meanwhile. The caller holds the mutex. */
static void await_status(void)
{
    while (!teller.status[0]) {
        if (!teller.opening) {
            pthread_cond_wait(&teller.news, &teller.mutex);
            continue;
        }
        const struct timespec due = after_interval();
        pthread_mutex_unlock(&teller.mutex);
        tell_progress();
        pthread_mutex_lock(&teller.mutex);
        if (!teller.status[0])
            pthread_cond_clockwait(&teller.news, &teller.mutex, CLOCK_MONOTONIC, &due);
    }
}

static void *tell(void *unused)
{
    char status[STATUS_BYTES];
    for (bool ready_told = false;;) {
        pthread_mutex_lock(&teller.mutex);
        await_status();
        memcpy(status, teller.status, sizeof(status));
        teller.status[0] = '\0';
        bool ready = teller.ready;
        pthread_mutex_unlock(&teller.mutex);
        const char *news = ready_told ? "" : ready ? "READY=1\n" : EXTEND_TIMEOUT;
        if (sd_notifyf(0, "%sWATCHDOG=1\nSTATUS=%s", news, status) > 0)
            ready_told |= ready;
    }
    return unused;
}

static bool start_teller(void)
{
    pthread_t thread;
    sigset_t all, before;
    sigfillset(&all); /* only the event loop's thread handles signals */
    pthread_sigmask(SIG_SETMASK, &all, &before);
    bool started = pthread_create(&thread, nullptr, tell, nullptr) == 0;
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    if (started) {
        pthread_setname_np(thread, "service");
        pthread_detach(thread);
    }
    return started;
}

/* Writes the one-line status: the Raft role or "not ready", and the first problem in
 * /readyz?verbose. */
static void describe(const struct member *member, struct server *server, char out[STATUS_BYTES])
{
    struct problems checks = {};
    bool ready = server_ready(server, &checks);
    const struct problem *p = problems_first(&checks, ready ? PROBLEM_WARNING : PROBLEM_FAILURE);
    const char *check = p && ready ? p->check : "";
    snprintf(out, STATUS_BYTES, "%s%s%s%s%s",
             ready ? raft_state_name(raft_state(replica_raft(member_replica(member))))
                   : "not ready",
             p ? ": " : "", check, check[0] ? " " : "", p ? p->text : "");
    problems_release(&checks);
}

/* sd_watchdog_enabled(3) recommends half of the timeout. A third stays within that half even if
 * timers fire late. */
uint64_t systemd_interval_us(void)
{
    uint64_t timeout_us;
    if (sd_watchdog_enabled(0, &timeout_us) <= 0 || timeout_us / 3 > INTERVAL_MAX_US)
        return INTERVAL_MAX_US;
    return timeout_us / 3 > INTERVAL_MIN_US ? timeout_us / 3 : INTERVAL_MIN_US;
}

/* Returns whether systemd has started the node, and then starts the thread unless it runs. */
static bool is_supervised(void)
{
    if (!getenv("NOTIFY_SOCKET"))
        return false;
    teller.started = teller.started || start_teller();
    return true;
}

void systemd_opening(void)
{
    if (!is_supervised())
        return;
    progress_note(); /* the first message is sent at once */
    pthread_mutex_lock(&teller.mutex);
    teller.opening = true;
    pthread_cond_signal(&teller.news);
    pthread_mutex_unlock(&teller.mutex);
}

void systemd_notify(const struct member *member, struct server *server, bool started)
{
    if (!is_supervised())
        return;
    pthread_mutex_lock(&teller.mutex);
    describe(member, server, teller.status);
    teller.ready = started;
    teller.opening = false;
    pthread_cond_signal(&teller.news);
    pthread_mutex_unlock(&teller.mutex);
}
