/*
 * Fetching a backup from a cluster that serves.
 *
 * An index ahead of all members is chosen, where each keeps the digest of its state (replicas.h),
 * and one of them the state (GET /backup). That comes in pieces, into a file beside the one that is
 * wanted, and gets that one's name once it is synced, proved by its own means (store/backup.h), and
 * its digest is the one of a majority. Before that nothing of that name is touched.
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
    bool alone;            /* fewer than a majority may answer */
    bool only_endpoints;   /* no member is looked for where it says that it lives */
    /* `done` of `bytes` have come; 0 of 0: what is said is all there is. NULL: nobody looks. */
    void (*progress)(void *self, const char *what, uint64_t done, uint64_t bytes);
    /* What went wrong, and was got round. */
    void (*note)(void *self, const struct err *what);
    bool (*stop)(void *self); /* asked often; true: it fails soon. Or NULL */
    void *self;
};

struct backup_result {
    char *path; /* mem_free */
    char from[LIMIT_NAME_BYTES + 1];
    struct backup_facts facts;
    size_t same, voters; /* members with that digest, and all that vote */
};

/* ERR_UNREACHABLE, ERR_NO_LEADER: no majority answers, or nobody makes a copy. ERR_CORRUPT: what came
 * is damaged, or differs from the majority. */
int backup_fetch(const struct backup_options *options, struct backup_result *out, struct err *err);

/* ---- backup_file.c: where it is written ---- */

struct backup_file {
    char *path, *final;
    int fd;
    struct write_behind *writer; /* from backup_file_begin to backup_file_sync */
    uint64_t written;            /* or on its way */
};
/* ERR_LOCKED: somebody else writes it. `final` is to be set before backup_file_finish. */
int backup_file_open(struct backup_file *f, const char *path, bool is_directory, struct err *err);
int backup_file_begin(struct backup_file *f, uint64_t bytes, struct err *err);    /* empties it */
int backup_file_write(struct backup_file *f, struct buf *bytes, struct err *err); /* takes them */
int backup_file_sync(struct backup_file *f, struct err *err);
/* It gets its name, durably. */
int backup_file_finish(struct backup_file *f, struct err *err);
void backup_file_close(struct backup_file *f); /* what has not got its name is deleted */

/* ---- backup_keep.c: a directory of them ---- */

enum { BACKUP_NAME_BYTES = 64 };
void backup_name(uint64_t wall_ms, raft_index index, char out[BACKUP_NAME_BYTES]);
/* Deletes this cluster's backups but `made` and the `keep` newest whole ones, by index. Damaged ones do
 * not count, and are noted. Files of other names, or of other clusters, stay. */
int backup_keep(const struct backup_options *options, const struct backup_result *made,
                uint64_t keep, struct err *err);

#endif
