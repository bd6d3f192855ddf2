#include "lib/archive/log_overlap.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"

static int compare_indexes(const void *one, const void *other)
{
    const struct log_position *a = one, *b = other;
    return (a->index > b->index) - (a->index < b->index);
}

void log_overlap_init(struct log_overlap *x, struct object *const *objects, size_t count)
{
    struct log_position *all = mem_calloc(2 * count + 1, sizeof(*all));
    size_t total = 0;
    for (size_t i = 0; i < count; i++) {
        if (objects[i]->kind == OBJECT_LOG) {
            all[total++].index = objects[i]->index;
            all[total++].index = objects[i]->last;
        }
    }
    qsort(all, total, sizeof(*all), compare_indexes);
    *x = (struct log_overlap){.ends = all};
    for (size_t i = 0; i < total; i++)
        if (x->count == 0 || all[x->count - 1].index != all[i].index)
            all[x->count++] = all[i];
}

static void compare_entry(struct log_overlap *x, struct log_position *known,
                          struct log_position found)
{
    if (known->term != 0 && log_positions_relate(*known, found) == LOG_DIFFERS)
        x->fork = x->fork != 0 && x->fork < found.index ? x->fork : found.index;
    else if (known->crc == 0)
        *known = found;
}

static struct log_position *find_end(const struct log_overlap *x, raft_index index)
{
    return bsearch(&(struct log_position){.index = index}, x->ends, x->count, sizeof(*x->ends),
                   compare_indexes);
}

int log_overlap_read(struct log_overlap *x, struct archive *a, struct object *o, struct err *err)
{
    struct log_reader reader = {};
    struct log_position *end = find_end(x, o->index);
    int code = log_reader_open(&reader, a, o, err);
    for (; code == 0 && end < x->ends + x->count && end->index <= o->last; end++)
        if ((code = log_reader_skip(&reader, end->index, err)) == 0)
            compare_entry(x, end, reader.position);
    log_reader_release(&reader);
    return code;
}

void log_overlap_release(struct log_overlap *x)
{
    mem_free(x->ends);
}

/* ---- choosing one cluster's log after a fork ---- */

static int compare_last_descending(const void *one, const void *other)
{
    const struct object *a = *(struct object *const *)one, *b = *(struct object *const *)other;
    return a->last != b->last ? (a->last < b->last) - (a->last > b->last) : object_compare(b, a);
}

/* An object that differs from those read so far becomes unusable, and leaves `x` unchanged. */
static int read_if_equal(struct log_overlap *x, struct archive *a, struct object *o,
                         struct err *err)
{
    struct log_position *first = find_end(x, o->index);
    const size_t count = (size_t)(find_end(x, o->last) - first) + 1;
    struct log_overlap trial = {.ends = mem_dup(first, count * sizeof(*first)), .count = count};
    const int code = log_overlap_read(&trial, a, o, err);
    if (code == 0 && trial.fork == 0)
        memcpy(first, trial.ends, count * sizeof(*first));
    else if (code == 0)
        o->unusable = FLAW_DISPROVED;
    log_overlap_release(&trial);
    return code == ERR_CORRUPT ? 0 : code;
}

static int keep_longest_log(struct archive *a, struct line *l, struct err *err)
{
    struct object **list = mem_calloc(l->logs.count + 1, sizeof(struct object *));
    struct log_overlap x;
    size_t count = 0;
    int code = 0;
    for (struct object *o = l->logs.at; o < l->logs.at + l->logs.count; o++)
        if (!o->unusable && o->last >= l->forks.at->index)
            list[count++] = o;
    qsort(list, count, sizeof(struct object *), compare_last_descending);
    log_overlap_init(&x, list, count);
    archive_prefetch(a, mem_dup(list, (count + 1) * sizeof(struct object *)), count);
    for (size_t i = 0; code == 0 && i < count; i++) {
        code = archive_progress(a, "comparing the log", i, count, err);
        code = code ? code : read_if_equal(&x, a, list[i], err);
    }
    archive_prefetch(a, nullptr, 0);
    log_overlap_release(&x);
    mem_free(list);
    return code;
}

/* A base does not show which of the two clusters it is of. */
static void drop_replaceable_bases(struct line *l)
{
    for (const struct recovery_window *w = l->windows; w < l->windows + l->window_count; w++)
        for (struct object *base = w->bases.at + 1; base < w->bases.at + w->bases.count; base++)
            if (base->index >= l->forks.at->index)
                base->unusable = FLAW_DISPROVED;
}

int log_overlap_resolve_forks(struct archive *a, struct inventory *v, struct err *err)
{
    for (struct line *l = v->lines; v->accepts_disproved && l < v->lines + v->line_count; l++) {
        if (l->forks.count == 0)
            continue;
        const int code = keep_longest_log(a, l, err);
        if (code != 0)
            return code;
        struct err why;
        err_set(&why, ERR_CORRUPT,
                "two clusters with one id have written line %s from entry %" PRIu64
                " on, so only the longer log is used",
                l->name, l->forks.at->index);
        line_drop_unusable(l, &why);
        drop_replaceable_bases(l);
        line_drop_unusable(l, &why);
    }
    return 0;
}
