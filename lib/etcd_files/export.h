/*
 * Converts a state into a snapshot of etcd, which is a bbolt file followed by its SHA-256. It has the
 * keys with their revisions, the history that clients of etcd can read, the leases, the users and the
 * roles. It has no members, because a restore replaces them.
 *
 * The work is done in short steps, by one thread at a time. Memory does not grow with the values, and
 * hardly with the keys: those of a large state are sorted in a scratch file.
 */
#ifndef RAFTKV_ETCD_FILES_EXPORT_H
#define RAFTKV_ETCD_FILES_EXPORT_H

#include "lib/store/backup/view.h"

struct export_options {
    const char *scratch; /* a directory */
    size_t sort_bytes;   /* the memory for sorting; 0: 8 MiB */
};

struct export;

/* Returns ERR_CONFLICT if the state is a shard or a standby, and so may lack keys. The view must
 * outlive the export. */
int export_new(struct kv_view *view, const struct export_options *options, struct export **out,
               struct err *err);
void export_free(struct export *e); /* accepts NULL */

/* Calls `tell` with a sentence for each kind of thing in the state that etcd will not have. */
void export_losses(const struct export *e, void (*tell)(void *self, const char *text), void *self);

/* Does about a millisecond of work, and sets `*piece` to the next bytes of the snapshot, which are
 * valid until the next call. The first steps give none. After an error, only export_free may follow. */
int export_step(struct export *e, struct slice *piece, struct err *err);
/* Returns how many bytes follow the last piece, or UINT64_MAX before the first. At 0 no step is left. */
uint64_t export_left(const struct export *e);

#endif
