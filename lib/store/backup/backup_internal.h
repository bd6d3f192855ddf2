/*
 * Declarations shared by the code that reads backups: parsing of the first page
 * (backup_header.c) and unpacking of streams (backup_stream.c).
 */
#ifndef RAFTKV_STORE_BACKUP_INTERNAL_H
#define RAFTKV_STORE_BACKUP_INTERNAL_H

#include "lib/store/backup/backup.h"
#include "lib/store/sqlite/page_sum.h"

struct backup_header {
    uint64_t bytes;   /* the size of the whole file, according to its first page */
    bool wal_mode;    /* the database was in WAL mode */
    bool sqlite_copy; /* as in struct backup_facts */
    bool of_member;   /* the file is a member's state; see member_mark.h */
};

/* Parses the first page, of which `len` bytes could be read. `name` is used in messages. Returns
 * ERR_CORRUPT if the file is not a database or the page is damaged. */
int backup_header_read(const char *name, const uint8_t page[PAGE_BYTES], size_t len,
                       struct backup_header *out, struct err *err);
int backup_header_of_file(const char *path, struct backup_header *out, struct err *err);
/* Returns ERR_USAGE, with the message that the file is a member's state without its log. */
int backup_refuse_member(const char *name, struct err *err);
/* Returns ERR_CORRUPT, with the message that page `number` has a wrong checksum. */
int backup_page_damaged(const char *name, uint64_t number, struct err *err);

enum { BACKUP_ETCD_MAGIC_END = 20 };
bool backup_is_of_etcd(struct slice beginning);
int backup_refuse_etcd(const char *name, struct err *err); /* returns ERR_CORRUPT */

bool backup_is_compressed(struct slice beginning);

struct backup_stream;
/* Opens a path of the kind BACKUP_STREAM, and checks its first page. Writes nothing. */
int backup_stream_open(const char *path, struct backup_stream **out, struct err *err);
/* Writes the rest of the stream to the new file `name` in `dir`, and verifies that file. The file
 * is not synced; after an error it is deleted. */
int backup_stream_unpack(struct backup_stream *s, struct data_dir *dir, const char *name,
                         struct backup_facts *out, struct err *err);
void backup_stream_close(struct backup_stream *s); /* accepts NULL */

struct kv_head;
struct sqlite3;
/* Verifies every byte of a backup with page checksums, which is open as `db`, and fills in `head`. */
int backup_prove_open(struct sqlite3 *db, const char *path, struct kv_head *head, struct err *err);

#endif
