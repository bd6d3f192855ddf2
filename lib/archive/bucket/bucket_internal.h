/* The interface between bucket.c and its backends. The functions have the contracts of bucket.h. */
#ifndef RAFTKV_ARCHIVE_BUCKET_INTERNAL_H
#define RAFTKV_ARCHIVE_BUCKET_INTERNAL_H

#include "lib/archive/bucket/bucket.h"

#define LETTERS_AND_DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

/* The first member of a backend's own struct. */
struct bucket {
    int (*put)(struct bucket *b, const char *name, struct slice data, struct err *err);
    int (*get)(struct bucket *b, const char *name, struct buf *out, struct err *err);
    int (*remove)(struct bucket *b, const char *name, struct err *err);
    int (*list)(struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
                struct err *err);
    void (*close)(struct bucket *b);
    uint64_t repetitions;
    bool was_busy;
};

/* Listings leave out all other names, so that a visitor can print a name and pass it on. */
bool bucket_name_is_valid(const char *name);

int bucket_directory_open(const struct bucket_options *options, struct bucket **out,
                          struct err *err);
int bucket_s3_open(const struct bucket_options *options, struct bucket **out, struct err *err);

#endif
