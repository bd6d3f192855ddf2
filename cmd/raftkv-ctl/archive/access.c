#include "cmd/raftkv-ctl/archive/access.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/interruption.h"
#include "lib/archive/prefetch.h"
#include "lib/base/clock.h"

/* A log gets a line now and then, where a terminal has one that changes. */
enum { TERMINAL_PROGRESS_US = 200000, LOG_PROGRESS_US = 10000000 };

struct access_options access_options;

bool access_options_given(void)
{
    return access_options.location || access_options.key_file || access_options.lines ||
           access_options.or_earlier;
}

void access_clear(struct archive_access *a)
{
    if (a->step)
        fputs("\r\033[K", stderr);
    a->step = nullptr;
}

static void show_progress(void *access, const char *what, uint64_t done, uint64_t total)
{
    struct archive_access *a = access;
    const bool on_terminal = isatty(STDERR_FILENO);
    const uint64_t waited_us = clock_now_us() - a->shown_us;
    char share[DECIMAL_BYTES + 8] = "";
    if (on_terminal ? waited_us < TERMINAL_PROGRESS_US && what == a->step
                    : waited_us < LOG_PROGRESS_US)
        return;
    a->shown_us += waited_us;
    if (total > 0)
        snprintf(share, sizeof(share), ": %" PRIu64 " %%", 100 * done / total);
    if (on_terminal) {
        fprintf(stderr, "\r\033[K%s%s", what, share);
        a->step = what;
    } else {
        ctl_note("%s: %s%s", a->ctl->command->name, what, share);
    }
}

static void show_note(void *access, const char *text)
{
    struct archive_access *a = access;
    access_clear(a);
    fflush(stdout);
    ctl_note("%s: %s", a->ctl->command->name, text);
}

static const char *or_variable(const char *option, const char *variable)
{
    return option ? option : getenv(variable);
}

int access_begin(struct archive_access *a, const struct ctl *c, struct err *err)
{
    const char *location = or_variable(access_options.location, "RAFTKV_ARCHIVE");
    const char *key_file = or_variable(access_options.key_file, "RAFTKV_ARCHIVE_KEY");
    *a = (struct archive_access){.ctl = c, .key_file = key_file, .shown_us = clock_now_us()};
    a->options = (struct archive_options){
        .bucket = {.location = location,
                   .stop = interruption_pending,
                   .self = a,
                   .stall_ms = (uint32_t)c->timeout_ms},
        .keys = &a->keys,
        .patience_ms = ARCHIVE_PATIENCE_MS,
        .fetchers = PREFETCH_THREADS_MAX,
        .accepts_disproved = access_options.accepts_disproved,
        .temp_dir = access_options.temp_dir ? access_options.temp_dir : ctl_temp_dir(),
        .progress = show_progress,
        .note = show_note};
    if (!location || !*location)
        return err_set(err, ERR_USAGE, "name the archive with --archive or RAFTKV_ARCHIVE");
    if (key_file && !*key_file) /* a script's unset variable must not turn the encryption off */
        return err_set(err, ERR_USAGE, "--archive-key or RAFTKV_ARCHIVE_KEY is empty");
    int code = archive_keys_read(key_file, &a->keys, err);
    interruption_defer();
    return code;
}

void access_end(struct archive_access *a, bool resignals)
{
    access_clear(a);
    archive_close(&a->archive);
    secret_wipe(&a->keys, sizeof(a->keys));
    if (resignals)
        interruption_resume();
}
