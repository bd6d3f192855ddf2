/*
 * Support for wrapping an SQLite VFS. By default every call is forwarded to the underlying file,
 * and a wrapper overrides only the methods that it needs.
 */
#ifndef RAFTKV_STORE_VFS_WRAP_H
#define RAFTKV_STORE_VFS_WRAP_H

#include <sqlite3.h>
#include <stddef.h>

/* The first field of a wrapper's own file structure. */
struct wrapped_file {
    sqlite3_file base;
    sqlite3_file *real; /* follows the wrapper's structure in the same allocation */
};

/* Methods that forward every call. They are of version 2, which has shared memory but no
 * memory-mapped I/O (xFetch), because mapped reads would bypass the wrapper. */
extern const sqlite3_io_methods wrapped_methods;

/* Initializes `vfs` as a wrapper named `name` around the VFS named `over`, and stores that VFS
 * in `vfs->pAppData`. `file_bytes` is the size of the wrapper's file structure. The caller sets
 * xOpen and registers the wrapper. Returns false if `over` does not exist. */
bool vfs_wrap(sqlite3_vfs *vfs, const char *name, const char *over, size_t file_bytes);

#endif
