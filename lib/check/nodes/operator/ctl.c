/* Runs the operator's commands as processes. */
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/base/program.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { WORDS_MAX = 128, COMMAND_S = 120, RETRY_US = 700000 };

static struct buf output = {.max = BUFFER_BYTES};
static const char *last_error = "", *options = "";

void ctl_add_options(const char *more)
{
    options = text("%s %s", options, more);
}

const char *ctl_options(void)
{
    return options;
}

const char *ctl_output(void)
{
    return output.len > 0 ? (const char *)output.data : "";
}

const char *ctl_error(void)
{
    return last_error;
}

static void on_output(void *, int fd, const char *line)
{
    if (fd == 1)
        buf_printf(&output, "%s\n", line);
    else
        last_error = text("%s", line);
    if (world.setup->telling == TELL_ALL)
        tell("operator", "| %s", line);
}

struct os_process *start_program(struct os_command command, const char *command_line)
{
    const char *words[WORDS_MAX] = {nullptr};
    char *rest = mem_strdup(command_line);
    for (size_t i = 0; (words[i] = strtok_r(nullptr, " ", &rest)) != nullptr; i++)
        ASSERT(i + 1 < WORDS_MAX);
    command.arguments = words;
    return os_spawn(&command);
}

struct os_host *operator_host(void)
{
    static struct os_host *host;
    return host = host ? host : os_host_new("operator");
}

int run_program(struct os_program *program, const char *command_line)
{
    struct os_host *host = operator_host();
    buf_clear(&output);
    last_error = "";
    tell("operator", "$ %s", command_line);
    struct os_process *p = start_program(
        (struct os_command){.host = host, .program = program, .output = on_output}, command_line);
    if (os_wait(p, os_now() + COMMAND_S * OS_S) == OS_RUNNING)
        os_signal(p, SIGKILL);
    int status = os_wait(p, 0);
    tell("operator", "exit status %d%s%s", status, status ? ": " : "", status ? last_error : "");
    if (status == OS_ABORTED || (status == EXIT_INTERNAL && !damage_is_named(last_error)))
        violated(PROMISE_CRASH, ALL_KEYS, "'%s' has ended with status %d: %s", command_line, status,
                 last_error);
    return status;
}

[[gnu::format(printf, 2, 0)]] static const char *ctl_line(const char *endpoints, const char *format,
                                                          va_list ap)
{
    char *arguments;
    if (vasprintf(&arguments, format, ap) < 0)
        mem_exhausted();
    return text("raftkv-ctl%s --endpoints %s %s", options, endpoints, arguments);
}

int ctl(const char *endpoints, const char *format, ...)
{
    va_list ap;
    va_start(ap, format);
    const char *line = ctl_line(endpoints, format, ap);
    va_end(ap);
    return run_program(&world.programs->ctl, line);
}

void ctl_insist(int also, const char *endpoints, const char *format, ...)
{
    va_list ap;
    va_start(ap, format);
    const char *line = ctl_line(endpoints, format, ap);
    va_end(ap);
    uint64_t began = os_now();
    for (int status;
         (status = run_program(&world.programs->ctl, line)) != EXIT_DONE && status != also;
         os_sleep(RETRY_US))
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "'%s' keeps failing: %s", line, last_error);
}

void operator_waits(uint64_t began, const char *obstacle)
{
    if (os_now() > patience_from(began))
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s: %s", obstacle, last_error);
    os_sleep(RETRY_US);
}
