/* Applies log entries to a state file, with the code that a node uses. */
#ifndef RAFTKV_VERIFY_REPLAY_SIDE_H
#define RAFTKV_VERIFY_REPLAY_SIDE_H

#include "lib/store/state/kv_store.h"

/* A state file with its connections. */
struct replay_side {
    struct data_dir *dir; /* borrowed */
    uint64_t generation;
    struct kv_writer *writer;
    struct kv_reader *reader;
    struct state_base base;
    struct kv_image image; /* as of the last replay_side_read; this struct owns its sessions */
};

int replay_side_open(struct replay_side *s, struct data_dir *dir, uint64_t generation,
                     const struct digest *cluster_id, struct err *err);
int replay_side_read(struct replay_side *s, struct err *err);
/* Applies the log's entries up to `to`, and flushes the result to the file. */
int replay_side_advance(struct replay_side *s, struct log_store *log, raft_index to,
                        struct err *err);
/* The same for entries from elsewhere. `next` is called for each index in turn, and gives away a reference. */
struct replay_source {
    int (*next)(void *self, raft_index index, struct entry **out, struct err *err);
    void *self;
    const char *name; /* for messages: the directory of the log, or NULL */
    /* Unless it is NULL, this is called after each entry, and may set `*enough` to end the replay there. */
    int (*applied)(void *self, struct state *state, const struct entry *e,
                   const struct apply_result *result, bool *enough, struct err *err);
};
int replay_side_apply(struct replay_side *s, const struct replay_source *source, raft_index to,
                      struct err *err);
void replay_side_close(struct replay_side *s);

#endif
