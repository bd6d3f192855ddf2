#include "lib/node/systemd.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <systemd/sd-daemon.h>

#include "lib/api/problems.h"
#include "lib/member/member.h"
#include "lib/server/server.h"

enum {
    STATUS_BYTES = 1024,
    INTERVAL_MAX_US = 1000000,
    INTERVAL_MIN_US = 1000, /* the resolution of the loop's timers */
};

/* sd_notify() blocks while systemd is not reading, so it runs on a thread of its own, which
 * lives as long as the process. */
static struct {
    pthread_mutex_t mutex;
    pthread_cond_t news;
    char status[STATUS_BYTES]; /* the status to send; empty once the thread has taken it */
    bool ready;
    bool started;
} teller = {.mutex = PTHREAD_MUTEX_INITIALIZER, .news = PTHREAD_COND_INITIALIZER};

static void *tell(void *unused)
{
    char status[STATUS_BYTES];
    for (bool ready_told = false;;) {
        pthread_mutex_lock(&teller.mutex);
        while (!teller.status[0])
            pthread_cond_wait(&teller.news, &teller.mutex);
        memcpy(status, teller.status, sizeof(status));
        teller.status[0] = '\0';
        bool ready = teller.ready;
        pthread_mutex_unlock(&teller.mutex);
        const char *news = ready_told ? "" : ready ? "READY=1\n" : "EXTEND_TIMEOUT_USEC=90000000\n";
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

void systemd_notify(const struct member *member, struct server *server, bool started)
{
    if (!getenv("NOTIFY_SOCKET"))
        return;
    teller.started = teller.started || start_teller();
    pthread_mutex_lock(&teller.mutex);
    describe(member, server, teller.status);
    teller.ready = started;
    pthread_cond_signal(&teller.news);
    pthread_mutex_unlock(&teller.mutex);
}
