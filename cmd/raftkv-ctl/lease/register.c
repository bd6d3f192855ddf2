/* The main thread supervises CMD, and another runs the rounds of lib/client/registration.h; see register.h. */
#include "cmd/raftkv-ctl/lease/register.h"

#include <sys/param.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/check.h"
#include "lib/client/registration.h"

enum { WITHDRAW_IN_TROUBLE_MS = 1000 };

struct registrar {
    struct ctl *c; /* its client belongs to the other thread while that runs */
    char shown[SHOWN_KEY_BYTES];
    struct registration kept;
    int told; /* the trouble that was reported last, with ERR_UNREACHABLE for any outage; 0: none */
    bool unsure;  /* a write has had an unknown outcome */
    bool refused; /* a round has found a key that it may not replace, or a fence that fails */
};

/* Reports each kind of trouble once, and then its end. */
static void note_round(void *registrar)
{
    struct registrar *r = registrar;
    const struct err *trouble = &r->kept.hold.trouble;
    const bool is_outage =
        trouble->code != 0 && registration_is_outage(trouble->code, &r->c->reply);
    const int kind = is_outage ? ERR_UNREACHABLE : trouble->code;
    if (kind != 0 && kind != r->told)
        ctl_note("put %s: cannot keep the key, and trying again: %s", r->shown, trouble->text);
    else if (kind == 0 && r->kept.restored)
        ctl_note("put %s: the key was missing, and has been written", r->shown);
    else if (kind == 0 && r->told != 0)
        ctl_note("put %s: the key is renewed again", r->shown);
    r->told = kind;
    r->unsure |= trouble->code == ERR_UNKNOWN;
    r->refused |= trouble->code == ERR_PRECONDITION_FAILED;
}

static void *keep(void *registrar)
{
    struct registrar *r = registrar;
    registration_keep(&r->kept, r->c->client, &r->c->reply);
    return nullptr;
}

static void withdraw(struct registrar *r)
{
    struct ctl *c = r->c;
    struct err err;
    const uint64_t limit_ms = r->told == ERR_UNREACHABLE ? WITHDRAW_IN_TROUBLE_MS : UINT64_MAX;
    client_set_stop(c->client, nullptr, nullptr);
    client_set_timeout(c->client, (uint32_t)MIN(c->timeout_ms, limit_ms));
    if (registration_withdraw(&r->kept, c->client, &c->reply, &err) != 0 &&
        (r->kept.written || r->unsure))
        ctl_note("put %s: the key may remain until its TTL ends: %s", r->shown, err.text);
}

/* Makes the first round of the registration, and returns an exit status. An outage of the cluster
 * does not keep CMD from starting, because it would then be an outage of the service too. */
static int begin(struct registrar *r)
{
    struct ctl *c = r->c;
    struct err *trouble = &r->kept.hold.trouble;
    sigset_t interrupts;
    int status = EXIT_DONE;
    job_block_interrupts(&interrupts);
    client_set_stop(c->client, job_is_interrupted, &interrupts);
    const int code = registration_refresh(&r->kept, c->client, &c->reply, trouble);
    client_set_stop(c->client, nullptr, nullptr);
    trouble->code = code;
    if (job_is_interrupted(&interrupts)) {
        r->unsure = code == ERR_UNKNOWN;
        withdraw(r);
    } else if (code != 0 && registration_is_outage(code, &c->reply) && !c->reply.shut_out) {
        note_round(r);
    } else if (code != 0) {
        status = ctl_failed(c, code, trouble, r->shown);
        withdraw(r);
    }
    sigprocmask(SIG_UNBLOCK, &interrupts, nullptr); /* an interrupt ends the process here */
    return status;
}

static int supervise(struct registrar *r, struct job *job)
{
    pthread_t keeper;
    ASSERT(pthread_create(&keeper, nullptr, keep, r) == 0);
    while (!job->ended)
        job_wait(job, UINT64_MAX);
    const bool had_terminal = job_end(job);
    lock_holder_end(&r->kept.hold);
    pthread_join(keeper, nullptr);
    withdraw(r);
    if (had_terminal)
        job_pass_interrupt_back(job);
    const int status = child_exit_status(job->wait_status);
    if (r->kept.written)
        return status;
    ctl_note("put %s: no write of the key was acknowledged while the command ran", r->shown);
    const int cause = r->refused ? ERR_PRECONDITION_FAILED : ERR_UNREACHABLE;
    return status != 0 ? status : err_exit_status(r->unsure ? ERR_UNKNOWN : cause);
}

int register_run(struct ctl *c, const char *key, struct slice value, uint64_t ttl_ms,
                 const char *const *command)
{
    struct registrar r = {.c = c};
    struct job job;
    struct err err;
    if (!key[0])
        return command_usage(c->command, "the key is empty");
    shown_key(key, r.shown);
    registration_init(&r.kept, slice_str(key), value, ttl_ms, note_round, &r);
    int status = child_check(c, command[0]);
    status = status != EXIT_DONE ? status : begin(&r);
    if (status != EXIT_DONE)
        return status;
    child_export(c);
    const int code = job_start(&job, command, UINT64_MAX, &err);
    if (code == 0)
        return supervise(&r, &job);
    status = ctl_failed(c, code, &err, r.shown);
    withdraw(&r);
    return status;
}
