/* Listings, errors and credentials, through expat; see s3_xml.h. */
#include "lib/archive/bucket/s3_xml.h"

#include <ctype.h>
#include <expat.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/base/secret.h"

enum { PATH_BYTES = 256 }; /* also bounds the depth */

/* Receives each element at its end, with a path such as "/Error/Code". `text` is NULL if it is too long. Returns false
 * to end the parse. */
typedef bool element_handler(void *self, const char *path, const char *text);

struct reader {
    XML_Parser parser;
    element_handler *handle;
    void *self;
    bool failed; /* expat may call a handler after it was stopped */
    char path[PATH_BYTES];
    char text[S3_SESSION_TOKEN_BYTES];
    size_t text_len; /* including what did not fit */
};

static void fail(struct reader *r)
{
    r->failed = true;
    XML_StopParser(r->parser, XML_FALSE);
}

static void on_start(void *self, const char *name, const char **)
{
    struct reader *r = self;
    const char *colon = strchr(name, ':');
    size_t len = strlen(r->path), space = sizeof(r->path) - len;
    r->text_len = 0;
    if ((size_t)snprintf(r->path + len, space, "/%s", colon ? colon + 1 : name) >= space)
        fail(r);
}

static void on_text(void *self, const char *text, int len)
{
    struct reader *r = self;
    if (r->text_len + (size_t)len < sizeof(r->text))
        memcpy(r->text + r->text_len, text, (size_t)len);
    r->text_len += (size_t)len;
}

static void on_end(void *self, const char *)
{
    struct reader *r = self;
    bool fits = r->text_len < sizeof(r->text);
    if (r->failed)
        return;
    r->text[fits ? r->text_len : 0] = '\0';
    if (!r->handle(r->self, r->path, fits ? r->text : nullptr))
        fail(r);
    *strrchr(r->path, '/') = '\0';
    r->text_len = 0;
}

static void on_doctype(void *self, const char *, const char *, const char *, int)
{
    fail(self);
}

static bool parse(struct slice body, element_handler *handle, void *self)
{
    if (body.len == 0 || body.len > S3_XML_BYTES_MAX)
        return false;
    struct reader r = {.parser = XML_ParserCreate(nullptr), .handle = handle, .self = self};
    if (!r.parser)
        mem_exhausted();
    XML_SetUserData(r.parser, &r);
    XML_SetElementHandler(r.parser, on_start, on_end);
    XML_SetCharacterDataHandler(r.parser, on_text);
    XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
    enum XML_Status status = XML_Parse(r.parser, (const char *)body.data, (int)body.len, XML_TRUE);
    XML_ParserFree(r.parser);
    secret_wipe(r.text, sizeof(r.text));
    return status == XML_STATUS_OK && !r.failed;
}

/* ---- errors ---- */

void s3_xml_copy_printable(char *out, size_t size, const char *text)
{
    size_t len = strnlen(text, size - 1);
    for (size_t i = 0; i < len; i++)
        out[i] = text[i] >= ' ' && text[i] <= '~' ? text[i] : '?';
    out[len] = '\0';
}

static bool on_error_element(void *self, const char *path, const char *text)
{
    struct s3_xml_error *e = self;
    if (slice_has_prefix(slice_str(path), slice_str("/ErrorResponse/"))) /* of STS */
        path += strlen("/ErrorResponse");
    if (text && strcmp(path, "/Error/Code") == 0)
        s3_xml_copy_printable(e->code, sizeof(e->code), text);
    else if (text && strcmp(path, "/Error/Message") == 0)
        s3_xml_copy_printable(e->message, sizeof(e->message), text);
    else if (text && strcmp(path, "/Error/Region") == 0)
        s3_xml_copy_printable(e->region, sizeof(e->region), text);
    return true;
}

void s3_xml_error(struct slice body, struct s3_xml_error *out)
{
    *out = (struct s3_xml_error){};
    if (!parse(body, on_error_element, out))
        *out = (struct s3_xml_error){};
}

/* ---- credentials ---- */

static bool on_grant_element(void *self, const char *path, const char *text)
{
    static const char parent[] =
        "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/";
    if (text && slice_has_prefix(slice_str(path), slice_str(parent)))
        s3_grant_take(self, path + strlen(parent), slice_str(text));
    return true;
}

int s3_xml_grant(struct slice body, struct s3_grant *out, struct err *err)
{
    struct s3_grant_text t = {};
    bool is_whole = parse(body, on_grant_element, &t) && t.fields[S3_GRANT_TOKEN][0] &&
                    t.fields[S3_GRANT_EXPIRY][0];
    int code = is_whole ? s3_grant_set(out, &t, err)
                        : err_set(err, ERR_USAGE, "the reply contains no temporary credentials");
    secret_wipe(&t, sizeof(t));
    return code;
}

/* ---- listings ---- */

struct page_reader {
    struct s3_xml_page *page;
    bucket_visitor *visit;
    void *self;
    struct err *err;
    int code; /* the visitor's */
    bool is_last, is_truncated;
    char key[S3_XML_TEXT_BYTES];
    uint64_t bytes;
};

/* "%00" stays as it is, so that a foreign key cannot pass for a shorter one. */
static void decode_key(const char *text, char *out)
{
    while (*text) {
        unsigned long byte = 0;
        if (text[0] == '%' && isxdigit((unsigned char)text[1]) && isxdigit((unsigned char)text[2]))
            byte = strtoul((char[]){text[1], text[2], '\0'}, nullptr, 16);
        *out++ = byte ? (char)byte : *text;
        text += byte ? 3 : 1;
    }
    *out = '\0';
}

static bool finish_object(struct page_reader *r)
{
    if (!r->key[0])
        return false;
    r->page->keys++;
    r->code = r->visit(r->self, r->key, r->bytes, r->err);
    r->key[0] = '\0';
    r->bytes = 0;
    return r->code == 0;
}

static bool on_page_element(void *self, const char *path, const char *text)
{
    struct page_reader *r = self;
    if (strcmp(path, "/ListBucketResult/Contents") == 0)
        return finish_object(r);
    if (!text || strlen(text) >= S3_XML_TEXT_BYTES)
        return true; /* a missing key or token is noticed later */
    if (strcmp(path, "/ListBucketResult/Contents/Key") == 0) {
        decode_key(text, r->key);
    } else if (strcmp(path, "/ListBucketResult/Contents/Size") == 0) {
        size_t digits = strspn(text, "0123456789");
        r->bytes = strtoull(text, nullptr, 10);
        return digits > 0 && digits < 20 && text[digits] == '\0';
    } else if (strcmp(path, "/ListBucketResult/IsTruncated") == 0) {
        r->is_last = strcmp(text, "false") == 0;
        r->is_truncated = strcmp(text, "true") == 0;
    } else if (strcmp(path, "/ListBucketResult/NextContinuationToken") == 0) {
        memcpy(r->page->next, text, strlen(text) + 1);
    }
    return true;
}

int s3_xml_page(struct slice body, bucket_visitor *visit, void *self, struct s3_xml_page *out,
                struct err *err)
{
    struct page_reader r = {.page = out, .visit = visit, .self = self, .err = err};
    *out = (struct s3_xml_page){};
    if (!parse(body, on_page_element, &r) || !(r.is_last || r.is_truncated))
        return r.code ? r.code : err_set(err, ERR_UNREACHABLE, "the reply is not a listing of S3");
    if (r.is_last)
        out->next[0] = '\0';
    else if (!out->next[0])
        return err_set(err, ERR_UNREACHABLE,
                       "the listing is truncated, but has no continuation token; the service must "
                       "support ListObjectsV2");
    return 0;
}
