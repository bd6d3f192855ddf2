/*
 * The sizes by which a node divides its work and its files. The result of an entry and the data format do not depend on
 * them, so members need not agree on them. The simulator of whole nodes makes them small, so that a few keys reach the
 * code for large amounts of data.
 */
#ifndef RAFTKV_BASE_TUNING_H
#define RAFTKV_BASE_TUNING_H

#include <stdint.h>

struct tuning {
    /* lib/kv */
    uint32_t packed_block_keys; /* in one block of a bulk delete */
    uint32_t scan_steps_back;   /* a slice of a scan of the past ends after this many */
    uint32_t pass_after_steps;  /* an operation that walks less does not displace another pass */
    uint32_t pass_cost_min;     /* a pass reads about this many events at a time, or more */
    uint32_t pass_bytes;        /* the memory of one pass over the events */
    uint32_t vacancy_keys;      /* a scan records a vacancy after this many deleted keys */
    uint32_t vacancy_bytes;     /* the memory of the vacancies of one table */
    uint32_t tally_events;      /* those that one step of the correction of a tally reads */

    /* lib/replica */
    uint32_t compaction_entries; /* the fewest that are worth a compaction of the log */

    /* lib/policy */
    /* A memtable grows if the store has this many keys for each of its rows. */
    uint32_t memtable_keys_per_row;

    /* lib/store/log */
    uint32_t log_run_bytes; /* a reader decodes a whole run to get one of its entries */
    uint32_t log_checkpoint_frames;
    uint32_t log_compact_rows_min; /* compaction may delete at least so many rows with each write */
    uint32_t log_compact_rows_max; /* the rows that an idle disk thread deletes at a time */
    uint32_t log_kept_pages;       /* free pages of raft.db that are not returned to the disk */

    /* lib/store/state */
    uint32_t block_bytes;      /* of a block of rows or events; at most KV_BLOCK_BYTES */
    uint32_t writer_cache_kib; /* the page cache of the connection that writes kv.db */
    uint32_t reader_cache_kib; /* that of the connection that reads it */
    uint32_t cleanup_bytes;    /* the work of one step of the cleanup */
    uint32_t tombstones;       /* more are merged; from 4 to TOMBSTONES_MAX */
    uint32_t copy_gain_bytes;  /* a copy of kv.db must return at least this much */
    uint32_t converted_pages;  /* a larger file gets the blocks of format 5 from a copy */
    uint32_t count_step_rows;  /* the rows or events in one step of the count of the data size */
    uint32_t checkpoint_pages; /* the least that one step of a long checkpoint copies */

    /* lib/member */
    uint32_t snapshot_chunk_bytes, backup_piece_bytes; /* multiples of the size of a page */

    /* lib/server */
    uint32_t read_slice_rows; /* a long read lets writes be applied after this many */
    uint32_t hash_slice_rows;
    /* A message of RangeStream ends with the key that reaches this size. */
    uint32_t range_chunk_bytes;
    /* A page of the past ends after this many slices, because it may pass millions of keys that did not exist then. */
    uint32_t page_slices;
};

extern const struct tuning tuning_default;

#endif
