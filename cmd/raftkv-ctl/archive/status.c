/* archive status, which needs only the listing. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"
#include "lib/archive/settings.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"

enum { SKEW_MS = 60000 };

struct line_report {
    const struct line *line;
    /* The end of the cluster's previous line, if time is missing since then. */
    const struct recovery_window *gap_after;
    uint64_t objects, bytes;
    uint32_t keys[ARCHIVE_KEYS_MAX];
    size_t key_count;
    const struct object *judged; /* the last base that has a verdict, or NULL */
    struct err problem;          /* of the branch that the line ends */
    bool is_past;                /* its damage lies before the promised period */
};

static void add_key(struct line_report *r, uint32_t key)
{
    for (size_t i = 0; i < r->key_count; i++)
        if (r->keys[i] == key)
            return;
    if (key != 0 && r->key_count < ARCHIVE_KEYS_MAX)
        r->keys[r->key_count++] = key;
}

static void report_init(struct line_report *r, const struct inventory *v, const struct line *l,
                        const struct recovery_window *previous)
{
    *r = (struct line_report){.line = l, .is_past = line_damage_is_past(v, l)};
    r->problem.code = line_judge(v, l, &r->problem);
    for (const struct object *o = l->bases.at; o < l->logs.at + l->logs.count; o++) {
        r->objects++;
        r->bytes += o->bytes;
        add_key(r, o->key);
    }
    for (const struct object *o = l->bases.at; o < l->bases.at + l->bases.count; o++)
        r->judged = o->verdict != BASE_FIRST ? o : r->judged;
    if (previous && l->window_count > 0 && digest_equal(previous->bases.at->cluster, l->cluster) &&
        previous->until_ms < l->windows->bases.at->latest_ms)
        r->gap_after = previous;
}

static bool has_log(const struct recovery_window *w)
{
    return w->last > w->bases.at->index || w->until_ms > w->bases.at->latest_ms;
}

static void print_text(const struct line_report *r, const struct archive_keys *keys)
{
    const struct line *l = r->line;
    char from[HISTORY_POINT_TEXT_BYTES], to[HISTORY_POINT_TEXT_BYTES];
    printf("line %s\n", l->name);
    if (r->gap_after)
        printf("  gap       from %s to %s\n", shown_time(r->gap_after->until_ms, from),
               shown_time(l->windows->bases.at->latest_ms, to));
    for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++) {
        shown_time(w->bases.at->latest_ms, from);
        if (has_log(w))
            printf("  restores  versions %" PRIu64 " to %" PRIu64 ", from %s to %s\n",
                   w->bases.at->version, w->last_version, from, shown_time(w->until_ms, to));
        else
            printf("  restores  version %" PRIu64 ", a base of %s\n", w->last_version, from);
    }
    if (l->forks.count > 0)
        printf("  fork      at entry %" PRIu64 "; later states need get --accept-disproved\n",
               l->forks.at->index);
    else if (l->window_count == 0)
        puts("  restores  nothing, because it has no complete base");
    if (r->judged)
        printf("  verified  %s%s\n", r->judged->verdict >= BASE_FAILED ? "FAILED at " : "",
               shown_time(r->judged->latest_ms, from));
    else
        puts("  verified  not yet by a replay");
    if (l->damage.code != 0)
        printf("  %s%s\n", r->is_past ? "past loss " : "damage    ", l->damage.text);
    if (r->problem.code != 0 && (l->window_count > 0 || l->forks.count > 0) &&
        strcmp(r->problem.text, l->damage.text) != 0)
        printf("  problem   %s\n", r->problem.text);
    printf("  keys      %s", r->key_count == 0 ? "none; it is not encrypted" : "");
    for (size_t i = 0; i < r->key_count; i++)
        printf("%s%08" PRIx32 "%s", i > 0 ? ", " : "", r->keys[i],
               archive_keys_find(keys, r->keys[i]) ? "" : " (not given)");
    printf("\n  size      %.1f MB in %" PRIu64 " objects\n", (double)r->bytes / 1e6, r->objects);
}

static void print_json(struct json_writer *json, const struct line_report *r)
{
    const struct line *l = r->line;
    json_begin(json, "line", l->name, "windows", JSON_OPEN_ARRAY);
    for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++)
        json_write_object(json, "first_version", w->bases.at->version, "last_version",
                          w->last_version, "from_ms", w->bases.at->latest_ms, "until_ms",
                          w->until_ms, "bases", w->bases.count, "log", has_log(w));
    json_end(json);
    json_fields(json, "keys", JSON_OPEN_ARRAY);
    for (size_t i = 0; i < r->key_count; i++)
        json_write(json, JSON_FORMAT("%08" PRIx32, r->keys[i]));
    json_end(json);
    json_fields(json, "objects", r->objects, "bytes", r->bytes, "gap_from_ms",
                JSON_IF(r->gap_after, r->gap_after->until_ms), "fork_entry",
                JSON_IF(l->forks.count > 0, l->forks.at->index));
    if (r->judged)
        json_fields(json, r->judged->verdict >= BASE_FAILED ? "failed_ms" : "verified_ms",
                    r->judged->latest_ms);
    json_fields(json, r->is_past ? "past_loss" : "damage", JSON_IF(l->damage.code, l->damage.text),
                "problem", JSON_IF(r->problem.code, r->problem.text));
    json_end(json);
}

/* A time in the future is that of a wrong clock. */
static uint64_t line_until_ms(const struct line *l, uint64_t now_ms)
{
    uint64_t newest = 0;
    for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++) {
        if (w->bases.at->latest_ms <= now_ms + SKEW_MS)
            newest = MAX(newest, w->bases.at->latest_ms);
        for (const struct object *o = w->logs.at; o < w->logs.at + w->logs.count; o++)
            if (!o->unusable && o->latest_ms <= now_ms + SKEW_MS)
                newest = MAX(newest, o->latest_ms);
    }
    return newest;
}

/* Returns the time up to which the state of all shards is known, or 0. */
static uint64_t newest_ms(const struct inventory *v, uint64_t now_ms)
{
    uint64_t newest = 0, oldest_current = UINT64_MAX;
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        const uint64_t until_ms = line_until_ms(l, now_ms);
        newest = MAX(newest, until_ms);
        if (until_ms > 0 && line_is_current(v, l))
            oldest_current = MIN(oldest_current, until_ms);
    }
    return MIN(newest, oldest_current);
}

/* `json` is NULL for output as text, and is otherwise inside the array of lines. */
static void print_settings(const struct inventory *v, struct json_writer *json, uint64_t age_ms)
{
    const struct archive_settings s = settings_listed(v);
    char text[RETENTION_TEXT_BYTES];
    if (json) {
        json_end(json);
        json_fields(json, "age_ms", age_ms);
        if (s.number > 0)
            json_fields(json, "id", json_hex64(s.id), "keep_ms", s.retention.keep_ms, "keep_daily",
                        s.retention.keep_daily);
        json_end_line(json);
    } else if (s.number > 0) {
        printf("\narchive %016" PRIx64 "\n  retention %s\n", s.id,
               retention_text(s.retention, text));
    }
}

/* A line that never got a base has promised nothing, unless it is the latest one. */
static void note_failure(const struct inventory *v, const struct line_report *r,
                         struct err *failure)
{
    const struct line *l = r->line;
    const struct err *found = r->problem.code != 0 ? &r->problem : &l->damage;
    if (found->code == ERR_NOT_FOUND ? l != inventory_unrestorable_end(v)
                                     : found->code == 0 || r->is_past)
        return;
    if (failure->code == 0)
        err_reword(failure, found->code, found, "line %s: %s", l->name, found->text);
}

int archive_status(struct archive_access *a, struct inventory *v, struct err *err)
{
    struct json_writer *json = a->ctl->output == OUTPUT_JSON ? JSON_TO(stdout) : nullptr;
    const uint64_t now_ms = clock_wall_ms(), until_ms = newest_ms(v, now_ms),
                   age_ms = now_ms - MIN(until_ms, now_ms);
    const struct recovery_window *previous = nullptr;
    bool has_fork = false;
    struct line_report report;
    char time[HISTORY_POINT_TEXT_BYTES];
    err->code = 0;
    access_clear(a);
    if (json)
        json_begin(json, "lines", JSON_OPEN_ARRAY);
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        report_init(&report, v, l, previous);
        if (!json && l > v->lines)
            putchar('\n');
        if (json)
            print_json(json, &report);
        else
            print_text(&report, &a->keys);
        note_failure(v, &report, err);
        has_fork = has_fork || l->forks.count > 0;
        previous = l->window_count > 0 ? &l->windows[l->window_count - 1] : previous;
    }
    print_settings(v, json, age_ms);
    if (!previous && err->code != ERR_UNAUTHENTICATED && !(has_fork && err->code != 0))
        return err_set(err, ERR_NOT_FOUND, "nothing can be restored");
    if (err->code == 0 && reading_options.max_age_ms > 0 && age_ms > reading_options.max_age_ms)
        return err_set(err, ERR_TOO_STALE, "the archive ends at %s, which is %" PRIu64 " s ago",
                       shown_time(until_ms, time), age_ms / 1000);
    return err->code;
}
