/*
 * Recovery of a cluster that has permanently lost its majority. This finds the newest of the
 * remaining data directories, reports which writes may be lost, and can create a new cluster
 * from that directory.
 *
 * The newest directory is the one that would win an election (§3.6.1): logs are compared by the
 * term of their last entry, then by its index. It has every write that a majority acknowledged,
 * unless that whole majority is among the missing members.
 */
#ifndef RAFTKV_VERIFY_RECOVER_H
#define RAFTKV_VERIFY_RECOVER_H

#include "lib/verify/salvage.h"

/*
 * Inspects the directories as verify_data does, and reports the findings. If `to` is given, it
 * must hold no data, and becomes the data directory of the first member of a new cluster
 * (lib/store/backup/restore.h), with all entries of the newest log applied. Nothing is written if any
 * check failed or could not be made. `above` is as for restore_state_above.
 *
 * Returns ERR_NOT_FOUND if a path is not a data directory, and ERR_USAGE if `to` holds data. In
 * both cases nothing was inspected.
 */
int verify_recover(const char *const *paths, size_t count, const char *to, uint64_t above,
                   const char *scratch, const struct finding_sink *sink, struct err *err);

/* Inspects the directories likewise. If all checks pass, those that were rolled back are changed in place, so that their
 * members vote as if they had never had the entries that no directory has. */
int verify_accept_loss(const char *const *paths, size_t count, const char *scratch,
                       const struct finding_sink *sink, struct err *err);

/* Like verify_recover, for one directory or backup that may be damaged; see salvage.h. */
int verify_recover_salvaging(const char *path, const char *to, uint64_t above,
                             const struct salvage_options *options, const char *scratch,
                             const struct finding_sink *sink, struct err *err);

/* A directory's state with all entries of its log applied, whether or not they were committed. */
struct latest_state {
    char *file;      /* a state file without a WAL; the caller frees the name with mem_free */
    bool removed;    /* the member was removed from its cluster, which may have gone on */
    raft_index last; /* the end of its log */
    raft_index lost; /* the last entry that it has acknowledged and lost, or 0 if none is known */
    bool lacks_wal;  /* raft.db-wal is missing, so any number of entries may be lost */
};
/* Builds that state from a copy of the directory in `scratch`, which the caller erases with
 * temp_dir_erase. The errors are those of data_dir_copy, and ERR_CORRUPT. */
int verify_latest_state(const char *path, const char *scratch, struct latest_state *out,
                        struct err *err);

#endif
