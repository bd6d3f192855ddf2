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

/* Returns what precedes the first of the separators, and leaves what follows it in `rest`. */
static struct slice split(struct slice *rest, const char *separators)
{
    struct slice first = slice_of(rest->data, 0);
    while (first.len < rest->len &&
           (!rest->data[first.len] || !strchr(separators, rest->data[first.len])))
        first.len++;
    *rest = skip(*rest, first.len + (first.len < rest->len));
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

static struct slice without_quotes(struct slice s)
{
    const bool is_quoted =
        s.len >= 2 && (s.data[0] == '"' || s.data[0] == '\'') && s.data[s.len - 1] == s.data[0];
    return is_quoted ? slice_of(s.data + 1, s.len - 2) : s;
}

/* The configuration file may call the default profile [default] or [profile default]. */
static bool is_section(const struct s3_profile *p, struct slice title)
{
    if (!p->kind[0] || (strcmp(p->kind, "profile") == 0 && is_word(title, "default")))
        return slice_compare(title, p->name) == 0;
    return is_word(split(&title, " \t"), p->kind) &&
           slice_compare(without_quotes(trim(title)), p->name) == 0;
}

/* A pass over the settings of a profile. */
struct reader {
    const struct s3_profile *profile;
    size_t offset;
    unsigned line_number, sections; /* `sections` counts those of the profile */
    bool has_title, inside;
    /* What is wrong in the first line that botocore would reject, or read otherwise. */
    const char *flaw;
    unsigned flaw_line_number;
    struct slice outer_key; /* of the last line that is not nested */
    ptrdiff_t outer_indent;
    bool outer_is_group;
    struct slice group, key, value; /* the present setting */
};

static void note_flaw(struct reader *r, const char *flaw)
{
    if (r->flaw)
        return;
    r->flaw = flaw;
    r->flaw_line_number = r->line_number;
}

static void read_title(struct reader *r, struct slice line)
{
    const struct slice title = trim(skip(split(&line, "]"), 1));
    r->has_title = true;
    r->inside = is_section(r->profile, title);
    r->outer_key.len = 0;
    if (slice_compare(title, slice_str("DEFAULT")) == 0)
        note_flaw(r, "begins the section [DEFAULT], whose inheritance is not supported");
    if (r->inside && ++r->sections > 1)
        note_flaw(r, "begins a second section with the same name");
}

static void read_setting(struct reader *r, struct slice line, ptrdiff_t indent)
{
    const bool is_nested = r->outer_key.len > 0 && indent > r->outer_indent;
    r->value = line;
    const struct slice key = split(&r->value, is_nested ? "=" : "=:");
    r->key = trim(key);
    r->value = trim(r->value);
    r->group = is_nested ? r->outer_key : slice_str("");
    if (is_nested && !r->outer_is_group)
        note_flaw(r, "is indented more than the setting before it");
    if (key.len == line.len)
        note_flaw(r, "lacks the form NAME = VALUE");
    if (is_nested)
        return;
    r->outer_key = r->key;
    r->outer_indent = indent;
    r->outer_is_group = r->value.len == 0;
}

/* Advances to the next setting. Returns false at the end of the text. */
static bool advance(struct reader *r)
{
    const struct slice text = r->profile->text;
    while (r->offset < text.len) {
        struct slice rest = skip(text, r->offset);
        const struct slice raw = split(&rest, "\n"), line = trim(without_comment(raw));
        r->offset = text.len - rest.len;
        r->line_number++;
        if (line.len == 0)
            continue;
        if (line.data[0] == '[') {
            read_title(r, line);
        } else if (!r->has_title) {
            note_flaw(r, "precedes the first section");
        } else if (r->inside) {
            read_setting(r, r->profile->keeps_comments ? trim(raw) : line, line.data - raw.data);
            return true;
        }
    }
    return false;
}

struct slice s3_profile_value(const struct s3_profile *p, const char *group, const char *key)
{
    struct slice found = slice_str("");
    for (struct reader r = {.profile = p}; advance(&r);)
        if (is_word(r.group, group) && is_word(r.key, key))
            found = r.value;
    return found;
}

bool s3_profile_has(const struct s3_profile *p, const char *key)
{
    for (struct reader r = {.profile = p}; advance(&r);)
        if (r.group.len == 0 && is_word(r.key, key))
            return true;
    return false;
}

static struct reader read_all(const struct s3_profile *p)
{
    struct reader r = {.profile = p};
    while (advance(&r))
        continue;
    return r;
}

bool s3_profile_exists(const struct s3_profile *p)
{
    return read_all(p).sections > 0;
}

int s3_profile_check(const struct s3_profile *p, struct err *err)
{
    const struct reader r = read_all(p);
    return r.flaw ? err_set(err, ERR_USAGE, "line %u %s", r.flaw_line_number, r.flaw) : 0;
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

/* Parses the time at which credentials expire. The offset from UTC may lack its colon, as in the
 * output of date +%z. */
static bool parse_expiry(struct slice text, uint64_t *point)
{
    enum { OFFSET_BYTES = 5, TIME_BYTES = 64 };
    char time[TIME_BYTES];
    const char *start = (const char *)text.data;
    if (text.len > OFFSET_BYTES && text.len < sizeof(time) - 1 &&
        strchr("+-", start[text.len - OFFSET_BYTES])) {
        snprintf(time, sizeof(time), "%.*s:%.2s", (int)text.len - 2, start, start + text.len - 2);
        text = slice_str(time);
    }
    return history_point_parse(text, point) && history_point_is_time(*point);
}

int s3_grant_set(struct s3_grant *out, const struct s3_grant_text *t, struct err *err)
{
    struct slice expiry = trim(slice_str(t->fields[S3_GRANT_EXPIRY]));
    uint64_t point = HISTORY_POINT_NUMBER_MAX;
    if (expiry.len > 0 && !parse_expiry(expiry, &point))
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
