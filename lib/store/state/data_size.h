/*
 * Keeps the data size of a state file: the sum of row_data_bytes over the versions that it holds. Those are the rows,
 * the former rows of the events, and the deletes.
 *
 * No format stores that sum, so it is counted once after the file has been opened, in steps between which flushes and
 * trimming go on. Each of those corrects the part of the sum that has been counted:
 *
 *   OFF --asked--> ROWS --all keys passed--> EVENTS --all events up to `last` passed--> KNOWN
 *
 * Only the flusher may use this, except for the atomic fields.
 */
#ifndef RAFTKV_STORE_DATA_SIZE_H
#define RAFTKV_STORE_DATA_SIZE_H

#include <stdatomic.h>

#include "lib/store/state/kv_block.h"

struct data_size {
    enum { DATA_SIZE_OFF, DATA_SIZE_ROWS, DATA_SIZE_EVENTS, DATA_SIZE_KNOWN } stage;
    uint64_t sum;
    struct event_position passed; /* the last row or event that was counted */
    kv_version last;              /* the version of the file when it last counted rows */
    uint64_t removed;             /* what the open transaction has taken out of `sum` */
    uint64_t retry_us;            /* after an error, it does not count again before this time */
    uint32_t step_rows;           /* the rows or events in one step; 0: the default */

    atomic_bool asked, counting;
    atomic_uint_fast64_t shown;   /* `sum` + 1, or 0 unless that is known */
    atomic_uint_fast64_t trimmed; /* it has no event up to this version */
};

struct kv_writer;
/* Restarts the count. Whatever adds or removes versions without the calls below must call this. */
void data_size_forget(struct data_size *d);
/* Trimming removes this event. `former_len` is the length of its former value. */
void data_size_remove(struct data_size *d, const struct kv_event *e, size_t former_len);
void data_size_end_transaction(struct data_size *d, bool committed);
/* Follows the commit of a flush, before anything else changes the file. */
void data_size_flushed(struct kv_writer *w, const struct memtable *m);
/* Takes one step of the count, if that is due. An error is logged, and the count begins again later. */
void data_size_count(struct kv_writer *w);

#endif
