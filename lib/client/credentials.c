/* Reads and encodes credentials; see credentials.h. */
#include "lib/client/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/secret.h"
#include "lib/base/text_file.h"
#include "lib/net/url.h"

struct credentials credentials_usual;

bool credentials_authorization(const struct credentials *c, char out[CREDENTIALS_HEADER_BYTES])
{
    char pair[AUTH_NAME_BYTES + API_PASSWORD_BYTES + 2];
    memset(out, 0, CREDENTIALS_HEADER_BYTES);
    if (c->user[0]) {
        snprintf(pair, sizeof(pair), "%s:%.*s", c->user, API_PASSWORD_BYTES, c->secret);
        base64_encode(stpcpy(out, "Basic "), pair, strlen(pair));
    } else if (c->secret[0]) {
        snprintf(out, CREDENTIALS_HEADER_BYTES, "Bearer %s", c->secret);
    }
    return out[0] != '\0';
}

/* ---- where credentials may be sent ---- */

static bool is_visible(const char *url)
{
    return !url_is_tls(url) && !url_is_loopback(url);
}

void credentials_note_endpoints(struct credentials *c, const char *endpoints)
{
    char item[2 * LIMIT_URL_BYTES], url[LIMIT_URL_BYTES + 1];
    for (const char *at = endpoints; at && *at;) {
        const size_t len = strcspn(at, ",");
        snprintf(item, sizeof(item), "%.*s", (int)len, at);
        at += len + (at[len] == ',');
        c->may_be_seen |= url_complete_tls(item, URL_PORT, url, nullptr) == 0 && is_visible(url);
    }
}

bool credentials_forbid_secrets(const struct credentials *c, const char *url)
{
    return !c->may_be_seen && is_visible(url);
}

bool credentials_would_leak(const struct credentials *c, const char *url)
{
    return c->secret[0] && credentials_forbid_secrets(c, url);
}

int credentials_complete_url(const struct credentials *c, const char *text, unsigned port,
                             char out[LIMIT_URL_BYTES + 1], struct err *err)
{
    const int code = url_complete(text, port, out, err);
    return code == 0 && c->secret[0] && is_visible(out) ? url_complete_tls(text, port, out, err)
                                                        : code;
}

/* ---- text and files ---- */

static struct slice trimmed(enum secret_kind kind, struct slice text)
{
    const char *blank = kind == SECRET_TOKEN ? " \t\r\n" : "\r\n";
    while (text.len > 0 && memchr(blank, text.data[text.len - 1], strlen(blank)))
        text.len--;
    while (kind == SECRET_TOKEN && text.len > 0 && memchr(blank, text.data[0], strlen(blank)))
        text = slice_of(text.data + 1, text.len - 1);
    return text;
}

int secret_from_text(enum secret_kind kind, struct slice text, const char *source,
                     char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err)
{
    const char *what = kind == SECRET_TOKEN ? "token" : "password";
    size_t max = kind == SECRET_TOKEN ? CREDENTIALS_SECRET_BYTES : API_PASSWORD_BYTES;
    text = trimmed(kind, text);
    if (text.len == 0)
        return err_set(err, ERR_USAGE, "%s: the %s is empty", source, what);
    for (size_t i = 0; i < text.len; i++) {
        uint8_t byte = text.data[i];
        if (byte == '\n' || byte == '\r')
            return err_set(err, ERR_USAGE, "%s: there is more than one line; expected only the %s",
                           source, what);
        if (byte == '\0' || (kind == SECRET_TOKEN && (byte <= ' ' || byte > '~')))
            return err_set(err, ERR_USAGE, "%s: byte %zu cannot be a part of a %s", source, i + 1,
                           what);
    }
    if (text.len > max)
        return err_set(err, ERR_USAGE, "%s: the %s has more than %zu bytes", source, what, max);
    memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return 0;
}

int secret_from_file(enum secret_kind kind, const char *path,
                     char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err)
{
    struct buf text;
    struct err why;
    if (strncmp(path, CREDENTIALS_TOKEN_LEAD, strlen(CREDENTIALS_TOKEN_LEAD)) == 0 &&
        access(path, F_OK) != 0)
        return err_set(err, ERR_USAGE,
                       "expected the name of a file, but this looks like a token; put the token "
                       "into a file or into RAFTKV_TOKEN");
    int code = text_file_whole(path, (size_t)2 * CREDENTIALS_SECRET_BYTES, &text, &why);
    if (code != 0)
        code = err_copy(err, ERR_USAGE, &why);
    else
        code = secret_from_text(kind, slice_of(text.data, text.len),
                                strcmp(path, "-") == 0 ? "standard input" : path, out, err);
    if (text.data)
        secret_wipe(text.data, text.len);
    buf_release(&text);
    return code;
}

int credentials_from_file(struct credentials *c, enum secret_kind kind, const char *path,
                          struct err *err)
{
    path_lasting(path, c->file);
    c->read_us = clock_now_us();
    return secret_from_file(kind, path, c->secret, err);
}

bool credentials_refresh(struct credentials *c, uint64_t age_us)
{
    if (!c->file[0] || clock_now_us() - c->read_us < age_us)
        return false;
    char secret[sizeof(c->secret)] = "";
    enum secret_kind kind = c->user[0] ? SECRET_PASSWORD : SECRET_TOKEN;
    c->read_us = clock_now_us();
    bool changed = text_file_filled(c->file) &&
                   secret_from_file(kind, c->file, secret, nullptr) == 0 &&
                   strcmp(secret, c->secret) != 0;
    if (changed)
        memcpy(c->secret, secret, sizeof(secret));
    secret_wipe(secret, sizeof(secret));
    return changed;
}

/* ---- the terminal ---- */

static int open_terminal(void)
{
    int fd =
        isatty(STDIN_FILENO) || isatty(STDERR_FILENO) ? open("/dev/tty", O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0 || tcgetpgrp(fd) == getpgrp())
        return fd;
    close(fd);
    return -1;
}

bool secret_can_prompt(void)
{
    int fd = open_terminal();
    if (fd >= 0)
        close(fd);
    return fd >= 0;
}

static volatile sig_atomic_t caught;

static void note_signal(int number)
{
    caught = number;
}

/* Prompts for a line, and reads it without echo. A signal takes effect only after the echo is
 * restored. Returns the number of bytes read, or -1 with errno. */
static ssize_t read_unseen(int fd, const char *prompt, char *line, size_t space)
{
    static const int signals[] = {SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGTSTP};
    enum { SIGNALS = sizeof(signals) / sizeof(signals[0]) };
    const struct sigaction note = {.sa_handler = note_signal};
    struct sigaction before[SIGNALS];
    struct termios usual, quiet;
    ssize_t len = -1;
    if (tcgetattr(fd, &usual) != 0)
        return -1;
    quiet = usual;
    quiet.c_lflag = (quiet.c_lflag & ~(tcflag_t)ECHO) | ICANON;
    caught = 0;
    for (size_t i = 0; i < SIGNALS; i++)
        sigaction(signals[i], &note, &before[i]);
    if (tcsetattr(fd, TCSAFLUSH, &quiet) == 0 && dprintf(fd, "%s: ", prompt) > 0 && !caught)
        len = read(fd, line, space);
    int why = caught ? EINTR : errno;
    tcsetattr(fd, TCSAFLUSH, &usual); /* this also discards the rest of a long line */
    dprintf(fd, "\n");
    for (size_t i = 0; i < SIGNALS; i++)
        sigaction(signals[i], &before[i], nullptr);
    if (caught)
        raise(caught);
    errno = why;
    return len;
}

int secret_from_prompt(const char *prompt, char out[CREDENTIALS_SECRET_BYTES + 1], struct err *err)
{
    char line[CREDENTIALS_SECRET_BYTES];
    ssize_t len;
    int fd = open_terminal();
    if (fd < 0)
        return err_set(err, ERR_USAGE, "there is no terminal on which to ask for a password");
    do
        len = read_unseen(fd, prompt, line, sizeof(line));
    while (len < 0 && errno == EINTR);
    int code = len < 0 ? err_errno(err, ERR_USAGE, errno, "cannot read from the terminal")
                       : secret_from_text(SECRET_PASSWORD, slice_of(line, (size_t)len),
                                          "the terminal", out, err);
    close(fd);
    return code;
}
