/* Decides when a state of lib/client/follower.h is passed on, and encodes it; see state.h. */
#include "cmd/raftkv-ctl/watch/state.h"

#include <inttypes.h>
#include <sys/param.h>

#include "cmd/raftkv-ctl/child.h"
#include "cmd/raftkv-ctl/watch/handler.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/json_writer.h"
#include "lib/client/follower.h"

enum {
    /* Changes that never settle are passed on after this many settling times. */
    PATIENCE_SETTLES = 10,
    PATIENCE_MIN_MS = 1000,
    RETRY_MIN_S = 1,
    RETRY_MAX_S = 30,
    OVERDUE_US = 10 * 1000,
};
constexpr uint64_t NEVER = UINT64_MAX;

struct state_watch {
    const struct state_watch_options *options;
    struct follower follower;
    uint64_t due_us;    /* when the state is passed on, unless it changes before */
    uint64_t latest_us; /* when it is passed on in any case */
    uint64_t encode_us; /* when it is encoded in advance, which keeps a large one from being late */
    unsigned retry_s;
    uint64_t handled;
    struct handler_state next; /* its text is empty until the present state has been encoded */
    struct slice first_omitted;
    struct handler_state last; /* its text is empty unless the last run has succeeded */
};

/* Encodes the present state as a JSON object, unless that has been done. Keys and values that are
 * not UTF-8 are left out, because a JSON string cannot hold arbitrary bytes. Replacing the bytes
 * would hand CMD a value that nobody has written, and failing would let one key stop the updates of
 * all others. */
static void encode(struct state_watch *w)
{
    const struct follower *f = &w->follower;
    struct buf *text = &w->next.text;
    w->encode_us = NEVER;
    if (text->len > 0)
        return;
    w->next = (struct handler_state){.version = f->version};
    buf_init(text, SIZE_MAX / 8);
    struct json_writer *json = JSON_TO(text);
    json_write(json, JSON_OPEN_OBJECT);
    for (size_t i = 0; i < f->count; i++) {
        const struct slice key = slice_of(f->items[i]->key.data, f->items[i]->key.len);
        const struct slice value = slice_of(f->items[i]->value.data, f->items[i]->value.len);
        if (utf8_valid(key.data, key.len) && utf8_valid(value.data, value.len))
            ASSERT(json_name(json, key) == 0 && json_write(json, value) == 0);
        else if (w->next.omitted++ == 0)
            w->first_omitted = key;
    }
    ASSERT(json_end_line(json) == 0);
}

static void schedule_retry(struct state_watch *w, int status)
{
    w->retry_s = MIN(MAX(2 * w->retry_s, RETRY_MIN_S), RETRY_MAX_S);
    w->due_us = clock_now_us() + w->retry_s * UINT64_C(1000000);
    buf_clear(&w->last.text);
    ctl_note("watch: the command failed with status %d for version %" PRIu64
             "; trying again in %u s, or after the next change",
             status, w->last.version, w->retry_s);
}

/* Prints the state or runs CMD with it, unless the state equals the last one that was passed on.
 * Returns EXIT_DONE if the watch goes on. */
static int pass_on(struct state_watch *w)
{
    char shown[SHOWN_KEY_BYTES];
    struct handler_state former = w->last;
    encode(w);
    w->last = w->next;
    w->next = (struct handler_state){};
    w->due_us = w->latest_us = NEVER;
    const bool same = w->last.omitted == former.omitted &&
                      slice_compare(slice_of(w->last.text.data, w->last.text.len),
                                    slice_of(former.text.data, former.text.len)) == 0;
    buf_release(&former.text);
    if (same)
        return EXIT_DONE;
    if (w->last.omitted > 0)
        ctl_note("watch: omitting %s, because the key or its value is not UTF-8 (%zu in all)",
                 shown_bytes(w->first_omitted, shown), w->last.omitted);
    const int status = handler_run_state(w->options->command, &w->last);
    if (status == EXIT_DONE) {
        w->retry_s = 0;
        w->handled++;
    } else if (w->options->command) {
        schedule_retry(w, status);
        return EXIT_DONE;
    }
    return status;
}

/* Schedules a changed state to be encoded and passed on. The first state is due at once. */
static void note_change(struct state_watch *w, bool is_first)
{
    const uint64_t now_us = clock_now_us(), settle_ms = w->options->settle_ms;
    const uint64_t patience_ms = is_first ? 0 : MAX(PATIENCE_SETTLES * settle_ms, PATIENCE_MIN_MS);
    w->latest_us = MIN(w->latest_us, now_us + patience_ms * 1000);
    w->due_us = MIN(w->latest_us, now_us + settle_ms * 1000);
    w->encode_us = now_us + settle_ms * 1000 / 2;
    buf_release(&w->next.text);
}

/* The client's stop function. It ends a call if a state is overdue, which an attempt to connect
 * must not hold back, or if the reader of the output is gone. */
static bool must_stop(void *watch)
{
    const struct state_watch *w = watch;
    return clock_now_us() - OVERDUE_US > w->due_us ||
           (!w->options->command && handler_reader_is_gone());
}

static void note_interruption(const struct err *why)
{
    if (why)
        ctl_note("watch: interrupted, and trying again: %s", why->text);
    else
        ctl_note("watch: continuing");
}

static int step(struct ctl *c, struct state_watch *w)
{
    struct err err;
    const bool is_first = !w->follower.items;
    const int code =
        follower_next(&w->follower, c->client, MIN(w->encode_us, w->due_us), &c->reply, &err);
    if (!w->options->command && handler_reader_is_gone())
        return HANDLER_READER_GONE;
    if (code == 0) {
        note_change(w, is_first);
    } else if (code != ERR_AGAIN && (is_first || !client_is_outage(code, &c->reply))) {
        if (code == ERR_CROSS_SHARD)
            err_prefix(&err, "--state needs a prefix within one shard");
        return ctl_failed(c, code, &err, nullptr);
    }
    if (code != 0 && clock_now_us() >= w->encode_us)
        encode(w);
    return clock_now_us() >= (code == 0 ? w->latest_us : w->due_us) ? pass_on(w) : EXIT_DONE;
}

int state_watch(struct ctl *c, const struct state_watch_options *options)
{
    struct state_watch w = {.options = options,
                            .follower = {.prefix = options->prefix,
                                         .one_key = options->one_key,
                                         .interrupted = note_interruption},
                            .due_us = NEVER,
                            .latest_us = NEVER,
                            .encode_us = NEVER};
    int status = options->command ? child_check(c, options->command[0]) : EXIT_DONE;
    child_export(c);
    if (!options->command)
        signal(SIGPIPE, SIG_IGN);
    client_set_stop(c->client, must_stop, &w);
    while (status == EXIT_DONE && (options->limit == 0 || w.handled < options->limit))
        status = step(c, &w);
    follower_release(&w.follower);
    buf_release(&w.next.text);
    buf_release(&w.last.text);
    client_set_stop(c->client, nullptr, nullptr);
    return status == HANDLER_READER_GONE ? EXIT_DONE : status;
}
