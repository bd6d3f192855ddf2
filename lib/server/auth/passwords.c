/*
 * The queue of passwords to hash or verify; see passwords_internal.h. The thread has one job at a time, so
 * the loop can reorder and drop the others. The thread and the tables are created at the first use.
 */
#include <argon2.h>
#include <crypt.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/server/auth/login_limit_internal.h"
#include "lib/server/auth/passwords_internal.h"
#include "lib/threads/work.h"

enum {
    /* The parameters of Argon2id that OWASP's Password Storage Cheat Sheet recommends. Each hash records
     * its own, so they can be raised later. */
    ARGON_PASSES = 2,
    ARGON_MEMORY_KIB = 19 * 1024,
    ARGON_LANES = 1,
    ARGON_SALT_BYTES = 16,
    ARGON_TAG_BYTES = 32,
    BCRYPT_HASH_BYTES = 60,

    THREAD_NICENESS = 5,   /* a quarter of a contended core, so that logins slow down but go on */
    WAIT_US_MAX = 5000000, /* a job that has not begun by then is dropped */
};

/* New passwords and familiar callers go first, so that a flood from strangers does not delay them. */
enum lane { LANE_TRUSTED, LANE_STRANGERS, LANES };

struct waiter {
    STAILQ_ENTRY(waiter) link;
    passwords_done *done;
    void *argument;
};

struct job {
    struct work work; /* must be the first field */
    struct passwords *passwords;
    STAILQ_HEAD(, waiter) waiters;
    uint64_t queued_us;
    bool verifies;
    struct login_attempt attempt; /* of the first waiter, who has been charged for it */
    size_t password_len;
    uint8_t password[API_PASSWORD_BYTES];
    /* The thread verifies against this hash. If that is "", it writes a new one here. */
    char hash[AUTH_PASSWORD_BYTES + 1];
    int code;
};

struct passwords {
    struct loop *loop;
    struct login_limit *limit;
    struct done_queue *finished;
    struct worker *worker;
    struct work_list lanes[LANES];
    unsigned queued[LANES];
    struct job *running;
    unsigned bcrypt_cost; /* 0: new hashes are those of Argon2id */
    bool stopped;
    bool lowered; /* belongs to the thread */
    struct passwords_stats stats;
};

/* ---- the thread ---- */

bool passwords_is_bcrypt(struct slice hash)
{
    static const char alphabet[] =
        "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    char text[BCRYPT_HASH_BYTES + 1] = "";
    if (hash.len != BCRYPT_HASH_BYTES)
        return false;
    memcpy(text, hash.data, hash.len);
    return strncmp(text, "$2", 2) == 0 && text[2] && strchr("aby", text[2]) && text[3] == '$' &&
           strspn(text + 4, "0123456789") == 2 && text[6] == '$' &&
           strspn(text + 7, alphabet) == BCRYPT_HASH_BYTES - 7;
}

/* `setting` is a hash to verify, or the beginning of a new one. */
static int compute_bcrypt(struct job *j, const char *setting)
{
    struct crypt_data *data = mem_zalloc(sizeof(*data));
    bool is_new = !j->hash[0], whole = !memchr(j->password, 0, j->password_len);
    memcpy(data->input, j->password, j->password_len);
    const char *hash = crypt_rn(data->input, setting, data, sizeof(*data));
    bool good =
        hash && whole && (is_new ? !j->verifies : secret_equal(hash, j->hash, BCRYPT_HASH_BYTES));
    if (good && is_new)
        snprintf(j->hash, sizeof(j->hash), "%s", hash);
    secret_wipe(data, sizeof(*data));
    mem_free(data);
    return good ? 0 : j->verifies ? ERR_UNAUTHENTICATED : ERR_OVERLOADED;
}

/* A name without a password gets a new hash, which takes as long as a verification. */
static int compute(struct job *j)
{
    uint8_t salt[ARGON_SALT_BYTES];
    int result;
    if (passwords_is_bcrypt(slice_str(j->hash)))
        return compute_bcrypt(j, j->hash);
    if (j->hash[0]) {
        result = argon2id_verify(j->hash, j->password, j->password_len);
        if (result == ARGON2_MEMORY_ALLOCATION_ERROR)
            return ERR_OVERLOADED;
        return result == ARGON2_OK ? 0 : ERR_UNAUTHENTICATED;
    }
    secret_random(salt, sizeof(salt));
    if (j->passwords->bcrypt_cost > 0) {
        char setting[CRYPT_GENSALT_OUTPUT_SIZE] = "";
        crypt_gensalt_rn("$2a$", j->passwords->bcrypt_cost, (const char *)salt, sizeof(salt),
                         setting, sizeof(setting));
        return compute_bcrypt(j, setting);
    }
    result = argon2id_hash_encoded(ARGON_PASSES, ARGON_MEMORY_KIB, ARGON_LANES, j->password,
                                   j->password_len, salt, sizeof(salt), ARGON_TAG_BYTES, j->hash,
                                   sizeof(j->hash));
    if (result == ARGON2_MEMORY_ALLOCATION_ERROR)
        return ERR_OVERLOADED;
    ASSERT(result == ARGON2_OK);
    return j->verifies ? ERR_UNAUTHENTICATED : 0;
}

static bool run_jobs(void *self, struct work_list *list)
{
    struct passwords *p = self;
    struct work *w;
    if (!p->lowered) { /* on Linux, each thread has a niceness of its own */
        id_t thread = (id_t)gettid();
        setpriority(PRIO_PROCESS, thread, getpriority(PRIO_PROCESS, thread) + THREAD_NICENESS);
        p->lowered = true;
    }
    STAILQ_FOREACH(w, list, link)
    ((struct job *)w)->code = compute((struct job *)w);
    done_post(p->finished, list);
    return false;
}

/* ---- jobs ---- */

/* Answers the waiters of a job, and frees it. The job is in no queue, so its waiters may submit
 * others. */
static void job_end(struct passwords *p, struct job *j, int code)
{
    struct waiter *w;
    while ((w = STAILQ_FIRST(&j->waiters)) != nullptr) {
        STAILQ_REMOVE_HEAD(&j->waiters, link);
        p->stats.waiting--;
        p->stats.failed += code == ERR_UNAUTHENTICATED;
        p->stats.overloaded += code == ERR_OVERLOADED;
        w->done(w->argument, code, code == 0 && !j->verifies ? j->hash : nullptr);
        mem_free(w);
    }
    secret_wipe(j, sizeof(*j));
    mem_free(j);
}

static struct job *job_take(struct passwords *p)
{
    for (int lane = 0; lane < LANES; lane++) {
        struct work *w = STAILQ_FIRST(&p->lanes[lane]);
        if (w) {
            STAILQ_REMOVE_HEAD(&p->lanes[lane], link);
            p->queued[lane]--;
            ASSERT(STAILQ_EMPTY(&p->lanes[lane]) == (p->queued[lane] == 0));
            return (struct job *)w;
        }
    }
    return nullptr;
}

static void job_run(struct passwords *p, struct job *j)
{
    p->running = j;
    worker_post(p->worker, &j->work);
    worker_flush(p->worker);
}

static void job_computed(struct work *w)
{
    struct job *j = (struct job *)w, *next;
    struct passwords *p = j->passwords;
    p->running = nullptr;
    p->stats.hashed++;
    if (j->verifies && j->code != ERR_OVERLOADED)
        login_remember(p->limit, &j->attempt, j->code == 0);
    if (j->verifies && j->code == 0)
        login_refund(p->limit, &j->attempt);
    job_end(p, j, p->stopped ? ERR_SHUTTING_DOWN : j->code);
    while (!p->running && (next = job_take(p)) != nullptr) {
        if (clock_now_us() - next->queued_us > WAIT_US_MAX)
            job_end(p, next, ERR_OVERLOADED);
        else
            job_run(p, next);
    }
}

/* Returns NULL if there is no room. `attempt` is NULL for a new password. */
static struct job *job_add(struct passwords *p, struct slice password, const char *hash,
                           const struct login_attempt *attempt)
{
    enum lane lane = !attempt || attempt->familiar ? LANE_TRUSTED : LANE_STRANGERS;
    if (p->queued[lane] == PASSWORDS_QUEUED_MAX || p->stats.waiting == PASSWORDS_WAITING_MAX)
        return nullptr;
    struct job *j = mem_zalloc(sizeof(*j));
    ASSERT(password.len <= sizeof(j->password));
    j->work.done = job_computed;
    j->passwords = p;
    STAILQ_INIT(&j->waiters);
    j->queued_us = clock_now_us();
    j->verifies = attempt != nullptr;
    if (attempt)
        j->attempt = *attempt;
    j->password_len = password.len;
    memcpy(j->password, password.data, password.len);
    snprintf(j->hash, sizeof(j->hash), "%s", hash);
    if (p->running) {
        STAILQ_INSERT_TAIL(&p->lanes[lane], &j->work, link);
        p->queued[lane]++;
    } else {
        job_run(p, j);
    }
    return j;
}

static bool job_decides(const struct job *j, const struct login_attempt *attempt)
{
    return j->verifies && login_same_guess(&j->attempt, attempt);
}

static struct job *job_find(const struct passwords *p, const struct login_attempt *attempt)
{
    struct work *w;
    if (p->running && job_decides(p->running, attempt))
        return p->running;
    for (int lane = 0; lane < LANES; lane++)
        STAILQ_FOREACH(w, &p->lanes[lane], link)
    if (job_decides((struct job *)w, attempt))
        return (struct job *)w;
    return nullptr;
}

/* `j` may be NULL. */
static int job_await(struct passwords *p, struct job *j, passwords_done *done, void *argument)
{
    if (!j || p->stats.waiting == PASSWORDS_WAITING_MAX) {
        p->stats.overloaded++;
        return ERR_OVERLOADED;
    }
    struct waiter *w = mem_alloc(sizeof(*w));
    *w = (struct waiter){.done = done, .argument = argument};
    STAILQ_INSERT_TAIL(&j->waiters, w, link);
    p->stats.waiting++;
    return ERR_AGAIN;
}

/* ---- requests ---- */

static int prepare(struct passwords *p)
{
    const struct worker_options options = {.name = "passwords", .batch = run_jobs, .self = p};
    struct err err;
    if (p->stopped)
        return ERR_SHUTTING_DOWN;
    if (p->worker)
        return 0;
    if ((!p->finished && done_queue_new(p->loop, &p->finished, &err) != 0) ||
        worker_start(&options, &p->worker, &err) != 0) {
        log_warn("cannot check passwords", "why=\"%s\"", err.text);
        return ERR_OVERLOADED;
    }
    p->limit = login_limit_new();
    return 0;
}

int passwords_verify(struct passwords *p, const struct api_caller *caller,
                     const struct auth_user *user, passwords_done *done, void *argument)
{
    const struct api_credentials *c = &caller->credentials;
    const char *hash = user ? user->password : "";
    uint64_t now_us = clock_now_us();
    struct login_attempt attempt;
    int code = prepare(p);
    if (code != 0)
        return code;
    login_attempt_init(p->limit, caller, hash, &attempt);
    if (!login_allowed(p->limit, &attempt, now_us)) {
        p->stats.limited++;
        return ERR_OVERLOADED;
    }
    switch (login_recall(p->limit, &attempt)) {
    case LOGIN_RIGHT:
        login_remember(p->limit, &attempt, true);
        p->stats.remembered++;
        return 0;
    /* A repetition is no guess, so a client with an outdated password uses up nobody's allowance. */
    case LOGIN_WRONG: p->stats.failed++; return ERR_UNAUTHENTICATED;
    case LOGIN_UNKNOWN: break;
    }
    struct job *j = job_find(p, &attempt);
    if (!j) {
        /* It is charged even if it finds no room, because the caller has learned that this is not a
         * remembered password. */
        login_charge(p->limit, &attempt, now_us);
        j = job_add(p, slice_of(c->secret, c->secret_len), hash, &attempt);
    }
    return job_await(p, j, done, argument);
}

bool passwords_familiar(const struct passwords *p, const struct api_caller *caller)
{
    struct login_attempt attempt = {};
    if (p->limit)
        login_attempt_init(p->limit, caller, "", &attempt);
    return attempt.familiar;
}

int passwords_hash(struct passwords *p, struct slice password, passwords_done *done, void *argument)
{
    int code = prepare(p);
    return code != 0 ? code : job_await(p, job_add(p, password, "", nullptr), done, argument);
}

const struct passwords_stats *passwords_stats(const struct passwords *p)
{
    return &p->stats;
}

/* ---- life cycle ---- */

struct passwords *passwords_new(struct loop *loop)
{
    struct passwords *p = mem_zalloc(sizeof(*p));
    p->loop = loop;
    for (int lane = 0; lane < LANES; lane++)
        STAILQ_INIT(&p->lanes[lane]);
    return p;
}

void passwords_use_bcrypt(struct passwords *p, unsigned cost)
{
    p->bcrypt_cost = cost;
}

void passwords_stop(struct passwords *p)
{
    p->stopped = true;
    for (struct job *j; (j = job_take(p)) != nullptr;)
        job_end(p, j, ERR_SHUTTING_DOWN);
    worker_stop(p->worker);
    p->worker = nullptr;
    done_queue_free(p->finished);
    p->finished = nullptr;
}

void passwords_free(struct passwords *p)
{
    passwords_stop(p);
    login_limit_free(p->limit);
    mem_free(p);
}
