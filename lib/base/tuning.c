#include "lib/base/tuning.h"

#include "lib/base/limits.h"

const struct tuning tuning_default = {
    .packed_block_keys = 32,
    /* With the work for the key that exceeds them, these take a few milliseconds. */
    .scan_steps_back = 128,
    .pass_after_steps = 8,
    .pass_cost_min = 512,
    .pass_bytes = 8 << 20,
    .vacancy_keys = 16,
    .vacancy_bytes = 4 << 20,
    .tally_events = 1024,
    .compaction_entries = 64,
    /* A page holds about 30 small rows, so a flush then has about seven rows for each page. */
    .memtable_keys_per_row = 4,
    .log_run_bytes = 128 << 10,
    /* Each checkpoint pauses the log, and frequent short pauses are better than rare long ones. */
    .log_checkpoint_frames = 250,
    .log_compact_rows_min = LIMIT_COMPACT_ROWS_MIN,
    .log_compact_rows_max = LIMIT_COMPACT_ROWS_MAX,
    .log_kept_pages = 8192,
    .block_bytes = 4040,
    .writer_cache_kib = LIMIT_WRITER_CACHE_KIB,
    .reader_cache_kib = LIMIT_READER_CACHE_KIB,
    .cleanup_bytes = 16 << 20,
    .tombstones = 1024,
    .copy_gain_bytes = 16 << 20,
    .converted_pages = 256,
    .count_step_rows = 16384,
    .checkpoint_pages = 2048,
    .snapshot_chunk_bytes = 1 << 20,
    .backup_piece_bytes = 1 << 20,
    .read_slice_rows = 2048,
    .hash_slice_rows = 512,
    .range_chunk_bytes = 512 << 10,
    .page_slices = 128,
};
