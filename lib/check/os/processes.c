/* Hosts, and processes: their own variables, their output, their signals and their end. */
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/check/os/os_internal.h"

struct os_host *os_host_new(const char *name)
{
    struct os_host *h = os_alloc(sizeof(*h));
    ASSERT(os.host_count + 1 < OS_HOSTS_MAX);
    h->number = ++os.host_count;
    snprintf(h->name, sizeof(h->name), "%s", name);
    h->directory = h->name;
    return os.hosts[h->number] = h;
}

/* ---- variables ---- */

static size_t data_bytes(const struct os_program *program)
{
    return (size_t)(program->data_end - program->data);
}

void os_program_init(struct os_program *program)
{
    program->initial = os_alloc(data_bytes(program));
    os_copy(program->initial, program->data, data_bytes(program));
}

static char *data_new(const struct os_program *program)
{
    char *data = os_alloc(data_bytes(program));
    os_copy(data, program->initial, data_bytes(program));
    return data;
}

static char *data_of(const struct os_process *p, const struct os_program *program)
{
    return program == os.libraries ? p->library_data : p->data;
}

static void move_in(struct os_process *p, struct os_program *program)
{
    if (!program || program->resident == p)
        return;
    if (program->resident)
        os_copy(data_of(program->resident, program), program->data, data_bytes(program));
    os_copy(program->data, data_of(p, program), data_bytes(program));
    program->resident = p;
}

void process_enter(struct os_process *p)
{
    move_in(p, os.libraries);
    move_in(p, p->command.program);
}

/* ---- output ---- */

void process_print(int fd, const void *data, size_t len)
{
    struct os_process *p = os_process();
    char *line = p->line[fd - 1];
    size_t *used = &p->line_len[fd - 1];
    for (const char *c = data; len-- > 0; c++) {
        if (*c != '\n' && *used + 1 < OS_LINE_BYTES)
            line[(*used)++] = *c;
        if (*c != '\n')
            continue;
        line[*used] = '\0';
        *used = 0;
        os_unbilled_begin();
        p->command.output(p->command.owner, fd, line);
        os_unbilled_end();
    }
}

/* stdio does not call write through its public name. */
static ssize_t stream_write(void *fd, const char *data, size_t len)
{
    return write(*(int *)fd, data, len);
}

static FILE *stream_new(int *fd)
{
    FILE *f = fopencookie(fd, "w", (cookie_io_functions_t){.write = stream_write});
    ASSERT(f && setvbuf(f, nullptr, _IONBF, 0) == 0);
    return f;
}

/* A buffer would mix the output of processes. */
WRAP(int, setvbuf, FILE *f, char *buffer, int mode, size_t size)
{
    return os.current ? 0 : real_setvbuf(f, buffer, mode, size);
}

/* ---- life cycle ---- */

struct os_process *process_supervisor(void)
{
    static struct os_process *p;
    static int fds[] = {STDOUT_FILENO, STDERR_FILENO};
    if (p)
        return p;
    p = os_alloc(sizeof(*p));
    p->command.host = os_host_new("clients");
    p->library_data = data_new(os.libraries);
    p->status = OS_RUNNING;
    stdout = stream_new(&fds[0]);
    stderr = stream_new(&fds[1]);
    return p;
}

static void end(struct os_process *p, int status)
{
    if (p->status != OS_RUNNING)
        return;
    p->status = status;
    while (!LIST_EMPTY(&p->threads))
        thread_abandon(LIST_FIRST(&p->threads));
    os_unbilled_begin();
    if (p->command.ended)
        p->command.ended(p->command.owner, status);
    sockets_end(p);
    disk_end(p);
    disk_space_end(p->command.host);
    os_unbilled_end();
    os_notify_supervisor(p);
}

[[noreturn]] static void end_self(int status)
{
    end(os_process(), status);
    thread_block(OS_NEVER);
    unreachable();
}

static void *process_main(void *arguments)
{
    char **argv = arguments;
    int argc = 0;
    while (argv[argc])
        argc++;
    int status = os_process()->command.program->main(argc, argv);
    os_process()->returned = true;
    end_self(status);
}

struct os_process *os_spawn(const struct os_command *command)
{
    struct os_process *p = os_alloc(sizeof(*p));
    size_t count = 0;
    while (command->arguments[count])
        count++;
    char **argv = os_alloc((count + 1) * sizeof(*argv));
    for (size_t i = 0; i < count; i++)
        argv[i] = strdup(command->arguments[i]);
    p->command = *command;
    p->status = OS_RUNNING;
    p->data = data_new(command->program);
    p->library_data = data_new(os.libraries);
    thread_start(p, process_main, argv);
    return p;
}

WRAP(void, _exit, int status)
{
    if (os.current && os_process()->command.program)
        end_self(status);
    real__exit(status);
}

WRAP(int, execv, const char *path, char *const argv[])
{
    if (os.current && os_process()->command.program)
        end_self(OS_EXECUTED);
    return real_execv(path, argv);
}

WRAP(void, abort, void)
{
    if (os.current && os_process()->command.program)
        end_self(OS_ABORTED);
    real_abort();
}

/* An event loop takes its signals by itself. The handler of any other process must not block. */
static void run_handler(struct os_process *p)
{
    if (p->signal != SIGTERM || p->on_sigterm == SIG_DFL || p->on_sigterm == SIG_IGN)
        return;
    p->signal = 0;
    process_enter(p);
    p->on_sigterm(SIGTERM);
    process_enter(os_process());
}

WRAP(int, sigaction, int signum, const struct sigaction *action, struct sigaction *former)
{
    if (os.current && action && signum == SIGTERM) {
        os_process()->on_sigterm = action->sa_handler;
        run_handler(os_process());
    }
    return real_sigaction(signum, os.current ? nullptr : action, former);
}

void os_signal(struct os_process *p, int signum)
{
    struct os_thread *t;
    if (signum == SIGKILL)
        end(p, OS_KILLED);
    p->signal = signum;
    run_handler(p);
    LIST_FOREACH(t, &p->threads, link)
    thread_wake(t, os.now);
}

void os_power_loss(struct os_process *p, uint64_t until)
{
    struct os_host *h = p->command.host;
    for (unsigned i = 1; i <= os.host_count; i++) {
        h->cut_until[i] = os_later(h->cut_until[i], until);
        os.hosts[i]->cut_until[h->number] = os_later(os.hosts[i]->cut_until[h->number], until);
    }
    end(p, OS_KILLED);
    disk_lose_power(h);
}

void os_pause(struct os_process *p, uint64_t until)
{
    p->paused_until = os_later(p->paused_until, until);
}

int os_wait(struct os_process *p, uint64_t until)
{
    if (p->status == OS_RUNNING)
        os_await(p, until);
    return p->status;
}

void *os_owner(void)
{
    return os.current ? os_process()->command.owner : nullptr;
}

bool os_returned(const struct os_process *p)
{
    return p->returned;
}

const struct os_usage *os_usage(const struct os_process *p)
{
    return &p->usage;
}
