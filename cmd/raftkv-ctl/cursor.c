/* Reads and writes the cursor file of a watch; see cursor.h. */
#include "cmd/raftkv-ctl/cursor.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/mem.h"
#include "lib/base/path.h"
#include "lib/base/text_file.h"

enum { FILE_BYTES = 1 << 20 };

void cursor_add(struct cursor *c, const struct cursor_range *range)
{
    c->ranges = mem_realloc(c->ranges, (c->count + 1) * sizeof(*range));
    c->ranges[c->count++] = *range;
}

static struct slice key_or_prefix(const struct client_watch_options *watched)
{
    return watched->key.data ? watched->key : watched->range.prefix;
}

/* ---- reading ---- */

/* Decodes in place. */
static bool parse_hex(char *text, struct slice *out)
{
    size_t len = strlen(text) / 2;
    if (strspn(text, "0123456789abcdef") != 2 * len || text[2 * len])
        return false;
    for (size_t i = 0; i < len; i++)
        text[i] = (char)strtoul((const char[]){text[2 * i], text[2 * i + 1], 0}, NULL, 16);
    *out = slice_of(text, len);
    return true;
}

static bool add_range(struct cursor *c, const char *version, struct slice start)
{
    struct cursor_range range = {.position = CLIENT_NOW};
    bool in_order = c->count == 0
                        ? start.len == 0
                        : slice_compare(start, shard_key(&c->ranges[c->count - 1].start)) > 0;
    if (!in_order || start.len > sizeof(range.start.data))
        return false;
    if (strcmp(version, "now") != 0 &&
        (opt_parse_uint(version, &range.position) != 0 || range.position > API_NUMBER_MAX))
        return false;
    shard_border_set(&range.start, start);
    cursor_add(c, &range);
    return true;
}

/* The keys of `saved` borrow from the line. */
static bool parse_line(struct cursor *c, char *line, struct client_watch_options *saved)
{
    struct slice start;
    char *rest = line + strcspn(line, " ");
    if (*rest)
        *rest++ = '\0';
    if (strcmp(line, "cluster") == 0)
        return c->count > 0 &&
               client_origin_parse(slice_str(rest), &c->ranges[c->count - 1].origin);
    if (strcmp(line, "key") == 0)
        return parse_hex(rest, &saved->key);
    if (strcmp(line, "prefix") == 0)
        return parse_hex(rest, &saved->range.prefix);
    return parse_hex(rest, &start) && add_range(c, line, start);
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

static int invalid(const char *path, struct err *err)
{
    return err_set(err, ERR_USAGE,
                   "%s is not a cursor file, which holds one version for each range", path);
}

static int parse(struct cursor *c, const char *path, char *text,
                 const struct client_watch_options *watched, struct err *err)
{
    struct client_watch_options saved = {.range.prefix = slice_str("")};
    char shown[SHOWN_KEY_BYTES];
    while (text && text[0])
        if (!parse_line(c, strsep(&text, "\n"), &saved))
            return invalid(path, err);
    if (c->count == 0 || (c->count > 1 && watched->key.data))
        return invalid(path, err);
    if (covers(&saved, watched))
        return 0;
    return err_set(
        err, ERR_USAGE,
        "%s belongs to a watch of the %s %s, so the events of other keys would be skipped; "
        "give each watch its own cursor file",
        path, saved.key.data ? "key" : "prefix", shown_bytes(key_or_prefix(&saved), shown));
}

int cursor_read(struct cursor *c, const char *path, const struct client_watch_options *watched,
                struct err *err)
{
    struct buf text;
    if (strcmp(path, "-") == 0 || path[0] == '\0')
        return err_set(err, ERR_USAGE, "--cursor-file must name a file");
    if (access(path, F_OK) != 0 && errno == ENOENT)
        return 0;
    int code = text_file_whole(path, FILE_BYTES, &text, err);
    if (code == ERR_TOO_LARGE || (code == 0 && text.len == 0))
        code = invalid(path, err);
    else if (code == 0)
        code = parse(c, path, (char *)text.data, watched, err);
    buf_release(&text);
    return code;
}

/* ---- writing ---- */

static int end_line(struct buf *text, struct slice key)
{
    int code = 0;
    for (size_t i = 0; i < key.len && code == 0; i++)
        code = buf_printf(text, "%s%02x", i == 0 ? " " : "", key.data[i]);
    return code ? code : buf_append_byte(text, '\n');
}

static bool put_lines(int fd, const struct cursor *c, const struct client_watch_options *watched)
{
    struct buf text;
    buf_init(&text, FILE_BYTES);
    int code = 0;
    for (const struct cursor_range *r = c->ranges; r < c->ranges + c->count && code == 0; r++) {
        code = r->position == CLIENT_NOW ? buf_append_str(&text, "now")
                                         : buf_printf(&text, "%" PRIu64, r->position);
        code = code ? code : end_line(&text, shard_key(&r->start));
        if (code == 0 && r->origin.ids[0])
            code = buf_printf(&text, "cluster %s\n", r->origin.ids);
    }
    code = code ? code : buf_append_str(&text, watched->key.data ? "key" : "prefix");
    code = code ? code : end_line(&text, key_or_prefix(watched));
    bool written = code == 0 && dprintf(fd, "%s", (const char *)text.data) >= 0;
    buf_release(&text);
    return written;
}

int cursor_write(const struct cursor *c, const char *path,
                 const struct client_watch_options *watched, struct err *err)
{
    char final[PATH_MAX], partial[PATH_MAX];
    if (!path_final(path, final))
        return err_errno(err, ERR_USAGE, errno, "cannot write %s", path);
    if (snprintf(partial, sizeof(partial), "%s.partial", final) >= (int)sizeof(partial))
        return err_set(err, ERR_USAGE, "the name of the cursor file is too long");
    int fd = open(partial, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0666);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", partial);
    int code = 0;
    if (!put_lines(fd, c, watched) || fdatasync(fd) != 0 || rename(partial, final) != 0) {
        code = err_errno(err, ERR_IO, errno, "cannot write %s", path);
        unlink(partial);
    }
    close(fd);
    return code;
}
