/*
 * The lock command, which runs CMD while it holds a key with a lease.
 *
 * The main thread supervises CMD and never waits for the network, so it can always stop CMD in
 * time. One thread renews the lease, and another watches the key; see lib/client/lock_holder.h.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/client/coordinate.h"
#include "lib/client/lock_holder.h"
#include "lib/kv/lease/lease.h"

enum {
    RELEASE_LOST_MS = 1000,
    HOLDER_BYTES = 320,
};

static uint64_t lock_ttl_ms = 15000, lock_wait_ms = CLIENT_WAIT_FOREVER;
static const char *lock_value;

static const struct opt lock_options[] = {
    {
        .name = "ttl",
        .type = OPT_DURATION,
        .value = &lock_ttl_ms,
        .argument = "DUR",
        .help = "how long the lock outlives a holder that has died",
        .min = LEASE_TTL_MIN_MS,
        .max = LEASE_TTL_MAX_MS,
        .fallback = "15s",
    },
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &lock_wait_ms,
        .argument = "DUR",
        .help = "give up after this long; 0 tries once (default: no limit)",
    },
    {
        .name = "value",
        .type = OPT_STRING,
        .value = &lock_value,
        .argument = "VALUE",
        .help = "value of the key (default: host name and process id)",
    },
};

struct locker {
    struct ctl *c; /* its client belongs to the renewing thread while that runs */
    const char *shown;
    bool refusal_noted;
    sigset_t interrupts; /* blocked until CMD starts, so that they leave no lock behind */
    char cluster[HEX128_BYTES];
    struct lock_holder hold;
};

static uint64_t ttl_us(void)
{
    return lock_ttl_ms * 1000;
}

static uint64_t grace_us(void)
{
    return ttl_us() / 8 < GUARD_GRACE_MAX_US ? ttl_us() / 8 : GUARD_GRACE_MAX_US;
}

/* ---- the threads ---- */

static void wake(void *)
{
    job_wake();
}

static void *keep_renewing(void *locker)
{
    struct locker *h = locker;
    lock_holder_keep_renewing(&h->hold, h->c->client, &h->c->reply);
    return nullptr;
}

static void *keep_watching(void *locker)
{
    struct locker *h = locker;
    struct client_options options = {.endpoints = h->c->endpoints,
                                     .timeout_ms = (uint32_t)h->c->timeout_ms,
                                     .cluster = h->cluster[0] ? h->cluster : nullptr};
    struct client_reply reply;
    struct client *client;
    if (client_new(&options, &client, nullptr) != 0)
        return nullptr;
    client_reply_init(&reply);
    lock_holder_keep_watching(&h->hold, client, &reply);
    client_reply_release(&reply);
    client_free(client);
    return nullptr;
}

/* ---- taking and releasing ---- */

/* The client's stop function during the wait for the lock. It also reports an overloaded node,
 * because the client calls it between its attempts, which is when a refusal can be seen. */
static bool tend_wait(void *locker)
{
    struct locker *h = locker;
    if (h->c->reply.status == err_http_status(ERR_OVERLOADED) && !h->refusal_noted) {
        h->refusal_noted = true;
        ctl_note("lock %s: a node is overloaded or has too many waiters; trying again", h->shown);
    }
    return job_is_interrupted(&h->interrupts);
}

static int not_acquired(struct locker *h, int code, struct err *err, const char *shown)
{
    struct ctl *c = h->c;
    char holder[SHOWN_KEY_BYTES];
    if (code == ERR_UNKNOWN) { /* its status would say that CMD was started and lost the lock */
        ctl_note("lock %s: not acquired; if the key was written, it ends with its TTL: %s", shown,
                 err->text);
        return EXIT_UNAVAILABLE;
    }
    if (code != ERR_PRECONDITION_FAILED || reply_fence_failed(ctl_body(c)))
        return ctl_failed(c, code, err, shown);
    if (client_get(c->client, h->hold.key, true, &c->reply, nullptr) == 0)
        ctl_note("lock %s: not acquired: it is held by %s", shown,
                 shown_bytes(ctl_body(c), holder));
    else
        ctl_note("lock %s: not acquired: it was held, or others were waiting for it", shown);
    return err_exit_status(code);
}

static int acquire(struct locker *h, struct err *err)
{
    struct ctl *c = h->c;
    char host[256] = "", holder[HOLDER_BYTES];
    gethostname(host, sizeof(host) - 1);
    snprintf(holder, sizeof(holder), "%s:%d", host, (int)getpid());
    struct slice value = slice_str(lock_value ? lock_value : holder);
    client_set_stop(c->client, tend_wait, h);
    int code = lock_holder_acquire(&h->hold, c->client, value, lock_wait_ms, &c->reply, err);
    client_set_stop(c->client, nullptr, nullptr);
    if (code != 0)
        return code;
    snprintf(h->cluster, sizeof(h->cluster), "%s", client_cluster(c->client));
    return 0;
}

/* Prepares CMD's environment, and makes sure that the lease has time left. */
static int prepare(struct locker *h, struct err *err)
{
    struct ctl *c = h->c;
    int code = ctl_fence_add(c, h->hold.key, h->hold.version, err);
    child_export(c);
    child_export_number("RAFTKV_LOCK_VERSION", h->hold.version);
    child_export_number("RAFTKV_LOCK_LEASE", h->hold.lease);
    if (code != 0 || clock_now_us() - h->hold.renewed_us < ttl_us() / 3)
        return code;
    struct err why;
    code = lock_holder_renew(&h->hold, c->client, &c->reply, &why);
    if (code == 0 && clock_now_us() < lock_holder_deadline_us(&h->hold) - grace_us())
        return 0;
    c->reply.outcome = OUTCOME_NOT_APPLIED;
    if (client_denied(code))
        return err_copy(err, why.code, &why);
    return err_set(
        err, ERR_UNREACHABLE,
        "the lock was acquired, but could not be renewed in time, so the command was not "
        "started");
}

static int release(struct locker *h, uint32_t timeout_ms, struct err *err)
{
    struct ctl *c = h->c;
    client_fences_clear(c->client);
    client_set_stop(c->client, nullptr, nullptr);
    client_set_timeout(c->client, timeout_ms);
    return client_delete(c->client, h->hold.key, CONDITION_VERSION, h->hold.version, &c->reply,
                         err);
}

/* Leaves no lock behind after an interrupt. `code` is the result of acquire. */
static void withdraw(struct locker *h, int code, struct err *err)
{
    if (code == ERR_UNKNOWN)
        not_acquired(h, code, err, h->shown);
    if (code != 0)
        return;
    code = release(h, (uint32_t)h->c->timeout_ms, err);
    if (code != 0 && code != ERR_PRECONDITION_FAILED)
        ctl_note("lock %s: not released, so it ends with its TTL: %s", h->shown, err->text);
}

/* ---- running CMD ---- */

/* Returns when CMD has ended. After a signal, its descendants must end too, because they may be
 * doing CMD's work. Returns false if the lock was lost meanwhile. */
static bool supervise(struct locker *h, struct job *job, const char *shown)
{
    uint64_t kill_us = lock_holder_deadline_us(&h->hold);
    bool held = true;
    while (!job->ended) {
        if (kill_us != lock_holder_deadline_us(&h->hold) && clock_now_us() < kill_us - grace_us()) {
            kill_us = lock_holder_deadline_us(&h->hold);
            guard_kill_at(&job->guard, kill_us);
        }
        held = !h->hold.taken && !h->hold.denied && clock_now_us() < kill_us - grace_us();
        if (!held)
            break;
        job_wait(job, kill_us - grace_us());
    }
    held = held && clock_now_us() < kill_us;
    if (held && !job->signalled && !WIFSIGNALED(job->wait_status))
        return true;
    if (clock_now_us() + grace_us() < kill_us) {
        kill_us = clock_now_us() + grace_us();
        guard_kill_at(&job->guard, kill_us);
    }
    if (held) {
        job_terminate_other_groups(job);
    } else {
        job_terminate(job);
        ctl_note("lock %s: lost, because %s; stopping the command", shown,
                 h->hold.taken    ? "the key was deleted or overwritten"
                 : h->hold.denied ? "the user may no longer renew it"
                                  : "it could not be renewed in time");
    }
    while (job_has_processes(job))
        job_wait(job, UINT64_MAX);
    return held;
}

static int run_held(struct locker *h, struct job *job, const char *shown)
{
    pthread_t renewer, watcher;
    struct err err;
    ASSERT(pthread_create(&renewer, nullptr, keep_renewing, h) == 0);
    ASSERT(pthread_create(&watcher, nullptr, keep_watching, h) == 0);
    bool held = supervise(h, job, shown), had_terminal = job_end(job);
    lock_holder_end(&h->hold);
    pthread_join(renewer, nullptr);
    if (!held && !h->hold.taken && h->hold.trouble.code != 0)
        ctl_note("lock %s: the last renewal failed: %s", shown, h->hold.trouble.text);
    int code = release(h, held ? (uint32_t)h->c->timeout_ms : RELEASE_LOST_MS, &err);
    pthread_join(watcher, nullptr);
    if (held && code == ERR_PRECONDITION_FAILED) {
        ctl_note("lock %s: lost, because the key was deleted or overwritten", shown);
        held = false;
    } else if (held && code != 0) {
        ctl_note("lock %s: not released, so it ends with its TTL: %s", shown, err.text);
    }
    if (had_terminal)
        job_pass_interrupt_back(job);
    return held ? child_exit_status(job->wait_status) : err_exit_status(ERR_UNKNOWN);
}

static int run_lock(struct ctl *c, int argc, const char *const *argv)
{
    struct locker h = {.c = c};
    char shown[SHOWN_KEY_BYTES];
    struct job job;
    struct err err;
    if (argc < 2 || child_own_operands(argc, argv) != 1)
        return command_usage(c->command, "expected NAME, then --, and then the command to run");
    shown_key(argv[0], shown);
    h.shown = shown;
    lock_holder_init(&h.hold, slice_str(argv[0]), lock_ttl_ms, wake, nullptr);
    job_block_interrupts(&h.interrupts);
    int acquired = acquire(&h, &err), code = acquired ? acquired : prepare(&h, &err);
    if (job_is_interrupted(&h.interrupts))
        withdraw(&h, acquired, &err);
    sigprocmask(SIG_UNBLOCK, &h.interrupts, nullptr); /* an interrupt ends the process here */
    if (acquired != 0)
        return not_acquired(&h, code, &err, shown);
    code = code ? code : job_start(&job, argv + 1, lock_holder_deadline_us(&h.hold), &err);
    if (code == 0)
        return run_held(&h, &job, shown);
    int status = ctl_failed(c, code, &err, shown);
    release(&h, RELEASE_LOST_MS, nullptr);
    return status;
}

const struct ctl_command lock_command = {
    .command =
        {
            .name = "lock",
            .usage = "[options] NAME -- CMD…",
            .summary = "run a command while holding a lock",
            .footer = "Waits until the key NAME is free, creates it with a lease, and deletes it "
                      "when CMD ends.\n"
                      "CMD is stopped if the lock is lost. It inherits RAFTKV_IF, so each "
                      "raftkv-ctl in it writes\n"
                      "only while the lock is held. The exit status is that of CMD, 3 if --wait "
                      "ends first, and 5\n"
                      "if the lock was lost.\n\n"
                      "  raftkv-ctl lock locks/migrate -- ./migrate.sh\n",
            .options = lock_options,
            .option_count = sizeof(lock_options) / sizeof(lock_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_lock,
};
