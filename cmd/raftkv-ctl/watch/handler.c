/* Prints the events of a watch, or runs CMD for each; see handler.h. */
#include "cmd/raftkv-ctl/watch/handler.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/json/api_write.h"
#include "lib/net/http/http_server.h"

enum {
    VARIABLE_BYTES = 64 << 10, /* Linux allows 128 KiB for one variable */
    EVENT_VARIABLES = 7,
};

/* CMD's environment. It is built before fork, because another thread may hold a lock of the allocator then. */
struct environment {
    char **entries; /* they end with NULL */
    size_t count;
    struct buf own[EVENT_VARIABLES];
    size_t own_count;
};

void print_event_json(const struct reply_event *e, const char *user, bool initial)
{
    struct json_writer *w = JSON_TO(stdout);
    json_begin(w, "op", reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT]);
    reply_item_fields(w, &e->item);
    json_fields(w, "expired", JSON_IF_TRUE(e->expired), "user",
                JSON_IF(user, json_bytes(slice_str(user))), "initial", JSON_IF_TRUE(initial));
    json_end_line(w);
}

void print_event(const struct ctl *c, const struct reply_event *e, bool initial)
{
    const char *op = reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT];
    if (c->output == OUTPUT_TEXT)
        print_item_line(e->item.version, op, &e->item, e->expired ? "expired" : nullptr);
    else
        print_event_json(e, nullptr, initial);
}

/* Replaces an inherited variable. Bytes that a variable cannot hold leave it unset, so that CMD never sees only a
 * part of them. */
static void set_bytes(struct environment *env, const char *name, struct slice bytes, bool present)
{
    const size_t len = strlen(name);
    size_t kept = 0;
    for (size_t i = 0; i < env->count; i++)
        if (strncmp(env->entries[i], name, len) != 0 || env->entries[i][len] != '=')
            env->entries[kept++] = env->entries[i];
    env->count = kept;
    if (present && bytes.len <= VARIABLE_BYTES &&
        (bytes.len == 0 || !memchr(bytes.data, '\0', bytes.len))) {
        ASSERT(env->own_count < EVENT_VARIABLES);
        struct buf *entry = &env->own[env->own_count++];
        buf_init(entry, len + 1 + VARIABLE_BYTES);
        ASSERT(buf_printf(entry, "%s=", name) == 0 &&
               buf_append(entry, bytes.data, bytes.len) == 0);
        env->entries[env->count++] = (char *)entry->data;
    }
    env->entries[env->count] = nullptr;
}

static void set_number(struct environment *env, const char *name, uint64_t value)
{
    char text[DECIMAL_BYTES];
    decimal(value, text);
    set_bytes(env, name, slice_str(text), true);
}

static void environment_init(struct environment *env)
{
    *env = (struct environment){};
    while (environ[env->count])
        env->count++;
    env->entries = mem_calloc(env->count + EVENT_VARIABLES + 1, sizeof(*environ));
    memcpy(env->entries, environ, env->count * sizeof(*environ));
}

static void set_event(struct environment *env, const struct reply_event *e, bool initial)
{
    const struct slice key = slice_of(e->item.key.data, e->item.key.len);
    struct buf encoded;
    buf_init(&encoded, (size_t)3 * LIMIT_KEY_BYTES);
    target_encode(key, true, &encoded);
    set_bytes(env, "RAFTKV_EVENT_OP",
              slice_str(reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT]), true);
    set_number(env, "RAFTKV_EVENT_VERSION", e->item.version);
    set_number(env, "RAFTKV_EVENT_EXPIRED", e->expired);
    set_number(env, "RAFTKV_EVENT_INITIAL", initial);
    set_bytes(env, "RAFTKV_EVENT_KEY", key, true);
    set_bytes(env, "RAFTKV_EVENT_KEY_ENCODED", slice_of(encoded.data, encoded.len), true);
    set_bytes(env, "RAFTKV_EVENT_VALUE", slice_of(e->item.value.data, e->item.value.len),
              e->item.has_value);
    buf_release(&encoded);
}

static void environment_release(struct environment *env)
{
    for (size_t i = 0; i < env->own_count; i++)
        buf_release(&env->own[i]);
    mem_free(env->entries);
}

/* Returns a file with the value, which, unlike a pipe, CMD need not read; -1 on failure. */
static int value_file(const struct buf *value)
{
    int fd = memfd_create("value", MFD_CLOEXEC);
    for (size_t at = 0; fd >= 0 && at < value->len;) {
        ssize_t written = pwrite(fd, value->data + at, value->len - at, (off_t)at);
        if (written < 0) {
            close(fd);
            return -1;
        }
        at += (size_t)written;
    }
    return fd;
}

/* Waits for CMD, and returns its exit status. If a signal has ended CMD, the guard stops the
 * processes that CMD has left behind. Only a watch that goes on waits for the guard to finish. */
static int await_command(struct guard *guard, bool goes_on)
{
    int status;
    do {
        if (!guard_status(guard, true, &status))
            status = W_EXITCODE(0, SIGKILL);
    } while (WIFSTOPPED(status));
    if (!WIFSIGNALED(status))
        guard_dismiss(guard);
    else if (goes_on)
        guard_finish(guard);
    return child_exit_status(status);
}

/* Returns CMD's exit status, and releases the environment. */
static int run_command(const char *const *command, struct environment *env, const struct buf *value,
                       bool goes_on)
{
    const int input = value_file(value);
    const struct guard_options options = {.kill_us = UINT64_MAX, .grace_us = GUARD_GRACE_MAX_US};
    struct guard guard;
    pid_t pid = input < 0 ? -1 : guard_fork(&guard, &options);
    if (pid == 0) {
        dup2(input, STDIN_FILENO);
        environ = env->entries;
        child_exec(command, guard.pid, SIGTERM);
    }
    if (pid < 0)
        ctl_note("watch: cannot run the command: %s", strerror(errno));
    const int status = pid < 0 ? EXIT_INTERNAL : await_command(&guard, goes_on);
    if (input >= 0)
        close(input);
    environment_release(env);
    return status;
}

static int run_for_event(const char *const *command, const struct reply_event *e, bool initial)
{
    char shown[SHOWN_KEY_BYTES];
    struct environment env;
    environment_init(&env);
    set_event(&env, e, initial);
    const int status = run_command(command, &env, &e->item.value, false);
    if (status != 0)
        ctl_note("watch: the command failed with status %d for %s, version %" PRIu64, status,
                 shown_bytes(slice_of(e->item.key.data, e->item.key.len), shown), e->item.version);
    return status;
}

bool handler_has_reader(void)
{
    struct stat output;
    return fstat(STDOUT_FILENO, &output) == 0 &&
           (S_ISFIFO(output.st_mode) || S_ISSOCK(output.st_mode));
}

bool handler_reader_is_gone(void)
{
    struct pollfd output = {.fd = STDOUT_FILENO};
    return poll(&output, 1, 0) > 0 && (output.revents & (POLLERR | POLLHUP)) &&
           handler_has_reader();
}

static int flush_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return EXIT_DONE;
    if (errno != EPIPE && !handler_reader_is_gone())
        return EXIT_INTERNAL;
    __fpurge(stdout);
    clearerr(stdout);
    return HANDLER_READER_GONE;
}

static int print_events(const struct ctl *c, const struct reply_events *events)
{
    for (size_t i = 0; i < events->count && !ferror(stdout); i++)
        print_event(c, &events->events[i], events->initial);
    return flush_output();
}

int handler_run_state(const char *const *command, const struct handler_state *state)
{
    struct environment env;
    if (!command) {
        fwrite(state->text.data, 1, state->text.len, stdout);
        return flush_output();
    }
    environment_init(&env);
    set_number(&env, "RAFTKV_STATE_VERSION", state->version);
    set_number(&env, "RAFTKV_STATE_OMITTED", state->omitted);
    return run_command(command, &env, &state->text, true);
}

int handler_run(const struct ctl *c, const char *const *command, const struct reply_events *events)
{
    if (!command)
        return print_events(c, events);
    int status = EXIT_DONE;
    for (size_t i = 0; i < events->count && status == EXIT_DONE; i++)
        status = run_for_event(command, &events->events[i], events->initial);
    return status;
}
