/* Output helpers of the commands: error messages, notes, keys and tables. */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/client/auth_options.h"

/* Names the first fence or condition that did not hold, if the node has listed them. */
static void describe_failed_condition(const struct ctl *c, struct err *err)
{
    struct reply_found found;
    char key[SHOWN_KEY_BYTES];
    if (reply_found_decode(ctl_body(c), &found, nullptr) != 0)
        return;
    for (size_t i = 0; i < found.count; i++) {
        const struct reply_condition *f = &found.conditions[i];
        const char *what = f->fence ? "fence" : "condition";
        if (f->held)
            continue;
        shown_bytes(slice_of(f->key.data, f->key.len), key);
        if (f->version == 0)
            err_set(err, err->code,
                    "not applied: the %s on %s does not hold; that key does not exist", what, key);
        else
            err_set(err, err->code,
                    "not applied: the %s on %s does not hold; that key has version %" PRIu64, what,
                    key, f->version);
        break;
    }
    reply_found_release(&found);
}

/* Such a fence is not dropped, because the write would then lose its protection without a word. */
static void explain_foreign_fence(const struct ctl *c)
{
    const char *fences = getenv("RAFTKV_IF"), *origin = getenv("RAFTKV_IF_CLUSTER");
    const struct client_reply *r = &c->reply;
    if (fences && *fences && origin && r->cluster[0] && strcmp(origin, r->cluster) != 0 &&
        strcmp(origin, r->partner) != 0 && reply_fence_failed(ctl_body(c)))
        ctl_note("%s: the fences in RAFTKV_IF come from a lock in cluster %.32s, but this is "
                 "cluster %s; "
                 "to write here without their protection, run the command with RAFTKV_IF=",
                 c->command->name, origin, r->cluster);
}

int ctl_failed(const struct ctl *c, int code, const struct err *err, const char *about)
{
    struct err told = *err;
    if (code == ERR_PRECONDITION_FAILED)
        describe_failed_condition(c, &told);
    auth_options_advise(code, &told);
    fflush(stdout);
    fprintf(stderr, "raftkv-ctl: %s%s%s: %s\n", c->command->name, about ? " " : "",
            about ? about : "", told.text);
    if (code == ERR_PRECONDITION_FAILED)
        explain_foreign_fence(c);
    return client_exit_status(code, &c->reply);
}

void ctl_note(const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    fputs("raftkv-ctl: ", stderr);
    vfprintf(stderr, fmt, ap);
    fputc('\n', stderr);
    va_end(ap);
}

void ctl_print_body(const struct ctl *c)
{
    const struct buf *body = &c->reply.body;
    fwrite(body->data, 1, body->len, stdout);
    if (body->len == 0 || body->data[body->len - 1] != '\n')
        putchar('\n');
}

static bool is_shown_as_is(uint8_t byte, bool is_text)
{
    return (byte >= ' ' && byte <= '~' && byte != '\\') || (byte >= 0x80 && is_text);
}

void print_escaped(struct slice bytes)
{
    bool text = printable_is_text(bytes);
    for (size_t i = 0; i < bytes.len; i++) {
        const size_t plain = i;
        while (i < bytes.len && is_shown_as_is(bytes.data[i], text))
            i++;
        fwrite(bytes.data + plain, 1, i - plain, stdout);
        if (i == bytes.len)
            break;
        const uint8_t byte = bytes.data[i];
        if (byte == '\\' || byte == '\n' || byte == '\t')
            printf("\\%c", byte == '\n' ? 'n' : byte == '\t' ? 't' : '\\');
        else
            printf("\\x%02x", byte);
    }
}

void print_item_line(uint64_t version, const char *op, const struct reply_item *item,
                     const char *remark)
{
    char digits[DECIMAL_BYTES];
    fwrite(digits, 1, decimal(version, digits), stdout);
    putchar('\t');
    fputs(op, stdout);
    putchar('\t');
    print_escaped(slice_of(item->key.data, item->key.len));
    if (item->has_value || remark) {
        putchar('\t');
        print_escaped(remark ? slice_str(remark) : slice_of(item->value.data, item->value.len));
    }
    putchar('\n');
}

const char *shown_key(const char *key, char out[SHOWN_KEY_BYTES])
{
    return shown_bytes(slice_str(key), out);
}

const char *shown_bytes(struct slice key, char out[SHOWN_KEY_BYTES])
{
    return printable_quote(key, out, SHOWN_KEY_BYTES);
}

/* ---- progress ---- */

void waiting_clear(struct waiting *p)
{
    if (p->on_screen)
        fputs("\r\033[K", stderr);
    p->on_screen = false;
}

void waiting_explain(struct waiting *p, const char *reason)
{
    if (!reason[0] || strcmp(reason, p->told.text) == 0)
        return;
    waiting_clear(p);
    err_set(&p->told, 0, "%s", reason);
    ctl_note("%s: still waiting: %s", p->command, p->told.text);
}

void waiting_copied(struct waiting *p, uint64_t keys)
{
    p->on_screen = isatty(STDERR_FILENO);
    if (p->on_screen)
        fprintf(stderr, "\r\033[Kcopying: %" PRIu64 " keys", keys);
}

enum { PROGRESS_US = 200 * 1000 };

void progress_add(struct key_progress *p, size_t keys)
{
    p->keys += keys;
    if (!p->on || clock_now_us() - p->shown_us < PROGRESS_US)
        return;
    fprintf(stderr, "\r%s%" PRIu64, p->doing ? p->doing : "", p->keys);
    if (p->total > 0)
        fprintf(stderr, " of %" PRIu64, p->total);
    fputs(" keys", stderr);
    p->shown = true;
    p->shown_us = clock_now_us();
}

void progress_end(struct key_progress *p)
{
    if (p->shown)
        fputs("\r\033[K", stderr);
    p->shown = false;
}

/* ---- tables ---- */

enum { COLUMNS_MAX = 12 };

struct table {
    size_t columns, cells, space;
    char **text;
};

struct table *table_new(size_t columns)
{
    ASSERT(columns > 0 && columns <= COLUMNS_MAX);
    struct table *t = mem_zalloc(sizeof(*t));
    t->columns = columns;
    return t;
}

void table_cell(struct table *t, const char *fmt, ...)
{
    char text[ERR_TEXT_BYTES];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    for (char *p = text; *p; p++)
        if ((unsigned char)*p < ' ' || *p == 0x7f)
            *p = ' '; /* text from a node must not control the terminal */
    if (t->cells == t->space) {
        t->space = t->space * 2 + 64;
        t->text = mem_realloc(t->text, t->space * sizeof(*t->text));
    }
    t->text[t->cells++] = mem_strdup(text);
}

void table_free(struct table *t)
{
    for (size_t i = 0; i < t->cells; i++)
        mem_free(t->text[i]);
    mem_free(t->text);
    mem_free(t);
}

void table_print(struct table *t)
{
    size_t width[COLUMNS_MAX] = {};
    ASSERT(t->cells % t->columns == 0);
    for (size_t i = 0; i < t->cells; i++)
        if (strlen(t->text[i]) > width[i % t->columns])
            width[i % t->columns] = strlen(t->text[i]);
    for (size_t i = 0; i < t->cells; i++)
        if ((i + 1) % t->columns == 0)
            printf("%s\n", t->text[i]);
        else
            printf("%-*s  ", (int)width[i % t->columns], t->text[i]);
    table_free(t);
}
