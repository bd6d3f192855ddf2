/* A bucket in a service with the API of S3. It uses PutObject, GetObject, DeleteObject and ListObjectsV2. */
#include <stdio.h>
#include <string.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/archive/bucket/s3_http.h"
#include "lib/archive/bucket/s3_request.h"
#include "lib/archive/bucket/s3_xml.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"

enum {
    KEY_BYTES = S3_PREFIX_BYTES + BUCKET_NAME_BYTES,
    URL_BYTES = 2 * S3_ENDPOINT_BYTES + 3 * (KEY_BYTES + S3_XML_TEXT_BYTES),
    PAGES_MAX = 100000,
    EMPTY_PAGES_MAX = 1000, /* in a row */
};

struct s3 {
    struct bucket bucket;
    struct s3_config config;
    struct s3_client *client;
    bool (*repeats_page)(void *owner, unsigned failures, const struct err *why);
    void *owner;
};

/* ---- objects ---- */

static int send_for_object(struct bucket *b, const char *action, const char *name,
                           struct s3_request request, struct err *err)
{
    const struct s3 *s = (struct s3 *)b;
    char url[sizeof(s->config.url) + KEY_BYTES];
    struct err why;
    snprintf(url, sizeof(url), "%s/%s%s", s->config.url, s->config.prefix, name);
    request.url = url;
    int code = s3_request_send(s->client, &request, &why);
    if (code == ERR_NOT_FOUND && request.method != S3_GET)
        code = request.method == S3_DELETE ? 0 : ERR_UNREACHABLE;
    return code ? err_reword(err, code, &why, "cannot %s %.240s: %s", action, url, why.text) : 0;
}

static int s3_put(struct bucket *b, const char *name, struct slice data, struct err *err)
{
    return send_for_object(b, "write", name, (struct s3_request){.method = S3_PUT, .data = data},
                           err);
}

static int s3_get(struct bucket *b, const char *name, struct buf *out, struct err *err)
{
    return send_for_object(b, "read", name, (struct s3_request){.method = S3_GET, .reply = out},
                           err);
}

static int s3_delete(struct bucket *b, const char *name, struct err *err)
{
    return send_for_object(b, "delete", name, (struct s3_request){.method = S3_DELETE}, err);
}

/* ---- listings ---- */

struct listing {
    struct s3 *s3;
    char prefix[KEY_BYTES]; /* the location's prefix and the folder */
    bucket_visitor *visit;
    void *self;
    int visitor_code;
    struct s3_xml_page page;
    struct buf reply;
};

static int visit_key(void *self, const char *key, uint64_t bytes, struct err *err)
{
    struct listing *l = self;
    if (!slice_has_prefix(slice_str(key), slice_str(l->prefix)))
        return 0;
    const char *name = key + strlen(l->s3->config.prefix);
    if (bucket_name_is_valid(name))
        l->visitor_code = l->visit(l->self, name, bytes, err);
    return l->visitor_code;
}

/* S3 may answer 200 with invalid XML. A visitor's error must not repeat the request, whatever its code is. */
static int accept_page(void *self, struct slice reply, struct err *err)
{
    struct listing *l = self;
    struct s3_xml_page page; /* an invalid one must not replace the token that requests it */
    if (s3_xml_page(reply, visit_key, l, &page, err))
        return l->visitor_code ? ERR_IO : ERR_AGAIN;
    l->page = page;
    return 0;
}

/* The query is signed as it is, so its parameters must be sorted and fully escaped. */
static int fetch_page(struct listing *l, struct err *err)
{
    char url[URL_BYTES], *end = stpcpy(url, l->s3->config.url);
    end = s3_http_append_parameter(end, "?continuation-token=", l->page.next);
    *end++ = l->page.next[0] ? '&' : '?';
    end = stpcpy(end, "encoding-type=url&list-type=2");
    s3_http_append_parameter(end, "&prefix=", l->prefix);
    struct s3_request request = {
        .method = S3_GET, .url = url, .reply = &l->reply, .accept = accept_page, .self = l};
    int code = s3_request_send(l->s3->client, &request, err);
    if (code == ERR_NOT_FOUND) /* the service has taken the bucket's name for that of an object */
        return err_set(
            err, ERR_USAGE,
            "the service answered 404 NoSuchKey; AWS_ENDPOINT_URL must not name the bucket");
    return code == ERR_TOO_LARGE ? ERR_UNREACHABLE : code;
}

static int fetch_page_patiently(struct listing *l, struct err *err)
{
    struct s3 *s = l->s3;
    for (unsigned failures = 1;; failures++) {
        int code = fetch_page(l, err);
        if (code != ERR_UNREACHABLE || !s->repeats_page ||
            !s->repeats_page(s->owner, failures, err))
            return code;
        s->bucket.repetitions++;
    }
}

/* A cycle of tokens is found by comparing each with that of the last page whose number is a power of two. */
static int fetch_pages(struct listing *l, struct err *err)
{
    char earlier[S3_XML_TEXT_BYTES] = "";
    for (unsigned pages = 1, empty_pages = 0;; pages++) {
        int code = fetch_page_patiently(l, err);
        if (code || !l->page.next[0])
            return code;
        empty_pages = l->page.keys > 0 ? 0 : empty_pages + 1;
        if (pages == PAGES_MAX || empty_pages == EMPTY_PAGES_MAX ||
            strcmp(l->page.next, earlier) == 0)
            return err_set(err, ERR_UNREACHABLE, "the listing does not end after %u pages", pages);
        if ((pages & (pages - 1)) == 0)
            memcpy(earlier, l->page.next, sizeof(earlier));
    }
}

static int s3_list(struct bucket *b, const char *folder, bucket_visitor *visit, void *self,
                   struct err *err)
{
    struct listing l = {.s3 = (struct s3 *)b, .visit = visit, .self = self};
    struct err why;
    snprintf(l.prefix, sizeof(l.prefix), "%s%s", l.s3->config.prefix, folder);
    buf_init(&l.reply, S3_XML_BYTES_MAX);
    int code = fetch_pages(&l, &why);
    buf_release(&l.reply);
    if (l.visitor_code)
        return err_copy(err, l.visitor_code, &why);
    return code ? err_reword(err, code, &why, "cannot list %.120s/%.120s: %s", l.s3->config.url,
                             l.prefix, why.text)
                : 0;
}

/* ---- opening ---- */

static void s3_close(struct bucket *b)
{
    struct s3 *s = (struct s3 *)b;
    s3_client_close(s->client);
    secret_wipe(&s->config, sizeof(s->config));
    mem_free(s);
}

int bucket_s3_open(const struct bucket_options *options, struct bucket **out, struct err *err)
{
    struct s3 *s = mem_zalloc(sizeof(*s));
    s->bucket = (struct bucket){s3_put, s3_get, s3_delete, s3_list, s3_close, 0, false};
    s->repeats_page = options->repeats_page;
    s->owner = options->owner;
    int code = s3_config_init(&s->config, options->location, err);
    if (!code)
        code = s3_headers_parse(options->upload_headers, &s->config.upload_headers, err);
    if (!code)
        code = s3_client_open(&s->config, options, &s->bucket, &s->client, err);
    if (code)
        s3_close(&s->bucket);
    else
        *out = &s->bucket;
    return code;
}
