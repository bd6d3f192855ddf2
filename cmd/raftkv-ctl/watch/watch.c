/* The watch command, which prints the changes of keys, or runs CMD for each of them. */
#include "lib/client/watch.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "cmd/raftkv-ctl/watch/cursor.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/shard/shard.h"
#include "lib/net/http/http_server.h"

enum {
    VARIABLE_BYTES = 64 << 10, /* Linux allows 128 KiB for one variable */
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
        .argument = "WHEN",
        .help = "first version or time to report; 0 reports the present state first",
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

/* A range of keys that lies within one shard. Each part but the first has a thread. */
struct part {
    struct follower *f;
    struct part *next; /* in the order of the keys */
    struct cursor_range range;
    struct client_watch *watch;
    struct client_reply reply;
    pthread_t thread;
    bool running, interrupted;
    bool
        timed; /* its position was found from the time of --from, and no shard has accepted it yet */
};

/* The mutex protects all of it, and is held while events are handled. */
struct follower {
    struct ctl *c;
    const char *const *command; /* NULL: print the events */
    struct cursor_file file;
    struct part first;
    uint64_t events;
    uint64_t time; /* that of --from, as in history_point.h; 0: none */
    bool begun;
    bool divisible; /* the position is not a version that the user has chosen in one shard */
    int status;
    atomic_bool ended;
    pthread_mutex_t mutex;
};

/* Finds the first version after the time of --from, in the shard of the first watched key from `start` on. The
 * watch's own client may be in use by another thread. */
static int position_at_time(const struct follower *f, struct slice start, uint64_t *position,
                            struct err *err)
{
    const struct client_watch_options *o = f->file.watched;
    uint8_t end[LIMIT_KEY_BYTES];
    const struct client_scan scan = {.prefix = o->key.data ? o->key : o->range.prefix,
                                     .start = start,
                                     .end = client_key_end(o->key, end),
                                     .at = f->time,
                                     .limit = 1,
                                     .keys_only = true};
    const struct client_options options = {.endpoints = f->c->endpoints,
                                           .timeout_ms = (uint32_t)f->c->timeout_ms,
                                           .consistency = "linearizable"};
    struct client *client = NULL;
    struct api_page page = {0};
    int code = client_new(&options, &client, err);
    code = code ? code : client_scan(client, &scan, &f->c->reply, &page, err);
    f->c->reply.endpoint = NULL;
    *position = page.index + 1;
    if (code == 0)
        when_note(f->c, f->time, page.index);
    api_page_release(&page);
    client_free(client);
    return code;
}

/* Divides a part at `border`, and returns the upper half, or NULL. */
static struct part *part_split(struct part *p, struct slice border, uint64_t position,
                               struct err *err)
{
    struct client_watch *watch = client_watch_split(p->watch, border, position, err);
    if (!watch)
        return NULL;
    struct part *upper = mem_zalloc(sizeof(*upper));
    *upper = (struct part){.f = p->f,
                           .next = p->next,
                           .watch = watch,
                           .range = {.position = position, .origin = p->range.origin}};
    shard_border_set(&upper->range.start, border);
    client_reply_init(&upper->reply);
    p->next = upper;
    return upper;
}

/* ---- the cursor file ---- */

/* Creates the watches of the parts, as the cursor file has them if it exists. */
static int restore_parts(struct follower *f, struct client_watch_options *options, struct err *err)
{
    struct cursor saved = {0};
    struct part *p = &f->first;
    int code = watch_cursor_file ? cursor_read(&f->file, &saved, err) : 0;
    if (saved.count > 0)
        options->from = saved.ranges[0].position;
    p->timed = saved.count == 0 && f->time > 0;
    if (code == 0 && p->timed)
        code = position_at_time(f, slice_of(NULL, 0), &options->from, err);
    f->divisible = saved.count > 0 || p->timed || options->from == 0 || options->from == CLIENT_NOW;
    p->range.position = options->from;
    p->watch = client_watch_new(f->c->client, options);
    for (size_t i = 0; code == 0 && i < saved.count; i++) {
        const struct cursor_range *range = &saved.ranges[i];
        p = i == 0 ? p : part_split(p, shard_key(&range->start), range->position, err);
        if (!p)
            break;
        p->range = *range;
        client_watch_set_origin(p->watch, &range->origin);
    }
    mem_free(saved.ranges);
    return p ? code : err->code;
}

static int save_parts(struct follower *f, struct err *err)
{
    struct cursor cursor = {0};
    cursor_add(&cursor, &f->first.range);
    for (const struct part *p = f->first.next; p; p = p->next)
        cursor_add(&cursor, &p->range);
    int code = cursor_write(&f->file, &cursor, err);
    mem_free(cursor.ranges);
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

/* If a signal has ended CMD, the watch ends too, and the guard then stops what CMD has left behind. */
static int await_command(struct guard *guard)
{
    int status;
    do {
        if (!guard_status(guard, true, &status))
            status = W_EXITCODE(0, SIGKILL);
    } while (WIFSTOPPED(status));
    if (!WIFSIGNALED(status))
        guard_dismiss(guard);
    return child_exit_status(status);
}

static int run_for_event(const char *const *command, const struct reply_event *e, bool initial)
{
    char shown[SHOWN_KEY_BYTES];
    int input = value_file(&e->item.value), status = 0;
    const struct guard_options options = {.kill_us = UINT64_MAX, .grace_us = GUARD_GRACE_MAX_US};
    struct guard guard;
    pid_t pid = input < 0 ? -1 : guard_fork(&guard, &options);
    if (pid == 0) {
        dup2(input, STDIN_FILENO);
        export_event(e, initial);
        child_exec(command, guard.pid, SIGTERM);
    }
    if (pid < 0) {
        ctl_note("watch: cannot run the command: %s", strerror(errno));
        status = EXIT_INTERNAL;
    } else if ((status = await_command(&guard)) != 0) {
        ctl_note("watch: the command failed with status %d for %s, version %" PRIu64, status,
                 shown_bytes(slice_of(e->item.key.data, e->item.key.len), shown), e->item.version);
    }
    if (input >= 0)
        close(input);
    return status;
}

/* ---- the loop ---- */

/* The position is saved only after all events before it, so a version that was handled in part is
 * reported again as a whole. */
static int handle(struct part *p, const struct reply_events *events)
{
    struct follower *f = p->f;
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
    const struct client_origin *origin = client_watch_origin(p->watch);
    bool unchanged = f->begun && events->next == p->range.position &&
                     strcmp(origin->ids, p->range.origin.ids) == 0;
    p->range.origin = *origin;
    p->range.position = events->next;
    if (!watch_cursor_file || unchanged)
        return EXIT_DONE;
    int code = save_parts(f, &err);
    return code == 0 ? EXIT_DONE : ctl_failed(f->c, code, &err, NULL);
}

/* Returns EXIT_DONE if the watch goes on. Once it has begun, it outlasts any outage. */
static int failed(struct part *p, int code, const struct err *err)
{
    struct follower *f = p->f;
    if (f->begun && client_is_outage(code, &p->reply)) {
        if (!p->interrupted)
            ctl_note("watch: interrupted, and trying again: %s", err->text);
        p->interrupted = true;
        return EXIT_DONE;
    }
    const struct client_reply unused = f->c->reply;
    f->c->reply = p->reply;
    int status = ctl_failed(f->c, code, err, NULL);
    f->c->reply = unused;
    if (code == ERR_COMPACTED)
        ctl_note("watch: any events before the history cannot be reported; %sstart again with "
                 "--from 0, which reports the present state first",
                 watch_cursor_file ? "remove the cursor file and " : "");
    if (code == ERR_WRONG_CLUSTER && watch_cursor_file)
        ctl_note(
            "watch: check the endpoints; if the cluster was rebuilt, remove the cursor file and "
            "start again with --from 0");
    return status;
}

static bool has_enough(const struct follower *f)
{
    bool enough = watch_limit > 0 && f->events >= watch_limit;
    for (const struct part *p = &f->first; p && enough; p = p->next)
        enough = p->range.position > 0;
    return enough;
}

static int take(struct part *p, const struct reply_events *events)
{
    struct follower *f = p->f;
    if (p->interrupted)
        ctl_note("watch: continuing at %s", p->reply.endpoint);
    if (!f->begun && events->count == 0 && events->next > events->index + 1)
        ctl_note("watch: waiting for version %" PRIu64 "; the cluster is at version %" PRIu64,
                 events->next, events->index);
    int status = handle(p, events);
    f->begun = f->divisible = true;
    p->interrupted = p->timed = false;
    f->ended = has_enough(f);
    return status;
}

static void *follow(void *part);

static int part_start(struct part *p)
{
    int error = pthread_create(&p->thread, NULL, follow, p);
    p->running = error == 0;
    if (error != 0)
        ctl_note("watch: cannot start a thread: %s", strerror(error));
    return error == 0 ? EXIT_DONE : EXIT_INTERNAL;
}

static int divide(struct part *p, struct err *err)
{
    struct slice border = client_watch_border(p->watch);
    if (!p->f->divisible || slice_compare(border, shard_key(&p->range.start)) <= 0 ||
        (p->next && slice_compare(border, shard_key(&p->next->range.start)) >= 0))
        return failed(p, ERR_CROSS_SHARD, err);
    uint64_t position = p->range.position;
    int code = p->timed ? position_at_time(p->f, border, &position, err) : 0;
    struct part *upper = code == 0 ? part_split(p, border, position, err) : NULL;
    if (!upper)
        return ctl_failed(p->f->c, err->code, err, NULL);
    upper->timed = p->timed;
    return part_start(upper);
}

static void *follow(void *part)
{
    struct part *p = part;
    struct follower *f = p->f;
    while (!f->ended) {
        struct reply_events events;
        struct err err;
        int code = client_watch_next(p->watch, &p->reply, &events, &err);
        pthread_mutex_lock(&f->mutex);
        if (!f->ended) {
            f->status = code == 0                 ? take(p, &events)
                        : code == ERR_CROSS_SHARD ? divide(p, &err)
                                                  : failed(p, code, &err);
            f->ended = f->ended || f->status != EXIT_DONE;
        }
        pthread_mutex_unlock(&f->mutex);
        if (code == 0)
            reply_events_release(&events);
        else if (p->interrupted && !f->ended)
            usleep(RETRY_US);
    }
    return NULL;
}

static bool has_ended(void *follower)
{
    return ((struct follower *)follower)->ended;
}

static int follow_all(struct follower *f)
{
    pthread_mutex_lock(&f->mutex);
    for (struct part *p = f->first.next; p && !f->ended; p = p->next) {
        f->status = part_start(p);
        f->ended = f->status != EXIT_DONE;
    }
    pthread_mutex_unlock(&f->mutex);
    follow(&f->first);
    pthread_mutex_lock(&f->mutex); /* no part is added after this */
    pthread_mutex_unlock(&f->mutex);
    for (struct part *p = f->first.next; p; p = p->next)
        if (p->running)
            pthread_join(p->thread, NULL);
    return f->status;
}

static void release_parts(struct follower *f)
{
    for (struct part *p = &f->first, *next; p; p = next) {
        next = p->next;
        client_watch_free(p->watch);
        client_reply_release(&p->reply);
        if (p != &f->first)
            mem_free(p);
    }
}

static int run_watch(struct ctl *c, int argc, const char *const *argv)
{
    int own = child_own_operands(argc, argv);
    struct follower f = {
        .c = c, .command = own < argc ? argv + own : NULL, .mutex = PTHREAD_MUTEX_INITIALIZER};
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
        !moment_parse(watch_from, clock_wall_ms(), &options.from))
        return command_usage(c->command, "--from: '%.64s' is not " MOMENT_FORMS, watch_from);
    f.time =
        options.from == CLIENT_NOW || history_point_is_version(options.from) ? 0 : options.from;
    f.first.f = &f;
    f.file = (struct cursor_file){.path = watch_cursor_file, .watched = &options};
    client_reply_init(&f.first.reply);
    client_set_stop(c->client, has_ended, &f);
    int code = restore_parts(&f, &options, &err);
    child_export(c);
    int status = code == 0 ? follow_all(&f) : ctl_failed(c, code, &err, NULL);
    release_parts(&f);
    mem_free(f.file.recent.ranges);
    client_set_stop(c->client, NULL, NULL);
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
