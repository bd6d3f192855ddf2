/* Opens a backup that a user has named, whatever its kind. Every command that reads one begins here. */
#ifndef RAFTKV_STORE_BACKUP_OPEN_H
#define RAFTKV_STORE_BACKUP_OPEN_H

#include <limits.h>

#include "lib/store/backup/backup.h"
#include "lib/store/backup/view.h"

enum backup_kind {
    BACKUP_FILE, /* also whatever is none of the others, so that its verification names the fault */
    BACKUP_STREAM, /* "-", a pipe or a compressed file, which has to be unpacked */
    BACKUP_SHARDS, /* a directory, which should have a manifest and a file for each shard */
    BACKUP_ETCD,   /* a snapshot of etcd, which etcd_files/snapshot_keys.h verifies and reads */
};

/* Nothing is consumed from a pipe. */
enum backup_kind backup_kind_of(const char *path);

/* Returns whether the name is that of a kv.N.db, which no backup is given. */
bool backup_is_named_as_state(const char *path);
/* Returns whether the file is a member's state, by such a name or by the mark of member_mark.h. */
bool backup_is_member_state(const char *path);
/* Returns whether the path, or "-", is the state file of a data directory, whose log may have later writes. If so, `directory`
 * receives the path of that directory. */
bool backup_has_log(const char *path, char directory[PATH_MAX]);

struct backup_part {
    char *name;         /* its path, or "standard input" */
    struct err failure; /* if its code is not 0, the fields below are invalid */
    struct backup_facts facts;
    struct kv_view *view; /* NULL without `wants_views` */
};

struct backup {
    /* The caller sets these, and all others to zero. Files and streams are always accepted. */
    bool accepts_shards, accepts_etcd;
    bool wants_views;
    /* Where a stream is unpacked. If it is NULL, the caller unpacks `stream`. */
    const char *temp_dir;

    enum backup_kind kind;
    size_t count;
    struct backup_part *parts; /* one for each file of RaftKV */
    /* Without `temp_dir`, only the first page of this stream has been read and verified. */
    struct backup_stream *stream;
};

/*
 * Verifies every byte of the backup, and appends its parts to `b`, which takes only one stream. All files of a manifest
 * are examined, and the first failure is returned. Call backup_close also after an error.
 *
 * Errors: ERR_CORRUPT for damage, and with CAUSE_MISPLACED for a kind that is not accepted; ERR_NOT_FOUND if a file or
 * the manifest is missing; ERR_BAD_REQUEST for a malformed manifest; ERR_USAGE for an unsupported compression;
 * ERR_DISK_FULL if a stream does not fit; ERR_IO.
 */
int backup_open(struct backup *b, const char *path, struct err *err);
void backup_close(struct backup *b);

/* Returns whether an error of backup_open means damage, which --salvage may get past. */
bool backup_is_damaged(int code, const struct err *err);

#endif
