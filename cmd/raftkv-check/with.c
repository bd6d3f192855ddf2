/*
 * raftkv-check with: runs a command against a temporary cluster (see lib/check/run/temporary.h).
 *
 * The command stays in this process's group, so the terminal treats it as if it had been typed. It
 * runs below a guard, which ends the processes that it leaves behind.
 */
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/cluster_options.h"
#include "lib/base/process/child.h"
#include "lib/base/process/guard.h"
#include "lib/check/run/temporary.h"
#include "lib/client/context.h"

enum {
    EXIT_CLUSTER_FAILED = 125, /* as env(1) and timeout(1) report failures of their own */
    FAULTY_NODES = 3,
    GRACE_US = 2000000, /* between SIGTERM and SIGKILL, for what the command leaves behind */
};

static uint64_t nodes;
static bool etcd;
static const char *faults_text, *seed_text;

static const struct opt options[] = {
    NODES_OPTION(.value = &nodes, .max = TEMPORARY_NODES_MAX, .fallback = "1; 3 with --faults"),
    {
        .name = "etcd",
        .type = OPT_FLAG,
        .value = &etcd,
        .help = "also serve etcd's API, at ETCDCTL_ENDPOINTS",
    },
    FAULTS_OPTION(.value = &faults_text,
                  .help = "faults to inject while CMD runs; NAME+NAME injects both at once"),
    SEED_OPTION(.value = &seed_text, .help = "random seed for the fault schedule"),
};

static void say(const char *line)
{
    fprintf(stderr, "raftkv-check: with: %s\n", line);
}

/* ---- options ---- */

static uint32_t fewest_nodes(const struct fault *fault)
{
    return fault->needs & FAULT_OF_HEALING                            ? FAULT_DAMAGE_VOTERS_MIN
           : fault->needs & FAULT_OF_TIME                             ? FAULT_GRAY_VOTERS_MIN
           : fault->needs & FAULT_OF_LINK || fault == &fault_transfer ? 2
                                                                      : 1;
}

static int check_faults(const struct temporary_options *o)
{
    for (const struct fault_set *set = o->sets; set < o->sets + o->set_count; set++)
        for (unsigned i = 0; i < set->count; i++) {
            const struct fault *fault = set->parts[i];
            if (temporary_refuses(fault))
                return command_usage(&with_command, "--faults: %s %s", fault->name,
                                     temporary_refuses(fault));
            if (o->nodes < fewest_nodes(fault))
                return command_usage(&with_command, "--faults: %s needs at least %u nodes",
                                     fault->name, fewest_nodes(fault));
        }
    return 0;
}

static int parse(struct temporary_options *o)
{
    static struct fault_set sets[FAULT_SETS_MAX];
    static char program[PATH_MAX];
    struct err err;
    *o = (struct temporary_options){.program = program, .etcd = etcd, .sets = sets, .say = say};
    if (faults_text && fault_sets_parse(faults_text, sets, &o->set_count, &err) != 0)
        return command_usage(&with_command, "--faults: %s", err.text);
    if (seed_text && !faults_text)
        return command_usage(&with_command, "--seed needs --faults");
    o->nodes = nodes > 0 ? (uint32_t)nodes : o->set_count > 0 ? FAULTY_NODES : 1;
    if (seeds_choose(&with_command, seed_text, &o->seed) != 0 || check_faults(o) != 0)
        return EXIT_USAGE;
    if (program_beside("raftkv-node", program, sizeof(program)) && access(program, X_OK) == 0)
        return 0;
    say("cannot find raftkv-node in this program's directory");
    return EXIT_CLUSTER_FAILED;
}

/* ---- the environment ---- */

/* Removes the variables of RaftKV, etcd and etcdctl from the environment. Any of them may name a
 * real cluster, its credentials or its archive, or make a node join that cluster. They are matched
 * by prefix, because a list of names would miss those of later releases and of other clients. */
static void forget_clusters(void)
{
    static const char *const prefixes[] = {"RAFTKV_", "ETCD_", "ETCDCTL_"};
    char **kept = environ;
    for (char **variable = environ; *variable; variable++) {
        bool drops = false;
        for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
            drops = drops || strncmp(*variable, prefixes[i], strlen(prefixes[i])) == 0;
        if (!drops)
            *kept++ = *variable;
    }
    *kept = nullptr;
}

static bool export_cluster(const struct temporary_endpoints *endpoints)
{
    return setenv("RAFTKV_ENDPOINTS", endpoints->http, 1) == 0 &&
           setenv("ETCDCTL_ENDPOINTS", endpoints->etcd, 1) == 0 &&
           setenv("RAFTKV_CONTEXT", CONTEXT_NONE, 1) == 0 &&
           setenv("RAFTKV_TEMPORARY", "1", 1) == 0;
}

/* ---- the command ---- */

struct signals {
    int fd;
    sigset_t before;
};

/* Blocks the signals that are passed on to the command, and opens a signalfd for them. Returns
 * false if that fails. A signal that was inherited as ignored, as under nohup(1), stays ignored. */
static bool take_signals(struct signals *s)
{
    static const int passed_on[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM};
    struct sigaction action;
    sigset_t set;
    sigemptyset(&set);
    for (size_t i = 0; i < sizeof(passed_on) / sizeof(passed_on[0]); i++)
        if (sigaction(passed_on[i], nullptr, &action) == 0 && action.sa_handler != SIG_IGN)
            sigaddset(&set, passed_on[i]);
    s->fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    sigaddset(&set, SIGPIPE); /* a closed standard error must not prevent the clean-up */
    sigprocmask(SIG_BLOCK, &set, &s->before);
    return s->fd >= 0;
}

/* Waits until `fd` is readable, and returns true, or until a signal arrives. */
static bool await(const struct signals *s, int fd, struct signalfd_siginfo *info)
{
    struct pollfd inputs[] = {{.fd = fd, .events = POLLIN}, {.fd = s->fd, .events = POLLIN}};
    while (read(s->fd, info, sizeof(*info)) <= 0)
        if (poll(inputs, 2, -1) > 0 && !inputs[1].revents)
            return true;
    return false;
}

/* Returns whether the signal was typed at the terminal, which has then sent it to the whole process
 * group, including the command. */
static bool is_typed(const struct signalfd_siginfo *info)
{
    return info->ssi_code == SI_KERNEL && (info->ssi_signo == SIGINT || info->ssi_signo == SIGQUIT);
}

/* Passes signals on to the command until it ends, and returns its status as from waitpid. If the
 * guard dies, the command is killed too, so the status is then that of SIGKILL. */
static int supervise(const struct signals *s, const struct guard *guard, pid_t pid)
{
    struct signalfd_siginfo info;
    for (int status;;) {
        if (!await(s, guard->reports, &info)) {
            if (!is_typed(&info))
                kill(pid, (int)info.ssi_signo);
        } else if (!guard_status(guard, true, &status)) {
            return W_EXITCODE(0, SIGKILL);
        } else if (!WIFSTOPPED(status)) {
            return status;
        }
    }
}

static int run_command_line(const struct signals *s, const struct temporary *cluster,
                            const char *const *argv)
{
    struct temporary_endpoints endpoints;
    struct signalfd_siginfo info;
    struct guard guard;
    if (!await(s, cluster->ready, &info))
        return W_EXITCODE(0, (int)info.ssi_signo);
    if (!temporary_endpoints(cluster, &endpoints))
        return W_EXITCODE(EXIT_CLUSTER_FAILED, 0);
    const struct guard_options how = {.kill_us = UINT64_MAX, .grace_us = GRACE_US};
    const pid_t pid = export_cluster(&endpoints) ? guard_fork(&guard, &how) : -1;
    if (pid == 0) {
        sigprocmask(SIG_SETMASK, &s->before, nullptr);
        child_exec(argv, guard.pid, SIGKILL);
    }
    if (pid < 0) {
        fprintf(stderr, "raftkv-check: with: cannot start the command: %s\n", strerror(errno));
        return W_EXITCODE(EXIT_CANNOT_RUN, 0);
    }
    const int status = supervise(s, &guard, pid);
    guard_finish(&guard);
    return status;
}

/* Ends this process with the signal, without a core dump. A shell leaves a loop after Ctrl-C only
 * if its child has died of the signal. */
static void die_of(int signal_number)
{
    sigset_t set;
    prctl(PR_SET_DUMPABLE, 0);
    signal(signal_number, SIG_DFL);
    sigemptyset(&set);
    sigaddset(&set, signal_number);
    raise(signal_number);
    sigprocmask(SIG_UNBLOCK, &set, nullptr);
}

static int run_with(int, const char *const *argv)
{
    struct temporary_options o;
    struct temporary cluster;
    struct signals signals;
    struct err err;
    int status = parse(&o);
    if (status != 0)
        return status;
    forget_clusters();
    const int code = take_signals(&signals) ? temporary_start(&cluster, &o, &err)
                                            : err_errno(&err, ERR_IO, errno, "signalfd");
    if (code != 0) {
        say(err.text);
        return EXIT_CLUSTER_FAILED;
    }
    status = run_command_line(&signals, &cluster, argv);
    const bool sound = temporary_stop(&cluster);
    if (WIFSIGNALED(status))
        die_of(WTERMSIG(status));
    return status == 0 && !sound ? EXIT_CLUSTER_FAILED : child_exit_status(status);
}

static const char footer[] =
    "CMD gets RAFTKV_ENDPOINTS and ETCDCTL_ENDPOINTS, but none of your variables that begin with\n"
    "RAFTKV_, ETCD_ or ETCDCTL_. The cluster and its files are removed when CMD ends.\n"
    "raftkv-check run --help lists the faults.\n\n"
    "  raftkv-check with -- pytest\n"
    "  raftkv-check with --etcd --faults kill,partition -- go test ./...\n\n"
    "Exit codes: that of CMD; 2 usage, 125 the cluster has failed, 126 CMD cannot be run,\n"
    "127 CMD was not found.\n";

const struct program_command with_command = {
    .name = "with",
    .usage = "[options] -- CMD…",
    .summary = "run a command, such as a test suite, against a temporary cluster",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer = footer,
    .operands_min = 1,
    .operands_max = -1,
    .run = run_with,
};
