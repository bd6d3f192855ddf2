#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <unistd.h>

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

/* Leaves out an empty text. No text has quotes or control characters. */
static void json_text(FILE *f, const char *name, const char *text)
{
    if (!*text)
        return;
    fprintf(f, ", \"%s\": \"", name);
    for (; *text; text++)
        fprintf(f, "%s%c", *text == '\\' ? "\\" : "", *text);
    fputc('"', f);
}

static void json_add(FILE *f, const struct dropped *d, const char *after, const char *before)
{
    static const struct {
        const char *kind, *last;
    } names[] = {[DROPPED_KEY] = {"key", ""},
                 [DROPPED_KEYS] = {"keys", ""},
                 [DROPPED_COUNT] = {"count", "keys"},
                 [DROPPED_ENTRIES] = {"entries", "last"},
                 [DROPPED_HISTORY] = {"history", "version"},
                 [DROPPED_OTHER] = {"other", ""}};
    fprintf(f, "\n  {\"kind\": \"%s\"", names[d->kind].kind);
    json_text(f, d->kind == DROPPED_KEY ? "key" : "after", after);
    json_text(f, "before", before);
    json_text(f, "what", d->what ? d->what : "");
    if (d->first > 0)
        fprintf(f, ", \"first\": %" PRIu64, d->first);
    if (d->last > 0)
        fprintf(f, ", \"%s\": %" PRIu64, names[d->kind].last, d->last);
    fputc('}', f);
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
    if (l->json && l->count > 0)
        fputc(',', l->json);
    if (l->json)
        json_add(l->json, d, after, before);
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
    l->json = fd >= 0 ? fdopen(fd, "w") : nullptr;
    if (!l->json)
        return err_errno(err, ERR_USAGE, errno, "--json: cannot create %s", path);
    fputs("{\"dropped\": [", l->json);
    return 0;
}

int dropped_list_close(struct dropped_list *l, int code, struct err *err)
{
    if (!l->json)
        return code;
    fprintf(l->json, "\n], \"complete\": %s}\n", l->incomplete ? "false" : "true");
    const bool failed = ferror(l->json) != 0;
    if ((fclose(l->json) != 0 || failed) && code == 0)
        code = err_errno(err, ERR_IO, errno, "cannot write %s", l->options->json);
    if (code)
        unlink(l->options->json);
    return code;
}
