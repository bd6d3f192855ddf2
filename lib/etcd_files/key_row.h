/* A row of etcd's bucket "key", which is one version of a key. */
#ifndef RAFTKV_ETCD_FILES_KEY_ROW_H
#define RAFTKV_ETCD_FILES_KEY_ROW_H

#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/scratch.h"

/* A row without a key only raises the revision; a restore with --bump-revision writes one. Returns 0 or ERR_CORRUPT. */
int key_row_decode(const struct dir_file *f, const struct bolt_row *row, struct scratch_row *out,
                   struct err *err);

#endif
