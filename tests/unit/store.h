/* What the tests of lib/store share: a directory of their own, entries, memberships, damage. */
#ifndef RAFTKV_TESTS_UNIT_STORE_H
#define RAFTKV_TESTS_UNIT_STORE_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/err.h"
#include "lib/kv/command.h"
#include "lib/kv/entry.h"
#include "lib/store/log/log_store.h"
#include "lib/store/state/kv_store.h"
#include "tests/support/kv_maker.h"

/* A fresh directory below TMPDIR, removed at exit. */
const char *store_scratch(void);
/* A path in it that does not exist yet; good until the end. */
const char *store_fresh_path(const char *name);
void store_copy_dir(const char *from, const char *to); /* files only; `to` is made anew */
void store_remove_dir(const char *path);
size_t store_count_files(const char *path, const char *prefix);

/* Payload from index, term and a seed, so that it can be told from any other. */
struct entry *store_entry(raft_index index, raft_term term, size_t size);
/* Performs the write so that each entry gets a row of its own. */
void store_write_rows(struct log_store *s, struct log_write w);
struct membership store_membership(raft_index index, unsigned members);

/* A put, a delete, an expiry of sessions or now and then a configuration, of few keys and clients;
 * values up to 100 KB. */
struct entry *store_random_entry(struct prng *p, raft_index index, raft_term term);
/* Applies such entries. */
void store_apply_random(struct kv_rig *rig, struct prng *p, unsigned count);
/* The options of kv_rig_options, with small groups of events that may be trimmed at once. */
struct state_options store_options(void);
/* The next entry for `s`. That of index `upgrade_at` switches to format 3, and the later ones
 * include transactions, leases and ticks. If `upgrade_at` is 0, this is store_random_entry. */
struct entry *store_history_entry(struct prng *p, const struct state *s, raft_index upgrade_at,
                                  raft_term term);
struct entry *store_upgrade_entry(raft_index index, raft_term term, uint8_t format);
bool store_same_row(const struct row *a, const struct row *b); /* after row_complete */
/* Compares the events and landmarks after the floor. Returns NULL, or what differs. */
const char *store_history_differs(const struct history_base *a, const struct history_base *b,
                                  kv_version floor, kv_version newest);
/* The digest that a file with these contents has, apart from the sum of its events. */
struct digest store_state_digest(struct base_map *map);
/* Opens kv.<generation>.db and compares all of it with `map`: rows in both directions and one by
 * one, sessions, membership, indexes, and the digest or, in format 3, system rows and history. NULL, or what differs. */
const char *store_kv_differs(struct data_dir *dir, uint64_t generation, struct base_map *map);
/* The same with connections that are open. */
const char *store_kv_differs_open(struct kv_writer *w, struct kv_reader *r, struct base_map *map);

/* Generation 1 in a directory of its own. Any error ends the test. */
struct store_file {
    const char *path;
    struct data_dir *dir;
    struct kv_writer *writer;
    struct kv_reader *reader;
    struct state_base base;
    struct digest digest; /* after the last flush */
    uint64_t wal_most;    /* the largest WAL so far, in bytes */
};
void store_file_open(struct store_file *f);
void store_file_stop(struct store_file *f); /* closes only the writer and the reader */
void store_file_reopen(struct store_file *f);
void store_file_close(struct store_file *f); /* also removes the directory */
void store_file_checkpoint(struct store_file *f);
void store_file_flush(struct store_file *f, const struct memtable *m);
bool store_file_tidy(struct store_file *f); /* takes one step; false if none was needed */
int64_t store_file_number(struct store_file *f, const char *sql);

/* Files of a stopped store. */
uint64_t store_file_bytes(const char *dir, const char *name);
void store_flip_bit(const char *dir, const char *name, uint64_t bit);
void store_write_file(const char *dir, const char *name, const void *data, size_t len);
void store_cut_file(const char *dir, const char *name, uint64_t bytes);

#endif
