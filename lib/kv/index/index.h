/*
 * Secondary indexes, which exist from format 3 on. An index covers the keys with a prefix. It takes
 * the fields of each value from the place that a JSON Pointer (RFC 6901) names, and holds one entry
 * for each field of each key. The entry that writes a key also changes its index entries.
 *
 * The following rules decide what the fields of a value are. They are part of the data format.
 *
 *   - The whole value must be JSON (RFC 8259) in UTF-8, with no unpaired surrogate, and with at most
 *     INDEX_DEPTH_MAX levels of arrays and objects. A byte order mark before it is ignored. Any other
 *     value has no fields.
 *   - Names are compared after their escapes are decoded. Of several members of an object that have
 *     the same name, the last counts.
 *   - If the pointer names a string or number of the index's type, that is the one field. If it names
 *     an array, the fields are its distinct elements of that type. Nothing is converted: "1" is not a number.
 *   - Only the first INDEX_ELEMENTS_MAX fields get entries. A value that has more is called truncated, and
 *     lookups read it instead of its entries.
 *   - Strings are equal if their decoded bytes are, and are ordered by those bytes. Strings that are
 *     longer than INDEX_STRING_BYTES and share that many bytes are ordered by their SHA-256.
 *   - Numbers are compared exactly, as decimals: 1, 1.0 and 10e-1 are equal, and so are 0 and -0. A
 *     number is not a field if it has more than INDEX_DIGITS_MAX significant digits, or if the
 *     exponent of its first such digit is outside ±INDEX_EXPONENT_MAX.
 *
 * A transaction of the kind TXN_INDEX creates or drops an index. It also does the first step of that
 * work, and the leader proposes a COMMAND_INDEX_STEP for each further one.
 */
#ifndef RAFTKV_KV_INDEX_H
#define RAFTKV_KV_INDEX_H

#include "lib/kv/txn/txn.h"

enum {
    INDEXES_MAX = 32, /* including those that are being dropped */
    INDEX_NAME_BYTES = 64,
    INDEX_PATH_BYTES = 256,
    INDEX_DEPTH_MAX = 128,
    INDEX_ELEMENTS_MAX = 256,
    INDEX_STRING_BYTES = 256,
    INDEX_DIGITS_MAX = 256,
    INDEX_EXPONENT_MAX = 9999,
    INDEX_ROW_KEY_BYTES = 512, /* see state_options.index_rows_step */
    INDEX_CURSOR_BYTES = LIMIT_KEY_BYTES + 1024,
};

enum index_type { INDEX_STRING = 0, INDEX_NUMBER = 1, INDEX_TYPES };
enum index_state { INDEX_BUILDING = 0, INDEX_READY = 1, INDEX_DROPPING = 2, INDEX_STATES };
extern const char *const index_type_names[INDEX_TYPES]; /* as in the API */
extern const char *const index_state_names[INDEX_STATES];

struct index_definition {
    struct slice name;   /* [A-Za-z0-9._-], but not "." or ".." */
    struct slice prefix; /* empty: all keys */
    struct slice path;   /* a JSON Pointer; empty: the whole value */
    enum index_type type;
};

struct index {
    uint64_t id; /* the serial number of the entry that created it */
    struct index_definition definition;
    enum index_state state;
    /* The keys that building has passed, or while it is dropped, the entries that have been removed. */
    uint64_t done;
    uint64_t truncated;    /* the keys that have truncated values now */
    struct slice position; /* where the next step continues */
};

/* ---- changes ---- */

/*
 * These append the only step of a transaction, or return ERR_BAD_REQUEST with the reason. Its
 * apply_result has the status 0 or one of these:
 *
 *   ERR_INDEX_EXISTS  The name is taken by an index with another definition.
 *   ERR_TOO_LARGE     There are INDEXES_MAX indexes.
 *   ERR_NOT_FOUND     There is no such index to drop.
 *
 * In its txn_result, `number` is the index's id, and `flag` is false if the same index existed
 * already. A name is free again as soon as its index is being dropped.
 */
int index_create_append(struct buf *out, const struct index_definition *definition,
                        struct err *err);
int index_drop_append(struct buf *out, struct slice name, struct err *err);
/* Decodes the key and value of a TXN_INDEX, and returns whether they are valid. A step that drops has
 * an empty value, and gives only the name. */
bool index_step_decode(const struct txn_step *step, struct index_definition *definition);

/* ---- reads; all return ERR_UPGRADE_PENDING in format 2, or an error from the base ---- */

/* Calls `emit`, which must not call the state, for each index whose whole prefix `who` may read, in the
 * order of their ids. */
int state_indexes(struct state *s, struct identity who, void (*emit)(void *, const struct index *),
                  void *argument, struct err *err);

enum index_bound {
    INDEX_EQ = 0,
    INDEX_GT = 1,
    INDEX_GTE = 2,
    INDEX_LT = 3,
    INDEX_LTE = 4,
    INDEX_BOUNDS
};
extern const char *const index_bound_names[INDEX_BOUNDS]; /* as in the API */

/*
 * A lookup selects the keys that have a field within all of its bounds. They are ordered by the lowest
 * such field and then by key, so each appears once. It fails with
 *
 *   ERR_NOT_FOUND        There is no such index, or the cursor's index has been dropped.
 *   ERR_UNAUTHENTICATED, ERR_FORBIDDEN  `who` may not read the whole prefix.
 *   ERR_INDEX_BUILDING
 *   ERR_BAD_REQUEST      A bound or the cursor is invalid, or the two disagree.
 */
struct index_query {
    struct identity who;
    struct slice name; /* may be empty if there is a cursor */
    /* The string itself, or a JSON number. `data` is NULL if the bound is not given. INDEX_EQ excludes
     * the others, and there is at most one lower and one upper bound. Only INDEX_EQ may be longer than
     * INDEX_STRING_BYTES. */
    struct slice bounds[INDEX_BOUNDS];
    struct slice low_key,
        high_key; /* only keys from the first up to the second count; empty means unbounded */
    /* If not NULL, it holds the cursor that continues after a row while that row is emitted. */
    struct buf *row_cursor;
    /* These are for pages. A cursor may be untrusted. It holds the index and the bounds. */
    struct slice cursor;
    bool reverse, keys_only;
    uint32_t limit;          /* must be > 0 */
    uint64_t bytes_max;      /* as in struct state_scan */
    struct index_past *past; /* NULL at first; state_index_collect may set it for one page */
};

/* Prepares a page that shows version `at`. The index entries do not give the places of the keys
 * that have changed since, or of those with truncated values, so each call collects some more of
 * these places in query->past. Log entries may be applied between two calls. Once `*complete` is
 * set, state_index_page must follow at the same version. Fails with ERR_COMPACTED if the history
 * lacks the events. */
[[nodiscard]] int state_index_collect(struct state *s, struct index_query *query, kv_version at,
                                      bool *complete, struct err *err);
void index_past_free(struct index_past *past); /* accepts NULL */

/* Calls `emit` as state_scan does. `next`, which must have room for INDEX_CURSOR_BYTES, receives the
 * cursor of the next page, or is left empty after the last one. A page passes at most
 * state_options.index_visits_max entries, so it may have fewer rows than its limit, or even none. */
int state_index_page(struct state *s, const struct index_query *query, range_emitter *emit,
                     void *argument, struct buf *next, struct err *err);

/* How far a lookup has read the truncated values, which it does in the order of their keys. */
struct index_walk {
    bool ended;
    size_t key_len;
    uint8_t key[LIMIT_KEY_BYTES];
};

/* A count takes as many calls as the lookup would have pages, and entries may be applied between them.
 * The result is exact for the state at the last call. Begin with a struct of zeros. It can also fail with
 * ERR_COMPACTED, if the history no longer reaches back to the call before. */
struct index_count {
    bool complete;
    uint64_t keys;
    kv_version version;
    uint64_t id; /* of the index */
    struct index_walk walk;
    size_t cursor_len;
    uint8_t cursor[INDEX_CURSOR_BYTES];
};
int state_index_count(struct state *s, const struct index_query *query, struct index_count *count,
                      struct err *err);

#endif
