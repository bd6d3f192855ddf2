/*
 * A draft collects the changes of one entry, so that an entry that is refused, or whose reading of
 * the base fails, changes nothing. Its reads see its own writes.
 *
 * The first error of the base is kept in `code`. From then on every row reads as absent, and the
 * draft will be discarded, so the code that works on it need not check each step.
 *
 * The system table has these rows. Numbers in keys are big endian, so that they sort.
 *
 *   key                     value
 *   'l' lease               deadline, TTL, flags, owner, home
 *   'k' lease key           (empty) the key was attached to the lease; see lease.c
 *   'w' waiter              deadline, previous waiter, next waiter, key
 *   'q' key                 first waiter, last waiter, length
 *   'd' deadline 'l'|'w' id (empty) the leases and waiters in the order of their deadlines
 *   'e' deadline 'l'|'w' id (empty) the same for the urgent ones, which have no row 'd'; see lease.c
 *   'a' ...                 users, roles and tokens; see auth_internal.h
 *   'i' ..., 'x' ...        secondary indexes; see index_internal.h
 *   'j' ..., 'm' ..., 'p' ... mirrors; see mirror_internal.h
 *   's' ...                 shards; see shard_internal.h
 *   'v'                     the versions that recoveries have lost; see gaps.h
 *   'g' version             the cluster time and history_bytes at the end of a group of events
 */
#ifndef RAFTKV_KV_DRAFT_INTERNAL_H
#define RAFTKV_KV_DRAFT_INTERNAL_H

#include "lib/kv/auth/auth.h"
#include "lib/kv/memtable_internal.h"

enum system_kind {
    SYSTEM_LEASE = 'l',
    SYSTEM_LEASE_KEY = 'k',
    SYSTEM_WAITER = 'w',
    SYSTEM_QUEUE = 'q',
    SYSTEM_DEADLINE = 'd',
    SYSTEM_URGENT = 'e',
    SYSTEM_GROUP = 'g',
    SYSTEM_AUTH = 'a',
    SYSTEM_INDEX = 'i',
    SYSTEM_INDEXED = 'x',
    SYSTEM_JOURNAL = 'j',
    SYSTEM_MIRROR = 'm',
    SYSTEM_PART = 'p',
    SYSTEM_SHARD = 's',
};

struct draft_row;
struct lookup;

struct draft {
    struct state *state;
    const struct entry *entry; /* the one that is being applied, or NULL */
    kv_version version;        /* that of the entry */
    uint64_t now_ms, wall_ms;
    struct identity who; /* the sender of the write */
    struct state_header header;
    uint64_t turn; /* as in apply_result */
    uint64_t event_bytes;
    uint64_t index_rows; /* the entries and lists of indexes that it has changed */
    uint32_t step;       /* the number of earlier operations that have changed keys */
    bool step_changes;   /* the present operation has changed a key */
    bool crosses;        /* it has keys on both sides of the border that a move would make */
    bool ends_memtable;
    int code;
    struct err *err;

    uint64_t delete_limit; /* as in struct command */
    /* Its deletes in both tables, and the size of those that are not in `bulk`. */
    uint64_t deletes, loose_size;
    struct bulk *bulk; /* may be NULL */

    struct hash_index index;
    struct draft_row **rows;
    size_t count, space;
    /* The rows that put a key. They move from the list to the tree when a span is read. */
    struct draft_row *unsorted_puts;
    RB_HEAD(draft_puts, draft_row) puts;

    /* The step and the key of the last event; see event_step. */
    uint16_t last_step;
    size_t last_key_len;
    uint8_t last_key[LIMIT_KEY_BYTES];
};

/* Returns the entry's serial number; see state_serial_at. */
static inline uint64_t draft_serial(const struct draft *d)
{
    return d->version + d->header.unversioned;
}

/* ---- draft.c ---- */

void draft_init(struct draft *d, struct state *s);
void draft_release(struct draft *d);
/* Returns the state's draft, empty. */
struct draft *draft_begin(struct state *s, kv_version version, struct err *err);
/* The same for a read, which commits nothing. In format 2 the draft has failed already. */
struct draft *draft_for_reading(struct state *s, struct err *err);
void draft_discard(struct draft *d); /* forgets the changes; the draft may be used further */
void draft_commit(struct draft *d);
bool draft_changes_keys(const struct draft *d);

/* Each returns a row that is valid until the next read, or a row of zeros. The first ignores the
 * draft's own writes. */
struct row draft_lookup(struct draft *d, const struct lookup *l);
struct row draft_get(struct draft *d, enum table table, struct slice key, unsigned parts);

/* Copies of the first rows of a range, which ignore the draft's own writes. The default of
 * `bytes_max` is COMMAND_DELETED_BYTES. */
struct row_list {
    struct row *rows;
    struct entry **copies;
    uint32_t count, space;
    bool more;
};
struct row_list draft_scan(struct draft *d, enum table table, unsigned parts,
                           const struct state_scan *scan);
int row_list_add(void *list, const struct row *row); /* returns 0 */
void row_list_release(struct row_list *list);
/* Copies a row's key and value into a new entry, and makes the row point there. */
struct entry *row_copy(struct row *row);
/* The same, but the copy also gets the frame that the draft's entry has for the value. */
struct entry *draft_row_copy(const struct draft *d, struct row *row);

/* Calls `emit` for the keys of a span that the draft has put, and returns its first result that is not 0. */
int draft_visit_puts(struct draft *d, struct span span, range_emitter *emit, void *argument);

void draft_next_step(struct draft *d); /* begins an operation of a transaction */
/* These copy their arguments. */
void draft_put(struct draft *d, enum table table, struct slice key, struct slice value,
               uint64_t lease);
void draft_delete(struct draft *d, enum table table, struct slice key, bool expired);
void draft_stage(struct draft *d, struct memwrite w); /* keeps the row's version, if it has one */
/* Writes a key at once, after the last step that can fail. It sets the version and timestamp. */
void draft_write_through(struct draft *d, struct memwrite *w);
/* Does to leases and queues what follows from the deletion of a key that has `lease`. */
void draft_key_goes(struct draft *d, struct slice key, uint64_t lease);

/* Returns whether the entry may delete a further key although it has reached a bound of state_options. */
bool draft_has_room(const struct draft *d);
/* Moves the deletes into the bulk delete once there are enough. That invalidates rows that were read. */
void draft_pack(struct draft *d);
struct bulk *draft_bulk(struct draft *d); /* creates it if necessary */

/* The name or the value of a system row. */
struct system_bytes {
    size_t len;
    uint8_t data[SYSTEM_KEY_BYTES];
};
/* Sets `b` to the kind, the number (except for a queue) and the tail, and returns it as a slice. */
struct slice system_name(struct system_bytes *b, enum system_kind kind, uint64_t number,
                         struct slice tail);
struct slice system_append(struct system_bytes *b, struct slice tail); /* returns all of `b` */
/* A value is `count` numbers and a tail. Reading returns false if the row is absent. */
void system_put(struct draft *d, struct slice name, const uint64_t *numbers, size_t count,
                struct slice tail);
bool system_decode(struct draft *d, const struct row *row, uint64_t *numbers, size_t count,
                   struct slice *tail);
bool system_get(struct draft *d, struct slice name, uint64_t *numbers, size_t count,
                struct slice *tail);
/* Fails the draft, because the system table contradicts itself. */
void system_broken(struct draft *d, const char *what);

/* ---- lease.c; the functions that return int return 0 or the status of a refusal ---- */

/* Moves a lease or waiter in the order of deadlines. A deadline of 0 means that it has no place. */
void deadline_move(struct draft *d, enum system_kind kind, uint64_t id, uint64_t from_ms,
                   uint64_t to_ms);
void deadlines_expire(struct draft *d); /* the work of a tick */

/* `*id` is the id that the client has chosen, or 0. With `own` the lease belongs to the key `home` alone, which
 * is attached to it. */
int lease_grant(struct draft *d, uint64_t ttl_ms, struct slice home, bool own, uint64_t *id);
int lease_renew(struct draft *d, uint64_t id, uint64_t *ttl_ms);
int lease_revoke(struct draft *d, uint64_t id, uint64_t *deleted, bool *more);
/* Returns false if there is no such lease. `*owner` is a user, or 0. */
bool lease_owner(struct draft *d, uint64_t id, uint64_t *owner);
/* Finds the lease's first key that is not below `from`, and returns false if there is none. */
bool lease_first_key(struct draft *d, uint64_t id, struct slice from, struct system_bytes *key);
/* Returns the deadline of the lease whose row has this value; see state_header.leases_renewed_ms. */
uint64_t lease_deadline_of(struct slice value, uint64_t renewed_ms);
bool lease_is_live(struct draft *d, uint64_t id);
int lease_attach(struct draft *d, uint64_t id, struct slice key);
void lease_make_urgent(struct draft *d, uint64_t id);
void lease_detach(struct draft *d, uint64_t id, struct slice key);

/* Finds the key that decides which shard has the lease: the first that was attached, or the one that its grant
 * named. Returns false if there is no row for the lease; it may have ended, or may be another shard's. */
bool lease_home(struct draft *d, uint64_t id, struct system_bytes *home);

/* ---- lease_rows.c: leases on their way to another shard ---- */

enum { LEASE_HEAD_BYTES = 4 * 8 };    /* of the value of a lease's row; the home follows */
bool lease_is_row(struct slice name); /* of a lease, or of an entry in its list of keys */
uint64_t lease_id_of(struct draft *d, struct slice name);
struct slice lease_key_of(struct slice name); /* empty for the row of the lease itself */
struct slice lease_home_of(struct slice value);
/* These two translate between a deadline and the time that is left. The second returns false if the value is malformed. */
struct slice lease_with_time_left(struct draft *d, struct slice value, struct system_bytes *out);
bool lease_with_deadline(const struct draft *d, struct slice value, struct system_bytes *out);
/* Stores the row of a lease, or deletes it if `value` is empty. Its keys are not touched. */
void lease_replace(struct draft *d, uint64_t id, struct slice value);

/* ---- auth_state.c, auth_run.c ---- */

const struct auth *draft_auth(struct draft *d); /* as of the state before the entry */
/* These return 0 if the sender has the right to the keys of this write, or to the leases that it names,
 * and otherwise the status that refuses it. */
int auth_admit(struct draft *d, const struct command *c);
int auth_admit_leases(struct draft *d, const struct command *c);
uint64_t auth_lease_owner(struct draft *d); /* for a lease that the sender is granted */
enum auth_refusal auth_run(struct draft *d, const struct auth_change *c); /* returns 0 on success */

/* ---- index_write.c ---- */

/* Updates the indexes for a key that gets this value, which is empty if the key is deleted. draft_put and
 * draft_delete call it themselves. */
void draft_index_key(struct draft *d, struct slice key, struct slice value);
/* Returns whether index_rows has grown by state_options.index_rows_step since it was `since`. */
bool draft_indexed_a_step(const struct draft *d, uint64_t since);
bool draft_indexed_enough(const struct draft *d);   /* see state_options.index_rows_max */
bool draft_indexed_too_much(const struct draft *d); /* and index_rows_ceiling */

/* ---- lock.c ---- */

bool lock_is_next(struct draft *d, struct slice key, uint64_t waiter); /* or nobody waits */
bool lock_is_waiting(struct draft *d, uint64_t waiter);
int lock_wait(struct draft *d, struct slice key, uint64_t waiter);
void lock_leave(struct draft *d, uint64_t waiter);  /* does nothing if it does not wait */
void lock_freed(struct draft *d, struct slice key); /* notes whose turn it is */

#endif
