/* An open archive, which reads and writes whole objects. One thread at a time may use it. */
#ifndef RAFTKV_ARCHIVE_ARCHIVE_H
#define RAFTKV_ARCHIVE_ARCHIVE_H

#include <stdatomic.h>

#include "lib/archive/keys.h"
#include "lib/archive/object.h"

enum { ARCHIVE_PATIENCE_MS = 300000 }; /* of a long job */
/* The time of doubt: a service must fail on one object for so long before the object counts as
 * damaged. It equals ARCHIVE_PATIENCE_MS, but the simulator lowers it. */
extern const uint32_t archive_doubt_ms_default;

/* What it points to must outlive the archive. The functions get bucket.self, and may be NULL. Any thread may call bucket.stop. */
struct archive_options {
    struct bucket_options bucket;
    const struct archive_keys *keys;
    const char *temp_dir; /* where states are built */
    /* Once the bucket has answered, a step that fails for a passing reason is repeated for so long. */
    uint64_t patience_ms;
    unsigned fetchers;      /* the requests that archive_prefetch makes at once */
    bool accepts_disproved; /* an inventory does not count a disproved log as damaged */
    bool
        skips_expired; /* it has only a limited number of the log objects before a retention border */
    void (*progress)(void *self, const char *what, uint64_t done, uint64_t total);
    void (*note)(void *self, const char *text); /* something that is no failure */
};

struct archive {
    struct archive_options options;
    struct bucket *bucket;
    struct prefetch *prefetch;
    struct object damaged; /* the last object that archive_read has found damaged */
    /* Of each kind, the last small object that was listed. Reading one shows whether a failure
     * concerns only one object. */
    struct object witnesses[OBJECT_KINDS];
    _Atomic uint64_t answered_us; /* when the bucket last answered; 0 if it has not yet */
    bool yields;                  /* the caller can do without what it reads; see archive_read */
    bool has_waited;              /* the latest read has failed for the whole time of doubt */
    uint64_t failing_us,
        noted_us; /* since when the present step fails, and when that was last noted */
};

/* Call archive_close also after an error. */
int archive_open(struct archive *a, const struct archive_options *options, struct err *err);
void archive_close(struct archive *a);

/* Encrypts with the first key, and sets o->key and o->bytes. */
int archive_write(struct archive *a, struct object *o, struct slice contents, struct err *err);
int archive_write_record(struct archive *a, struct object *o, struct err *err);
/* Initialises `contents`, which the caller releases also after an error. An object that is missing or damaged, or that the storage
 * keeps failing to read while it reads others, is ERR_CORRUPT. One whose key is missing is ERR_UNAUTHENTICATED. Both set
 * o->unusable, which a refusal or throttling never does. While a->yields is set, an object that a service fails to read
 * is given up within seconds, with ERR_AGAIN and without a verdict. */
int archive_read(struct archive *a, struct object *o, struct buf *contents, struct err *err);
int archive_delete(struct archive *a, const struct object *o, struct err *err);
int archive_list(struct archive *a, const char *folder, bucket_visitor *visit, void *self,
                 struct err *err);

/* Announces that archive_read will get these objects in this order, so that they are fetched in parallel. It takes over `list`, which
 * is from mem_alloc. The objects must last until the next announcement, which may have none. */
void archive_prefetch(struct archive *a, struct object **list, size_t count);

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
[[gnu::format(printf, 2, 3)]] void archive_note(const struct archive *a, const char *fmt, ...);

#endif
