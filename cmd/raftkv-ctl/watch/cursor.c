/* Reads and writes the cursor file of a watch; see cursor.h. */
#include "cmd/raftkv-ctl/watch/cursor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/durable_file.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/base/text_file.h"

enum {
    FILE_BYTES = 4 << 20,
    FORMER_POSITIONS = 64, /* a copy of the cursor file that is this old is still recognized */
};
#define ORIGIN_SUFFIX ".origin"

void cursor_add(struct cursor *c, const struct cursor_range *range)
{
    c->ranges = mem_realloc(c->ranges, (c->count + 1) * sizeof(*range));
    c->ranges[c->count++] = *range;
}

static struct slice key_or_prefix(const struct client_watch_options *watched)
{
    return watched->key.data ? watched->key : watched->range.prefix;
}

static struct cursor_range *find(const struct cursor *c, const struct cursor_range *wanted)
{
    for (size_t i = 0; i < c->count; i++)
        if (c->ranges[i].position == wanted->position &&
            slice_compare(shard_key(&c->ranges[i].start), shard_key(&wanted->start)) == 0)
            return &c->ranges[i];
    return nullptr;
}

int cursor_name_beside(const char *path, const char *suffix, char out[PATH_MAX], struct err *err)
{
    char final[PATH_MAX];
    if (!path_final(path, final))
        return err_errno(err, ERR_USAGE, errno, "cannot use %s", path);
    if (snprintf(out, PATH_MAX, "%s%s", final, suffix) >= PATH_MAX)
        return err_set(err, ERR_USAGE, "the name of the cursor file is too long");
    return 0;
}

/* ---- reading ---- */

bool cursor_parse_hex(char *text, struct slice *out)
{
    size_t len = strlen(text) / 2;
    if (strspn(text, "0123456789abcdef") != 2 * len || text[2 * len])
        return false;
    for (size_t i = 0; i < len; i++)
        text[i] = (char)strtoul((const char[]){text[2 * i], text[2 * i + 1], 0}, nullptr, 16);
    *out = slice_of(text, len);
    return true;
}

/* Ends the line after its first word, and returns the rest. */
static char *cut_word(char *line)
{
    char *rest = line + strcspn(line, " ");
    if (*rest)
        *rest++ = '\0';
    return rest;
}

static bool parse_range(char *line, struct cursor_range *out)
{
    struct slice start;
    *out = (struct cursor_range){.position = CLIENT_NOW};
    if (!cursor_parse_hex(cut_word(line), &start) || start.len > sizeof(out->start.data))
        return false;
    shard_border_set(&out->start, start);
    return strcmp(line, "now") == 0 ||
           (opt_parse_uint(line, &out->position) == 0 && out->position <= API_NUMBER_MAX);
}

static bool parse_cursor(char *text, bool one_key, struct cursor *c)
{
    for (struct cursor_range range; text && text[0]; cursor_add(c, &range)) {
        if (!parse_range(strsep(&text, "\n"), &range))
            return false;
        const struct slice start = shard_key(&range.start);
        if (c->count == 0
                ? start.len > 0
                : one_key || slice_compare(start, shard_key(&c->ranges[c->count - 1].start)) <= 0)
            return false;
    }
    return c->count > 0;
}

/* The keys of `saved` borrow from the text. */
static bool parse_origins(char *text, struct client_watch_options *saved, struct cursor *recent)
{
    char *line = strsep(&text, "\n"), *hex = cut_word(line);
    bool one_key = strcmp(line, "key") == 0;
    if ((!one_key && strcmp(line, "prefix") != 0) ||
        !cursor_parse_hex(hex, one_key ? &saved->key : &saved->range.prefix))
        return false;
    for (struct cursor_range range; text && text[0]; cursor_add(recent, &range)) {
        line = strsep(&text, "\n");
        if (!parse_range(cut_word(line), &range) ||
            !client_origin_parse(slice_str(line), &range.origin))
            return false;
    }
    return true;
}

static bool covers(const struct client_watch_options *saved,
                   const struct client_watch_options *watched)
{
    const struct slice prefix = saved->range.prefix, wanted = key_or_prefix(watched);
    if (saved->key.data)
        return watched->key.data && slice_compare(saved->key, wanted) == 0;
    return prefix.len <= wanted.len &&
           slice_compare(prefix, slice_of(wanted.data, prefix.len)) == 0;
}

/* Gives each range of the cursor its recorded origin. Fails if the cursor comes from a watch that
 * did not cover the keys of this one, because a position says nothing about the events of other
 * keys. */
static int assign_origins(struct cursor_file *f, struct cursor *c,
                          const struct client_watch_options *saved, struct err *err)
{
    char shown[SHOWN_KEY_BYTES];
    bool recognized = false;
    for (size_t i = 0; i < c->count; i++) {
        const struct cursor_range *known = find(&f->recent, &c->ranges[i]);
        if (known) {
            c->ranges[i].origin = known->origin;
            recognized = true;
        }
    }
    if (!recognized)
        f->recent.count = 0;
    if (!recognized || covers(saved, f->watched))
        return 0;
    return err_set(err, ERR_USAGE,
                   "%s comes from a watch of the %s %s, so it would skip the events of other keys; "
                   "use a cursor file of its own for each watch",
                   f->path, saved->key.data ? "key" : "prefix",
                   shown_bytes(key_or_prefix(saved), shown));
}

static int read_origins(struct cursor_file *f, struct cursor *c, struct err *err)
{
    struct client_watch_options saved = {.range.prefix = slice_str("")};
    char path[PATH_MAX];
    struct buf text;
    int code = cursor_name_beside(f->path, ORIGIN_SUFFIX, path, err);
    if (code != 0 || !text_file_filled(path))
        return code;
    code = text_file_whole(path, FILE_BYTES, &text, err);
    if (code == 0 && text.len > 0 && parse_origins((char *)text.data, &saved, &f->recent))
        code = assign_origins(f, c, &saved, err);
    else if (code == 0 || code == ERR_TOO_LARGE)
        code = err_set(
            err, ERR_USAGE,
            "%s does not hold the origin of a cursor file; remove it to continue at any cluster",
            path);
    buf_release(&text);
    return code;
}

int cursor_read(struct cursor_file *f, struct cursor *c, struct err *err)
{
    struct buf text;
    if (strcmp(f->path, "-") == 0 || f->path[0] == '\0')
        return err_set(err, ERR_USAGE, "--cursor-file must name a file");
    if (access(f->path, F_OK) != 0 && errno == ENOENT)
        return 0;
    int code = text_file_whole(f->path, FILE_BYTES, &text, err);
    if (code == 0 && text.len > 0 &&
        parse_cursor((char *)text.data, f->watched->key.data != nullptr, c))
        code = read_origins(f, c, err);
    else if (code == 0 || code == ERR_TOO_LARGE)
        code = err_set(err, ERR_USAGE,
                       "%s is not a cursor file, which holds one version for each range", f->path);
    buf_release(&text);
    return code;
}

/* ---- writing ---- */

int cursor_end_line(struct buf *text, struct slice key)
{
    int code = 0;
    for (size_t i = 0; i < key.len && code == 0; i++)
        code = buf_printf(text, "%s%02x", i == 0 ? " " : "", key.data[i]);
    return code ? code : buf_append_byte(text, '\n');
}

/* With `watched`, it writes the lines of an origin file. */
static int put_lines(struct buf *text, const struct cursor *c,
                     const struct client_watch_options *watched)
{
    int code = 0;
    if (watched) {
        code = buf_append_str(text, watched->key.data ? "key" : "prefix");
        code = code ? code : cursor_end_line(text, key_or_prefix(watched));
    }
    for (size_t i = 0; i < c->count && code == 0; i++) {
        const struct cursor_range *r = &c->ranges[i];
        code = watched ? buf_printf(text, "%s ", r->origin.ids) : 0;
        if (code == 0)
            code = r->position == CLIENT_NOW ? buf_append_str(text, "now")
                                             : buf_printf(text, "%" PRIu64, r->position);
        code = code ? code : cursor_end_line(text, shard_key(&r->start));
    }
    return code;
}

int cursor_replace_file(const char *path, const char *suffix, const char *partial_suffix,
                        const struct buf *text, struct err *err)
{
    char final[PATH_MAX], partial[PATH_MAX];
    int code = cursor_name_beside(path, suffix, final, err);
    code = code ? code : cursor_name_beside(path, partial_suffix, partial, err);
    if (code != 0)
        return code;
    const int fd = open(partial, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0666);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", partial);
    return durable_publish(fd, slice_of(text->data, text->len), partial, final)
               ? 0
               : err_errno(err, ERR_IO, errno, "cannot write %s", final);
}

static int replace(const char *path, const struct cursor *c,
                   const struct client_watch_options *watched, struct err *err)
{
    struct buf text;
    buf_init(&text, FILE_BYTES);
    const int code =
        put_lines(&text, c, watched) != 0 ? err_errno(err, ERR_IO, EFBIG, "cannot write %s", path)
        : watched ? cursor_replace_file(path, ORIGIN_SUFFIX, ORIGIN_SUFFIX "~", &text, err)
                  : cursor_replace_file(path, "", ".partial", &text, err);
    buf_release(&text);
    return code;
}

static void forget(struct cursor *c, struct cursor_range *range)
{
    c->count--;
    memmove(range, range + 1, (size_t)(c->ranges + c->count - range) * sizeof(*range));
}

/* The positions 0 and "now" mean the same in every cluster. */
static void remember(struct cursor *recent, const struct cursor *c)
{
    for (const struct cursor_range *r = c->ranges; r < c->ranges + c->count; r++) {
        struct cursor_range *known = find(recent, r);
        if (known)
            forget(recent, known);
        if (r->origin.ids[0] && r->position != 0 && r->position != CLIENT_NOW)
            cursor_add(recent, r);
    }
}

int cursor_write(struct cursor_file *f, const struct cursor *c, struct err *err)
{
    remember(&f->recent, c);
    while (f->recent.count > c->count + FORMER_POSITIONS)
        forget(&f->recent, f->recent.ranges);
    int code = replace(f->path, &f->recent, f->watched, err);
    return code ? code : replace(f->path, c, nullptr, err);
}
