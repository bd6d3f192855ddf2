/* The address and the credentials of a bucket; see s3_config.h. */
#include "lib/archive/bucket/s3_config.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/base/check.h"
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

/* A pipe can be read only once, but a process opens many buckets. The text of either file is therefore kept if it is one. */
static int read_file(const char *path, bool is_config_file, struct buf *text, struct err *err)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static struct buf pipes[2];
    struct buf *kept = &pipes[is_config_file];
    if (!text_file_is_pipe(path) && strcmp(path, "-") != 0)
        return text_file_whole(path, FILE_BYTES_MAX, text, err);
    pthread_mutex_lock(&mutex);
    int code = kept->data ? 0 : text_file_whole(path, FILE_BYTES_MAX, kept, err);
    if (code)
        s3_secret_release(kept);
    buf_init(text, FILE_BYTES_MAX);
    if (kept->len > 0)
        ASSERT(buf_append(text, kept->data, kept->len) == 0);
    pthread_mutex_unlock(&mutex);
    return code;
}

struct file {
    char path[PATH_MAX];
    struct buf text;
    struct s3_profile profile;
};

struct files {
    struct file config, credentials;
};

static int load(struct file *f, const char *profile, bool is_config_file, struct err *err)
{
    int code = f->path[0] ? read_file(f->path, is_config_file, &f->text, err) : 0;
    f->profile = (struct s3_profile){.text = slice_of(f->text.data, f->text.len),
                                     .kind = is_config_file ? "profile" : "",
                                     .name = slice_str(profile)};
    return code;
}

/* The credentials file may hold any setting that concerns credentials, and takes precedence. */
static struct slice setting(const struct files *f, const char *key)
{
    struct slice value = s3_profile_value(&f->credentials.profile, "", key);
    return value.len > 0 ? value : s3_profile_value(&f->config.profile, "", key);
}

bool s3_config_refresh(struct s3_config *c)
{
    if (!text_file_filled(c->credentials_path))
        return false;
    struct s3_credentials former = c->credentials;
    struct file f = {};
    struct err ignored;
    memcpy(f.path, c->credentials_path, sizeof(f.path));
    bool changed = load(&f, c->profile, c->keys_are_in_config_file, &ignored) == 0 &&
                   s3_profile_credentials(&f.profile, &c->credentials, &ignored) == 0 &&
                   !secret_equal(&former, &c->credentials, sizeof(former));
    s3_secret_release(&f.text);
    secret_wipe(&former, sizeof(former));
    return changed;
}

/* ---- the address ---- */

static int find_endpoint(const struct s3_profile *p, const char *service, const char *own_variable,
                         char out[S3_ENDPOINT_BYTES], struct err *err)
{
    const struct s3_profile services = {
        .text = p->text, .kind = "services", .name = s3_profile_value(p, "", "services")};
    const struct slice values[] = {variable(own_variable), variable("AWS_ENDPOINT_URL"),
                                   s3_profile_value(&services, service, "endpoint_url"),
                                   s3_profile_value(p, service, "endpoint_url"),
                                   s3_profile_value(p, "", "endpoint_url")};
    for (size_t i = 0; i < sizeof(values) / sizeof(*values); i++)
        if (!offer(out, S3_ENDPOINT_BYTES, values[i]))
            return err_set(err, ERR_USAGE, "AWS_ENDPOINT_URL or endpoint_url is too long");
    return 0;
}

/* Replaces an empty endpoint with Amazon's, and checks its form. */
static int complete_endpoint(char endpoint[S3_ENDPOINT_BYTES], const char *service,
                             const char *region, struct err *err)
{
    if (!endpoint[0])
        snprintf(endpoint, S3_ENDPOINT_BYTES, URL_PREFIX_TLS "%s.%s.amazonaws.com%s", service,
                 region, strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
    size_t scheme_len = url_scheme_bytes(endpoint);
    const char *host = endpoint + scheme_len;
    if (scheme_len == 0 || strcspn(host, ":/") == 0 ||
        !consists_of(host, LETTERS_AND_DIGITS "-._:[]/"))
        return err_set(err, ERR_USAGE,
                       "AWS_ENDPOINT_URL or endpoint_url for %s must have the form "
                       "http[s]://HOST[:PORT][/PATH], without a user or a query",
                       service);
    return 0;
}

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
    if (complete_endpoint(endpoint, "s3", c->region, err))
        return ERR_USAGE;
    size_t scheme_len = url_scheme_bytes(endpoint);
    char *host = endpoint + scheme_len;
    for (size_t len = strlen(host); host[len - 1] == '/'; len--)
        host[len - 1] = '\0';
    snprintf(c->url, sizeof(c->url), "%.*s%s%c%s", (int)scheme_len, endpoint,
             in_host ? c->bucket : host, in_host ? '.' : '/', in_host ? host : c->bucket);
    return 0;
}

static int find_address(struct s3_config *c, const struct s3_profile *p, struct err *err)
{
    char endpoint[S3_ENDPOINT_BYTES] = "", style[S3_WORD_BYTES] = "";
    if (!OFFER(c->region, variable("AWS_REGION")) ||
        !OFFER(c->region, variable("AWS_DEFAULT_REGION")) ||
        !OFFER(c->region, s3_profile_value(p, "", "region")) ||
        !OFFER(c->region, slice_str("us-east-1")) || !s3_region_is_valid(c->region))
        return err_set(err, ERR_USAGE, "AWS_REGION or region must be a name such as eu-west-1");
    if (find_endpoint(p, "s3", "AWS_ENDPOINT_URL_S3", endpoint, err))
        return ERR_USAGE;
    if (!OFFER(c->ca_bundle, variable("AWS_CA_BUNDLE")) ||
        !OFFER(c->ca_bundle, s3_profile_value(p, "", "ca_bundle")))
        return err_set(err, ERR_USAGE, "AWS_CA_BUNDLE or ca_bundle is too long");
    if (c->ca_bundle[0] && access(c->ca_bundle, R_OK) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot read the CA bundle %s", c->ca_bundle);
    OFFER(style, s3_profile_value(p, "s3", "addressing_style"));
    return format_url(c, endpoint, style, err);
}

/* ---- the source of the credentials ---- */

static int use_variables(struct s3_config *c, struct err *err)
{
    if (s3_credentials_set(&c->credentials, variable("AWS_ACCESS_KEY_ID"),
                           variable("AWS_SECRET_ACCESS_KEY"), variable("AWS_SESSION_TOKEN"), err))
        return err_prefix(err, "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN");
    return 0;
}

static int use_web_identity(struct s3_config *c, const struct files *f, struct err *err)
{
    struct s3_source *s = &c->source;
    if (!OFFER(s->token_path, variable("AWS_WEB_IDENTITY_TOKEN_FILE")) ||
        !OFFER(s->token_path, setting(f, "web_identity_token_file")))
        return err_set(err, ERR_USAGE, "the path of the web identity token is too long");
    if (!OFFER(s->role, variable("AWS_ROLE_ARN")) || !OFFER(s->role, setting(f, "role_arn")) ||
        !s->role[0])
        return err_set(err, ERR_USAGE,
                       "a web identity token needs a role in AWS_ROLE_ARN or role_arn");
    if (!OFFER(s->session, variable("AWS_ROLE_SESSION_NAME")) ||
        !OFFER(s->session, setting(f, "role_session_name")) ||
        !OFFER(s->session, slice_str("raftkv-archive")))
        return err_set(err, ERR_USAGE, "AWS_ROLE_SESSION_NAME or role_session_name is too long");
    if (find_endpoint(&f->config.profile, "sts", "AWS_ENDPOINT_URL_STS", s->sts_url, err))
        return ERR_USAGE;
    return complete_endpoint(s->sts_url, "sts", c->region, err);
}

static bool has_keys(const struct file *f)
{
    return s3_profile_value(&f->profile, "", "aws_access_key_id").len > 0 ||
           s3_profile_value(&f->profile, "", "aws_secret_access_key").len > 0;
}

static int use_keys(struct s3_config *c, const struct file *f, struct err *err)
{
    memcpy(c->credentials_path, f->path, sizeof(f->path));
    c->keys_are_in_config_file = f->profile.kind[0] != '\0';
    if (s3_profile_credentials(&f->profile, &c->credentials, err))
        return err_prefix(err, "profile [%s] of %s", c->profile, f->path);
    return 0;
}

static int use_program(struct s3_config *c, struct files *f, struct err *err)
{
    f->config.profile.keeps_comments = f->credentials.profile.keeps_comments = true;
    if (!OFFER(c->source.command, setting(f, "credential_process")))
        return err_set(err, ERR_USAGE, "credential_process is too long");
    return 0;
}

/* Passing over such a setting would sign the requests as somebody else. `keys` ends with NULL. */
static int refuse_settings(const struct s3_config *c, const struct files *f,
                           const char *const *keys, struct err *err)
{
    for (; *keys; keys++)
        if (setting(f, *keys).len > 0)
            return err_set(err, ERR_USAGE,
                           "profile [%s] has %s, but that source of credentials is not supported; "
                           "choose a profile with keys, credential_process or a web identity token",
                           c->profile, *keys);
    return 0;
}

/* The order is that of botocore. `unread` says why the credentials file is missing, if it was named. */
static int choose_source(struct s3_config *c, struct files *f, const struct err *unread,
                         struct err *err)
{
    const char *const roles[] = {"source_profile", "credential_source", nullptr};
    const char *const sign_ons[] = {"role_arn", "sso_session", "sso_start_url", nullptr};
    if (has_keys(&f->credentials)) /* 0.4.0 knew no other source, and ignored all other settings */
        return use_keys(c, &f->credentials, err);
    bool has_token = setting(f, "web_identity_token_file").len > 0;
    if (!has_token && setting(f, "role_arn").len > 0 && refuse_settings(c, f, roles, err))
        return ERR_USAGE;
    if (has_token || variable("AWS_WEB_IDENTITY_TOKEN_FILE").len > 0)
        return use_web_identity(c, f, err);
    /* Tools that log in by SSO add credential_process to its settings, for programs like this one. */
    bool has_program = setting(f, "credential_process").len > 0;
    if (has_program && setting(f, "role_arn").len == 0)
        return use_program(c, f, err);
    if (refuse_settings(c, f, sign_ons, err))
        return ERR_USAGE;
    if (refuse_settings(c, f, (const char *const[]){"login_session", nullptr}, err))
        return ERR_USAGE;
    if (has_keys(&f->config))
        return use_keys(c, &f->config, err);
    if (unread->code)
        return err_copy(err, ERR_USAGE, unread);
    if (f->credentials.path[0])
        return use_keys(c, &f->credentials, err);
    return err_set(err, ERR_USAGE,
                   "there are no credentials for the bucket; set AWS_ACCESS_KEY_ID and "
                   "AWS_SECRET_ACCESS_KEY, or another source that raftkv-archive(7) lists");
}

static int find_credentials(struct s3_config *c, struct files *f, struct err *err)
{
    struct err unread = {};
    if (variable("AWS_ACCESS_KEY_ID").len > 0 || variable("AWS_SECRET_ACCESS_KEY").len > 0)
        return use_variables(c, err);
    find_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", f->credentials.path);
    if (load(&f->credentials, c->profile, false, &unread) && unread.errnum != ENOENT)
        return err_copy(err, ERR_USAGE, &unread);
    return choose_source(c, f, &unread, err);
}

int s3_config_init(struct s3_config *c, const char *location, struct err *err)
{
    struct files f = {};
    struct err why;
    memset(c, 0, sizeof(*c));
    if (!OFFER(c->profile, variable("AWS_PROFILE")) || !OFFER(c->profile, slice_str("default")))
        return err_set(err, ERR_USAGE, "AWS_PROFILE is too long");
    find_file("AWS_CONFIG_FILE", "config", f.config.path);
    bool failed = parse_location(c, location, &why) || load(&f.config, c->profile, true, &why) ||
                  find_address(c, &f.config.profile, &why) || find_credentials(c, &f, &why);
    s3_secret_release(&f.config.text);
    s3_secret_release(&f.credentials.text);
    return failed ? err_copy(err, ERR_USAGE, &why) : 0;
}
