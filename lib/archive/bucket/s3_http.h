/* Makes one HTTP request at a time through libcurl, for S3 and for STS. It neither signs nor repeats them. */
#ifndef RAFTKV_ARCHIVE_S3_HTTP_H
#define RAFTKV_ARCHIVE_S3_HTTP_H

#include "lib/archive/bucket/bucket.h"
#include "lib/archive/bucket/s3_xml.h"
#include "lib/net/http/curl_setup.h"

struct s3_http_request {
    const char *method, *url;
    struct curl_slist *headers;
    struct slice data;      /* is sent unless its pointer is NULL */
    struct buf *reply;      /* receives the body that comes with status 200; may be NULL */
    const char *secrets[2]; /* no message shows a part of them */
};

struct s3_http {
    const char *ca_bundle; /* empty for the system's authorities */
    bool (*stop)(void *self);
    void *self;
    uint64_t stall_ms;
    CURLM *multi;
    CURL *easy;
    struct curl_setup_receiver receiver;

    /* the latest request */
    struct s3_http_request request;
    size_t header_bytes;
    bool reply_is_too_large;
    bool has_broken_off; /* the service has closed the connection, or has fallen silent */
    struct buf error_body;
    char detail[CURL_ERROR_SIZE];
};

/* `h` must not move, and borrows `ca_bundle`. It needs no release after an error. */
int s3_http_init(struct s3_http *h, const char *ca_bundle, const struct bucket_options *options,
                 struct err *err);
void s3_http_release(struct s3_http *h);

/* Appends `head` and the escaped value, unless the value is empty. Returns the new end. */
char *s3_http_append_parameter(char *end, const char *head, const char *value);

/* Returns 0 if a whole reply has come, whatever its status, and ERR_AGAIN after a passing failure. */
int s3_http_exchange(struct s3_http *h, const struct s3_http_request *request, struct err *err);
long s3_http_status(const struct s3_http *h);
const char *s3_http_header(const struct s3_http *h, const char *name); /* NULL if it is missing */
/* Reads the error in the reply, without the fields that show a secret. Returns its code of bucket.h, or ERR_AGAIN. */
int s3_http_error(const struct s3_http *h, struct s3_xml_error *out);
/* Returns whether a service may fail in this way because an object is damaged. No refusal, throttling or error of KMS does. */
bool s3_http_suggests_damage(const struct s3_http *h);

/* Returns ERR_UNREACHABLE if the caller has asked for a stop. */
int s3_http_check_stop(const struct s3_http *h, struct err *err);
/* Waits for the connection, for the time to pass, or until the next check for a stop is due. */
int s3_http_wait(const struct s3_http *h, uint64_t ms, struct err *err);

#endif
