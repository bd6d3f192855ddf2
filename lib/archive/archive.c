#include "lib/archive/archive.h"

#include <inttypes.h>

#include "lib/archive/base.h"
#include "lib/archive/envelope.h"

/* The linker can replace a variable only outside the file that defines it. */
const uint32_t base_part_bytes_default = BASE_PART_BYTES;

int archive_open(struct archive *a, const struct archive_options *options, struct err *err)
{
    *a = (struct archive){.options = *options};
    return bucket_open(&a->options.bucket, &a->bucket, err);
}

void archive_close(struct archive *a)
{
    bucket_close(a->bucket);
    a->bucket = NULL;
}

int archive_write(struct archive *a, struct object *o, struct slice contents, struct err *err)
{
    const struct archive_key *key = &a->options.keys->list[0];
    char name[BUCKET_NAME_BYTES];
    struct buf sealed;
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    o->key = key->id;
    envelope_seal(key, object_name(o, name), contents, &sealed);
    o->bytes = sealed.len;
    int code = bucket_put(a->bucket, name, slice_of(sealed.data, sealed.len), err);
    buf_release(&sealed);
    return code;
}

int archive_reject(struct object *o, struct err *err)
{
    char name[BUCKET_NAME_BYTES];
    o->unusable = true;
    return err_prefix(err, "object %s", object_name(o, name));
}

/* Anybody who can write to the bucket can make an unencrypted object, so a reader with a key accepts none. */
static int refuse_key(const struct archive *a, uint32_t id, struct err *err)
{
    if (id == 0)
        return err_set(err, ERR_UNAUTHENTICATED, "it is not encrypted, but --archive-key is given");
    return err_set(err, ERR_UNAUTHENTICATED, "it needs key %08" PRIx32 "%s", id,
                   a->options.keys->list[0].id ? ", which the key file lacks"
                                               : "; give --archive-key");
}

int archive_read(struct archive *a, struct object *o, struct buf *contents, struct err *err)
{
    const struct archive_key *key = archive_keys_find(a->options.keys, o->key);
    char name[BUCKET_NAME_BYTES];
    struct buf sealed;
    buf_init(&sealed, ENVELOPE_BYTES_MAX);
    buf_init(contents, ENVELOPE_CONTENTS_MAX);
    object_name(o, name);
    int code = key ? bucket_get(a->bucket, name, &sealed, err) : refuse_key(a, o->key, err);
    if (code == 0)
        code = envelope_open(key, name, &sealed, contents, err);
    else if (code == ERR_NOT_FOUND)
        code = err_set(err, ERR_CORRUPT, "it is missing");
    else if (code == ERR_TOO_LARGE)
        code = err_set(err, ERR_CORRUPT, "it has more than %d bytes", ENVELOPE_BYTES_MAX);
    buf_release(&sealed);
    if (archive_is_at_fault(code))
        archive_reject(o, err);
    return code;
}

int archive_delete(struct archive *a, const struct object *o, struct err *err)
{
    char name[BUCKET_NAME_BYTES];
    return bucket_delete(a->bucket, object_name(o, name), err);
}

int archive_progress(const struct archive *a, const char *what, uint64_t done, uint64_t total,
                     struct err *err)
{
    const struct bucket_options *bucket = &a->options.bucket;
    if (bucket->stop && bucket->stop(bucket->self))
        return err_set(err, ERR_SHUTTING_DOWN, "interrupted");
    if (a->options.progress)
        a->options.progress(bucket->self, what, done, total);
    return 0;
}

void archive_note(const struct archive *a, const char *fmt, ...)
{
    struct err note;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&note, 0, fmt, ap);
    va_end(ap);
    if (a->options.note)
        a->options.note(a->options.bucket.self, note.text);
}
