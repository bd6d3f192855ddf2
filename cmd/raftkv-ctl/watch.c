/* The watch command, which prints the changes of keys, or runs CMD for each of them. */
#include "lib/client/watch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/check.h"
#include "lib/base/text_file.h"
#include "lib/net/http_server.h"

enum {
    VARIABLE_BYTES = 64 << 10, /* Linux allows 128 KiB for one variable */
    CURSOR_FILE_BYTES = 64,
    RETRY_US = 250 * 1000,
};

static const char *watch_key, *watch_from, *watch_cursor_file;
static uint64_t watch_limit;
static bool watch_keys_only;

static const struct opt watch_options[] = {
    {
        .name = "key",
        .type = OPT_STRING,
        .value = &watch_key,
        .argument = "KEY",
        .help = "watch one key instead of a prefix",
    },
    {
        .name = "from",
        .type = OPT_STRING,
        .value = &watch_from,
        .argument = "VERSION",
        .help = "first version to report; 0 reports the present state first",
        .fallback = "now",
    },
    {
        .name = "cursor-file",
        .type = OPT_STRING,
        .value = &watch_cursor_file,
        .argument = "FILE",
        .help = "keep the position in FILE, and continue from there if it exists",
    },
    {
        .name = "limit",
        .type = OPT_UINT,
        .value = &watch_limit,
        .argument = "N",
        .help = "exit after N events and the rest of their version",
        .min = 1,
    },
    {
        .name = "keys-only",
        .type = OPT_FLAG,
        .value = &watch_keys_only,
        .help = "report events without their values",
    },
};

/* ---- the cursor file: one line with the first version that has not been handled ---- */

/* Leaves `from` unchanged if the file does not exist. */
static int cursor_read(const char *path, uint64_t *from, struct err *err)
{
    struct buf text;
    if (strcmp(path, "-") == 0 || path[0] == '\0')
        return err_set(err, ERR_USAGE, "--cursor-file must name a file");
    if (access(path, F_OK) != 0 && errno == ENOENT)
        return 0;
    int code = text_file_whole(path, CURSOR_FILE_BYTES, &text, err);
    if (code == 0 && text.len > 0 && text.data[text.len - 1] == '\n')
        text.data[--text.len] = '\0';
    if (code == ERR_TOO_LARGE ||
        (code == 0 && (text.len == 0 || opt_parse_uint((const char *)text.data, from) != 0 ||
                       *from > API_NUMBER_MAX)))
        code = err_set(err, ERR_USAGE, "%s is not a cursor file, which holds one version", path);
    buf_release(&text);
    return code;
}

static int cursor_write(const char *path, uint64_t next, struct err *err)
{
    char partial[PATH_MAX];
    if (snprintf(partial, sizeof(partial), "%s.partial", path) >= (int)sizeof(partial))
        return err_set(err, ERR_USAGE, "the name of the cursor file is too long");
    int fd = open(partial, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0666);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", partial);
    int code = 0;
    if (dprintf(fd, "%" PRIu64 "\n", next) < 0 || fdatasync(fd) != 0 ||
        rename(partial, path) != 0) {
        code = err_errno(err, ERR_IO, errno, "cannot write %s", path);
        unlink(partial);
    }
    close(fd);
    return code;
}

/* ---- one event ---- */

void print_event(const struct ctl *c, const struct reply_event *e, bool initial)
{
    const char *op = reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT];
    struct buf fields;
    if (c->output == OUTPUT_TEXT) {
        print_item_line(e->item.version, op, &e->item, e->expired ? "expired" : NULL);
        return;
    }
    buf_init(&fields, ITEM_JSON_BYTES);
    ASSERT(reply_item_encode(&e->item, &fields) == 0);
    printf("{\"op\":\"%s\",%s%s%s}\n", op, (const char *)fields.data,
           e->expired ? ",\"expired\":true" : "", initial ? ",\"initial\":true" : "");
    buf_release(&fields);
}

/* Bytes that a variable cannot hold leave it unset, so that CMD never sees only a part of them. */
static void export_bytes(const char *name, const struct buf *bytes, bool present)
{
    const char *text = bytes->len > 0 ? (const char *)bytes->data : "";
    if (present && bytes->len <= VARIABLE_BYTES && !memchr(text, '\0', bytes->len)) {
        char *copy = strndup(text, bytes->len);
        ASSERT(copy && setenv(name, copy, 1) == 0);
        free(copy);
    } else {
        unsetenv(name);
    }
}

/* Call it after fork, because setenv never frees a value. */
static void export_event(const struct reply_event *e, bool initial)
{
    struct buf encoded;
    buf_init(&encoded, (size_t)3 * LIMIT_KEY_BYTES);
    target_encode(slice_of(e->item.key.data, e->item.key.len), true, &encoded);
    setenv("RAFTKV_EVENT_OP", reply_op_names[e->deleted ? REPLY_DELETE : REPLY_PUT], 1);
    child_export_number("RAFTKV_EVENT_VERSION", e->item.version);
    child_export_number("RAFTKV_EVENT_EXPIRED", e->expired);
    child_export_number("RAFTKV_EVENT_INITIAL", initial);
    export_bytes("RAFTKV_EVENT_KEY", &e->item.key, true);
    export_bytes("RAFTKV_EVENT_KEY_ENCODED", &encoded, true);
    export_bytes("RAFTKV_EVENT_VALUE", &e->item.value, e->item.has_value);
    buf_release(&encoded);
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

static int run_for_event(const char *const *command, const struct reply_event *e, bool initial)
{
    char shown[SHOWN_KEY_BYTES];
    int input = value_file(&e->item.value), status = 0;
    pid_t parent = getpid(), pid = input < 0 ? -1 : fork();
    if (pid == 0) {
        dup2(input, STDIN_FILENO);
        export_event(e, initial);
        child_exec(command, parent, SIGTERM);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid) {
        ctl_note("watch: cannot run the command: %s", strerror(errno));
        status = EXIT_INTERNAL;
    } else if ((status = child_exit_status(status)) != 0) {
        ctl_note("watch: the command failed with status %d for %s, version %" PRIu64, status,
                 shown_bytes(slice_of(e->item.key.data, e->item.key.len), shown), e->item.version);
    }
    if (input >= 0)
        close(input);
    return status;
}

/* ---- the loop ---- */

struct follower {
    struct ctl *c;
    const char *const *command; /* NULL: print the events */
    uint64_t events, saved;
    bool begun, interrupted;
};

/* The position is saved only after all events before it, so a version that was handled in part is
 * reported again as a whole. */
static int handle(struct follower *f, const struct reply_events *events)
{
    struct err err;
    for (size_t i = 0; i < events->count; i++, f->events++) {
        int status =
            f->command ? run_for_event(f->command, &events->events[i], events->initial) : 0;
        if (status != 0)
            return status;
        if (!f->command)
            print_event(f->c, &events->events[i], events->initial);
    }
    if (fflush(stdout) != 0 || ferror(stdout))
        return EXIT_INTERNAL;
    if (!watch_cursor_file || events->next == f->saved)
        return EXIT_DONE;
    f->saved = events->next;
    int code = cursor_write(watch_cursor_file, events->next, &err);
    return code == 0 ? EXIT_DONE : ctl_failed(f->c, code, &err, NULL);
}

/* Returns EXIT_DONE if the watch goes on. Once it has begun, it outlasts any outage. */
static int failed(struct follower *f, int code, const struct err *err)
{
    bool outage = client_exit_status(code, &f->c->reply) == EXIT_UNAVAILABLE &&
                  code != ERR_WRONG_CLUSTER && code != ERR_UPGRADE_PENDING;
    /* A proxy in front of nodes that are down answers without a RaftKV error. */
    if (f->begun && (outage || (code == ERR_INTERNAL && !f->c->reply.node[0]))) {
        if (!f->interrupted)
            ctl_note("watch: interrupted, and trying again: %s", err->text);
        f->interrupted = true;
        usleep(RETRY_US);
        return EXIT_DONE;
    }
    int status = ctl_failed(f->c, code, err, NULL);
    if (code == ERR_COMPACTED)
        ctl_note("watch: any events before the history cannot be reported; %sstart again with "
                 "--from 0, which reports the present state first",
                 watch_cursor_file ? "remove the cursor file and " : "");
    return status;
}

static int follow(struct follower *f, struct client_watch *watch)
{
    for (bool enough = false; !enough;) {
        struct reply_events events;
        struct err err;
        int code = client_watch_next(watch, &f->c->reply, &events, &err);
        if (code == 0 && f->interrupted)
            ctl_note("watch: continuing at %s", f->c->reply.endpoint);
        if (code == 0 && !f->begun && events.count == 0 && events.next > events.index + 1)
            ctl_note("watch: waiting for version %" PRIu64 "; the cluster is at version %" PRIu64,
                     events.next, events.index);
        int status = code == 0 ? handle(f, &events) : failed(f, code, &err);
        if (code == 0) {
            f->begun = true;
            f->interrupted = false;
            enough = watch_limit > 0 && f->events >= watch_limit && events.next > 0;
            reply_events_release(&events);
        }
        if (status != EXIT_DONE)
            return status;
    }
    return EXIT_DONE;
}

static int run_watch(struct ctl *c, int argc, const char *const *argv)
{
    int own = child_own_operands(argc, argv);
    struct follower f = {.c = c, .command = own < argc ? argv + own : NULL, .saved = CLIENT_NOW};
    struct client_watch_options options = {.key =
                                               watch_key ? slice_str(watch_key) : slice_of(NULL, 0),
                                           .range.prefix = slice_str(own > 0 ? argv[0] : ""),
                                           .from = CLIENT_NOW,
                                           .no_values = watch_keys_only};
    struct err err;
    if (own > 1)
        return command_usage(c->command, "unexpected argument \"%.64s\"; put -- before a command",
                             argv[1]);
    if (own > 0 && watch_key)
        return command_usage(c->command, "PREFIX and --key cannot be combined");
    if (watch_from && strcmp(watch_from, "now") != 0 &&
        (opt_parse_uint(watch_from, &options.from) != 0 || options.from > API_NUMBER_MAX))
        return command_usage(c->command, "--from: '%.64s' is neither a version nor now",
                             watch_from);
    if (watch_cursor_file && cursor_read(watch_cursor_file, &options.from, &err) != 0)
        return ctl_failed(c, err.code, &err, NULL);
    child_export(c);
    signal(SIGCHLD, SIG_DFL); /* if it were ignored, CMD's status would be discarded */
    struct client_watch *watch = client_watch_new(c->client, &options);
    int status = follow(&f, watch);
    client_watch_free(watch);
    return status;
}

const struct ctl_command watch_command = {
    .command =
        {
            .name = "watch",
            .usage = "[options] [PREFIX] [-- CMD…]",
            .summary = "print the changes of keys, or run a command for each",
            .footer = "Each line has the version, put or delete, the key and the value, separated "
                      "by tabs.\n"
                      "CMD gets RAFTKV_EVENT_OP, RAFTKV_EVENT_KEY and RAFTKV_EVENT_VERSION, and "
                      "reads the value\n"
                      "from standard input. The watch ends if CMD fails, and moves to another node "
                      "if its own fails.\n\n"
                      "  raftkv-ctl watch cfg/ --from 0 --cursor-file cfg.pos -- ./apply.sh\n",
            .options = watch_options,
            .option_count = sizeof(watch_options) / sizeof(watch_options[0]),
            .operands_max = -1,
        },
    .run = run_watch,
};
