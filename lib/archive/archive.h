/* An open archive, which reads and writes whole objects. One thread at a time may use it. */
#ifndef RAFTKV_ARCHIVE_ARCHIVE_H
#define RAFTKV_ARCHIVE_ARCHIVE_H

#include "lib/archive/keys.h"
#include "lib/archive/object.h"

/* What it points to must outlive the archive. The functions get bucket.self, and may be NULL. */
struct archive_options {
    struct bucket_options bucket;
    const struct archive_keys *keys;
    const char *temp_dir; /* where states are built */
    void (*progress)(void *self, const char *what, uint64_t done, uint64_t total);
    void (*note)(void *self, const char *text); /* something that is no failure */
};

struct archive {
    struct archive_options options;
    struct bucket *bucket;
};

/* Call archive_close also after an error. */
int archive_open(struct archive *a, const struct archive_options *options, struct err *err);
void archive_close(struct archive *a);

/* Encrypts with the first key, and sets o->key and o->bytes. */
int archive_write(struct archive *a, struct object *o, struct slice contents, struct err *err);
/* Initialises `contents`, which the caller releases also after an error. A missing or damaged object is ERR_CORRUPT, and
 * one whose key is missing is ERR_UNAUTHENTICATED. Both set o->unusable. */
int archive_read(struct archive *a, struct object *o, struct buf *contents, struct err *err);
int archive_delete(struct archive *a, const struct object *o, struct err *err);

/* Sets o->unusable, names the object in `err`, and returns that error's code. */
int archive_reject(struct object *o, struct err *err);
/* Returns whether an error is the fault of what is stored, so that another attempt would meet it again. */
static inline bool archive_is_at_fault(int code)
{
    return code == ERR_CORRUPT || code == ERR_UNAUTHENTICATED;
}

/* Reports progress. Returns ERR_SHUTTING_DOWN if the caller has asked to stop. */
int archive_progress(const struct archive *a, const char *what, uint64_t done, uint64_t total,
                     struct err *err);
void archive_note(const struct archive *a, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));

#endif
