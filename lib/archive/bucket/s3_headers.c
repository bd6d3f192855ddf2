/* The further headers of uploads; see s3_headers.h. */
#include "lib/archive/bucket/s3_headers.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "lib/archive/bucket/bucket_internal.h"

#define FAMILY "x-amz-server-side-encryption"

static int parse_name(const char *line, size_t len, char *out, struct err *err)
{
    if (line[len] != ':' || len >= S3_HEADER_NAME_BYTES)
        return err_set(err, ERR_USAGE, "an upload header must have the form \"NAME: VALUE\"");
    for (size_t i = 0; i < len; i++)
        out[i] = (char)tolower((unsigned char)line[i]);
    if (!slice_has_prefix(slice_str(out), slice_str(FAMILY)))
        return err_set(err, ERR_USAGE, "the name of an upload header must begin with " FAMILY);
    if (slice_has_prefix(slice_str(out), slice_str(FAMILY "-customer")))
        return err_set(err, ERR_USAGE,
                       "the upload header %s is not supported, because each download would need "
                       "the key too",
                       out);
    return 0;
}

/* A signed value has no spaces at its ends, and never two in a row. */
static int parse_value(const char *text, struct s3_header *h, struct err *err)
{
    size_t len = 0;
    for (text += strspn(text, " "); *text; text++) {
        if (*text < ' ' || *text > '~' || len + 1 == sizeof(h->value))
            return err_set(err, ERR_USAGE,
                           "the value of the upload header %s must be printable ASCII of at most "
                           "%d bytes",
                           h->name, S3_HEADER_VALUE_BYTES - 1);
        if (text[0] != ' ' || (text[1] != ' ' && text[1] != '\0'))
            h->value[len++] = *text;
    }
    return len > 0 ? 0 : err_set(err, ERR_USAGE, "the upload header %s has no value", h->name);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct s3_header *)a)->name, ((const struct s3_header *)b)->name);
}

int s3_headers_parse(const char *const *lines, struct s3_headers *out, struct err *err)
{
    memset(out, 0, sizeof(*out));
    for (; lines && *lines; lines++) {
        if (out->count == S3_HEADERS_MAX)
            return err_set(err, ERR_USAGE, "there are more than %d upload headers", S3_HEADERS_MAX);
        struct s3_header *h = &out->list[out->count++];
        size_t len = strspn(*lines, LETTERS_AND_DIGITS "-");
        if (parse_name(*lines, len, h->name, err) || parse_value(*lines + len + 1, h, err))
            return ERR_USAGE;
    }
    qsort(out->list, out->count, sizeof(*out->list), compare_names);
    for (size_t i = 1; i < out->count; i++)
        if (compare_names(&out->list[i - 1], &out->list[i]) == 0)
            return err_set(err, ERR_USAGE, "the upload header %s is given twice",
                           out->list[i].name);
    return 0;
}
