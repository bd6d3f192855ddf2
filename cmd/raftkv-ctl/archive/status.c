/* archive status, which needs only the listing. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "cmd/raftkv-ctl/archive/subcommands.h"

struct line_report {
    const struct line *line;
    const struct window
        *gap_after; /* the end of the cluster's line before, if time is missing since */
    uint64_t objects, bytes;
    uint32_t keys[ARCHIVE_KEYS_MAX];
    size_t key_count;
    const struct object *judged; /* the last base that has a verdict, or NULL */
};

static void add_key(struct line_report *r, uint32_t key)
{
    for (size_t i = 0; i < r->key_count; i++)
        if (r->keys[i] == key)
            return;
    if (key != 0 && r->key_count < ARCHIVE_KEYS_MAX)
        r->keys[r->key_count++] = key;
}

static void report_init(struct line_report *r, const struct line *l, const struct window *previous)
{
    *r = (struct line_report){.line = l};
    for (const struct object *o = l->bases.at; o < l->logs.at + l->logs.count; o++) {
        r->objects++;
        r->bytes += o->bytes;
        r->judged = o->verdict != BASE_FIRST ? o : r->judged;
        add_key(r, o->key);
    }
    if (previous && l->window_count > 0 && digest_equal(previous->bases.at->cluster, l->cluster) &&
        previous->until_ms < l->windows->bases.at->latest_ms)
        r->gap_after = previous;
}

static bool has_log(const struct window *w)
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
    for (const struct window *w = l->windows; w < l->windows + l->window_count; w++) {
        shown_time(w->bases.at->latest_ms, from);
        if (has_log(w))
            printf("  restores  versions %" PRIu64 " to %" PRIu64 ", from %s to %s\n",
                   w->bases.at->version, w->last_version, from, shown_time(w->until_ms, to));
        else
            printf("  restores  version %" PRIu64 ", a base of %s\n", w->last_version, from);
    }
    if (l->window_count == 0)
        puts("  restores  nothing, because it has no complete base");
    if (r->judged)
        printf("  verified  %s%s\n", r->judged->verdict == BASE_FAILED ? "FAILED at " : "",
               shown_time(r->judged->latest_ms, from));
    else
        puts("  verified  not yet by a replay");
    if (l->damage.code != 0)
        printf("  damage    %s\n", l->damage.text);
    printf("  keys      %s", r->key_count == 0 ? "none; it is not encrypted" : "");
    for (size_t i = 0; i < r->key_count; i++)
        printf("%s%08" PRIx32 "%s", i > 0 ? ", " : "", r->keys[i],
               archive_keys_find(keys, r->keys[i]) ? "" : " (not given)");
    printf("\n  size      %.1f MB in %" PRIu64 " objects\n", (double)r->bytes / 1e6, r->objects);
}

/* The text of damage that a listing shows has only names of objects and numbers, so it needs no escapes. */
static void print_json(const struct line_report *r)
{
    const struct line *l = r->line;
    printf("{\"line\":\"%s\",\"windows\":[", l->name);
    for (const struct window *w = l->windows; w < l->windows + l->window_count; w++)
        printf("%s{\"first_version\":%" PRIu64 ",\"last_version\":%" PRIu64 ",\"from_ms\":%" PRIu64
               ",\"until_ms\":%" PRIu64 ",\"bases\":%zu,\"log\":%s}",
               w > l->windows ? "," : "", w->bases.at->version, w->last_version,
               w->bases.at->latest_ms, w->until_ms, w->bases.count, has_log(w) ? "true" : "false");
    fputs("],\"keys\":[", stdout);
    for (size_t i = 0; i < r->key_count; i++)
        printf("%s\"%08" PRIx32 "\"", i > 0 ? "," : "", r->keys[i]);
    printf("],\"objects\":%" PRIu64 ",\"bytes\":%" PRIu64, r->objects, r->bytes);
    if (r->gap_after)
        printf(",\"gap_from_ms\":%" PRIu64, r->gap_after->until_ms);
    if (r->judged)
        printf(",\"%s\":%" PRIu64, r->judged->verdict == BASE_FAILED ? "failed_ms" : "verified_ms",
               r->judged->latest_ms);
    if (l->damage.code != 0)
        printf(",\"damage\":\"%s\"", l->damage.text);
    putchar('}');
}

int archive_status(struct archive_access *a, struct inventory *v, struct err *err)
{
    const bool json = a->ctl->output == OUTPUT_JSON;
    const struct window *previous = NULL;
    struct line_report report;
    fputs(json ? "{\"lines\":[" : "", stdout);
    for (const struct line *l = v->lines; l < v->lines + v->line_count; l++) {
        report_init(&report, l, previous);
        if (l > v->lines)
            putchar(json ? ',' : '\n');
        if (json)
            print_json(&report);
        else
            print_text(&report, &a->keys);
        previous = l->window_count > 0 ? &l->windows[l->window_count - 1] : previous;
    }
    fputs(json ? "]}\n" : "", stdout);
    return previous ? 0 : err_set(err, ERR_NOT_FOUND, "nothing can be restored");
}
