#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

#include "lib/base/json_writer.h"
#include "lib/verify/dropped_internal.h"

enum { ESCAPED_BYTES = 4 * LIMIT_KEY_BYTES, LINE_BYTES = 2 * ESCAPED_BYTES + ERR_TEXT_BYTES };

/* The result is printable ASCII without quotes, and `printf %b` turns it back into the key. */
static const char *escape(struct slice key, struct buf *out)
{
    buf_init(out, ESCAPED_BYTES);
    for (size_t i = 0; i < key.len; i++) {
        const uint8_t byte = key.data[i];
        if (byte < ' ' || byte > '~' || byte == '\\' || byte == '\'' || byte == '"')
            buf_printf(out, "\\x%02x", byte);
        else
            buf_append_byte(out, byte);
    }
    return out->len > 0 ? (const char *)out->data : "";
}

static void describe(const struct dropped *d, const char *after, const char *before,
                     struct buf *line)
{
    switch (d->kind) {
    case DROPPED_KEY: buf_printf(line, "key '%s'", after); break;
    case DROPPED_KEYS:
        buf_append_str(line, *after || *before ? "any keys" : "all keys");
        if (*after)
            buf_printf(line, " after '%s'%s", after, *before ? " and" : "");
        if (*before)
            buf_printf(line, " before '%s'", before);
        break;
    case DROPPED_COUNT:
        buf_printf(line, "%" PRIu64 " key%s in all, apart from those that are named", d->last,
                   d->last == 1 ? "" : "s");
        break;
    case DROPPED_ENTRIES:
        if (d->last == 0)
            buf_printf(line, "any log entries from %" PRIu64 " on", d->first);
        else
            buf_printf(line, "log entries %" PRIu64 " to %" PRIu64, d->first, d->last);
        break;
    case DROPPED_HISTORY: buf_printf(line, "the history up to version %" PRIu64, d->last); break;
    case DROPPED_OTHER: buf_append_str(line, d->what); break;
    }
}

static void put_json(struct json_writer *w, const struct dropped *d, const char *after,
                     const char *before)
{
    static const struct {
        const char *kind, *last;
    } names[] = {[DROPPED_KEY] = {"key", ""},
                 [DROPPED_KEYS] = {"keys", ""},
                 [DROPPED_COUNT] = {"count", "keys"},
                 [DROPPED_ENTRIES] = {"entries", "last"},
                 [DROPPED_HISTORY] = {"history", "version"},
                 [DROPPED_OTHER] = {"other", ""}};
    w->blank = "\n  ";
    json_write_object(w, "kind", names[d->kind].kind, d->kind == DROPPED_KEY ? "key" : "after",
                      JSON_IF(*after, after), "before", JSON_IF(*before, before), "what",
                      JSON_IF(d->what && *d->what, d->what), "first", JSON_IF_NONZERO(d->first),
                      names[d->kind].last, JSON_IF_NONZERO(d->last));
}

void dropped_list_add(void *list, const struct dropped *d)
{
    struct dropped_list *l = list;
    struct buf line, low, high;
    const char *after = escape(d->after, &low), *before = escape(d->before, &high);
    buf_init(&line, LINE_BYTES);
    buf_append_str(&line, "dropped: ");
    describe(d, after, before, &line);
    l->sink->tell(l->sink->self, FINDING_FACT, (const char *)line.data);
    if (l->json.file)
        put_json(&l->json, d, after, before);
    l->count++;
    l->incomplete |= d->kind != DROPPED_HISTORY || l->options->keeps_history;
    buf_release(&line);
    buf_release(&low);
    buf_release(&high);
}

/* The file must be new, so that a wrong argument cannot replace the data or its only backup. */
int dropped_list_open(struct dropped_list *l, struct err *err)
{
    const char *path = l->options->json;
    if (!path)
        return 0;
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    FILE *file = fd >= 0 ? fdopen(fd, "w") : nullptr;
    l->json = *JSON_TO(file, .spaced = true);
    if (!l->json.file)
        return err_errno(err, ERR_USAGE, errno, "--json: cannot create %s", path);
    json_begin(&l->json, "dropped", JSON_OPEN_ARRAY);
    return 0;
}

int dropped_list_close(struct dropped_list *l, int code, struct err *err)
{
    struct json_writer *w = &l->json;
    if (!w->file)
        return code;
    w->blank = "\n";
    json_end(w);
    json_fields(w, "complete", (bool)!l->incomplete);
    const bool failed = json_end_line(w) != 0;
    if ((fclose(w->file) != 0 || failed) && code == 0)
        code = err_errno(err, ERR_IO, errno, "cannot write %s", l->options->json);
    if (code)
        unlink(l->options->json);
    return code;
}
