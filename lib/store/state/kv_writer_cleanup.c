/* The writer's work between flushes: it removes old events, moves large values, and shrinks kv.db. */
#include <inttypes.h>

#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/store/sqlite/write_pace.h"
#include "lib/store/state/kv_writer_internal.h"

enum {
    /* The file shrinks by itself if this many bytes, and 1/SHRINK_SHARE of it, can be returned. */
    SHRINK_BYTES = 16 << 20,
    SHRINK_SHARE = 4,
    /* On a full disk, this many bytes of free pages admit more writes than free space would
     * (member/space.c). */
    SHRINK_SCARCE_KEPT_BYTES = 17 << 20,
    REWRITE_BYTES = 32 << 20, /* a file without a pointer map shrinks if it holds no more */
};

/* Returns the bytes of the free pages that shrinking is to return. */
static uint64_t spare_bytes(const struct kv_writer *w)
{
    bool keeps = atomic_load(&w->scarce) && !atomic_load(&w->shrink_asked);
    uint64_t kept = keeps ? SHRINK_SCARCE_KEPT_BYTES : 0, unused = atomic_load(&w->free_bytes);
    return atomic_load(&w->can_shrink) && unused > kept ? unused - kept : 0;
}

/* A rewrite needs space in the WAL for all that the file holds. */
void writer_show_shrinking(struct kv_writer *w, uint64_t whole)
{
    bool small = whole - atomic_load(&w->free_bytes) <= REWRITE_BYTES;
    bool rewrites = small && (!atomic_load(&w->scarce) || atomic_load(&w->shrink_asked));
    atomic_store(&w->can_shrink, rewrites || kv_file_has_map(w->db));
    if (spare_bytes(w) >= SHRINK_BYTES && spare_bytes(w) >= whole / SHRINK_SHARE)
        atomic_store(&w->shrink_due, true);
}

void kv_writer_shrink(struct kv_writer *w)
{
    atomic_store(&w->shrink_asked, true);
}

bool kv_writer_shrinking(const struct kv_writer *w)
{
    return atomic_load(&w->shrink_due) || atomic_load(&w->shrink_asked);
}

bool kv_writer_can_shrink(const struct kv_writer *w)
{
    return atomic_load(&w->can_shrink);
}

uint64_t kv_writer_shrinks(const struct kv_writer *w)
{
    return atomic_load(&w->shrinks);
}

/* A reader may prevent the truncation of the WAL, which then keeps its space. */
static int shrink_end(struct kv_writer *w, struct err *err)
{
    int frames, moved,
        code = sq_checkpoint(w->db, SQLITE_CHECKPOINT_TRUNCATE, &frames, &moved, err);
    if (code != 0 && code != ERR_LOCKED)
        return atomic_load(&w->given_up) ? writer_usable(w, err) : writer_failed(w, code, err);
    writer_show(w);
    uint64_t bytes = atomic_load(&w->file_bytes);
    if (bytes < w->shrunk_from)
        log_info("kv.db has shrunk", "from=%" PRIu64 " bytes=%" PRIu64, w->shrunk_from, bytes);
    w->shrunk_from = 0;
    atomic_fetch_add(&w->shrinks, 1);
    atomic_store(&w->shrink_due, false);
    atomic_store(&w->shrink_asked, false);
    return 0;
}

static int rewrite(struct kv_writer *w, struct err *err)
{
    write_pace_begin(writer_slice_pause_us(w));
    int code = kv_file_rewrite(w->db, err);
    write_pace_end();
    if (code)
        code = atomic_load(&w->given_up) ? writer_usable(w, err) : writer_failed(w, code, err);
    atomic_fetch_add(&w->dir->kv_epoch, 1);
    w->settled = false;
    writer_show(w);
    return code;
}

static int shrink(struct kv_writer *w, struct err *err)
{
    writer_show(w);
    uint64_t pages = spare_bytes(w) / PAGE_BYTES;
    if (w->shrunk_from == 0)
        w->shrunk_from = atomic_load(&w->file_bytes);
    if (pages == 0)
        return shrink_end(w, err);
    if (!kv_file_has_map(w->db))
        return rewrite(w, err);
    int code = writer_begin_flush(w, err);
    if (code == 0)
        code = kv_tables_shrink(&w->tables, pages, writer_cleanup_budget(w), err);
    return writer_end_flush(w, mem_dup(&w->head, sizeof(w->head)), code, err);
}

static bool has_rows_to_tidy(const struct kv_writer *w)
{
    return atomic_load(&w->untrimmed) || (atomic_load(&w->unmoved) && !atomic_load(&w->scarce));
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
    return has_rows_to_tidy(w) || has_data_to_count(w) || kv_writer_shrinking(w);
}

int kv_writer_cleanup(struct kv_writer *w, struct err *err)
{
    int code = writer_usable(w, err);
    if (code == 0)
        data_size_count(w);
    if (code || w->wal_frames > 0 || !(has_rows_to_tidy(w) || kv_writer_shrinking(w)))
        return code;
    if (!has_rows_to_tidy(w))
        return shrink(w, err);
    struct kv_head *head = mem_dup(&w->head, sizeof(w->head));
    code = writer_begin_flush(w, err);
    if (code == 0 && atomic_load(&w->untrimmed))
        code = kv_tables_trim(&w->tables, head, writer_cleanup_budget(w), err);
    else if (code == 0)
        code = kv_tables_move(&w->tables, head, writer_cleanup_budget(w), err);
    if (code == 0)
        code = kv_head_write_format(&w->meta, head, err);
    return writer_end_flush(w, head, code, err);
}
