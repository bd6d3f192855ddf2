/* The writer's work between flushes: it removes old events, moves large values, and shrinks kv.db. */
#include "lib/base/mem.h"
#include "lib/store/migrate/migrate_internal.h"
#include "lib/store/state/kv_writer_internal.h"

static bool has_rows_to_tidy(const struct kv_writer *w)
{
    return writer_may_tidy(w) &&
           (atomic_load(&w->untrimmed) || (atomic_load(&w->unmoved) && !atomic_load(&w->scarce)));
}

kv_version kv_writer_untrimmed(const struct kv_writer *w)
{
    return atomic_load(&w->untrimmed);
}

static bool has_data_to_count(const struct kv_writer *w)
{
    return atomic_load(&w->tables.data_size.asked) || atomic_load(&w->tables.data_size.counting);
}

bool kv_writer_needs_cleanup(const struct kv_writer *w)
{
    return has_rows_to_tidy(w) || has_data_to_count(w) || writer_shrink_due(w);
}

int kv_writer_cleanup(struct kv_writer *w, struct err *err)
{
    int code = writer_usable(w, err);
    if (code == 0)
        data_size_count(w);
    if (code || w->wal_frames > 0)
        return code;
    code = writer_shrink_step(w, !has_rows_to_tidy(w), err);
    if (code || w->wal_frames > 0 || !has_rows_to_tidy(w))
        return code;
    struct kv_head *head = mem_dup(&w->head, sizeof(w->head));
    code = writer_begin_flush(w, err);
    if (code == 0 && atomic_load(&w->untrimmed))
        code = kv_tables_trim(&w->tables, head, writer_cleanup_budget(w), err);
    else if (code == 0)
        code = migrate_large_values(&w->tables, head, writer_cleanup_budget(w), err);
    if (code == 0)
        code = kv_head_write_format(&w->meta, head, err);
    return writer_end_flush(w, head, code, err);
}
