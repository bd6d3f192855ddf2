#include "lib/base/restart.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/auxv.h>
#include <time.h>
#include <unistd.h>

#include "lib/base/clock.h"

/* A process that fails at once is restarted no more often than this. */
enum { RESTART_PERIOD_US = 1000000 };

static char **_Atomic arguments;
static uint64_t started_us;

void restart_allow(char **argv)
{
    started_us = clock_now_us();
    arguments = argv;
}

void restart_forbid(void)
{
    arguments = nullptr;
}

bool restart_process(void)
{
    const uint64_t ran_us = clock_now_us() - started_us;
    sigset_t blocked;
    if (arguments && ran_us < RESTART_PERIOD_US)
        nanosleep(&(struct timespec){.tv_nsec = (long)(RESTART_PERIOD_US - 1 - ran_us) * 1000},
                  nullptr);
    char **argv = arguments;
    if (!argv)
        return false;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGTERM);
    sigaddset(&blocked, SIGINT);
    sigaddset(&blocked, SIGHUP);
    pthread_sigmask(SIG_SETMASK, &blocked, nullptr);
    /* The path by which the program was started keeps the name of the process. The link still works if that file
     * has been deleted. */
    execv((const char *)getauxval(AT_EXECFN), argv);
    execv("/proc/self/exe", argv);
    return true;
}
