/* The files of etcd's directory, which are opened only for reading. Error messages begin with the path. */
#ifndef RAFTKV_ETCD_FILES_DIR_FILE_H
#define RAFTKV_ETCD_FILES_DIR_FILE_H

#include "lib/base/buf.h"
#include "lib/base/err.h"

/* A zeroed one is closed. */
struct dir_file {
    char *path;
    int fd;
    uint64_t size; /* when it was opened */
};

/* Returns ERR_NOT_FOUND if there is no such file. */
int dir_file_open(struct dir_file *f, const char *directory, const char *name, struct err *err);
void dir_file_close(struct dir_file *f);
/* Returns ERR_CORRUPT if the file ends too early. */
int dir_file_read(const struct dir_file *f, uint64_t offset, void *out, size_t len,
                  struct err *err);
/* Replaces the contents of `out`, whose limit must allow `len`. */
int dir_file_load(const struct dir_file *f, uint64_t offset, size_t len, struct buf *out,
                  struct err *err);
/* Returns ERR_CORRUPT, with a text that names the file. */
[[gnu::format(printf, 3, 4)]] int dir_file_damaged(const struct dir_file *f, struct err *err,
                                                   const char *fmt, ...);

/* Fails if `path` is missing because it, or a directory above it, is a dangling link. It shortens the text. */
int dir_file_follow(char *path, struct err *err);

/* Segments of the WAL are named by a sequence number and an index, and snapshots by a term and an index. */
struct dir_name {
    uint64_t first, index;
    char text[40];
};
enum { DIR_NAMES_MAX = 60000 };
/* Lists such names with this suffix in ascending order, in an array that the caller frees with mem_free. A
 * missing directory is empty. */
int dir_file_list(const char *directory, const char *suffix, struct dir_name **names, size_t *count,
                  struct err *err);

/* Returns the beginning of a key or a name in a form that fits into a message. */
struct dir_quoted {
    char text[128];
};
struct dir_quoted dir_file_quote(struct slice bytes);

#endif
