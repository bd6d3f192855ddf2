/* The selected keys of a backup: a file of raftkv-ctl backup, its directory for a sharded store, or a snapshot of etcd. */
#ifndef RAFTKV_CMD_CTL_BACKUP_ROWS_H
#define RAFTKV_CMD_CTL_BACKUP_ROWS_H

#include "cmd/raftkv-ctl/undo/rows.h"

/* Verifies the backup. Close `*out` also after an error. */
int backup_rows_open(struct ctl *c, const char *path, const struct selection *keys,
                     struct backup_rows **out, struct err *err);
/* The same for the state at a version or a time in the archive that ARCHIVE_OPTIONS name. */
int backup_rows_open_archive(struct ctl *c, uint64_t at, const struct selection *keys,
                             struct backup_rows **out, struct err *err);
void backup_rows_close(struct backup_rows *b); /* `b` may be NULL */

/* Replaces `page` by the next rows, as row_append writes them. It may be empty although more follow. */
int backup_rows_read(struct backup_rows *b, struct buf *page, bool *more, struct err *err);
/* Returns whether the backup covers the key. The backup of one shard knows only the keys that it
 * owns. */
bool backup_rows_covers(const struct backup_rows *b, struct slice key);
/* After the last page, returns whether a part of the selection belonged to shards that the backup lacks. */
bool backup_rows_lacks_shards(const struct backup_rows *b);

enum backup_origin { BACKUP_OF_THIS_STORE, BACKUP_OF_OTHER_STORE, BACKUP_OF_UNKNOWN_STORE };
/* Compares the backup with the store at the endpoints, and says so unless it is the same. */
int backup_rows_origin(const struct backup_rows *b, enum backup_origin *origin, struct err *err);

#endif
