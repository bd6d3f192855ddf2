/*
 * What the files about mirrors share:
 *
 *   mirror.c         the protocol
 *   mirror_wire.c    the encoding of steps, pages and messages
 *   mirror_run.c     applying a step; mirror_import.c applies a page
 *   mirror_export.c  making a page
 *   mirror_compose.c making a page from a source that is not a state
 *   journal.c        the changes of the system table that a source keeps
 *
 * They have these rows in the system table, none of which a page carries:
 *
 *   key                    value
 *   'm' 0                  the parts of struct mirror that are not in the state's header
 *   'j' version number     items: changes of system rows at that version; the number is a u32
 *   'p' number             items: a part of the next version
 */
#ifndef RAFTKV_KV_MIRROR_INTERNAL_H
#define RAFTKV_KV_MIRROR_INTERNAL_H

#include "lib/kv/draft_internal.h"
#include "lib/kv/mirror/mirror_page.h"

/* The kinds of system rows that a standby copies, in ascending order. */
#define MIRROR_CARRIED "aiklqwx"
bool mirror_carries(struct slice system_key);

/* ---- mirror_wire.c ---- */

enum item_flag {
    ITEM_SYSTEM = 1 << 0, /* it belongs to the system table */
    ITEM_DELETED = 1 << 1,
    ITEM_EXPIRED = 1 << 2,
    ITEM_COUNTS = 1 << 3, /* the row has `created` and `writes` */
    ITEM_COPIED = 1 << 4, /* it is a row after the cursor, and not a change */
};

struct item {
    unsigned flags;
    uint16_t step; /* as in struct event */
    struct row row;
};
size_t item_bytes(const struct item *item);
void item_append(struct buf *out, const struct item *item); /* it must fit */
/* Returns false at the end and at a malformed item, and only in the former case is `*rest` empty. */
bool item_next(struct slice *rest, struct item *item);

/* The first byte of a cursor. System rows are copied first, so that users arrive before any key. */
enum { CURSOR_SYSTEM = 1, CURSOR_KEYS = 2 };
bool cursor_covers(const struct mirror_position *at, bool system, struct slice key);

enum page_flag {
    PAGE_PARTIAL = 1 << 0,        /* its items are a part of the version after `version` */
    PAGE_WHOLE = 1 << 1,          /* it ends the initial copy */
    PAGE_CURRENT = 1 << 2,        /* as in struct mirror_page_facts */
    PAGE_DROPS_SESSIONS = 1 << 3, /* the source has none of those that the standby has */
    PAGE_GAPS = 1 << 4, /* it ends with the source's gaps; only for a standby in format 4 */
};

struct page {
    uint64_t flags;
    kv_version from, version; /* of the standby, before and after; `from` is 0 in the first page */
    uint64_t journal_rows, events; /* with PAGE_PARTIAL: as in struct mirror_position */
    uint64_t epoch, sessions_at;
    uint64_t count; /* of the items and the sessions */
    /* These describe the source's present state. */
    kv_version present;
    uint64_t now_ms, renewed_ms, last_lease;
    kv_version forgotten, compacted, parted, rejoined;
    struct slice items, sessions; /* the sessions are in ascending order of their clients */
    struct slice gaps;
};
enum { PAGE_HEAD_BYTES = 17 * 8 };
void page_head_encode(const struct page *p, uint8_t out[PAGE_HEAD_BYTES]);
bool page_decode(struct slice in, struct page *p); /* checks only the head */
uint32_t mirror_step_rows(struct slice step);      /* for command_weight; it need not be valid */

enum { PAGE_SESSION_BYTES = 64 + COMMAND_CLIENT_BYTES + BATCH_EXISTED_BYTES }; /* at most */
void page_session_append(struct buf *out, const struct session *s);
bool page_session_next(struct slice *rest, struct session *s); /* like item_next */

/* ---- mirror_export.c ---- */

/* Appends up to `limit` sessions that were used after `*at` if they fit into `space` bytes, and advances `*at`.
 * Returns true if none is left. `*all`, unless it is NULL, is set if the state has no older ones. */
bool page_sessions_append(struct draft *d, raft_index *at, uint32_t limit, size_t space,
                          struct buf *out, bool *all);

/* ---- mirror_run.c, mirror_import.c ---- */

/* Fills in the fields that the record has. Returns false if it is malformed. */
bool mirror_record_decode(struct slice value, struct mirror *m);
bool mirror_is_unused(
    struct draft *d); /* the cluster has never had a key, and has no lease or index */
void mirror_load(struct draft *d, struct mirror *m);
void mirror_store(struct draft *d, const struct mirror *m);
/* These return the status of struct apply_result. */
int mirror_run(struct draft *d, struct slice step, raft_index index);
int mirror_end_stage(struct draft *d, const struct command *c, raft_index index);
int mirror_import(struct draft *d, struct mirror *m, struct slice page, raft_index index);
void mirror_drop_parts(struct draft *d, struct mirror *m);

/* ---- journal.c ---- */

enum { JOURNAL_ROW_BYTES = 128 << 10 }; /* no row is larger */

/* Collects the changes of one entry. Initialise it as {.draft = d}. */
struct journal {
    struct draft *draft;
    struct buf items;
    uint32_t count, rows;
    uint64_t bytes;
};
void journal_add(struct journal *j, const struct memwrite *w);
uint64_t journal_end(struct journal *j); /* returns the size of what it has added to the draft */
/* Returns the rows from the one with this version and number on. */
struct row_list journal_read(struct draft *d, kv_version version, uint32_t number, uint32_t limit,
                             uint64_t bytes_max);
void journal_trim(struct draft *d, kv_version standby_version); /* the work of a tick */

#endif
