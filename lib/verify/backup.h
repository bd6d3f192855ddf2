/*
 * Fetching a backup from a cluster that serves.
 *
 * An index ahead of all members is chosen, where each keeps the digest of its state (replicas.h),
 * and one of them the state (GET /backup). That comes in pieces, into a file beside the one that is
 * wanted, and gets that one's name once it is synced, proved by its own means (store/backup.h), and
 * its digest is the one of a majority. Before that nothing of that name is touched. A backup for
 * standard output or a pipe is verified in a temporary file, and copied from there.
 *
 * Nothing is written to the cluster.
 */
#ifndef RAFTKV_VERIFY_BACKUP_H
#define RAFTKV_VERIFY_BACKUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "lib/base/limits.h"
#include "lib/store/backup.h"

struct backup_options {
    const char *endpoints; /* URL,URL,…; of these, the first that can is asked for the copy */
    const char *cluster;   /* its id; NULL: that of the first endpoint that has one */
    uint32_t timeout_ms;   /* of each request */
    const char *path;      /* the file, or … */
    bool is_directory;     /* … one for it, where its name is made of date and index */
    const char *temp_dir;  /* for the temporary file of a stream; NULL: TMPDIR, or /tmp */
    bool alone;            /* fewer than a majority may answer */
    bool only_endpoints;   /* no member is looked for at its own URL, or through a relay */
    /* `done` of `bytes` have come; 0 of 0: what is said is all there is. NULL: nobody looks. */
    void (*progress)(void *self, const char *what, uint64_t done, uint64_t bytes);
    /* What went wrong, and was got round. */
    void (*note)(void *self, const struct err *what);
    bool (*stop)(void *self); /* asked often; true: it fails soon. Or NULL */
    void *self;
};

struct backup_result {
    char *path; /* as the user knows it; mem_free */
    char from[LIMIT_NAME_BYTES + 1];
    struct backup_facts facts;
    size_t same, voters; /* members with that digest, and all that vote */
    bool
        confirmed; /* a leader has confirmed that it has every write acknowledged before it began */
};

/* ERR_UNREACHABLE, ERR_NO_LEADER: no majority answers, or nobody makes a copy. ERR_CORRUPT: what came
 * is damaged, or differs from the majority. ERR_USAGE: the endpoints belong to different clusters,
 * and the options name none. */
int backup_fetch(const struct backup_options *options, struct backup_result *out, struct err *err);

/* Whether the path is "-", or another name of standard output, such as /dev/stdout. */
bool backup_goes_to_stdout(const char *path);
/* Whether it is that or a pipe. The caller has to ignore SIGPIPE then. */
bool backup_goes_to_stream(const char *path);

/* ---- backup_keep.c: a directory of them ---- */

enum { BACKUP_NAME_BYTES = 64 };
void backup_name(uint64_t wall_ms, raft_index index, char out[BACKUP_NAME_BYTES]);
/* Deletes this cluster's backups but `made` and the `keep` newest whole ones, by index. Damaged ones do
 * not count, and are noted. Files of other names, or of other clusters, stay. */
int backup_keep(const struct backup_options *options, const struct backup_result *made,
                uint64_t keep, struct err *err);

#endif
