/* A quota of the user's or of the group's, which statvfs does not show, bounds what is free. */
#include <dlfcn.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/quota.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/threads/disk.h"
#include "tests/support/cases.h"
#include "tests/unit/store.h"

enum { MIB = 1 << 20, NONE = -1, PASSED_ON = -2 };

static int answers = NONE; /* USRQUOTA or GRPQUOTA; NONE: as a file system without quotas */
static atomic_uint_fast64_t quota_limit, quota_used;

/* Before libc's. */
long syscall(long number, ...)
{
    long a[6];
    va_list ap;
    va_start(ap, number);
    for (size_t i = 0; i < 6; i++)
        a[i] = va_arg(ap, long);
    va_end(ap);
    if (number != SYS_quotactl_fd || answers == PASSED_ON) {
        long (*next)(long, ...);
        *(void **)&next = dlsym(RTLD_NEXT, "syscall");
        return next(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    }
    if ((int)a[1] != (int)QCMD((unsigned)Q_GETQUOTA, answers))
        return -1;
    *(struct dqblk *)a[3] =
        (struct dqblk){.dqb_bhardlimit = quota_limit / 1024, .dqb_curspace = quota_used};
    return 0;
}

static uint64_t free_bytes(int type, uint64_t limit, uint64_t used)
{
    struct data_dir *dir;
    uint64_t bytes = 0;
    answers = type;
    quota_limit = limit;
    quota_used = used;
    REQUIRE(data_dir_open(store_fresh_path("quota"), &dir, nullptr) == 0);
    data_dir_ask_quota(dir);
    CHECK_EQ(data_dir_free_bytes(dir, &bytes, nullptr), 0);
    data_dir_close(dir);
    return bytes;
}

static void bounds(void)
{
    uint64_t disk = free_bytes(NONE, 0, 0);
    CHECK(disk > 10 * MIB);
    CHECK_EQ(free_bytes(USRQUOTA, 10 * MIB, 4 * MIB), 6 * MIB);
    CHECK_EQ(free_bytes(GRPQUOTA, 10 * MIB, 4 * MIB), 6 * MIB);
    CHECK_EQ(free_bytes(USRQUOTA, 10 * MIB, 11 * MIB), 0);
    CHECK(free_bytes(USRQUOTA, 0, 4 * MIB) > 10 * MIB); /* used, and not bounded */
}

static bool comes_to(struct data_dir *dir, uint64_t expected)
{
    uint64_t bytes = 0, until_us = clock_now_us() + 20000000;
    while (data_dir_free_bytes(dir, &bytes, nullptr) == 0 && bytes != expected &&
           clock_now_us() < until_us)
        usleep(1000);
    return bytes == expected;
}

/* A node without room refuses all writes, so none wakes the disk's thread. */
static void raised(void)
{
    struct data_dir *dir;
    struct log_store *store;
    struct log_store_state state;
    struct disk *disk;
    answers = USRQUOTA;
    quota_limit = 4 * MIB;
    quota_used = 3 * MIB;
    REQUIRE(data_dir_open(store_fresh_path("raised"), &dir, nullptr) == 0);
    REQUIRE(log_store_open(dir, "node1", &store, &state, nullptr) == 0);
    data_dir_ask_quota(dir);
    CHECK(comes_to(dir, MIB));
    CHECK_EQ(data_dir_log_free_bytes(dir), MIB); /* it may be a link to another disk */
    REQUIRE(disk_start(store, nullptr, nullptr, nullptr, nullptr, &disk, nullptr) == 0);
    quota_limit = 10 * MIB;
    CHECK(comes_to(dir, 7 * MIB));
    disk_stop(disk);
    CHECK_EQ(log_store_close(store, nullptr), 0);
    data_dir_close(dir);
}

/* As systemd sets one for services that name the calls they may make. */
static void under_a_filter(unsigned deadly_call, bool sees_quota)
{
    struct sock_filter calls[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, deadly_call, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {.len = sizeof(calls) / sizeof(calls[0]), .filter = calls};
    struct data_dir *dir;
    int status = 0;
    answers = sees_quota ? USRQUOTA : PASSED_ON;
    quota_limit = 4 * MIB;
    quota_used = 3 * MIB;
    REQUIRE(data_dir_open(store_fresh_path("filter"), &dir, nullptr) == 0);
    pid_t child = fork();
    if (child == 0) {
        bool filtered = prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
                        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0;
        if (filtered)
            data_dir_ask_quota(dir);
        uint64_t bytes = 0;
        _exit(!filtered || data_dir_free_bytes(dir, &bytes, nullptr) ||
              (bytes == MIB) != sees_quota);
    }
    REQUIRE(waitpid(child, &status, 0) == child);
    CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    data_dir_close(dir);
}

static void filters(void)
{
    under_a_filter(SYS_quotactl_fd, false);
    under_a_filter(SYS_quotactl, true);
}

static const struct test_case cases[] = {
    {"a filter of system calls", filters},
    {"what a quota leaves", bounds},
    {"one that is raised is noticed without a write", raised},
};
CASES_MAIN(cases)
