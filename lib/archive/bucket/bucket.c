/* Chooses the backend of a location, and checks names for it; see bucket.h. */
#include "lib/archive/bucket/bucket.h"

#include <string.h>
#include <strings.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/check.h"

/* No component begins with a dot, which excludes ".." and the hidden snapshots of file servers. */
bool bucket_name_is_valid(const char *name)
{
    size_t len = strspn(name, LETTERS_AND_DIGITS "-./");
    return len > 0 && len < BUCKET_NAME_BYTES && name[len] == '\0' && !strchr("./", name[0]) &&
           name[len - 1] != '/' && !strstr(name, "//") && !strstr(name, "/.");
}

bool bucket_is_remote(const char *location)
{
    return strncasecmp(location, "s3://", 5) == 0;
}

int bucket_open(const struct bucket_options *options, struct bucket **out, struct err *err)
{
    const char *location = options->location;
    size_t scheme_len = strspn(location, LETTERS_AND_DIGITS "+-");
    *out = nullptr;
    if (location[0] == '\0')
        return err_set(err, ERR_USAGE, "the archive's location is empty");
    if (bucket_is_remote(location))
        return bucket_s3_open(options, out, err);
    /* The message omits the rest of the URL, which may contain a password. */
    if (strncmp(location + scheme_len, ":/", 2) == 0 || strncasecmp(location, "s3:", 3) == 0)
        return err_set(err, ERR_USAGE,
                       "the location that begins with \"%.*s:\" is neither a directory nor "
                       "s3://BUCKET[/PREFIX]; a service's address belongs in AWS_ENDPOINT_URL",
                       (int)scheme_len, location);
    if (options->upload_headers && options->upload_headers[0])
        return err_set(err, ERR_USAGE, "upload headers apply only to s3://, not to a directory");
    return bucket_directory_open(options, out, err);
}

uint64_t bucket_repetitions(const struct bucket *b)
{
    return b->repetitions;
}

bool bucket_was_busy(const struct bucket *b)
{
    return b->was_busy;
}

void bucket_close(struct bucket *b)
{
    if (b)
        b->close(b);
}

int bucket_put(struct bucket *b, const char *name, struct slice data, struct err *err)
{
    ASSERT(bucket_name_is_valid(name));
    return b->put(b, name, data, err);
}

int bucket_get(struct bucket *b, const char *name, struct buf *out, struct err *err)
{
    ASSERT(bucket_name_is_valid(name));
    buf_clear(out);
    return b->get(b, name, out, err);
}

int bucket_delete(struct bucket *b, const char *name, struct err *err)
{
    ASSERT(bucket_name_is_valid(name));
    return b->remove(b, name, err);
}

int bucket_list(struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
                struct err *err)
{
    size_t len = strlen(folder);
    ASSERT(len == 0 || (len < BUCKET_NAME_BYTES && folder[len - 1] == '/'));
    return b->list(b, folder, visit, self, err);
}
