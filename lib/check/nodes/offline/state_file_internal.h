/*
 * One state machine with its kv.db, and a model of all that has been written to it. It reaches what the 32 short keys
 * of the clients cannot: trees of several levels, blocks that span pages, and a file that passes through every format.
 */
#ifndef RAFTKV_NODES_STATE_FILE_INTERNAL_H
#define RAFTKV_NODES_STATE_FILE_INTERNAL_H

#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/store/backup/backup.h"

struct model_change {
    const struct model_change *former;
    struct row row; /* as in struct event */
    bool deleted;
};

struct model_key {
    struct slice name;
    const struct model_change *latest;
};

struct state_file {
    struct prng *p;
    struct data_dir *dir;
    const char *path; /* of kv.db, or of its target if that is a link */
    struct kv_writer *writer;
    struct kv_reader *reader;
    struct state_base base;
    struct state *state;
    struct backup_source *backup; /* may be NULL */
    raft_index backup_index;
    struct buf earlier; /* the file at some moment */

    uint64_t now_ms;
    struct model_key *keys; /* in order */
    size_t key_count;
    size_t value_bytes;   /* the usual size */
    size_t written_bytes; /* so far */
    bool has_index;
    const struct model_change **events; /* all since format 3, in order */
    size_t event_count;
};

/* ---- state_file_writes.c ---- */

void model_begin(struct state_file *f); /* draws the keys, and applies the first entry */
void model_write_batch(struct state_file *f);
void model_write_one_key(struct state_file *f);
void model_write_leased(struct state_file *f);
void model_clear_range(struct state_file *f);
void model_delete(struct state_file *f);
void model_revoke(struct state_file *f);
void model_tick(struct state_file *f);
void model_upgrade(struct state_file *f);
void model_index(struct state_file *f);
void model_read(struct state_file *f);
uint64_t model_keys_at(const struct state_file *f, kv_version version);
uint64_t model_data_bytes(const struct state_file *f); /* see data_size.h */
void model_compare(const struct state_file *f, const struct contents *c);

#endif
