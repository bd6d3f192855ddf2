/* The parts of fetching a backup (backup.c): the members that are asked (backup_members.c), and the
 * file that is written (backup_file.c, backup_output.c). */
#ifndef RAFTKV_VERIFY_BACKUP_INTERNAL_H
#define RAFTKV_VERIFY_BACKUP_INTERNAL_H

#include "lib/verify/backup.h"
#include "lib/verify/replicas_internal.h"

/* ---- backup_file.c ---- */

/* A backup is written to a temporary file, and delivered once it is verified: the file is renamed,
 * or copied to a stream (standard output or a pipe). */
struct backup_file {
    const struct backup_options *options;
    char *path;  /* of the temporary file; NULL once that name is gone */
    char *final; /* the name that it gets; NULL for a stream */
    int fd;
    int stream;                  /* -1: it is renamed */
    bool made_directory;         /* which is removed again if the backup fails */
    struct write_behind *writer; /* from backup_file_begin to backup_file_sync */
    uint64_t written;            /* or on its way */
};
/* ERR_USAGE: the path is no place for a backup. ERR_LOCKED: another backup is being written there.
 * backup_file_close must follow in any case. */
int backup_file_open(struct backup_file *f, const struct backup_options *options, struct err *err);
int backup_file_begin(struct backup_file *f, uint64_t bytes, struct err *err);    /* empties it */
int backup_file_write(struct backup_file *f, struct buf *bytes, struct err *err); /* takes them */
int backup_file_sync(struct backup_file *f, struct err *err);
/* Delivers it, durably. In a directory of backups, its index becomes a part of its name. */
int backup_file_finish(struct backup_file *f, const struct backup_facts *facts, struct err *err);
void backup_file_close(struct backup_file *f); /* deletes what was not delivered */

/* ---- backup_output.c ---- */

/* Opens a path for which backup_goes_to_stream holds. ERR_USAGE: it is a terminal, or a pipe that
 * nobody reads. */
int backup_output_open(const char *path, int *fd, struct err *err);
/* Copies all of the temporary file to the stream, and closes the stream. */
int backup_output_copy(struct backup_file *f, struct err *err);

/* ---- backup_members.c ---- */

struct backup_members {
    const struct backup_options *options;
    struct api_status status; /* says who the members are */
    size_t voters;
    struct replicas replicas; /* the members that answer, each once */
    struct client *impatient; /* has the same endpoints as replicas.client, and a short timeout */
    size_t named;             /* the user's endpoints; the members' own URLs follow them */
};
/* Finds the cluster, and a route to each of its members. ERR_NO_LEADER: no majority answers.
 * `m->options` and `m->replicas.options` are set before; backup_members_release must follow. */
int backup_members_find(struct backup_members *m, struct err *err);
bool backup_members_votes(const struct backup_members *m, const struct replica *x);
void backup_members_release(struct backup_members *m);

/* Whether the path leads to the link of a file descriptor, as /dev/stdout does. */
bool backup_names_descriptor(const char *path);

#endif
