/* Proves a state file that is in use, both with SQLite and in one pass. */
#ifndef RAFTKV_TESTS_UNIT_STORE_PROOF_H
#define RAFTKV_TESTS_UNIT_STORE_PROOF_H

#include "lib/store/state/kv_file_internal.h"
#include "tests/unit/store.h"

/* Returns NULL, or what is wrong. */
static inline const char *store_file_unproved(struct store_file *f)
{
    static struct err err;
    static struct kv_head head;
    const char *what = nullptr;
    sqlite3 *db = nullptr;
    store_file_checkpoint(f);
    if (kv_file_view(f->dir, 1, &db, &err) != 0 || kv_file_verify(db, &head, &err) != 0)
        what = err.text;
    else if (!kv_file_is_whole(db, &head))
        what = "the proof in one pass fails";
    sq_close(db);
    return what;
}

#endif
