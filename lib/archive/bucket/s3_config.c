/* The address and the credentials of a bucket; see s3_config.h. */
#include "lib/archive/bucket/s3_config.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "lib/archive/bucket/bucket_internal.h"
#include "lib/archive/bucket/s3_address.h"
#include "lib/base/secret.h"
#include "lib/base/text_file.h"

/* No message quotes the location, because other tools accept credentials in it. */
static int parse_location(struct s3_config *c, const char *location, struct err *err)
{
    const char *rest = location + strlen("s3://");
    size_t len = strcspn(rest, "/"), used = 0;
    if (!S3_OFFER(c->bucket, slice_of(rest, len)) || strspn(c->bucket, LETTERS_AND_DIGITS) == 0 ||
        strspn(c->bucket, LETTERS_AND_DIGITS "-._") != len)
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

static int find_ca_bundle(struct s3_config *c, const struct s3_settings *f, struct err *err)
{
    if (!S3_OFFER(c->ca_bundle, s3_settings_variable("AWS_CA_BUNDLE")) ||
        !S3_OFFER(c->ca_bundle, s3_settings_value(f, "", "ca_bundle")))
        return err_set(err, ERR_USAGE, "AWS_CA_BUNDLE or ca_bundle is too long");
    if (c->ca_bundle[0] && access(c->ca_bundle, R_OK) != 0)
        return err_errno(err, ERR_USAGE, errno, "cannot read the CA bundle %s", c->ca_bundle);
    return 0;
}

bool s3_config_refresh(struct s3_config *c)
{
    if (!text_file_filled(c->credentials_path))
        return false;
    struct s3_credentials former = c->credentials;
    struct s3_settings_file f = {};
    struct err ignored;
    memcpy(f.path, c->credentials_path, sizeof(f.path));
    bool changed = s3_settings_load(&f, c->profile, c->keys_are_in_config_file, &ignored) == 0 &&
                   s3_profile_credentials(&f.profile, &c->credentials, &ignored) == 0 &&
                   !secret_equal(&former, &c->credentials, sizeof(former));
    s3_secret_release(&f.text);
    secret_wipe(&former, sizeof(former));
    return changed;
}

/* ---- the source of the credentials ---- */

static int use_variables(struct s3_config *c, struct err *err)
{
    if (s3_credentials_set(&c->credentials, s3_settings_variable("AWS_ACCESS_KEY_ID"),
                           s3_settings_variable("AWS_SECRET_ACCESS_KEY"),
                           s3_settings_variable("AWS_SESSION_TOKEN"), err))
        return err_prefix(err, "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN");
    return 0;
}

static int use_web_identity(struct s3_config *c, const struct s3_settings *f, struct err *err)
{
    struct s3_source *s = &c->source;
    if (!S3_OFFER(s->token_path, s3_settings_variable("AWS_WEB_IDENTITY_TOKEN_FILE")) ||
        !S3_OFFER(s->token_path, s3_settings_value(f, "", "web_identity_token_file")))
        return err_set(err, ERR_USAGE, "the path of the web identity token is too long");
    if (!S3_OFFER(s->role, s3_settings_variable("AWS_ROLE_ARN")) ||
        !S3_OFFER(s->role, s3_settings_value(f, "", "role_arn")) || !s->role[0])
        return err_set(err, ERR_USAGE,
                       "a web identity token needs a role in AWS_ROLE_ARN or role_arn");
    if (!S3_OFFER(s->session, s3_settings_variable("AWS_ROLE_SESSION_NAME")) ||
        !S3_OFFER(s->session, s3_settings_value(f, "", "role_session_name")) ||
        !S3_OFFER(s->session, slice_str("raftkv-archive")))
        return err_set(err, ERR_USAGE, "AWS_ROLE_SESSION_NAME or role_session_name is too long");
    return s3_address_of_sts(c, f, err);
}

static bool has_keys(const struct s3_settings_file *f)
{
    return s3_profile_value(&f->profile, "", "aws_access_key_id").len > 0 ||
           s3_profile_value(&f->profile, "", "aws_secret_access_key").len > 0;
}

static int use_keys(struct s3_config *c, const struct s3_settings_file *f, struct err *err)
{
    memcpy(c->credentials_path, f->path, sizeof(f->path));
    c->keys_are_in_config_file = f->profile.kind[0] != '\0';
    if (s3_profile_credentials(&f->profile, &c->credentials, err))
        return err_prefix(err, "profile [%s] of %s", c->profile, f->path);
    return 0;
}

static int use_program(struct s3_config *c, struct s3_settings *f, struct err *err)
{
    f->config.profile.keeps_comments = f->credentials.profile.keeps_comments = true;
    if (!S3_OFFER(c->source.command, s3_settings_value(f, "", "credential_process")))
        return err_set(err, ERR_USAGE, "credential_process is too long");
    return 0;
}

/* Passing over such a setting would sign the requests as somebody else. `keys` ends with NULL. */
static int refuse_settings(const struct s3_config *c, const struct s3_settings *f,
                           const char *const *keys, struct err *err)
{
    for (; *keys; keys++)
        if (s3_settings_value(f, "", *keys).len > 0)
            return err_set(err, ERR_USAGE,
                           "profile [%s] has %s, but that source of credentials is not supported; "
                           "choose a profile with keys, credential_process or a web identity token",
                           c->profile, *keys);
    return 0;
}

/* Chooses the source of the credentials. The order is that of botocore, except that the keys in the
 * credentials file precede web identity and SSO. */
static int choose_source(struct s3_config *c, struct s3_settings *f, struct err *err)
{
    const char *const roles[] = {"source_profile", "credential_source", nullptr};
    const char *const sign_ons[] = {"role_arn", "sso_session", "sso_start_url", nullptr};
    if (s3_settings_variable("AWS_ACCESS_KEY_ID").len > 0 ||
        s3_settings_variable("AWS_SECRET_ACCESS_KEY").len > 0)
        return use_variables(c, err);
    bool has_token = s3_settings_value(f, "", "web_identity_token_file").len > 0;
    if (!has_token && s3_settings_value(f, "", "role_arn").len > 0 &&
        refuse_settings(c, f, roles, err))
        return ERR_USAGE;
    if (has_keys(&f->credentials))
        return use_keys(c, &f->credentials, err);
    if (has_token || s3_settings_variable("AWS_WEB_IDENTITY_TOKEN_FILE").len > 0)
        return use_web_identity(c, f, err);
    /* Tools that log in by SSO add credential_process to its settings, for programs like this one. */
    bool has_program = s3_settings_value(f, "", "credential_process").len > 0;
    if (has_program && s3_settings_value(f, "", "role_arn").len == 0)
        return use_program(c, f, err);
    if (refuse_settings(c, f, sign_ons, err))
        return ERR_USAGE;
    if (refuse_settings(c, f, (const char *const[]){"login_session", nullptr}, err))
        return ERR_USAGE;
    if (has_keys(&f->config))
        return use_keys(c, &f->config, err);
    if (f->unread.code)
        return err_copy(err, ERR_USAGE, &f->unread);
    if (f->credentials.path[0])
        return use_keys(c, &f->credentials, err);
    return err_set(err, ERR_USAGE,
                   "there are no credentials for the bucket; set AWS_ACCESS_KEY_ID and "
                   "AWS_SECRET_ACCESS_KEY, or another source that raftkv-archive(7) lists");
}

int s3_config_init(struct s3_config *c, const char *location, struct err *err)
{
    struct s3_settings f = {};
    struct err why;
    memset(c, 0, sizeof(*c));
    bool failed = parse_location(c, location, &why) || s3_settings_init(&f, c->profile, &why) ||
                  s3_address_of_bucket(c, &f, &why) || find_ca_bundle(c, &f, &why) ||
                  choose_source(c, &f, &why);
    s3_settings_release(&f);
    return failed ? err_copy(err, ERR_USAGE, &why) : 0;
}
