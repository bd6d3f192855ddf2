/*
 * A simulated operating system. It runs unchanged programs as processes on hosts, in one real thread and in
 * virtual time, and one seed decides everything that a real system leaves to chance. README.md describes it.
 *
 * The caller's own threads form one more process, the supervisor, whose host is never disturbed. They use
 * sockets as any program does. All times are true virtual times in microseconds, unless a host's clock is named.
 */
#ifndef RAFTKV_OS_OS_H
#define RAFTKV_OS_OS_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/prng.h"

#define OS_NEVER UINT64_MAX
#define OS_MS    UINT64_C(1000)
#define OS_S     UINT64_C(1000000)

enum { OS_HOSTS_MAX = 64, OS_NAME_BYTES = 16, OS_QUOTA_PERIOD_US = 100000 };

struct os_options {
    uint64_t seed;
    uint32_t wake_us;       /* the longest usual delay before a thread that is ready runs */
    uint32_t preempt_us;    /* the longest rare one, which also occurs at mutexes */
    uint32_t work_us;       /* the most that a reading of the clock, now and then, advances it */
    uint32_t latency_us;    /* the usual delay of a packet */
    uint32_t jitter_us;     /* the longest further delay of a packet, which is rare */
    uint32_t socket_bytes;  /* the capacity of a connection in each direction */
    uint32_t split_percent; /* the share of writes to a socket that arrive in two parts */
    uint32_t sync_us;       /* the usual duration of a sync */
    bool power_fails;       /* os_power_loss may be called, so unsynced writes must be recorded */
};

/* A link with a limited rate in one direction. A packet waits behind all earlier ones, for up to about `queue_us`. */
struct os_link {
    uint64_t bytes_a_second, queue_us;
    uint64_t carried; /* the bytes that have entered its queue */
};

/* A fault is a time until which it lasts. The supervisor may set each field but the first four at any time. */
struct os_host {
    unsigned number; /* its address is 10.0.0.NUMBER */
    char name[OS_NAME_BYTES];
    const char *directory; /* its disk; at first its name, relative to the working directory */
    int32_t rate_ppm;      /* how much faster its clocks run; set both before the first process */
    int64_t wall_shift_ms;
    uint64_t cut_until[OS_HOSTS_MAX]; /* packets to that host wait, as TCP would repeat them */
    uint64_t large_cut_until[OS_HOSTS_MAX]; /* the same for full packets, and what follows them */
    uint32_t delay_us[OS_HOSTS_MAX];        /* packets to that host take so much longer */
    /* The link to each other host, or NULL. Each may be set once, and be shared. */
    struct os_link *links[OS_HOSTS_MAX];
    uint64_t stall_until; /* syncs wait */
    uint64_t slow_until;  /* syncs take `slow_min_us` longer, and up to `slow_us` more */
    uint32_t slow_min_us, slow_us;
    uint32_t quota_us;   /* the host's processor time in each period; 0: unlimited */
    uint64_t full_until; /* see os_disk_limit */
    uint64_t disk_bytes;
    bool sync_fails; /* syncs fail */
    bool sync_failed;
    /* Several processes run on it at once. Their databases are temporary, and lie outside its directory. */
    bool shared;
};

/* Each process of a program has its own copy of the variables from `data` to `data_end`. */
struct os_program {
    int (*main)(int argc, char **argv);
    char *data, *data_end;
    /* These belong to the operating system. */
    char *initial;
    struct os_process *resident;
};

struct os_command {
    struct os_host *host;
    struct os_program *program;
    const char *const *arguments; /* they end with NULL, and are copied */
    void *owner;
    /* Receives each line of standard output (1) and standard error (2). It must not block. */
    void (*output)(void *owner, int fd, const char *line);
    void (*ended)(void *owner, int status); /* may be NULL; it must not block */
};

/* What a process has used so far. Memory counts only RaftKV's own allocations. */
struct os_usage {
    uint64_t iterations, sends; /* iterations of its event loops, and writes to sockets */
    uint64_t bytes, peak_bytes;
    unsigned sockets;
};

/* The statuses besides those of an exit. A process that calls execv ends with OS_EXECUTED, and its owner starts it again. */
enum { OS_RUNNING = -1, OS_KILLED = 128 + 9, OS_ABORTED = 128 + 6, OS_EXECUTED = 256 };

struct os_process;

/* ---- threads.c ---- */

/* Runs `first` as a thread of the supervisor, and returns when some thread calls os_halt. `libraries` names the
 * variables of lib/ that each process needs for itself. A real process can call this only once. */
void os_run(const struct os_options *options, struct os_program *libraries, void (*first)(void));
[[noreturn]] void os_halt(void);
void os_thread(void (*run)(void *), void *argument); /* starts a thread of the calling process */
uint64_t os_now(void);
void os_sleep(uint64_t us);
void os_sleep_until(uint64_t at);
/* Waits for os_notify with the same address. Returns false if the time `until` came first. */
bool os_await(const void *address, uint64_t until);
void os_notify(const void *address); /* wakes threads of the calling process */
void os_notify_supervisor(const void *address);
void os_preempt(void);   /* now and then lets the other threads run first */
uint64_t os_trace(void); /* a hash of all scheduling and traffic so far */

/* ---- processes.c ---- */

void os_program_init(struct os_program *program); /* before anything has changed its variables */
struct os_host *os_host_new(const char *name);
uint64_t os_wall_ms(const struct os_host *h, uint64_t at); /* its wall clock at a true time */
struct os_process *os_spawn(const struct os_command *command);
void *os_owner(void); /* of the calling process; NULL in the supervisor */
int os_wait(struct os_process *p, uint64_t until); /* returns its status, or OS_RUNNING */
void os_signal(struct os_process *p, int signum);  /* SIGKILL, or one that the process handles */
void os_pause(struct os_process *p, uint64_t until);
bool os_returned(const struct os_process *p); /* it has ended by returning from main */
const struct os_usage *os_usage(const struct os_process *p);

/* ---- clocks.c ---- */

void os_compute(uint64_t us); /* sleeps, and counts that as processor time of the calling host */

/* ---- sockets.c ---- */

/* Resets each of the process's connections with a chance of one in `odds`. */
void os_reset_connections(const struct os_process *p, unsigned odds);
void os_socket_move(int fd, struct os_host *h); /* makes the socket connect from that host */

/* ---- links.c ---- */

struct os_link *os_link_new(uint64_t bytes_a_second, uint64_t queue_us); /* for the supervisor */

/* ---- disk_space.c ---- */

uint64_t os_disk_used(const struct os_host *h);
/* Until then, foreign files leave only that much of the disk to the host's own. */
void os_disk_limit(struct os_host *h, uint64_t bytes, uint64_t until);

/* ---- disk.c ---- */

/* If set, this is called when a host has so many files that copying them after a crash becomes slow. */
extern void (*os_disk_crowded)(void);
/* If set, this is called at the start of each sync while the rename of the file `name` is not durable. */
extern void (*os_disk_renaming)(const char *name);
/* Kills the process if it runs, undoes some or all of what its host has not synced, and keeps the host silent until
 * then. Only the changes of processes that have an owner can be undone. */
void os_power_loss(struct os_process *p, uint64_t until);
void os_disk_write_back(const struct os_host *h);    /* makes all its changes durable at once */
void os_disk_copy(const char *from, const char *to); /* replaces a directory, in no virtual time */

/* ---- disk_sectors.c ---- */

/* The host's reads of the 4 KiB around that offset fail with EIO from now on. */
void os_disk_spoil(const struct os_host *h, const char *path, uint64_t offset);
extern void (*os_disk_read_failed)(void); /* if set, this is called for each of them */

/* ---- disk_names.c ---- */

void os_disk_erase(const char *path); /* a file, or a directory with its contents */

/* ---- memory.c ---- */

/* What is allocated between these two calls is not charged to the calling process. Pairs may nest. */
void os_unbilled_begin(void);
void os_unbilled_end(void);
void os_memory_baseline(void); /* the calling process need not free what it has allocated so far */
/* Returns the size of the oldest later allocation that the process has not freed, or 0 if there is none. */
size_t os_leak(const struct os_process *p);

#endif
