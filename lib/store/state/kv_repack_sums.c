/*
 * The check of a copy (kv_repack.h). Its rows change until the moment at which it replaces the state
 * file, so there is no time to read it again. The sums are kept while it is written instead. They
 * detect a change that the copy has missed, and damage that the copy would give new checksums.
 */
#include "lib/store/state/kv_repack.h"

static void count(struct digest *sum, struct digest term, bool gone)
{
    *sum = gone ? digest_sub(*sum, term) : digest_add(*sum, term);
}

static void count_owner(struct kv_repack_sums *s, const struct kv_stored *row, bool gone)
{
    if (row->value_id)
        count(&s->values, kv_large_digest(row->value_id, row->hash), gone);
}

static struct digest landmark_digest(const struct row *row)
{
    return digest_bytes(row->key.data, row->key.len, row->version);
}

static struct digest id_digest(sqlite3_value *id)
{
    return digest_bytes("", 0, (uint64_t)sqlite3_value_int64(id));
}

void kv_repack_count_row(struct kv_repack_sums *s, enum kv_table table, const struct kv_stored *row,
                         bool gone)
{
    if (table == KV_TABLE_LANDMARKS) {
        count(&s->landmarks, landmark_digest(&row->row), !gone);
    } else if (table == KV_TABLE_SYSTEM) {
        count(&s->rows, kv_system_digest(&row->row), gone);
    } else {
        count(&s->rows, kv_stored_digest(row), gone);
        count_owner(s, row, gone);
        s->keys = gone ? s->keys - 1 : s->keys + 1;
    }
}

bool kv_repack_count_large(struct kv_repack_sums *s, sqlite3_value **columns, bool gone)
{
    struct kv_large stored;
    struct digest hash;
    if (!kv_large_of_columns(columns, &stored) || !kv_large_hash(stored, &hash))
        return false;
    count(&s->values, kv_large_digest((uint64_t)sqlite3_value_int64(columns[0]), hash), !gone);
    return true;
}

bool kv_repack_count_start(struct kv_repack_sums *s, sqlite3_value **columns, bool gone)
{
    count(&s->blocks, id_digest(columns[2]), gone);
    return true;
}

bool kv_repack_count_block(struct kv_repack_sums *s, sqlite3_value **columns, bool gone)
{
    struct kv_unpacker unpacker;
    struct kv_event e;
    int code;
    count(&s->blocks, id_digest(columns[0]), !gone);
    kv_unpacker_init(&unpacker, sq_value_bytes(columns[1]));
    while ((code = kv_unpacker_next(&unpacker, &e)) == 0) {
        const struct event plain = kv_event_plain(&e);
        count(&s->events, kv_stored_event_digest(&e), gone);
        count_owner(s, &e.former, gone);
        if (event_is_landmark(&plain))
            count(&s->landmarks, landmark_digest(&plain.row), gone);
    }
    return code == ERR_NOT_FOUND;
}

const char *kv_repack_sums_fault(const struct kv_repack_sums *s, const struct kv_head *head)
{
    const struct digest zero = {};
    struct digest all =
        digest_add(digest_add(s->rows, head->events_ever), kv_header_digest(&head->header));
    if (s->keys != head->keys || !digest_equal(all, head->digest))
        return "its rows do not match its stored digest or key count";
    if (!digest_equal(digest_add(s->events, head->events_trimmed), head->events_ever))
        return "its events do not match the sums in table meta";
    if (!digest_equal(s->values, zero))
        return "its large values do not match those that rows and events refer to";
    if (!digest_equal(s->landmarks, zero) || !digest_equal(s->blocks, zero))
        return "the indexes of its history do not match the events";
    return nullptr;
}
