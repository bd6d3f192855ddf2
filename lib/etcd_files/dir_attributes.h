/*
 * The names and client URLs that etcd's members have published. They only describe a member until it runs again, so
 * whatever cannot be read is left out and stops no conversion.
 *
 * No single place has them in every release: etcd 3.5 leaves the URLs out of its database, and 3.7 needs no .snap
 * file. They are therefore gathered from the database, the v2 store and the WAL. Each note names the entry of the log
 * as of which it holds, and the latest note with URLs counts.
 */
#ifndef RAFTKV_ETCD_FILES_DIR_ATTRIBUTES_H
#define RAFTKV_ETCD_FILES_DIR_ATTRIBUTES_H

#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/disk_proto.h"
#include "lib/etcd_files/etcd_dir.h"

struct dir_attributes {
    struct buf notes; /* an array, with at most one for each member */
};

void dir_attributes_init(struct dir_attributes *a);
void dir_attributes_release(struct dir_attributes *a); /* accepts a zeroed one */

/* Notes a JSON object with "name" and "clientURLs". */
void dir_attributes_note_json(struct dir_attributes *a, uint64_t index, uint64_t id,
                              struct slice json);
/* Ignores a request that publishes nothing. One that a leader replaced later still tells the truth. */
void dir_attributes_note_request(struct dir_attributes *a, uint64_t index,
                                 const struct disk_request *request);
/* Notes the rows of the bucket `members`. */
void dir_attributes_note_database(struct dir_attributes *a, uint64_t index,
                                  struct bolt_reader *database);

/* Adds the names and client URLs to the members of `facts`. */
void dir_attributes_report(const struct dir_attributes *a, struct etcd_dir_facts *facts);

#endif
