/* The clocks of hosts, sleeping, and random numbers. */
#define OPENSSL_SUPPRESS_DEPRECATED /* its successor, a provider, would take ten times the code */
#include <jansson.h>
#include <openssl/rand.h>
#include <sqlite3.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "lib/check/os/os_internal.h"

enum { MILLION = 1000000, WORK_ODDS = 64 };
#define WALL_START_US (UINT64_C(1798761600) * OS_S) /* the beginning of 2027 */

static uint64_t elapsed_us(const struct os_host *h, uint64_t at)
{
    return at * (uint64_t)(MILLION + h->rate_ppm) / MILLION;
}

/* Hosts have started at different times, so that a time from another one is obviously wrong. */
static uint64_t monotonic_us(const struct os_host *h)
{
    return h->number * (1000 * OS_S) + elapsed_us(h, os.now);
}

static uint64_t wall_us(const struct os_host *h, uint64_t at)
{
    return WALL_START_US + elapsed_us(h, at) + (uint64_t)(h->wall_shift_ms * 1000);
}

uint64_t os_wall_ms(const struct os_host *h, uint64_t at)
{
    return wall_us(h, at) / 1000;
}

uint64_t clock_after(uint64_t own_us)
{
    return os.now + (own_us * MILLION) / (uint64_t)(MILLION + os_host()->rate_ppm) + (own_us > 0);
}

/* The two clocks are decades apart, so the value tells which one is meant. */
uint64_t clock_deadline(const struct timespec *at)
{
    uint64_t us = (uint64_t)at->tv_sec * OS_S + (uint64_t)at->tv_nsec / 1000;
    uint64_t now_us = us > WALL_START_US / 2 ? wall_us(os_host(), os.now) : monotonic_us(os_host());
    return clock_after(us > now_us ? us - now_us : 0);
}

static struct processor {
    uint64_t computed_us;     /* the total time of os_compute */
    uint64_t period, used_us; /* the quota's present period, and the time used in it */
} processors[OS_HOSTS_MAX];

/* Charges processor time to the host's quota. As in a control group, all threads of a process that
 * has used its quota wait for the next period. */
static void use_quota(uint64_t us)
{
    const struct os_host *h = os_host();
    struct processor *p = &processors[h->number];
    const uint64_t period = os.now / OS_QUOTA_PERIOD_US, end = (period + 1) * OS_QUOTA_PERIOD_US;
    p->used_us = us + (period == p->period ? p->used_us : 0);
    p->period = period;
    if (h->quota_us > 0 && p->used_us >= h->quota_us) {
        os_pause(os_process(), end);
        os_sleep_until(end);
    }
}

void os_compute(uint64_t us)
{
    os_sleep(us);
    processors[os_host()->number].computed_us += us;
    use_quota(us);
}

/* Returns the virtual time. Computing outside os_compute takes no virtual time, so work that is
 * sliced by time would never be interrupted. RaftKV's readings of the clock therefore advance it.
 * Libraries use other clocks, and how often they read them changes nothing. */
REPLACE(int, clock_gettime, clockid_t clock, struct timespec *out)
{
    if (!os.current)
        return (int)syscall(SYS_clock_gettime, clock, out);
    if (clock == CLOCK_BOOTTIME) {
        const uint64_t work_us = os_draw(os_draw(WORK_ODDS) == 0 ? os.options.work_us : 1);
        os.now += work_us;
        use_quota(work_us);
    }
    bool wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    bool cpu = clock == CLOCK_THREAD_CPUTIME_ID || clock == CLOCK_PROCESS_CPUTIME_ID;
    uint64_t us = wall  ? wall_us(os_host(), os.now)
                  : cpu ? os.now / 100 + processors[os_host()->number].computed_us
                        : monotonic_us(os_host());
    *out = (struct timespec){.tv_sec = (time_t)(us / OS_S), .tv_nsec = (long)(us % OS_S) * 1000};
    return 0;
}

REPLACE(int, gettimeofday, struct timeval *out, void *)
{
    struct timespec now;
    replace_clock_gettime(CLOCK_REALTIME, &now);
    *out = (struct timeval){.tv_sec = now.tv_sec, .tv_usec = now.tv_nsec / 1000};
    return 0;
}

REPLACE(time_t, time, time_t *out)
{
    struct timespec now;
    replace_clock_gettime(CLOCK_REALTIME, &now);
    if (out)
        *out = now.tv_sec;
    return now.tv_sec;
}

REPLACE(int, nanosleep, const struct timespec *pause, struct timespec *left)
{
    if (!os.current)
        return (int)syscall(SYS_clock_nanosleep, CLOCK_MONOTONIC, 0, pause, left);
    os_sleep_until(clock_after((uint64_t)pause->tv_sec * OS_S + (uint64_t)pause->tv_nsec / 1000));
    return 0;
}

REPLACE(int, usleep, useconds_t us)
{
    const struct timespec pause = {.tv_sec = us / MILLION, .tv_nsec = (long)(us % MILLION) * 1000};
    return replace_nanosleep(&pause, nullptr);
}

/* ---- chance ---- */

WRAP(ssize_t, getrandom, void *out, size_t len, unsigned flags)
{
    if (!os.current)
        return real_getrandom(out, len, flags);
    prng_fill(&os.current->prng, out, len);
    return (ssize_t)len;
}

/* OpenSSL draws more or less often as its caches fill, so it has a generator of its own. */
static struct prng openssl_prng;

static int openssl_bytes(unsigned char *out, int len)
{
    prng_fill(&openssl_prng, out, (size_t)len);
    return 1;
}

static int openssl_status(void)
{
    return 1;
}

void clocks_start(void)
{
    static const RAND_METHOD method = {
        .bytes = openssl_bytes, .pseudorand = openssl_bytes, .status = openssl_status};
    prng_seed(&openssl_prng, os.options.seed);
    RAND_set_rand_method(&method);
    json_object_seed(1);
    sqlite3_test_control(SQLITE_TESTCTRL_PRNG_SEED, 1, nullptr);
}
