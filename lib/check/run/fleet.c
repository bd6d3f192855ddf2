/* Processes of a local cluster; see fleet.h. */
#include "lib/check/run/fleet.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/credentials.h"
#include "lib/net/url.h"

enum {
    ARGUMENTS_MAX = 32,
    ARGUMENT_BYTES = 4096,
    READY_TRY_MS = 500, /* timeout of one request to /readyz or /livez */
    READY_PAUSE_MS = 20,
    LOOK_MS = 100, /* interval for checking for a signal, which another thread may have consumed */
};

static_assert((int)FLEET_NODES_MAX <= (int)SYNC_DELAY_PLACES, "each node has a place");

const char *const fleet_remedy_texts[REMEDIES] = {
    [REMEDY_FETCHED] = "state fetched",    [REMEDY_COPIED] = "live data copied",
    [REMEDY_REPLACED] = "member replaced", [REMEDY_SPARE] = "spare promoted",
    [REMEDY_NONE] = "no repair needed",
};

/* ---- life cycle ---- */

static int add_endpoints(struct fleet *c, const char *list, struct err *err)
{
    for (const char *from = list; *from;) {
        size_t len = strcspn(from, ",");
        if (c->count == FLEET_NODES_MAX)
            return err_set(err, ERR_USAGE, "--endpoints: at most %d endpoints are allowed",
                           FLEET_NODES_MAX);
        struct fleet_member *m = &c->members[c->count];
        char item[2 * LIMIT_URL_BYTES];
        struct err why;
        *m = (struct fleet_member){
            .place = c->count, .state = MEMBER_RUNS, .votes = true, .pidfd = -1};
        snprintf(m->name, sizeof(m->name), "endpoint%u", c->count + 1);
        snprintf(item, sizeof(item), "%.*s", (int)len, from);
        if (credentials_complete_url(&credentials_usual, item, client_default_port(c->protocol),
                                     m->url, &why) != 0)
            return err_set(err, ERR_USAGE, "--endpoints: %s", why.text);
        c->count++;
        from += len + (from[len] == ',');
    }
    return c->count > 0 ? 0 : err_set(err, ERR_USAGE, "--endpoints: the list is empty");
}

int fleet_init(struct fleet *c, const char *program, const char *dir, const char *endpoints,
               enum client_protocol protocol, struct err *err)
{
    sigset_t set;
    memset(c, 0, sizeof(*c));
    pthread_mutex_init(&c->lock, nullptr);
    c->program = endpoints ? nullptr : program;
    c->dir = dir;
    c->protocol = protocol;
    c->sites = 1;
    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    sigaddset(&set, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &set, nullptr);
    c->signals = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
    if (c->signals < 0)
        return err_errno(err, ERR_IO, errno, "signalfd");
    /* Each port stays reserved for its node, so no node needs to listen for the members of a former cluster. */
    if (!endpoints)
        return setenv("RAFTKV_TEST_NEW_ADDRESS", "1", true) == 0
                   ? 0
                   : err_errno(err, ERR_IO, errno, "setenv");
    int code = add_endpoints(c, endpoints, err);
    c->first_count = c->count;
    return code;
}

bool fleet_is_foreign(const struct fleet *c)
{
    return c->runs_etcd || (!c->program && c->protocol == CLIENT_ETCD);
}

void fleet_release(struct fleet *c)
{
    for (unsigned i = 0; i < c->count; i++)
        fleet_member_end(c, &c->members[i], SIGKILL, 0);
    proxy_free(c->proxy);
    sync_delay_free(c->syncs);
    if (c->signals >= 0)
        close(c->signals);
    pthread_mutex_destroy(&c->lock);
}

static void set_state(struct fleet *c, struct fleet_member *m, enum member_state state)
{
    pthread_mutex_lock(&c->lock);
    m->state = state;
    pthread_mutex_unlock(&c->lock);
}

bool fleet_member_answers(const struct fleet_member *m)
{
    return m->state == MEMBER_RUNS;
}

uint32_t fleet_site_members(const struct fleet *c, unsigned site)
{
    uint32_t bits = 0;
    for (unsigned i = 0; i < c->count; i++)
        if (c->members[i].site == site && c->members[i].state != MEMBER_GONE)
            bits |= 1U << i;
    return bits;
}

/* ---- starting ---- */

struct arguments {
    char *list[ARGUMENTS_MAX + 1];
    unsigned count;
};

[[gnu::format(printf, 2, 3)]] static void add_argument(struct arguments *a, const char *fmt, ...)
{
    char text[ARGUMENT_BYTES];
    va_list ap;
    va_start(ap, fmt);
    int len = vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    ASSERT(len >= 0 && len < ARGUMENT_BYTES && a->count < ARGUMENTS_MAX);
    a->list[a->count++] = mem_strdup(text);
    a->list[a->count] = nullptr;
}

static void first_members(const struct fleet *c, unsigned site, struct buf *out)
{
    const struct fleet_member *first = &c->members[(size_t)site * c->first_count];
    buf_init(out, ARGUMENT_BYTES);
    for (unsigned i = 0; i < c->first_count; i++)
        ASSERT(buf_printf(out, "%s%s=%s", i ? "," : "", first[i].name, first[i].peer_url) == 0);
}

static void other_members(const struct fleet *c, const struct fleet_member *m, struct buf *out)
{
    buf_init(out, ARGUMENT_BYTES);
    for (uint32_t left = fleet_site_members(c, m->site) & ~(1U << m->place); left; left &= left - 1)
        ASSERT(buf_printf(out, "%s%s", out->len ? "," : "",
                          c->members[__builtin_ctz(left)].peer_url) == 0);
}

void fleet_member_update_seeds(struct fleet *c, struct fleet_member *m)
{
    if (c->count > c->sites * c->first_count)
        m->start = START_JOINING;
}

void fleet_data_dir(const struct fleet *c, const struct fleet_member *m, char out[FLEET_PATH_BYTES])
{
    ASSERT(snprintf(out, FLEET_PATH_BYTES, "%s/%s.raftkv", c->dir, m->name) < FLEET_PATH_BYTES);
}

void fleet_log_path(const struct fleet *c, const struct fleet_member *m, char out[FLEET_PATH_BYTES])
{
    ASSERT(snprintf(out, FLEET_PATH_BYTES, "%s/%s.log", c->dir, m->name) < FLEET_PATH_BYTES);
}

/* etcd serves its peers on the member's first port, and its clients on the second. */
static void make_etcd_arguments(const struct fleet *c, const struct fleet_member *m,
                                struct arguments *a)
{
    struct buf list;
    first_members(c, m->site, &list);
    a->count = 0;
    add_argument(a, "%s", m->outdated ? c->former_program : c->program);
    add_argument(a, "--name=%s", m->name);
    add_argument(a, "--data-dir=%s/%s.etcd", c->dir, m->name);
    add_argument(a, "--listen-peer-urls=http://127.0.0.1:%u", m->port);
    add_argument(a, "--initial-advertise-peer-urls=%s", m->peer_url);
    add_argument(a, "--listen-client-urls=%s", m->url);
    add_argument(a, "--advertise-client-urls=%s", m->url);
    add_argument(a, "--initial-cluster=%s", (const char *)list.data);
    buf_release(&list);
}

static void make_arguments(const struct fleet *c, const struct fleet_member *m, struct arguments *a)
{
    struct buf list;
    char dir[FLEET_PATH_BYTES];
    fleet_data_dir(c, m, dir);
    a->count = 0;
    add_argument(a, "%s", m->outdated ? c->former_program : c->program);
    add_argument(a, "--node-id");
    add_argument(a, "%s", m->name);
    add_argument(a, "--port");
    add_argument(a, "%u", m->port);
    add_argument(a, "--advertise");
    add_argument(a, "%s", m->peer_url);
    add_argument(a, "--data-dir");
    add_argument(a, "%s", dir);
    if (c->trailing_entries) {
        add_argument(a, "--trailing-entries");
        add_argument(a, "%" PRIu32, c->trailing_entries);
    }
    if (c->connections) {
        add_argument(a, "--max-connections");
        add_argument(a, "%" PRIu32, c->connections);
    }
    if (m->grpc_port) {
        add_argument(a, c->protocol == CLIENT_ETCD ? "--etcd-port" : "--grpc-port");
        add_argument(a, "%u", m->grpc_port);
    }
    if (c->election_timeout_ms)
        add_argument(a, "--election-timeout=%" PRIu32 "ms", c->election_timeout_ms);
    if (c->faults)
        add_argument(a, "--enable-faults");
    if (c->heals) {
        add_argument(a, "--heal=all");
        add_argument(a, "--heal-limit=1000000");
        add_argument(a, "--scrub-interval=2s");
    }
    if (m->start == START_WAITING) {
        add_argument(a, "--waiting");
        return;
    }
    if (m->start == START_SPARE)
        add_argument(a, "--spare=2s");
    /* The fleet's format may be one that only the former program serves. A site that joins the first needs the latest. */
    if (m->start == START_FOUNDER && c->data_format &&
        (m->outdated || (c->data_format >= STATE_FORMAT_SERVED && m->site == 0)))
        add_argument(a, "--data-format=%" PRIu32, c->data_format);
    if (m->start == START_FOUNDER)
        first_members(c, m->site, &list);
    else
        other_members(c, m, &list);
    add_argument(a, m->start == START_FOUNDER ? "--cluster" : "--join");
    add_argument(a, "%s", (const char *)list.data);
    buf_release(&list);
}

/* The variables RAFTKV_TLS_* are meant for this program. A node would take them for its own
 * options, but the nodes of a fleet use plain HTTP. The variables ETCD_* would configure etcd. */
static void drop_variables(void)
{
    static const char tls[] = "RAFTKV_TLS_", own[] = "RAFTKV_NODE_TLS_", etcd[] = "ETCD_";
    char **kept = environ;
    for (char **variable = environ; *variable; variable++)
        if (strncmp(*variable, tls, sizeof(tls) - 1) != 0 &&
            strncmp(*variable, own, sizeof(own) - 1) != 0 &&
            strncmp(*variable, etcd, sizeof(etcd) - 1) != 0)
            *kept++ = *variable;
    *kept = nullptr;
}

/* Runs in the child after a fork from a multithreaded process, so it may call only
 * async-signal-safe functions. */
[[noreturn]] static void become(const struct arguments *a, pid_t parent, int in, int out)
{
    sigset_t none;
    sigemptyset(&none);
    pthread_sigmask(SIG_SETMASK, &none, nullptr);
    setpgid(0, 0); /* keeps Ctrl-C from the nodes, so that this program can stop them */
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(126);
    drop_variables();
    if (dup2(in, 0) == 0 && dup2(out, 1) == 1 && dup2(out, 2) == 2)
        execv(a->list[0], a->list);
    _exit(127);
}

static int spawn(const struct fleet *c, struct fleet_member *m, const struct arguments *a,
                 const char *log, struct err *err)
{
    int in = open("/dev/null", O_RDONLY | O_CLOEXEC);
    int out = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    pid_t parent = getpid();
    if (in < 0 || out < 0) {
        err_errno(err, ERR_IO, errno, "%s", log);
        close(in);
        close(out);
        return ERR_IO;
    }
    signal(SIGCHLD, SIG_DFL); /* if inherited as ignored, the node's exit status would be lost */
    pid_t pid = fork();
    if (pid == 0 && c->syncs && !sync_delay_enter(c->syncs, m->place))
        _exit(126);
    if (pid == 0)
        become(a, parent, in, out);
    int saved = errno;
    close(in);
    close(out);
    if (pid < 0) /* it must not be stored, because kill(-1) signals every process */
        return err_errno(err, ERR_IO, saved, "cannot start a process");
    m->pid = pid;
    m->pidfd = (int)syscall(SYS_pidfd_open, m->pid, 0);
    return m->pidfd >= 0 ? 0 : err_errno(err, ERR_IO, errno, "pidfd_open");
}

/* Opens or closes the node's port in the proxy. */
static int open_port(const struct fleet *c, const struct fleet_member *m, bool open,
                     struct err *err)
{
    return c->proxy ? proxy_open(c->proxy, m->place, open, err) : 0;
}

int fleet_member_start(struct fleet *c, struct fleet_member *m, struct err *err)
{
    struct arguments a;
    char log[FLEET_PATH_BYTES];
    ASSERT(c->program && m->pid == 0);
    fleet_log_path(c, m, log);
    (c->runs_etcd ? make_etcd_arguments : make_arguments)(c, m, &a);
    m->may_end = m->crashed = false;
    int code = open_port(c, m, true, err);
    if (code == 0)
        code = spawn(c, m, &a, log, err);
    for (unsigned i = 0; i < a.count; i++)
        mem_free(a.list[i]);
    if (code == 0)
        set_state(c, m, MEMBER_RUNS);
    return code;
}

static int make_member(struct fleet *c, unsigned site, enum member_start start, struct err *err)
{
    struct fleet_member *m = &c->members[c->count];
    *m = (struct fleet_member){.site = site,
                               .start = start,
                               .votes = start == START_FOUNDER,
                               .outdated = c->former_program && !c->upgrading,
                               .pidfd = -1,
                               .state = MEMBER_DOWN};
    m->port = free_port();
    m->grpc_port = c->protocol != CLIENT_HTTP ? free_port() : 0;
    if (m->port == 0 || (c->protocol != CLIENT_HTTP && m->grpc_port == 0))
        return err_set(err, ERR_IO, "cannot find a free TCP port");
    snprintf(m->name, sizeof(m->name), "node%u", c->count + 1);
    url_format("127.0.0.1", c->runs_etcd ? m->grpc_port : m->port, m->url, sizeof(m->url));
    uint16_t peer_port = m->port;
    m->place = c->count;
    int code = c->proxy ? proxy_add(c->proxy, m->name, m->port, &m->place, &peer_port, err) : 0;
    if (code != 0)
        return code;
    ASSERT(m->place == c->count);
    if (c->proxy && !c->sharded)
        proxy_position(c->proxy, m->place, site * FLEET_SITES_APART_MS);
    url_format(c->names ? "localhost" : "127.0.0.1", peer_port, m->peer_url, sizeof(m->peer_url));
    pthread_mutex_lock(&c->lock);
    c->count++;
    pthread_mutex_unlock(&c->lock);
    return 0;
}

int fleet_start(struct fleet *c, unsigned count, struct err *err)
{
    int code = 0;
    for (unsigned i = 0; i < c->sites * count && code == 0; i++)
        code = make_member(c, i / count, START_FOUNDER, err);
    c->first_count = count;
    for (unsigned i = 0; i < c->count && code == 0; i++)
        code = fleet_member_start(c, &c->members[i], err);
    return code;
}

struct fleet_member *fleet_add(struct fleet *c, unsigned site, enum member_start start,
                               struct err *err)
{
    if (c->count == FLEET_NODES_MAX) {
        err_set(err, ERR_OVERLOADED, "cannot add a node: a run can start at most %d",
                FLEET_NODES_MAX);
        return nullptr;
    }
    if (make_member(c, site, start, err) != 0)
        return nullptr;
    struct fleet_member *m = &c->members[c->count - 1];
    return fleet_member_start(c, m, err) == 0 ? m : nullptr;
}

/* A program that rejects the argument `first`, which may be NULL, prints no help. */
static bool help_has(const char *program, const char *first, const char *option)
{
    int ends[2];
    char text[16384];
    size_t len = 0;
    ssize_t got;
    struct arguments a = {.count = 0};
    if (pipe2(ends, O_CLOEXEC) != 0)
        return false;
    add_argument(&a, "%s", program);
    if (first)
        add_argument(&a, "%s", first);
    add_argument(&a, "--help");
    pid_t parent = getpid(), pid = fork();
    if (pid == 0)
        become(&a, parent, open("/dev/null", O_RDONLY | O_CLOEXEC), ends[1]);
    close(ends[1]);
    while (pid > 0 && len < sizeof(text) - 1 &&
           (got = read(ends[0], text + len, sizeof(text) - 1 - len)) > 0)
        len += (size_t)got;
    text[len] = '\0';
    close(ends[0]);
    if (pid > 0)
        waitpid(pid, nullptr, 0);
    for (unsigned i = 0; i < a.count; i++)
        mem_free(a.list[i]);
    return strstr(text, option) != nullptr;
}

bool program_has_option(const char *program, const char *option)
{
    return help_has(program, nullptr, option);
}

bool program_has_format(const char *program, uint32_t data_format)
{
    char argument[32];
    snprintf(argument, sizeof(argument), "--data-format=%" PRIu32, data_format);
    return help_has(program, argument, "--node-id");
}

/* ---- stopping ---- */

void describe_status(int status, char *out, size_t bytes)
{
    if (WIFSIGNALED(status))
        snprintf(out, bytes, "signal %d (%s)", WTERMSIG(status), strsignal(WTERMSIG(status)));
    else
        snprintf(out, bytes, "exit status %d", WEXITSTATUS(status));
}

static int reap(struct fleet *c, struct fleet_member *m)
{
    int status = 0;
    struct err ignored;
    while (waitpid(m->pid, &status, 0) < 0 && errno == EINTR)
        continue;
    close(m->pidfd);
    m->pidfd = -1;
    m->pid = 0;
    if (m->state != MEMBER_GONE)
        set_state(c, m, MEMBER_DOWN);
    open_port(c, m, false, &ignored);
    return status;
}

bool fleet_interrupted(void *fleet)
{
    struct fleet *c = fleet;
    struct signalfd_siginfo info;
    if (read(c->signals, &info, sizeof(info)) > 0)
        atomic_store(&c->interrupted, true);
    return atomic_load(&c->interrupted);
}

static bool ended(struct fleet *c, const struct fleet_member *m, uint32_t wait_ms)
{
    struct pollfd p = {.fd = m->pidfd, .events = POLLIN};
    uint64_t until = clock_now_us() + (uint64_t)wait_ms * 1000;
    for (;;) {
        uint64_t now = clock_now_us();
        uint64_t left = now >= until ? 0 : (until - now + 999) / 1000;
        int found = poll(&p, 1, (int)(left < LOOK_MS ? left : LOOK_MS));
        if (found > 0 || (found == 0 && left == 0) || fleet_interrupted(c))
            return found > 0;
    }
}

int fleet_member_end(struct fleet *c, struct fleet_member *m, int signum, uint32_t wait_ms)
{
    if (m->pid == 0)
        return -1;
    kill(m->pid, signum);
    if (m->state == MEMBER_STOPPED)
        kill(m->pid, SIGCONT);
    if (signum != SIGKILL && !ended(c, m, wait_ms))
        kill(m->pid, SIGKILL);
    return reap(c, m);
}

void fleet_member_stop(struct fleet *c, struct fleet_member *m)
{
    if (m->state != MEMBER_RUNS)
        return;
    kill(m->pid, SIGSTOP);
    set_state(c, m, MEMBER_STOPPED);
}

void fleet_member_continue(struct fleet *c, struct fleet_member *m)
{
    if (m->state != MEMBER_STOPPED)
        return;
    kill(m->pid, SIGCONT);
    set_state(c, m, MEMBER_RUNS);
}

void fleet_member_gone(struct fleet *c, struct fleet_member *m)
{
    set_state(c, m, MEMBER_GONE);
    m->votes = false;
    fleet_member_end(c, m, SIGKILL, 0);
}

/* ---- waiting ---- */

void fleet_fail(struct fleet *c, const char *fmt, ...)
{
    va_list ap;
    if (c->failed)
        return;
    c->failed = true;
    va_start(ap, fmt);
    vsnprintf(c->why, sizeof(c->why), fmt, ap);
    va_end(ap);
}

static void note_end(struct fleet *c, struct fleet_member *m)
{
    char text[64];
    bool expected = m->may_end || m->state == MEMBER_GONE;
    m->status = reap(c, m);
    describe_status(m->status, text, sizeof(text));
    m->crashed = true;
    if (!expected)
        fleet_fail(c, "%s exited unexpectedly with %s", m->name, text);
}

static void look(struct fleet *c, int wait_ms)
{
    struct pollfd polls[FLEET_NODES_MAX + 1] = {{.fd = c->signals, .events = POLLIN}};
    struct fleet_member *who[FLEET_NODES_MAX];
    unsigned count = 0;
    for (unsigned i = 0; i < c->count; i++)
        if (c->members[i].pid != 0) {
            polls[1 + count].fd = c->members[i].pidfd;
            polls[1 + count].events = POLLIN;
            who[count++] = &c->members[i];
        }
    if (poll(polls, count + 1, wait_ms) <= 0)
        return;
    fleet_interrupted(c);
    for (unsigned i = 0; i < count; i++)
        if (polls[1 + i].revents)
            note_end(c, who[i]);
}

bool fleet_wait(struct fleet *c, uint32_t ms)
{
    uint64_t until = clock_now_us() + (uint64_t)ms * 1000;
    for (;;) {
        uint64_t now = clock_now_us();
        uint64_t left = now >= until ? 0 : (until - now + 999) / 1000;
        look(c, (int)(left < LOOK_MS ? left : LOOK_MS));
        if (c->interrupted || c->failed)
            return false;
        if (clock_now_us() >= until)
            return true;
    }
}

bool fleet_await_exit(struct fleet *c, uint32_t ms)
{
    look(c, (int)ms);
    return !c->interrupted && !c->failed;
}

static bool says_200(const struct fleet *c, const struct fleet_member *m, const char *path)
{
    struct client_options options = {.endpoints = m->url, .timeout_ms = READY_TRY_MS};
    struct client *client;
    struct client_reply reply;
    if (client_new(&options, &client, nullptr) != 0)
        return false;
    client_reply_init(&reply);
    /* The client refuses a reply that is not RaftKV's, but keeps its status. */
    bool ready = (client_read_from(client, 0, path, &reply, nullptr) == 0 || c->runs_etcd) &&
                 reply.status == 200;
    client_reply_release(&reply);
    client_free(client);
    return ready;
}

bool fleet_await_alive(struct fleet *c, const struct fleet_member *m, uint32_t ms)
{
    uint64_t until = clock_now_us() + (uint64_t)ms * 1000;
    while (!says_200(c, m, "/livez"))
        if (clock_now_us() >= until || !fleet_wait(c, READY_PAUSE_MS))
            return false;
    return true;
}

bool fleet_await_ready(struct fleet *c, const struct fleet_member *m, uint32_t ms)
{
    uint64_t until = clock_now_us() + (uint64_t)ms * 1000;
    for (unsigned i = 0; i < c->count && (c->program || !fleet_is_foreign(c)); i++) {
        const struct fleet_member *one = &c->members[i];
        if ((m && m != one) || !fleet_member_answers(one))
            continue;
        while (!says_200(c, one, c->runs_etcd ? "/health" : "/readyz"))
            if (clock_now_us() >= until || !fleet_wait(c, READY_PAUSE_MS))
                return false;
    }
    return true;
}

/* ---- addresses, for any thread ---- */

static unsigned list_members(struct fleet *c, const struct fleet_member **list)
{
    unsigned count = 0;
    for (unsigned i = 0; i < c->count; i++)
        if (c->members[i].state != MEMBER_GONE)
            list[count++] = &c->members[i];
    return count;
}

void fleet_member_url(const struct fleet_member *m, bool clients, struct buf *out)
{
    char url[sizeof(m->url)];
    bool grpc = clients && m->grpc_port != 0;
    int code = buf_append_str(out, grpc ? url_format("127.0.0.1", m->grpc_port, url, sizeof(url))
                                        : m->url);
    ASSERT(code == 0);
}

void fleet_urls(struct fleet *c, unsigned first, bool clients, struct buf *out)
{
    const struct fleet_member *list[FLEET_NODES_MAX];
    pthread_mutex_lock(&c->lock);
    unsigned count = list_members(c, list);
    buf_clear(out);
    for (unsigned i = 0; i < count; i++) {
        ASSERT(buf_append_str(out, i ? "," : "") == 0);
        fleet_member_url(list[(first + i) % count], clients, out);
    }
    pthread_mutex_unlock(&c->lock);
}

void fleet_site_urls(struct fleet *c, unsigned site, bool clients, struct buf *out)
{
    pthread_mutex_lock(&c->lock);
    buf_clear(out);
    for (uint32_t left = fleet_site_members(c, site); left; left &= left - 1) {
        ASSERT(buf_append_str(out, out->len ? "," : "") == 0);
        fleet_member_url(&c->members[__builtin_ctz(left)], clients, out);
    }
    pthread_mutex_unlock(&c->lock);
}

void fleet_url(struct fleet *c, unsigned which, bool clients, struct buf *out)
{
    const struct fleet_member *list[FLEET_NODES_MAX];
    pthread_mutex_lock(&c->lock);
    unsigned count = list_members(c, list);
    buf_clear(out);
    if (count > 0)
        fleet_member_url(list[which % count], clients, out);
    pthread_mutex_unlock(&c->lock);
}

unsigned fleet_shard_urls(struct fleet *c, unsigned first, unsigned most, struct buf *out)
{
    const struct fleet_member *list[FLEET_NODES_MAX];
    pthread_mutex_lock(&c->lock);
    unsigned count = list_members(c, list);
    ASSERT(count > 0);
    unsigned site = list[first % count]->site;
    buf_clear(out);
    for (unsigned i = 0; i < count && most > 0; i++) {
        const struct fleet_member *m = list[(first + i) % count];
        if (m->site != site)
            continue;
        ASSERT(buf_append_str(out, out->len ? "," : "") == 0);
        fleet_member_url(m, true, out);
        most--;
    }
    pthread_mutex_unlock(&c->lock);
    return site;
}

struct slice fleet_peer_urls(struct fleet *c, unsigned site, char *out, size_t bytes)
{
    size_t len = 0;
    pthread_mutex_lock(&c->lock);
    for (uint32_t left = fleet_site_members(c, site); left; left &= left - 1) {
        const char *url = c->members[__builtin_ctz(left)].peer_url;
        if (len + 1 + strlen(url) < bytes)
            len += (size_t)snprintf(out + len, bytes - len, "%s%s", len ? "," : "", url);
    }
    pthread_mutex_unlock(&c->lock);
    return slice_of(out, len);
}
