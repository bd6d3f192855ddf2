/*
 * Sorts records by slice_compare, in bounded memory. Records that exceed it are written in sorted
 * runs to a scratch file, which has no name, and the runs are merged whenever they are read. On a nearly
 * full disk, some hundred MiB of runs stay in memory instead.
 */
#ifndef RAFTKV_ETCD_FILES_EXPORT_SORT_H
#define RAFTKV_ETCD_FILES_EXPORT_SORT_H

#include "lib/base/buf.h"
#include "lib/base/err.h"
#include "lib/base/limits.h"

enum { EXPORT_SORT_RECORD_BYTES = LIMIT_KEY_BYTES + 64 }; /* at most */

struct export_sort;

/* The scratch file is created in `directory`, once the records take more than `run_bytes`. Reading
 * needs twice EXPORT_SORT_RECORD_BYTES for each run. */
struct export_sort *export_sort_new(const char *directory, size_t run_bytes);
void export_sort_free(struct export_sort *s); /* accepts NULL */

/* The errors of these functions are ERR_DISK_FULL and ERR_IO. */

int export_sort_add(struct export_sort *s, struct slice record, struct err *err);
/* Begins to read, or begins again. No record may be added afterwards. */
int export_sort_rewind(struct export_sort *s, struct err *err);
/* The record is valid until the next call. Returns ERR_NOT_FOUND, without a message, at the end. */
int export_sort_next(struct export_sort *s, struct slice *record, struct err *err);

#endif
