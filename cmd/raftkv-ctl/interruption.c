#include "cmd/raftkv-ctl/interruption.h"

#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>

static const int signals[] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
enum { SIGNALS = sizeof(signals) / sizeof(signals[0]) };

static struct sigaction former[SIGNALS];
static bool deferring;
static atomic_int received;

static void receive(int signal)
{
    received = signal;
}

void interruption_defer(void)
{
    const struct sigaction deferred = {.sa_handler = receive, .sa_flags = (int)SA_RESETHAND};
    const struct sigaction ignored = {.sa_handler = SIG_IGN};
    deferring = true;
    for (size_t i = 0; i < SIGNALS; i++)
        if (sigaction(signals[i], nullptr, &former[i]) == 0 && former[i].sa_handler != SIG_IGN)
            sigaction(signals[i], signals[i] == SIGPIPE ? &ignored : &deferred, nullptr);
}

bool interruption_pending(void *)
{
    return received != 0;
}

void interruption_resume(void)
{
    for (size_t i = 0; deferring && i < SIGNALS; i++)
        sigaction(signals[i], &former[i], nullptr);
    deferring = false;
    if (received != 0)
        raise(received);
}
