/*
 * Fetching a backup from a running cluster.
 *
 * The client chooses an index that no member has passed yet. Every member is asked for the
 * digest of its state at that index (replicas.h), and one member for the state itself (GET
 * /backup). The state is downloaded in pieces to a temporary file beside the destination. That
 * file is renamed only after it has been synced and verified (store/backup/backup.h), and its digest
 * has been found to match that of a majority. Until then the destination is not touched. A
 * backup for standard output or a pipe is also verified in a temporary file, and then copied.
 *
 * Nothing is written to the cluster.
 */
#ifndef RAFTKV_VERIFY_BACKUP_H
#define RAFTKV_VERIFY_BACKUP_H

#include <stddef.h>
#include <stdint.h>

#include "lib/base/limits.h"
#include "lib/store/backup/backup.h"

struct backup_options {
    const char *endpoints; /* URL,URL,…; the first node that can send the backup is used */
    const char *cluster;   /* the cluster id; NULL to use that of the first endpoint that has one */
    uint32_t timeout_ms;   /* per request */
    uint64_t wait_ms;  /* how long to keep trying while a member is too busy to send the backup */
    const char *path;  /* the destination */
    bool is_directory; /* `path` is a directory, and the file is named after date and index */
    const char *temp_dir; /* for the temporary file of a stream; NULL for TMPDIR or /tmp */
    bool alone;           /* proceed even if no majority answers */
    bool wants_current;   /* wait until a standby has caught up, and refuse a detached shard */
    bool records_terms;   /* see backup_record_terms */
    bool whole_store;     /* fail with ERR_CROSS_SHARD if other shards own some of the keys */
    bool expands;         /* see backup_expand */
    bool only_endpoints;  /* do not contact members at their own URLs or through a relay */
    /* Reports that `done` of `bytes` have arrived. Both are 0 in a phase that has no size. May
     * be NULL. */
    void (*progress)(void *self, const char *what, uint64_t done, uint64_t bytes);
    /* Reports a problem that did not make the backup fail. */
    void (*note)(void *self, const struct err *what);
    bool (*stop)(void *self); /* polled often, and aborts the backup if true; may be NULL */
    void *self;
};

struct backup_result {
    char *path; /* as it should be shown to the user; free it with mem_free */
    char from[LIMIT_NAME_BYTES + 1];
    struct backup_facts facts;
    size_t same, voters; /* voters with the same digest, and all voters */
    /* A leader has confirmed that the backup has every write acknowledged before it began. */
    bool confirmed;
};

/* Fetches a backup. Returns ERR_UNREACHABLE or ERR_NO_LEADER if no majority answers or no member
 * can send the state, ERR_CORRUPT if the state is damaged or differs from the majority's, ERR_STANDBY
 * if the cluster is still copying its source, ERR_TOO_STALE if `wants_current` cannot be met, and
 * ERR_USAGE if the endpoints belong to different clusters and the options name none, or if the destination must not be
 * replaced. */
int backup_fetch(const struct backup_options *options, struct backup_result *out, struct err *err);

/* Whether the path is "-", or another name of standard output, such as /dev/stdout. */
bool backup_goes_to_stdout(const char *path);
/* Whether the path is standard output or a pipe. If so, the caller must ignore SIGPIPE. */
bool backup_goes_to_stream(const char *path);

/* ---- backup_lineage.c: what a backup may replace ---- */

/* Attaches the terms of a log_page to a backup, if its file system has extended attributes. */
void backup_record_terms(const char *path, const struct backup_facts *facts, struct slice terms);
/* Returns 0 if the backup at `old_path` comes from the same log as the one at `path`, and not from beyond the index `reach`,
 * up to which the source of the latter has that log. Otherwise the error is ERR_CONFLICT, or that of a damaged file. */
[[nodiscard]] int backup_supersedes(const char *path, const struct backup_facts *facts,
                                    raft_index reach, const char *old_path,
                                    const struct backup_facts *old, struct err *err);
/* Returns ERR_USAGE if `old_path` may be a backup of any kind, unless the one at `path` supersedes it. */
[[nodiscard]] int backup_refuse_replacing(const char *old_path, const char *path,
                                          const struct backup_facts *facts, raft_index reach,
                                          struct err *err);

/* ---- backup_keep.c: a directory of backups ---- */

enum { BACKUP_NAME_BYTES = 64 };
void backup_name(uint64_t wall_ms, raft_index index, char out[BACKUP_NAME_BYTES]);
/* Extracts the index from a backup's name. Returns false unless the whole name has that form. */
bool backup_name_index(const char *name, raft_index *index);
/* Deletes the backups that `made` supersedes, except for the intact ones with the highest indexes, so that `keep` remain
 * with it. Damaged backups are not counted, and are reported through `note`. All other files are left alone. */
int backup_keep(const struct backup_options *options, const struct backup_result *made,
                uint64_t keep, struct err *err);

#endif
