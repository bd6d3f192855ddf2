/* The private state of the simulated operating system. */
#ifndef RAFTKV_OS_OS_INTERNAL_H
#define RAFTKV_OS_OS_INTERNAL_H

#include <bsd/sys/queue.h>
#include <sys/types.h>
#include <ucontext.h>

#include "lib/check/os/interpose.h"
#include "lib/check/os/os.h"

/* Real descriptors are below this number, and simulated ones begin with it. A dead process keeps
 * about 17 real ones, so this bounds the number of starts in a run. */
enum { OS_FIRST_FD = 2000 };
enum { OS_LINE_BYTES = 4200 };

struct os_thread {
    LIST_ENTRY(os_thread) link;
    struct os_process *process;
    uint64_t number;
    struct prng prng; /* its own, so that one thread's draws do not change those of another */
    uint64_t wake_at;
    size_t place; /* in the heap of threads with a time to wake; 0: it is not there */
    const void *awaited;
    bool ended;
    unsigned unbilled, mutexes;
    void *(*run)(void *);
    void *argument;
    char *stack, *locals; /* `locals` keeps its thread-local variables while others run */
    ucontext_t context;
};

struct os_process {
    struct os_command command;
    LIST_HEAD(, os_thread) threads;
    int status, signal;
    void (*on_sigterm)(int signum); /* the handler that sigaction has installed */
    bool returned;                  /* from its main function, and so has closed its databases */
    uint64_t paused_until;
    char *data, *library_data; /* its variables while those of another process are in place */
    char line[2][OS_LINE_BYTES];
    size_t line_len[2];
    uint64_t baseline; /* the number of the last allocation that it need not free */
    struct os_usage usage;
};

extern struct os_state {
    struct os_options options;
    struct os_thread *current; /* NULL unless the simulation is running */
    uint64_t now, trace;
    struct os_program *libraries;
    struct os_host *hosts[OS_HOSTS_MAX];
    unsigned host_count;
} os;

static inline struct os_process *os_process(void)
{
    return os.current->process;
}

static inline struct os_host *os_host(void)
{
    return os.current->process->command.host;
}

static inline uint64_t os_draw(uint64_t most) /* from 0 to `most` */
{
    return prng_below(&os.current->prng, most + 1);
}

static inline uint64_t os_earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t os_later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- threads.c ---- */
struct os_thread *thread_start(struct os_process *p, void *(*run)(void *), void *argument);
/* Lets other threads run until the time `until`, or until thread_wake. The caller must check why it woke. */
void thread_block(uint64_t until);
void thread_wake(struct os_thread *t,
                 uint64_t at);            /* at that time at the latest; `t` may be NULL */
void thread_abandon(struct os_thread *t); /* it never runs again */
void thread_notify(const struct os_process *p, const void *address, bool all);
void trace_add(uint64_t number);

/* ---- processes.c ---- */
struct os_process *process_supervisor(void);
void process_enter(struct os_process *p); /* puts its variables in place */
void process_print(int fd, const void *data, size_t len);

/* ---- clocks.c ---- */
void clocks_start(void);
struct timespec;
/* Returns the true time at which one of the caller's clocks reaches this value. */
uint64_t clock_deadline(const struct timespec *at);
uint64_t clock_after(uint64_t own_us); /* the same for a duration on its clock */

/* ---- links.c ---- */
struct link_sender {
    TAILQ_ENTRY(link_sender) turn;
    bool waits;
};

void link_offer(struct os_link *link, struct link_sender *sender); /* it has something to send */
void link_carry(struct os_link *link, size_t bytes); /* puts a packet into its queue */
/* Returns when a packet without data that is sent at that time leaves, as far as that is known now. */
uint64_t link_free_at(const struct os_host *from, const struct os_host *to, uint64_t at);

/* ---- sockets.c ---- */
/* Gives the link a packet of at most that size, if there is one. Returns whether more are waiting. */
bool socket_transmit(struct link_sender *sender, struct os_link *link, size_t most_bytes);
/* Returns the earliest time at which poll reports something, as far as that is known now, and sets `revents` to what
 * it reports at present. With `wait`, the calling thread is woken if that time becomes earlier. */
uint64_t socket_ready_at(int fd, short events, short *revents, bool wait);
void sockets_end(const struct os_process *p);

/* ---- disk.c ---- */
void disk_end(const struct os_process *p);
void disk_lose_power(const struct os_host *h); /* no process runs on it */

/* ---- disk_space.c ---- */
void disk_space_close(int fd);
void disk_space_end(const struct os_host *h); /* its process has ended */

/* ---- memory.c ---- */
void *os_alloc(size_t size); /* zeroed, and charged to no process; free releases it */
void os_copy(void *to, const void *from, size_t size); /* also across a sanitizer's red zones */

#endif
