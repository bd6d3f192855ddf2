/*
 * The components that backup.c uses to fetch a backup: finding the members (backup_members.c),
 * and writing the file (backup_file.c, backup_output.c).
 */
#ifndef RAFTKV_VERIFY_BACKUP_INTERNAL_H
#define RAFTKV_VERIFY_BACKUP_INTERNAL_H

#include "lib/verify/backup/backup.h"
#include "lib/verify/replicas_internal.h"

/* ---- backup_file.c ---- */

/* A backup is written to a temporary file, and delivered once it is verified: the file is renamed,
 * or copied to a stream (standard output or a pipe). */
struct backup_file {
    const struct backup_options *options;
    char *path;  /* the temporary file; NULL once it is renamed or unlinked */
    char *final; /* the final name; NULL for a stream */
    int fd;
    int stream;                  /* the stream's descriptor; -1 for a file */
    bool made_directory;         /* we created the directory, and remove it if the backup fails */
    struct write_behind *writer; /* exists from backup_file_begin to backup_file_sync */
    uint64_t written;            /* bytes written or queued for writing */
};
/* Creates the temporary file. Returns ERR_USAGE if the path is unsuitable for a backup, and
 * ERR_LOCKED if another backup is being written there. Call backup_file_close afterwards, even
 * on error. */
int backup_file_open(struct backup_file *f, const struct backup_options *options, struct err *err);
/* Empties the file, and reserves `bytes` of disk space. */
int backup_file_begin(struct backup_file *f, uint64_t bytes, struct err *err);
/* Takes over the contents of `bytes`, and queues them for writing. */
int backup_file_write(struct backup_file *f, struct buf *bytes, struct err *err);
int backup_file_sync(struct backup_file *f, struct err *err);
/* Verifies and converts the complete file; see backup_expand. */
int backup_file_expand(struct backup_file *f, struct backup_facts *facts, struct err *err);
/* Delivers the backup durably. In a directory of backups, its index becomes part of its name. */
int backup_file_finish(struct backup_file *f, const struct backup_facts *facts, struct err *err);
void backup_file_close(struct backup_file *f); /* deletes the file if it was not delivered */

/* ---- backup_output.c ---- */

/* Opens a path for which backup_goes_to_stream is true. Returns ERR_USAGE for a terminal, or a
 * pipe without a reader. */
int backup_output_open(const char *path, int *fd, struct err *err);
/* Copies all of the temporary file to the stream, and closes the stream. */
int backup_output_copy(struct backup_file *f, struct err *err);

/* ---- backup_members.c ---- */

struct backup_members {
    const struct backup_options *options;
    struct api_status status; /* lists the members */
    size_t voters;
    bool mirrored;            /* the cluster has a partner */
    struct replicas replicas; /* the members that answer, each once */
    struct client *impatient; /* like replicas.client, but with a short timeout */
    /* number of the user's endpoints; the members' own URLs follow them */
    size_t named;
};
/* Identifies the cluster, and finds a route to each member. Returns ERR_NO_LEADER if no majority
 * answers. Set `m->options` and `m->replicas.options` first, and call backup_members_release
 * afterwards. */
int backup_members_find(struct backup_members *m, struct err *err);
bool backup_members_votes(const struct backup_members *m, const struct queried_node *x);
void backup_members_release(struct backup_members *m);

#endif
