/*
 * A file in which a node keeps what etcd_urls.c, peer_urls.c, archives.c or heal/conflict.c has learned from others. It is one line of text, and
 * is replaced atomically. The node can learn that again, so it runs without the file, and a failure to write it is only logged.
 * former_timeout.c and copies.c use such a file too.
 */
#ifndef RAFTKV_MEMBER_MEMBERS_FILE_H
#define RAFTKV_MEMBER_MEMBERS_FILE_H

#include "lib/member/member.h"

struct members_file;

typedef void members_file_written(struct member *me, bool succeeded); /* runs on the loop */

/* `name` is the file's name in the data directory, and is borrowed. `written` may be NULL. */
struct members_file *members_file_new(struct member *me, const char *name,
                                      members_file_written *written);
bool members_file_exists(const struct members_file *f); /* blocks */
/* Blocks. The result is "" if the file cannot be read, and is valid until the next call for `f`. */
const char *members_file_read(struct members_file *f);
/* Begins to write the text, unless the file has it already or is being written. The caller repeats this. */
void members_file_write(struct members_file *f, const char *text);
bool members_file_store(struct members_file *f, const char *text); /* blocks; false if it fails */
bool members_file_busy(const struct members_file *f);
/* Waits for the write in progress. The member's done queue must be run afterwards. */
void members_file_close(struct members_file *f);
void members_file_free(struct members_file *f);

#endif
