#include "cmd/raftkv-ctl/sync/settings_file.h"

#include <ctype.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/json_text.h"
#include "lib/base/yaml_file.h"

struct settings {
    struct key_set *out;
    struct err *err;
    const uint8_t *at, *end; /* the rest of the text */
    size_t line;             /* of `at`, or of the member of YAML */
    unsigned depth;          /* of the next member of JSON */
    int code;                /* why JSON was not read to its end, unless that is its syntax */
    struct buf path, value;
    size_t path_ends[KEY_SET_DEPTH_MAX]; /* of the current member at each depth */
};

static int refuse(const struct settings *s, const char *why)
{
    return err_set(s->err, ERR_USAGE, "line %zu: %s", s->line, why);
}

static void advance_to(struct settings *s, const uint8_t *to)
{
    for (; s->at < to; s->at++)
        s->line += *s->at == '\n';
}

/* Returns the next byte, or 0 at the end. */
static uint8_t peek(const struct settings *s)
{
    return s->at < s->end ? *s->at : 0;
}

static bool is_next(const struct settings *s, const char *bytes)
{
    return peek(s) != 0 && strchr(bytes, peek(s));
}

static void skip(struct settings *s, const char *bytes)
{
    while (is_next(s, bytes))
        advance_to(s, s->at + 1);
}

/* Returns the length of the rest of the line. */
static size_t line_len(const struct settings *s)
{
    const uint8_t *newline = memchr(s->at, '\n', (size_t)(s->end - s->at));
    return (size_t)((newline ? newline : s->end) - s->at);
}

/* ---- keys ---- */

static int set_name(struct settings *s, unsigned depth, struct slice name)
{
    if (depth == KEY_SET_DEPTH_MAX)
        return refuse(s, "the tree has too many levels");
    if (name.len == 0)
        return refuse(s, "a name must not be empty");
    s->path.len = depth > 0 ? s->path_ends[depth - 1] : 0;
    if ((depth > 0 && buf_append_byte(&s->path, '/') != 0) ||
        buf_append(&s->path, name.data, name.len) != 0)
        return err_set(s->err, ERR_TOO_LARGE, "line %zu: the key would have more than %d bytes",
                       s->line, LIMIT_KEY_BYTES);
    s->path_ends[depth] = s->path.len;
    return 0;
}

static int add_key(struct settings *s, size_t line, struct slice value, bool is_branch)
{
    struct key_entry *e = key_set_add(s->out, slice_of(s->path.data, s->path.len), value, s->err);
    if (!e)
        return err_prefix(s->err, "line %zu", line);
    e->line = line;
    e->is_branch = is_branch;
    return 0;
}

/* ---- YAML ---- */

static int take_yaml_member(void *settings, const struct yaml_member *m, struct err *)
{
    struct settings *s = settings;
    s->line = m->line;
    const int code = set_name(s, m->depth, m->name);
    return code ? code : add_key(s, m->line, m->value, m->is_mapping);
}

/* ---- JSON ---- */

static bool take_json_member(void *settings, struct json_text *t, struct slice name)
{
    struct settings *s = settings;
    struct slice value = {};
    advance_to(s, t->at);
    s->code = set_name(s, s->depth, name);
    skip(s, " \t\r\n");
    if (s->code == 0 && peek(s) == '[')
        s->code =
            refuse(s, "an array could be one value or several keys; write a string or an object");
    if (s->code == 0 && json_text_null(t))
        s->code = refuse(s, "null could mean an empty value or no key; write \"\", or remove it");
    if (s->code != 0)
        return false;
    const bool is_object = peek(s) == '{';
    if (peek(s) == '"') {
        if (!json_text_string(t, &value))
            return false;
    } else if (!is_object) {
        if (!json_text_skip(t))
            return false;
        value = slice_of(s->at, (size_t)(t->at - s->at));
    }
    s->code = add_key(s, s->line, value, is_object);
    if (s->code != 0 || !is_object)
        return s->code == 0;
    s->depth++;
    const bool is_valid = json_text_object(t, take_json_member, s);
    s->depth--;
    return is_valid;
}

static int read_json(struct settings *s)
{
    struct json_text t;
    skip(s, " \t\r\n");
    json_text_init(&t, slice_of(s->at, (size_t)(s->end - s->at)), &s->value);
    if (s->at == s->end || (json_text_object(&t, take_json_member, s) && json_text_end(&t)))
        return 0;
    if (s->code != 0)
        return s->code;
    advance_to(s, t.at);
    /* The reader's column counts from the start of the text, and is dropped. */
    return err_set(s->err, ERR_USAGE, "line %zu: bad JSON%s", s->line, t.why + strcspn(t.why, ":"));
}

/* ---- .env ---- */

static struct slice take_env_name(struct settings *s)
{
    const uint8_t *start = s->at;
    while (isalnum(peek(s)) || is_next(s, "_.-/"))
        s->at++;
    const struct slice name = slice_of(start, (size_t)(s->at - start));
    skip(s, " \t");
    return name;
}

/* Appends the next byte or escape to the value. A reference to a variable is refused, because some
 * readers of .env files expand variables and others do not. */
static int take_env_byte(struct settings *s, uint8_t quote)
{
    static const char escapes[] = "nrt\"\\$`", meanings[] = "\n\r\t\"\\$`";
    uint8_t byte = peek(s);
    advance_to(s, s->at + 1);
    if (byte == '$' && quote != '\'' && (isalpha(peek(s)) || is_next(s, "_{(")))
        return refuse(s, "variables are not expanded; write the value out, or put it in single "
                         "quotes to keep the $");
    if (byte == '\\' && quote == '"' && is_next(s, escapes))
        byte = (uint8_t)meanings[strchr(escapes, *s->at++) - escapes];
    ASSERT(buf_append_byte(&s->value, byte) == 0);
    return 0;
}

static int take_env_quoted(struct settings *s)
{
    const size_t first_line = s->line;
    const uint8_t quote = *s->at++;
    while (s->at < s->end && *s->at != quote)
        if (take_env_byte(s, quote) != 0)
            return ERR_USAGE;
    if (s->at == s->end) {
        s->line = first_line;
        return refuse(s, "a quote is not closed");
    }
    s->at++;
    skip(s, " \t");
    return s->at == s->end || is_next(s, "#\n") ? 0 : refuse(s, "text follows the closing quote");
}

/* Reads a value without quotes. The value ends before a comment, which needs a blank before it, and
 * has no blanks at its end. */
static int take_env_plain(struct settings *s)
{
    while (s->at < s->end && *s->at != '\n' && !(*s->at == '#' && isblank(s->at[-1])))
        if (take_env_byte(s, 0) != 0)
            return ERR_USAGE;
    while (s->value.len > 0 && isblank(s->value.data[s->value.len - 1]))
        s->value.len--;
    return 0;
}

static int take_env_setting(struct settings *s)
{
    const size_t line = s->line;
    struct slice name = take_env_name(s);
    if (slice_compare(name, slice_str("export")) == 0 && peek(s) != '=')
        name = take_env_name(s);
    if (peek(s) != '=')
        return refuse(s, "expected NAME=VALUE, where NAME has only letters, digits and _.-/");
    s->at++;
    skip(s, " \t");
    buf_clear(&s->value);
    int code = set_name(s, 0, name);
    if (code == 0)
        code = is_next(s, "'\"") ? take_env_quoted(s) : take_env_plain(s);
    return code ? code : add_key(s, line, slice_of(s->value.data, s->value.len), false);
}

static int read_env(struct settings *s)
{
    for (skip(s, " \t\n"); s->at < s->end; skip(s, " \t\n")) {
        const int code = peek(s) == '#' ? 0 : take_env_setting(s);
        if (code != 0)
            return code;
        s->at += line_len(s);
    }
    return 0;
}

/* ---- all formats ---- */

/* Refuses text that is not UTF-8, and a lone CR in an .env file, where it would hide the next
 * setting in a value. JSON and YAML take a lone CR for a blank or a line end. */
static int check_text(struct settings s, enum settings_format format)
{
    while (s.at < s.end) {
        const size_t len = line_len(&s);
        if (memchr(s.at, 0, len) || !utf8_valid(s.at, len))
            return refuse(&s, "this is not text in UTF-8; save the file in that encoding");
        if (format == SETTINGS_ENV && memchr(s.at, '\r', len))
            return refuse(&s, "a carriage return (CR) alone does not end a line; save the file "
                              "with LF or CR LF line ends");
        s.at += len;
        skip(&s, "\n");
    }
    return 0;
}

int settings_file_read(enum settings_format format, struct slice text, struct key_set *out,
                       struct err *err)
{
    if (text.len == 0)
        return 0;
    struct settings s = {out, err, text.data, text.data + text.len, .line = 1};
    buf_init(&s.path, LIMIT_KEY_BYTES);
    buf_init(&s.value, text.len);
    int code = check_text(s, format);
    if (code == 0 && format == SETTINGS_YAML)
        code = yaml_file_walk(text, take_yaml_member, &s, err);
    else if (code == 0)
        code = format == SETTINGS_JSON ? read_json(&s) : read_env(&s);
    buf_release(&s.path);
    buf_release(&s.value);
    return code;
}
