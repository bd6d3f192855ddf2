/* Rebuilding a state from the log (replay.c), and comparing two states (replay_compare.c). */
#ifndef RAFTKV_VERIFY_REPLAY_INTERNAL_H
#define RAFTKV_VERIFY_REPLAY_INTERNAL_H

#include "lib/check/verify/verify.h"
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
    const char *name; /* the directory, for messages */
    int (*next)(void *self, raft_index index, struct entry **out, struct err *err);
    void *self;
};
int replay_side_apply(struct replay_side *s, const struct replay_source *source, raft_index to,
                      struct err *err);
void replay_side_close(struct replay_side *s);

struct replay_inputs {
    const char *path, *from; /* as for verify_replay */
    /* A directory and a state file in it, to be checked instead of the state in `path`; or NULL. */
    const char *found_path, *found_file;
};
int replay_run(const struct replay_inputs *inputs, const char *scratch,
               const struct finding_sink *sink, struct err *err);

/* Reports how the state in `found` differs from the rebuilt one. Both must be at the same index.
 * Only the first few differing rows are listed, and the rest are counted. Read errors are
 * reported as findings too. This reorders the sessions of both sides. */
void replay_compare(const struct inspection *in, const char *file, struct replay_side *found,
                    struct replay_side *built);

#endif
