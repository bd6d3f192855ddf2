/* Error details and the table of codes. */
#include "lib/base/err.h"

#include <stddef.h>
#include <stdio.h>
#include <string.h>

struct row {
    const char *name;
    int http_status;
    int exit_status;
};

static const struct row rows[] = {
#define ERR_ROW_(id, name, http, exit, number)                                                     \
    [(number) - (ERR_FIRST_ + 1)] = {(name), (http), (exit)},
    ERR_TABLE(ERR_ROW_)
#undef ERR_ROW_
};

enum { ROW_COUNT = sizeof(rows) / sizeof(rows[0]) };
static_assert(ERR_FIRST_ + 1 + ROW_COUNT <= 0, "every code is negative");

static const struct row *row_of(int code)
{
    int at = code - (ERR_FIRST_ + 1);
    return &rows[at >= 0 && at < ROW_COUNT ? at : ERR_INTERNAL - (ERR_FIRST_ + 1)];
}

/* Replaces control characters, because a message often quotes untrusted input and must stay one
 * line. */
static void one_line(char *text)
{
    for (; *text; text++)
        if ((unsigned char)*text < ' ' || *text == 0x7f)
            *text = ' ';
}

int err_vset(struct err *e, int code, const char *fmt, va_list ap)
{
    if (e) {
        /* Format into a separate buffer, because the arguments may point into e->text. */
        char text[ERR_TEXT_BYTES];
        vsnprintf(text, sizeof(text), fmt, ap);
        one_line(text);
        e->code = code;
        e->cause = e->errnum = 0;
        e->page = 0;
        memcpy(e->text, text, sizeof(text));
    }
    return code;
}

/* The parentheses prevent the expansion of the macros that err.h defines for the analyzer. */
int(err_set)(struct err *e, int code, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(e, code, fmt, ap);
    va_end(ap);
    return code;
}

int(err_errno)(struct err *e, int code, int errnum, const char *fmt, ...)
{
    char reason[128];
    va_list ap;
    va_start(ap, fmt);
    err_vset(e, code, fmt, ap);
    va_end(ap);
    if (e) {
        size_t len = strlen(e->text);
        snprintf(e->text + len, sizeof(e->text) - len, ": %s",
                 strerror_r(errnum, reason, sizeof(reason)));
        e->errnum = errnum;
    }
    return code;
}

int(err_caused)(struct err *e, int code, int cause, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    err_vset(e, code, fmt, ap);
    va_end(ap);
    if (e)
        e->cause = cause;
    return code;
}

int(err_reword)(struct err *e, int code, const struct err *from, const char *fmt, ...)
{
    struct err reworded;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&reworded, code, fmt, ap);
    va_end(ap);
    reworded.cause = from->cause;
    reworded.errnum = from->errnum;
    reworded.page = from->page;
    if (e)
        *e = reworded;
    return code;
}

int(err_copy)(struct err *e, int code, const struct err *from)
{
    return err_reword(e, code, from, "%s", from->text);
}

int err_prefix(struct err *e, const char *fmt, ...)
{
    if (!e)
        return ERR_INTERNAL;
    char prefix[ERR_TEXT_BYTES];
    va_list ap;
    va_start(ap, fmt);
    vsnprintf(prefix, sizeof(prefix), fmt, ap);
    va_end(ap);
    return err_reword(e, e->code, e, "%s: %s", prefix, e->text);
}

const char *err_name(int code)
{
    return code == ERR_OK ? "ok" : row_of(code)->name;
}

int err_http_status(int code)
{
    return code == ERR_OK ? 200 : row_of(code)->http_status;
}

int err_exit_status(int code)
{
    return code == ERR_OK ? 0 : row_of(code)->exit_status;
}

int err_by_name(const char *name)
{
    for (int i = 0; i < ROW_COUNT; i++)
        if (strcmp(rows[i].name, name) == 0)
            return ERR_FIRST_ + 1 + i;
    return 0;
}
