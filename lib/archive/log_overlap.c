#include "lib/archive/log_overlap.h"

#include <stdlib.h>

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

int log_overlap_read(struct log_overlap *x, struct archive *a, struct object *o, struct err *err)
{
    struct log_reader reader = {0};
    struct log_position *end = bsearch(&(struct log_position){.index = o->index}, x->ends, x->count,
                                       sizeof(*end), compare_indexes);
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
