/* The watch command, which follows the changes of keys through all shards, and passes them to handler.c. */
#include "lib/client/watch.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "cmd/raftkv-ctl/undo/when.h"
#include "cmd/raftkv-ctl/watch/cursor.h"
#include "cmd/raftkv-ctl/watch/handler.h"
#include "cmd/raftkv-ctl/watch/relay.h"
#include "cmd/raftkv-ctl/watch/state.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/endpoints.h"
#include "lib/kv/shard/shard.h"

enum { RETRY_US = 250 * 1000, SETTLE_MAX_MS = 3600 * 1000 };

static const char *watch_key, *watch_from, *watch_cursor_file;
static uint64_t watch_limit, watch_settle_ms = 200;
static bool watch_keys_only, watch_state;

static const struct opt watch_options[] = {
    PREFIX_OPTION,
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
    {
        .name = "state",
        .type = OPT_FLAG,
        .value = &watch_state,
        .help = "report all keys as one JSON object, at the start and after changes",
    },
    {
        .name = "settle",
        .type = OPT_DURATION,
        .value = &watch_settle_ms,
        .argument = "DUR",
        .help = "with --state, wait until no key has changed for this long",
        .max = SETTLE_MAX_MS,
        .fallback = "200ms",
    },
};

/* A range of keys that lies within one shard. Each part but the first has a thread. */
struct part {
    struct follower *f;
    struct part *next;         /* in the order of the keys */
    struct cursor_range range; /* its position is that of reading, which may be ahead of handling */
    struct client_watch *watch;
    struct client_reply reply;
    pthread_t thread;
    bool running, interrupted;
    /* The position was found from the time of --from, and no shard has accepted it yet. */
    bool timed;
};

/* The mutex protects all of it, and is held while events are handled or queued. */
struct follower {
    struct ctl *c;
    const char *const *command; /* NULL: print the events */
    struct cursor_file file;
    struct relay relay; /* only with a cursor file */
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
    struct client *client = nullptr;
    struct api_page page = {};
    int code = client_new(&options, &client, err);
    if (code == 0 && f->c->timeout_given)
        endpoints_await(client);
    code = code ? code : client_scan(client, &scan, &f->c->reply, &page, err);
    f->c->reply.endpoint = nullptr;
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
        return nullptr;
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
    struct cursor saved = {};
    struct part *p = &f->first;
    int code = watch_cursor_file ? cursor_read(&f->file, &saved, err) : 0;
    if (saved.count > 0)
        options->from = saved.ranges[0].position;
    f->relay.resumes_state = saved.count == 1 && options->from == 0;
    p->timed = saved.count == 0 && f->time > 0;
    if (code == 0 && p->timed)
        code = position_at_time(f, slice_of(nullptr, 0), &options->from, err);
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

static void queue_events(struct follower *f, const struct reply_events *events, bool moved)
{
    struct cursor cursor = {};
    const bool gets_mark = events->initial && f->command && !f->first.next && !watch_key;
    const uint64_t scope = gets_mark ? state_mark_scope(&f->file, &f->first.range.origin) : 0;
    for (const struct part *p = &f->first; p && moved; p = p->next)
        cursor_add(&cursor, &p->range);
    if (moved || events->count > 0)
        relay_put(&f->relay, events, &cursor, scope);
    mem_free(cursor.ranges);
}

/* ---- the loop ---- */

static int handle(struct part *p, const struct reply_events *events)
{
    struct follower *f = p->f;
    const struct client_origin *origin = client_watch_origin(p->watch);
    bool moved = !f->begun || events->next != p->range.position ||
                 strcmp(origin->ids, p->range.origin.ids) != 0;
    p->range.origin = *origin;
    p->range.position = events->next;
    f->events += events->count;
    if (!watch_cursor_file)
        return handler_run(f->c, f->command, events);
    queue_events(f, events, moved);
    return EXIT_DONE;
}

/* Handles a failure of one part, and returns EXIT_DONE if the watch goes on. A watch that has begun
 * outlasts any outage. */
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
    int status = ctl_failed(f->c, code, err, nullptr);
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
    if (has_enough(f))
        f->ended = true;
    return status;
}

static void *follow(void *part);

static int part_start(struct part *p)
{
    int error = pthread_create(&p->thread, nullptr, follow, p);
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
    struct part *upper = code == 0 ? part_split(p, border, position, err) : nullptr;
    if (!upper)
        return ctl_failed(p->f->c, err->code, err, nullptr);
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
            if (f->status != EXIT_DONE)
                f->ended = true;
        }
        pthread_mutex_unlock(&f->mutex);
        if (code == 0)
            reply_events_release(&events);
        else if (p->interrupted && !f->ended)
            usleep(RETRY_US);
    }
    return nullptr;
}

static bool has_ended(void *follower)
{
    struct follower *f = follower;
    if (!f->command && handler_reader_is_gone())
        f->ended = true;
    return f->ended;
}

static int follow_all(struct follower *f)
{
    pthread_mutex_lock(&f->mutex);
    for (struct part *p = f->first.next; p && !f->ended; p = p->next) {
        f->status = part_start(p);
        if (f->status != EXIT_DONE)
            f->ended = true;
    }
    pthread_mutex_unlock(&f->mutex);
    follow(&f->first);
    pthread_mutex_lock(&f->mutex); /* no part is added after this */
    pthread_mutex_unlock(&f->mutex);
    for (struct part *p = f->first.next; p; p = p->next)
        if (p->running)
            pthread_join(p->thread, nullptr);
    return f->status;
}

/* Events that were read before a failure are still handled. */
static int follow_with_cursor(struct follower *f)
{
    f->relay = (struct relay){.c = f->c,
                              .command = f->command,
                              .file = &f->file,
                              .ended = &f->ended,
                              .resumes_state = f->relay.resumes_state};
    int status = relay_start(&f->relay);
    if (status != EXIT_DONE)
        return status;
    status = follow_all(f);
    const int handled = relay_finish(&f->relay);
    return handled != EXIT_DONE ? handled : status;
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

/* Counts the operands before CMD. A script may put -- before a prefix, as it does before a key. That is unambiguous
 * only if the prefix ends with a slash, which the name of no program does. */
static int own_operands(int argc, const char *const *argv)
{
    const char *slash = argc == 1 && !watch_key ? strrchr(argv[0], '/') : nullptr;
    return slash && !slash[1] ? 1 : child_own_operands(argc, argv);
}

static int run_state(struct ctl *c, const char *prefix, const char *const *command)
{
    if (!watch_state)
        return command_usage(c->command, "--settle needs --state");
    if (watch_from || watch_cursor_file || watch_keys_only)
        return command_usage(
            c->command, "--state cannot be combined with --from, --cursor-file or --keys-only");
    return state_watch(c, &(struct state_watch_options){.prefix = slice_str(watch_key ? watch_key
                                                                            : prefix  ? prefix
                                                                                      : ""),
                                                        .one_key = watch_key != nullptr,
                                                        .command = command,
                                                        .settle_ms = watch_settle_ms,
                                                        .limit = watch_limit});
}

static int run_watch(struct ctl *c, int argc, const char *const *argv)
{
    char shown[SHOWN_KEY_BYTES];
    int own = own_operands(argc, argv);
    const char *prefix = own > 0 ? argv[0] : ctl_prefix;
    struct follower f = {
        .c = c, .command = own < argc ? argv + own : nullptr, .mutex = PTHREAD_MUTEX_INITIALIZER};
    struct client_watch_options options = {.key = watch_key ? slice_str(watch_key)
                                                            : slice_of(nullptr, 0),
                                           .range.prefix = slice_str(prefix ? prefix : ""),
                                           .from = CLIENT_NOW,
                                           .no_values = watch_keys_only};
    struct err err;
    if (own > 1)
        return command_usage(c->command, "unexpected argument \"%.64s\"; put -- before a command",
                             argv[1]);
    if (prefix && watch_key)
        return command_usage(c->command, "PREFIX and --key cannot be combined");
    if (own > 0 && ctl_prefix)
        return command_usage(c->command, "PREFIX and --prefix cannot be combined");
    if (argc == 1 && !prefix && !watch_key && !child_exists(argv[0])) {
        ctl_note("watch: cannot run %s: there is no such command; if it is a prefix, give it with "
                 "--prefix",
                 shown_key(argv[0], shown));
        return EXIT_NO_SUCH_COMMAND;
    }
    if (watch_state || program_option_given("settle"))
        return run_state(c, prefix, f.command);
    if (watch_cursor_file && !f.command && handler_has_reader())
        return command_usage(c->command,
                             "--cursor-file cannot be used while the output is a pipe or a socket, "
                             "because a reader that fails would lose events; handle them with "
                             "-- CMD, or redirect the output to a file");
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
    if (!f.command)
        signal(SIGPIPE, SIG_IGN); /* the status must not depend on whether an event came last */
    int status = code != 0           ? ctl_failed(c, code, &err, nullptr)
                 : watch_cursor_file ? follow_with_cursor(&f)
                                     : follow_all(&f);
    release_parts(&f);
    mem_free(f.file.recent.ranges);
    client_set_stop(c->client, nullptr, nullptr);
    return status == HANDLER_READER_GONE ? EXIT_DONE : status;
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
                      "if its own fails.\n"
                      "With --state, CMD reads all keys as a JSON object instead, and is run again "
                      "if it fails.\n\n"
                      "  raftkv-ctl watch svc/web/ --state --settle 1s -- ./render-and-reload\n"
                      "  raftkv-ctl watch cfg/ --from 0 --cursor-file cfg.pos -- ./apply.sh\n",
            .options = watch_options,
            .option_count = sizeof(watch_options) / sizeof(watch_options[0]),
            .operands_max = -1,
        },
    .run = run_watch,
};
