/* One pass of the watches: what it reads for feeds that are behind, and how often it reads an event. */
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/server/watch/watch_feed_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_pair.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

enum { FEEDS = 100, OTHERS = 3000, NAME_BYTES = 16, PLENTY = 1 << 20 };

static struct store_file file;
static struct history_base counting;
static struct state_base base;
static struct state *state;
static uint64_t events_read;
static char names[FEEDS + 1][NAME_BYTES];

static int count_next(void *self, struct event *e, struct err *err)
{
    events_read++;
    return file.base.history->next(self, e, err);
}

static int fail_first_key(void *self, unsigned parts, struct event *e, struct err *err)
{
    if (slice_compare(e->row.key, slice_str(names[0])) == 0)
        return err_set(err, ERR_CORRUPT, "the value is damaged");
    return file.base.history->values(self, parts, e, err);
}

static void apply(struct command c)
{
    struct apply_result result;
    struct entry *e = make_entry(&c, state_applied(state) + 1, 1);
    must(state_apply(state, e, &result, nullptr) == 0 && result.status == 0);
    entry_unref(e);
}

static void put(const char *key)
{
    char text[32];
    struct command_text t;
    snprintf(text, sizeof(text), "set %.8s v", key);
    command_text_parse(&t, text);
    apply(t.command);
    command_text_release(&t);
}

/* Each feed's key is written before and after many other changes. */
static void fill(void)
{
    const struct state_options options = store_options();
    struct kv_image image;
    store_file_open(&file);
    must(kv_writer_image(file.writer, &image, nullptr) == 0);
    counting = *file.base.history;
    counting.next = count_next;
    base = file.base;
    base.history = &counting;
    state = state_new(&options, &base, &image.image);
    mem_free(image.sessions);
    apply((struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    for (int i = 0; i <= FEEDS; i++)
        snprintf(names[i], NAME_BYTES, "k%03d", i);
    for (int i = 0; i < 2 * FEEDS + OTHERS; i++)
        put(i < FEEDS ? names[i] : i < FEEDS + OTHERS ? "other" : names[i - FEEDS - OTHERS]);
    for (const struct memtable *m; (m = state_freeze(state)) != nullptr; state_flushed(state, m))
        store_file_flush(&file, m);
}

static int encode(const struct event *e, unsigned, struct buf *out)
{
    return buf_append(out, e->row.key.data, e->row.key.len);
}

static struct watch_feed *feed_from(int key, kv_version version)
{
    struct watch_feed *f = mem_zalloc(sizeof(*f));
    f->selection = (struct watch_selection){slice_str(names[key]), slice_str(names[key + 1]),
                                            encode, EVENT_KEY};
    f->priority = (uint64_t)key * 37 % FEEDS;
    f->until = WATCH_ENDLESS;
    buf_init(&f->end.key, LIMIT_KEY_BYTES);
    f->end.version = version;
    return f;
}

/* Frees the feed's events, and returns their number. */
static unsigned take(struct watch_feed *f)
{
    unsigned count = 0;
    for (struct watch_link *link; (link = f->fresh) != nullptr; count++) {
        f->fresh = link->next;
        if (--link->note->links == 0) {
            mem_free(link->note->text);
            mem_free(link->note);
        }
        mem_free(link);
    }
    return count;
}

/* Runs passes until all feeds have reached the present. Returns the feeds that have not got what they need. */
static unsigned catch_up(size_t slice_bytes)
{
    struct watch_pass *p = mem_zalloc(sizeof(*p));
    struct watch_feed *feeds[FEEDS];
    unsigned taken[FEEDS] = {}, wrong = 0;
    p->slice_bytes = slice_bytes;
    p->has_space = true;
    for (int i = 0; i < FEEDS; i++) /* the odd ones begin after the first write of their key */
        feeds[i] = feed_from(i, 2 + (kv_version)i + (kv_version)i % 2);
    do {
        p->slice_count = 0;
        for (int i = 0; i < FEEDS; i++) {
            taken[i] += take(feeds[i]);
            feeds[i]->was_read = false;
            if (feeds[i]->end.version <= state_version(state))
                p->slices[p->slice_count++] = feeds[i];
        }
        watch_pass_evaluate(&p->handle, state);
    } while (p->slice_count > 0);
    for (int i = 0; i < FEEDS; i++) {
        wrong += taken[i] != (i % 2 ? 1U : 2U) || feeds[i]->code != 0;
        watch_feed_free(feeds[i]);
    }
    mem_free(p);
    return wrong;
}

/* Both feeds begin at the damaged event, so their first scan is a shared one. */
static void test_damage(int first)
{
    struct watch_pass *p = mem_zalloc(sizeof(*p));
    struct watch_feed *feeds[] = {feed_from(0, 2), feed_from(1, 2)};
    unsigned taken = 0, passes = 0;
    counting.values = fail_first_key;
    p->slice_bytes = PLENTY;
    p->has_space = true;
    do {
        p->slice_count = 0;
        taken += take(feeds[1]);
        for (int i = 0; i < 2; i++) {
            struct watch_feed *f = feeds[i ^ first];
            f->selection.parts = EVENT_KEY | EVENT_VALUE;
            f->was_read = false;
            if (f->code != ERR_CORRUPT && f->end.version <= state_version(state))
                p->slices[p->slice_count++] = f;
        }
        watch_pass_evaluate(&p->handle, state);
    } while (p->slice_count > 0 && ++passes < OTHERS);
    is_i64(feeds[0]->code, ERR_CORRUPT, "a feed that wants a damaged value fails, in place %d",
           first);
    ok(feeds[1]->code == 0 && taken == 2, "and one that has shared its scan gets all its events");
    watch_feed_free(feeds[0]);
    watch_feed_free(feeds[1]);
    mem_free(p);
}

int main(void)
{
    fill();
    is_u64(catch_up(PLENTY), 0, "feeds that begin at different versions get their own events");
    ok(events_read < 2 * (uint64_t)OTHERS, "and share one scan of the history");
    is_u64(catch_up(1), 0, "they also get them if each slice holds only one event");
    test_damage(0);
    test_damage(1);
    state_free(state);
    store_file_close(&file);
    return done();
}
