/*
 * How indexes are stored in the system table. The id is big endian.
 *
 *   key                    value
 *   'i' id                 state u8, done u64, truncated u64, name_len u8, definition_len u16,
 *                          name, definition, position
 *   'x' id 'e' field key   an entry: key_len u16, and a byte that is 1 if the key has no other field
 *   'x' id 'k' key         the key's list of fields, if it has any
 *
 *   definition = type u8, prefix_len u16, prefix, path
 *   list       = truncated u8, { len u16, field }…  in ascending order
 *
 * The list says which entries a write must remove. Without it, each write would read and parse the
 * value that it replaces, and deleting a thousand large values would stall the state machine.
 *
 * Fields are encoded so that they sort as bytes, and so that none is a prefix of another:
 *
 *   string       each byte plus 1, then 0x00
 *   long string  its first INDEX_STRING_BYTES bytes likewise, 0xff, and 16 bytes of its SHA-256
 *   number       0x02 for zero. Otherwise 0x03, the exponent plus 0x8000 (u16, big endian), the
 *                significant digits in ASCII, and 0x00. If it is negative, the first byte is 0x01
 *                and the others are inverted.
 */
#ifndef RAFTKV_KV_INDEX_INTERNAL_H
#define RAFTKV_KV_INDEX_INTERNAL_H

#include "lib/kv/draft_internal.h"
#include "lib/kv/index/index.h"
#include "lib/kv/shard/shard.h"

enum {
    INDEX_HASH_BYTES = 16,
    INDEX_FIELD_BYTES = INDEX_STRING_BYTES + 1 + INDEX_HASH_BYTES,
    INDEX_HEAD_BYTES = 1 + 8 + 1, /* of the name of an entry or a list */
    INDEX_ENTRY_VALUE_BYTES = 2 + 1,
};
static_assert(INDEX_HEAD_BYTES + INDEX_FIELD_BYTES + LIMIT_KEY_BYTES <= SYSTEM_KEY_BYTES,
              "an entry's name fits");

enum index_part { INDEX_ENTRIES = 'e', INDEX_LISTS = 'k' };

/* ---- index_fields.c ---- */

struct index_field {
    size_t len;
    uint8_t data[INDEX_FIELD_BYTES];
};
void index_string_field(struct slice text, struct index_field *out); /* `text` must be UTF-8 */
/* Returns false unless the text is a JSON number that can be a field. */
bool index_number_field(struct slice text, struct index_field *out);
bool index_path_valid(struct slice path);

struct index_parser {
    struct buf text, list;
    bool valid;                                 /* the last value was JSON */
    const struct key_range *wanted;             /* the range of index_lowest_field, or NULL */
    struct index_search *searches[INDEXES_MAX]; /* made as they are needed */
    uint8_t search_of[INDEXES_MAX];             /* for each definition */
};
void index_parser_init(struct index_parser *p);
void index_parser_release(struct index_parser *p);
/* Finds a value's fields for several indexes in one pass, so that their number hardly affects the time. */
void index_parse(struct index_parser *p, const struct index_definition *const *definitions,
                 uint32_t count, struct slice value);
/* Returns the list of fields for one of those definitions. It is empty if there are none, and is valid until the next call. */
struct slice index_parsed_list(struct index_parser *p, uint32_t definition);
/* Does both for one definition. */
struct slice index_list_of(struct index_parser *p, const struct index_definition *definition,
                           struct slice value);
/* Returns the lowest of all fields of a value in a range, or an empty slice. It is valid until the next call. */
struct slice index_lowest_field(struct index_parser *p, const struct index_definition *definition,
                                struct slice value, struct key_range range, bool *truncated);

/* Reads a list, which may be untrusted. Initialise it with index_list_read. */
struct index_list {
    struct slice rest;
    bool truncated;
    bool single; /* it has exactly one field */
};
struct index_list index_list_read(struct slice list);
/* Returns false at the end and at a malformed field, and only in the former case is `rest` empty. */
bool index_list_next(struct index_list *list, struct slice *field);

/* ---- index.c ---- */

constexpr size_t INDEX_PASTS = 4;

/* The state's copy of the rows that define indexes. */
struct index_catalog {
    bool loaded;
    struct row_list rows;
    struct index indexes[INDEXES_MAX]; /* one for each row */
    struct index_parser parser;
    struct index_past *pasts[INDEX_PASTS];        /* see index_past_internal.h */
    struct truncated_set *truncated[INDEXES_MAX]; /* made as they are needed */
};
void index_catalog_forget(struct index_catalog *c);
/* Drops the `pasts` that have stayed unused for several calls, or all of them. */
void index_pasts_age(struct index_catalog *c, bool drop_all);
/* Returns the indexes as of the state before the entry, and sets `*count`. */
const struct index *draft_indexes(struct draft *d, uint32_t *count);
/* Returns the index of that name which is not being dropped, or NULL. */
const struct index *draft_index_named(struct draft *d, struct slice name);
/* Decodes a row of the kind SYSTEM_INDEX. The result points into the row. */
bool index_decode(const struct row *row, struct index *index);
/* Sets `b` to the name of a list or an entry, of which `tail` is the rest. */
struct slice index_row_name(struct system_bytes *b, uint64_t id, enum index_part part,
                            struct slice tail);
bool index_covers(const struct index *index, struct slice key);
/* Replaces the stored row of an index, or creates it. */
void index_store(struct draft *d, const struct index *index);

/* ---- index_truncated.c ---- */

/* Looks for some more of the keys whose values are truncated, and returns whether all are now
 * known. */
bool index_truncated_load(struct draft *d, const struct index *index);
/* Returns the first such key after `key`, or an empty slice. All must be known. The result is valid
 * until the next entry is applied. */
struct slice index_truncated_after(struct index_catalog *c, uint64_t id, struct slice key);
/* Keeps the sets of such keys up to date. It must be called for each change of a system row. */
void index_truncated_note(struct index_catalog *c, const struct row *row, bool deleted);
void index_truncated_forget(struct index_catalog *c);

/* ---- index_write.c ---- */

/* Returns 0 or the status of a refusal, and sets the fields of the txn_result. */
int index_run(struct draft *d, const struct txn_step *step, uint64_t *id, bool *changed);
void index_step(struct draft *d); /* the work of a COMMAND_INDEX_STEP */

#endif
