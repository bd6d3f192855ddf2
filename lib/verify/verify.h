/*
 * Checks the data directories of stopped nodes: that each is intact, that its state follows from
 * its log, and that several directories are consistent with each other.
 *
 * Findings go to a sink, line by line, and a function returns an error only if it could not
 * start. Each directory is copied into `scratch`, an existing directory supplied by the caller,
 * and only the copy is opened (lib/store/inspect.h). Each copy is deleted before the next is
 * made. The checks run on one thread.
 */
#ifndef RAFTKV_VERIFY_VERIFY_H
#define RAFTKV_VERIFY_VERIFY_H

#include <stddef.h>

#include "lib/base/err.h"
#include "lib/store/inspect.h"

enum { VERIFY_DIRECTORIES_MAX = 64 };

/*
 * First checks each directory alone: raft.db, the state file, the snapshot files, and their
 * consistency with each other. That covers the applied index and term, the memberships, and
 * every row whose entry is still in the log. The indexes of each state must match its keys. Rows
 * that a cluster wrote before it last changed its place in a mirror are checked only by replay,
 * because their versions do not give their log indexes.
 *
 * Then checks the directories against each other: they belong to one cluster, their logs match
 * (§3.5), their entries are equal as far as both have applied them (§3.6.3), and their states
 * are equal. States at different applied indexes are compared except for what the entries
 * between them may have changed, and that part is checked by replay.
 *
 * Returns ERR_NOT_FOUND, without checking anything, if a path is not a data directory.
 */
int verify_data(const char *const *paths, size_t count, const char *scratch,
                const struct finding_sink *sink, struct err *err);

/*
 * Rebuilds the state with lib/kv's state machine and lib/store's writer, and compares it with
 * kv.<generation>.db: rows, sessions, cluster time, membership, applied term, key count and
 * digest, and in format 3 also the header, the system rows and the events after the floor.
 *
 * The replay starts from `from`, a snapshot or state file of this cluster, if that is not NULL.
 * Otherwise it starts from an empty state if the log has entry 1, or else from the directory's
 * oldest snapshot that the log continues. If there is no starting point, the result is a
 * FINDING_UNKNOWN.
 *
 * Returns ERR_NOT_FOUND, without checking anything, if `path` is not a data directory or `from`
 * does not exist.
 */
int verify_replay(const char *path, const char *from, const char *scratch,
                  const struct finding_sink *sink, struct err *err);

/* Describes a state's format and, in format 3, its leases, waiters, history, indexes and role in a
 * mirror. Returns `out`. */
enum { VERIFY_FORMAT_BYTES = 392 };
const char *verify_format(const struct state_header *h, char out[VERIFY_FORMAT_BYTES]);

#endif
