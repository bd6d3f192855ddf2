/* The files of AWS's tools; see s3_profile.h. */
#include "lib/archive/bucket/s3_profile.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/history_point.h"
#include "lib/base/secret.h"

enum { REVEALING_BYTES = 8 };

static struct slice skip(struct slice s, size_t count)
{
    return slice_of(s.data + count, s.len - count);
}

static struct slice trim(struct slice s)
{
    while (s.len > 0 && isspace(s.data[0]))
        s = skip(s, 1);
    while (s.len > 0 && isspace(s.data[s.len - 1]))
        s.len--;
    return s;
}

/* Returns what precedes the separator, and leaves what follows it in `rest`. */
static struct slice split(struct slice *rest, char separator)
{
    const uint8_t *found = memchr(rest->data, separator, rest->len);
    struct slice first = slice_of(rest->data, found ? (size_t)(found - rest->data) : rest->len);
    *rest = skip(*rest, first.len + (found != nullptr));
    return first;
}

static struct slice without_comment(struct slice line)
{
    for (size_t i = 0; i < line.len; i++)
        if ((line.data[i] == '#' || line.data[i] == ';') && (i == 0 || isspace(line.data[i - 1])))
            return slice_of(line.data, i);
    return line;
}

static bool is_word(struct slice s, const char *word)
{
    return s.len == strlen(word) && strncasecmp((const char *)s.data, word, s.len) == 0;
}

/* The configuration file may call the default profile [default] or [profile default]. */
static bool is_section(const struct s3_profile *p, struct slice title)
{
    bool is_bare = !p->kind[0] || (strcmp(p->kind, "profile") == 0 && is_word(title, "default"));
    if (!is_bare && !is_word(split(&title, ' '), p->kind))
        return false;
    return slice_compare(trim(title), p->name) == 0;
}

struct slice s3_profile_value(const struct s3_profile *p, const char *group, const char *key)
{
    const struct slice none = slice_str("");
    struct slice found = none, open_group = none;
    ptrdiff_t group_indent = 0;
    bool inside = false;
    for (struct slice rest = p->text; rest.len > 0;) {
        struct slice raw = split(&rest, '\n'), line = trim(without_comment(raw));
        if (line.len > 0 && p->keeps_comments)
            line = trim(raw);
        ptrdiff_t indent = line.data - raw.data;
        if (line.len > 0 && line.data[0] == '[') {
            inside = is_section(p, trim(skip(split(&line, ']'), 1)));
            open_group = none;
        } else if (line.len > 0 && inside) {
            struct slice name = trim(split(&line, '='));
            if (indent <= group_indent)
                open_group = none;
            if (is_word(open_group, group) && is_word(name, key))
                found = trim(line);
            if (open_group.len == 0 && line.len == 0) {
                open_group = name;
                group_indent = indent;
            }
        }
    }
    return found;
}

int s3_profile_credentials(const struct s3_profile *p, struct s3_credentials *out, struct err *err)
{
    return s3_credentials_set(out, s3_profile_value(p, "", "aws_access_key_id"),
                              s3_profile_value(p, "", "aws_secret_access_key"),
                              s3_profile_value(p, "", "aws_session_token"), err);
}

static int check_value(const char *what, struct slice value, size_t size, struct err *err)
{
    if (value.len == 0)
        return err_set(err, ERR_USAGE, "the %s is missing", what);
    if (value.len >= size)
        return err_set(err, ERR_USAGE, "the %s has more than %zu bytes", what, size - 1);
    for (size_t i = 0; i < value.len; i++)
        if (value.data[i] < ' ' || value.data[i] > '~')
            return err_set(err, ERR_USAGE, "the %s is not printable ASCII", what);
    return 0;
}

int s3_credentials_set(struct s3_credentials *out, struct slice key_id, struct slice secret,
                       struct slice token, struct err *err)
{
    key_id = trim(key_id);
    secret = trim(secret);
    token = trim(token);
    if (check_value("access key id", key_id, sizeof(out->key_id), err) ||
        check_value("secret access key", secret, sizeof(out->secret), err) ||
        (token.len > 0 && check_value("session token", token, sizeof(out->token), err)))
        return ERR_USAGE;
    memset(out, 0, sizeof(*out));
    memcpy(out->key_id, key_id.data, key_id.len);
    memcpy(out->secret, secret.data, secret.len);
    memcpy(out->token, token.data, token.len);
    return 0;
}

void s3_grant_take(struct s3_grant_text *t, const char *name, struct slice value)
{
    static const char names[S3_GRANT_FIELDS][16] = {"AccessKeyId", "SecretAccessKey",
                                                    "SessionToken", "Expiration", "Version"};
    for (size_t i = 0; i < S3_GRANT_FIELDS; i++)
        if (strcmp(name, names[i]) == 0)
            snprintf(t->fields[i], sizeof(t->fields[i]), "%.*s", (int)value.len,
                     (const char *)value.data);
}

int s3_grant_set(struct s3_grant *out, const struct s3_grant_text *t, struct err *err)
{
    struct slice expiry = trim(slice_str(t->fields[S3_GRANT_EXPIRY]));
    uint64_t point = HISTORY_POINT_NUMBER_MAX;
    if (expiry.len > 0 && (!history_point_parse(expiry, &point) || !history_point_is_time(point)))
        return err_set(err, ERR_USAGE, "Expiration is not a time such as 2026-05-01T09:30:00Z");
    out->expiry_wall_ms = history_point_ms(point);
    return s3_credentials_set(&out->credentials, slice_str(t->fields[S3_GRANT_KEY_ID]),
                              slice_str(t->fields[S3_GRANT_SECRET]),
                              slice_str(t->fields[S3_GRANT_TOKEN]), err);
}

bool s3_secret_appears_in(const char *secret, const char *text)
{
    size_t len = strlen(secret), part = len < REVEALING_BYTES ? len : REVEALING_BYTES;
    for (size_t i = 0, text_len = strlen(text); part > 0 && i + part <= text_len; i++)
        if (memmem(secret, len, text + i, part))
            return true;
    return false;
}

void s3_secret_release(struct buf *text)
{
    if (text->data)
        secret_wipe(text->data, text->len);
    buf_release(text);
}
