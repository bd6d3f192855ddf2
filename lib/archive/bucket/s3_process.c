/* Runs `credential_process`; see s3_process.h. */
#include "lib/archive/bucket/s3_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/secret.h"
#include "lib/json/walk.h"

enum { TIMEOUT_S = 15, POLL_MS = 10, OUTPUT_BYTES_MAX = 64 << 10 };

/* ---- the command ---- */

/* Copies a word without its quotes, and advances both pointers. */
static bool take_word(const char **line, char **out)
{
    const char *at = *line;
    char quote = '\0';
    for (; *at && (quote || !strchr(" \t", *at)); at++) {
        if (*at == quote)
            quote = '\0';
        else if (!quote && strchr("\"'", *at))
            quote = *at;
        else if (*at != '\\' || quote == '\'' || (quote && !strchr("\"\\", at[1])))
            *(*out)++ = *at;
        else if (*++at)
            *(*out)++ = *at;
        else
            return false;
    }
    *(*out)++ = '\0';
    *line = at;
    return !quote;
}

bool s3_process_split(const char *line, struct s3_process_command *out)
{
    char *end = out->text;
    size_t count = 0;
    ASSERT(strlen(line) < sizeof(out->text));
    while (*(line += strspn(line, " \t"))) {
        out->words[count++] = end;
        if (!take_word(&line, &end))
            return false;
    }
    out->words[count] = nullptr;
    return count > 0;
}

/* ---- the output ---- */

static int take_field(void *self, const char *path, struct slice text)
{
    struct s3_grant_text *t = self;
    if (slice_compare(text, slice_str("null")) != 0)
        s3_grant_take(t, path, text);
    return 0;
}

int s3_process_parse(struct slice output, struct s3_grant *out, struct err *err)
{
    struct s3_grant_text t = {};
    struct err unquotable;
    int code;
    if (json_walk(output, take_field, &t, &unquotable))
        code = err_set(err, ERR_USAGE, "its output is not a JSON object");
    else if (strcmp(t.fields[S3_GRANT_VERSION], "1") != 0)
        code = err_set(err, ERR_USAGE, "its output lacks \"Version\": 1");
    else
        code = s3_grant_set(out, &t, err);
    secret_wipe(&t, sizeof(t));
    return code;
}

/* ---- the child ---- */

/* The child has a session of its own, so that it cannot wait for a terminal, and can be killed with its children. Its
 * standard error is discarded, because it may contain secrets. Returns an errno. */
static int spawn(char *const *words, int output, pid_t *pid)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    sigemptyset(&none);
    sigfillset(&all);
    ASSERT(!posix_spawn_file_actions_init(&files) && !posix_spawnattr_init(&attributes));
    ASSERT(!posix_spawn_file_actions_adddup2(&files, output, STDOUT_FILENO) &&
           !posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0) &&
           !posix_spawn_file_actions_addopen(&files, STDERR_FILENO, "/dev/null", O_WRONLY, 0) &&
           !posix_spawn_file_actions_addclosefrom_np(&files, STDERR_FILENO + 1));
    ASSERT(!posix_spawnattr_setsigmask(&attributes, &none) &&
           !posix_spawnattr_setsigdefault(&attributes, &all) &&
           !posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                      POSIX_SPAWN_SETSID));
    int errnum = posix_spawnp(pid, words[0], &files, &attributes, words, environ);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&files);
    return errnum;
}

/* Reads what is available. At the end of the output it sets p->fd to -1, which poll ignores. */
static int drain(struct pollfd *p, struct buf *output, struct err *err)
{
    while (output->len < output->max && poll(p, 1, 0) > 0) {
        ssize_t n = read(p->fd, output->data + output->len, output->max - output->len);
        if (n > 0)
            output->len += (size_t)n;
        else if (n == 0 || errno != EINTR)
            p->fd = -1;
    }
    if (output->len == output->max)
        return err_set(err, ERR_USAGE, "its output has %zu bytes or more", output->max);
    return 0;
}

static int judge_status(int status, struct err *err)
{
    if (WIFSIGNALED(status))
        return err_set(err, ERR_USAGE, "it was ended by signal %d", WTERMSIG(status));
    if (WEXITSTATUS(status) != 0)
        return err_set(err, ERR_USAGE, "it exited with status %d; run it yourself to see why",
                       WEXITSTATUS(status));
    return 0;
}

/* Waits for the exit, and not for the end of the output, which an agent that the program has started may keep open. */
static int collect(pid_t pid, int fd, const struct s3_http *h, struct buf *output, struct err *err)
{
    uint64_t deadline_us = clock_now_us() + TIMEOUT_S * UINT64_C(1000000);
    struct pollfd p = {.fd = fd, .events = POLLIN};
    int code = 0, status = 0; /* the status stays 0 if SIGCHLD is ignored */
    while (!code) {
        poll(&p, 1, POLL_MS);
        bool has_exited = waitpid(pid, &status, WNOHANG) != 0;
        code = drain(&p, output, err);
        if (has_exited)
            return code ? code : judge_status(status, err);
        if (!code && clock_now_us() > deadline_us)
            code = err_set(err, ERR_UNREACHABLE, "it has not ended within %d seconds", TIMEOUT_S);
        if (!code)
            code = s3_http_check_stop(h, err);
    }
    kill(-pid, SIGKILL);
    while (waitpid(pid, nullptr, 0) < 0 && errno == EINTR)
        continue;
    return code;
}

static int run(char *const *words, const struct s3_http *h, struct buf *output, struct err *err)
{
    int ends[2];
    pid_t pid;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create a pipe");
    int errnum = spawn(words, ends[1], &pid);
    close(ends[1]);
    int code = errnum ? err_errno(err, ERR_USAGE, errnum, "cannot run it")
                      : collect(pid, ends[0], h, output, err);
    close(ends[0]);
    return code;
}

int s3_process_fetch(const char *line, const struct s3_http *h, struct s3_grant *out,
                     struct err *err)
{
    struct s3_process_command command = {};
    struct buf output;
    if (!s3_process_split(line, &command))
        return err_set(err, ERR_USAGE, "credential_process has an incomplete quote or escape");
    buf_init(&output, OUTPUT_BYTES_MAX);
    ASSERT(buf_reserve(&output, output.max) == 0);
    int code = run(command.words, h, &output, err);
    if (!code)
        code = s3_process_parse(slice_of(output.data, output.len), out, err);
    s3_secret_release(&output);
    /* The first word may by mistake be the assignment of a secret, or the whole command in quotes. */
    if (code)
        err_prefix(err, "credential_process %.*s", (int)strcspn(command.text, "= "), command.text);
    return code;
}
