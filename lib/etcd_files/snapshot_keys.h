/* The latest keys in a file of `etcdctl snapshot save` or `raftkv-etcd export`. */
#ifndef RAFTKV_ETCD_FILES_SNAPSHOT_KEYS_H
#define RAFTKV_ETCD_FILES_SNAPSHOT_KEYS_H

#include "lib/kv/state.h"

struct snapshot_keys;

/* Verifies the file, and sorts the keys with this prefix in a temporary file. Close `*out` also after an error. */
int snapshot_keys_open(const char *path, struct slice prefix, const char *temp_dir,
                       struct snapshot_keys **out, struct err *err);
/* Only verifies the file. `summed` is false for a copy of member/snap/db, which has no checksum. */
int snapshot_keys_verify(const char *path, bool *summed, struct err *err);
/* Like state_scan. It uses only `start`, `end`, `limit` and `bytes_max`. */
int snapshot_keys_scan(struct snapshot_keys *s, const struct state_scan *scan,
                       int (*emit)(void *, const struct row *), void *argument, bool *more,
                       struct err *err);
void snapshot_keys_close(struct snapshot_keys *s); /* `s` may be NULL */

#endif
