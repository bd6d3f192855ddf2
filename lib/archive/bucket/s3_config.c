/* The address and the credentials of a bucket; see s3_config.h. */
#include "lib/archive/bucket/s3_config.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/secret.h"
#include "lib/base/text_file.h"
#include "lib/net/url.h"

enum { FILE_BYTES_MAX = 1 << 20 };

static bool consists_of(const char *text, const char *characters)
{
    return text[strspn(text, characters)] == '\0';
}

bool s3_region_is_valid(const char *region)
{
    return region[0] && consists_of(region, LETTERS_AND_DIGITS "-_");
}

/* An empty variable counts as unset. */
static struct slice variable(const char *name)
{
    const char *value = getenv(name);
    return slice_str(value ? value : "");
}

/* Copies a value unless `out` has one already, so the sources of a setting are offered in the order of their priority.
 * Returns false if it does not fit. */
static bool offer(char *out, size_t size, struct slice value)
{
    return out[0] ||
           (size_t)snprintf(out, size, "%.*s", (int)value.len, (const char *)value.data) < size;
}

#define OFFER(array, value) offer(array, sizeof(array), value)

/* No message quotes the location, because other tools accept credentials in it. */
static int parse_location(struct s3_config *c, const char *location, struct err *err)
{
    const char *rest = location + strlen("s3://");
    size_t len = strcspn(rest, "/"), used = 0;
    if (!OFFER(c->bucket, slice_of(rest, len)) || strspn(c->bucket, LETTERS_AND_DIGITS) == 0 ||
        !consists_of(c->bucket, LETTERS_AND_DIGITS "-._"))
        return err_set(
            err, ERR_USAGE,
            "the bucket's name in s3://BUCKET[/PREFIX] must have 1 to 63 letters, digits, "
            "'-', '.' or '_'; a service's address belongs in AWS_ENDPOINT_URL");
    for (rest += len; *(rest += strspn(rest, "/")); rest += len) {
        len = strcspn(rest, "/");
        if (strspn(rest, LETTERS_AND_DIGITS "-._") != len || strspn(rest, ".") == len ||
            used + len + 1 >= sizeof(c->prefix))
            return err_set(
                err, ERR_USAGE,
                "the prefix in s3://BUCKET/PREFIX may have up to %d letters, digits, '-', "
                "'.', '_' or '/', and no folder \".\" or \"..\"",
                S3_PREFIX_BYTES - 2);
        memcpy(c->prefix + used, rest, len);
        used += len;
        c->prefix[used++] = '/';
    }
    return 0;
}

/* ---- files ---- */

/* Writes "" if the variable is unset and the default file does not exist. */
static void find_file(const char *name, const char *default_file, char out[PATH_MAX])
{
    const char *given = (const char *)variable(name).data, *home = getenv("HOME");
    if (home && strncmp(given, "~/", 2) == 0)
        snprintf(out, PATH_MAX, "%s%s", home, given + 1);
    else if (given[0] || !home)
        snprintf(out, PATH_MAX, "%s", given);
    else if (snprintf(out, PATH_MAX, "%s/.aws/%s", home, default_file) >= PATH_MAX ||
             access(out, F_OK) != 0)
        out[0] = '\0';
}

static void release_text(struct buf *text)
{
    if (text->data)
        secret_wipe(text->data, text->len);
    buf_release(text);
}

static int read_credentials(struct s3_config *c, struct err *err)
{
    struct buf text;
    int code = text_file_whole(c->credentials_path, FILE_BYTES_MAX, &text, err);
    struct s3_profile p = {slice_of(text.data, text.len), "", slice_str(c->profile)};
    if (!code && (code = s3_profile_credentials(&p, &c->credentials, err)))
        err_prefix(err, "profile [%s] of %s", c->profile, c->credentials_path);
    release_text(&text);
    return code;
}

static int find_credentials(struct s3_config *c, struct err *err)
{
    struct slice key_id = variable("AWS_ACCESS_KEY_ID"), secret = variable("AWS_SECRET_ACCESS_KEY");
    if (key_id.len > 0 || secret.len > 0) {
        int code =
            s3_credentials_set(&c->credentials, key_id, secret, variable("AWS_SESSION_TOKEN"), err);
        return code ? err_prefix(err,
                                 "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN")
                    : 0;
    }
    find_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", c->credentials_path);
    if (!c->credentials_path[0])
        return err_set(err, ERR_USAGE,
                       "there are no credentials for the bucket; set AWS_ACCESS_KEY_ID and "
                       "AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE");
    return read_credentials(c, err);
}

bool s3_config_refresh(struct s3_config *c)
{
    if (!text_file_filled(c->credentials_path)) /* a pipe can be read only once */
        return false;
    struct s3_credentials former = c->credentials;
    struct err ignored;
    bool changed = read_credentials(c, &ignored) == 0 &&
                   !secret_equal(&former, &c->credentials, sizeof(former));
    secret_wipe(&former, sizeof(former));
    return changed;
}

/* ---- the address ---- */

/* AWS prefers the bucket in the host name, but its certificates do not cover a name with a dot. Other services often
 * have no such host names. */
static int format_url(struct s3_config *c, char endpoint[S3_ENDPOINT_BYTES], const char *style,
                      struct err *err)
{
    bool in_host = strcmp(style, "virtual") == 0;
    if (!style[0] || strcmp(style, "auto") == 0)
        in_host = !endpoint[0] && consists_of(c->bucket, "abcdefghijklmnopqrstuvwxyz0123456789-");
    else if (!in_host && strcmp(style, "path") != 0)
        return err_set(err, ERR_USAGE, "addressing_style must be auto, path or virtual");
    if (!endpoint[0])
        snprintf(endpoint, S3_ENDPOINT_BYTES, URL_PREFIX_TLS "s3.%s.amazonaws.com%s", c->region,
                 strncmp(c->region, "cn-", 3) == 0 ? ".cn" : "");

    size_t scheme_len = url_scheme_bytes(endpoint);
    char *host = endpoint + scheme_len;
    if (scheme_len == 0 || strcspn(host, ":/") == 0 ||
        !consists_of(host, LETTERS_AND_DIGITS "-._:[]/"))
        return err_set(err, ERR_USAGE,
                       "AWS_ENDPOINT_URL or endpoint_url must have the form "
                       "http[s]://HOST[:PORT][/PATH], without a user or a query");
    for (size_t len = strlen(host); host[len - 1] == '/'; len--)
        host[len - 1] = '\0';
    snprintf(c->url, sizeof(c->url), "%.*s%s%c%s", (int)scheme_len, endpoint,
             in_host ? c->bucket : host, in_host ? '.' : '/', in_host ? host : c->bucket);
    return 0;
}

static int apply_settings(struct s3_config *c, struct slice text, struct err *err)
{
    const struct s3_profile p = {text, "profile", slice_str(c->profile)};
    const struct s3_profile services = {text, "services", s3_profile_value(&p, "", "services")};
    char endpoint[S3_ENDPOINT_BYTES] = "", style[S3_WORD_BYTES] = "";
    if (!OFFER(c->region, variable("AWS_REGION")) ||
        !OFFER(c->region, variable("AWS_DEFAULT_REGION")) ||
        !OFFER(c->region, s3_profile_value(&p, "", "region")) ||
        !OFFER(c->region, slice_str("us-east-1")) || !s3_region_is_valid(c->region))
        return err_set(err, ERR_USAGE, "AWS_REGION or region must be a name such as eu-west-1");
    if (!OFFER(endpoint, variable("AWS_ENDPOINT_URL_S3")) ||
        !OFFER(endpoint, variable("AWS_ENDPOINT_URL")) ||
        !OFFER(endpoint, s3_profile_value(&services, "s3", "endpoint_url")) ||
        !OFFER(endpoint, s3_profile_value(&p, "s3", "endpoint_url")) ||
        !OFFER(endpoint, s3_profile_value(&p, "", "endpoint_url")))
        return err_set(err, ERR_USAGE, "AWS_ENDPOINT_URL or endpoint_url is too long");
    if (!OFFER(c->ca_bundle, variable("AWS_CA_BUNDLE")) ||
        !OFFER(c->ca_bundle, s3_profile_value(&p, "", "ca_bundle")))
        return err_set(err, ERR_USAGE, "AWS_CA_BUNDLE or ca_bundle is too long");
    if (c->ca_bundle[0] && access(c->ca_bundle, R_OK) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot read the CA bundle %s", c->ca_bundle);
    OFFER(style, s3_profile_value(&p, "s3", "addressing_style"));
    return format_url(c, endpoint, style, err);
}

static int find_address(struct s3_config *c, struct err *err)
{
    char path[PATH_MAX];
    struct buf text = {0};
    find_file("AWS_CONFIG_FILE", "config", path);
    int code = path[0] ? text_file_whole(path, FILE_BYTES_MAX, &text, err) : 0;
    if (!code)
        code = apply_settings(c, slice_of(text.data, text.len), err);
    release_text(&text);
    return code;
}

int s3_config_init(struct s3_config *c, const char *location, struct err *err)
{
    struct err why;
    memset(c, 0, sizeof(*c));
    if (!OFFER(c->profile, variable("AWS_PROFILE")) || !OFFER(c->profile, slice_str("default")))
        return err_set(err, ERR_USAGE, "AWS_PROFILE is too long");
    if (parse_location(c, location, &why) || find_address(c, &why) || find_credentials(c, &why))
        return err_copy(err, ERR_USAGE, &why);
    return 0;
}
