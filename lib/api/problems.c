/* Lists of problems, and their form in /readyz?verbose. */
#include "lib/api/problems.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"

enum { MARK_BYTES = 3 }; /* as in "[-]" */

void problems_release(struct problems *p)
{
    for (size_t i = 0; i < p->count; i++)
        mem_free(p->list[i].text);
    mem_free(p->list);
    *p = (struct problems){};
}

[[gnu::format(printf, 4, 0)]] static struct problem *append(struct problems *p,
                                                            enum problem_kind kind, int cause,
                                                            const char *fmt, va_list ap)
{
    va_list again;
    va_copy(again, ap);
    const int len = vsnprintf(nullptr, 0, fmt, again);
    va_end(again);
    const size_t bytes = len > 0 ? (size_t)len + 1 : 1;
    p->list = mem_realloc(p->list, (p->count + 1) * sizeof(*p->list));
    struct problem *added = &p->list[p->count++];
    *added = (struct problem){.kind = kind, .cause = cause, .text = mem_zalloc(bytes)};
    vsnprintf(added->text, bytes, fmt, ap);
    /* A line break in a quoted text would give each later line the cause of another. */
    for (char *at = added->text; (at = strpbrk(at, "\r\n")) != nullptr;)
        *at = ' ';
    return added;
}

struct problem *problems_add(struct problems *p, enum problem_kind kind, int cause,
                             const char *member, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct problem *added = append(p, kind, cause, fmt, ap);
    va_end(ap);
    snprintf(added->member, sizeof(added->member), "%s", member ? member : "");
    return added;
}

struct problem *problems_add_check(struct problems *p, enum problem_kind kind, int cause,
                                   const char *check, const char *fmt, ...)
{
    va_list ap;
    va_start(ap, fmt);
    struct problem *added = append(p, kind, cause, fmt, ap);
    va_end(ap);
    snprintf(added->check, sizeof(added->check), "%s", check);
    return added;
}

const struct problem *problems_first(const struct problems *p, enum problem_kind kind)
{
    for (size_t i = 0; i < p->count; i++)
        if (p->list[i].kind == kind)
            return &p->list[i];
    return nullptr;
}

void problems_write_lines(const struct problems *p, struct buf *out)
{
    for (size_t i = 0; i < p->count; i++) {
        const struct problem *line = &p->list[i];
        buf_printf(out, "[%c]%s%s%s\n", (char)line->kind, line->check, line->check[0] ? " " : "",
                   line->text);
    }
}

void problems_write_causes(const struct problems *p, struct buf *out)
{
    const size_t before = out->len;
    for (size_t i = 0; i < p->count; i++)
        if (p->list[i].kind != PROBLEM_NONE)
            buf_printf(out, "%s%s", out->len > before ? "," : "", cause_name(p->list[i].cause));
}

static bool is_problem(const char *line)
{
    return line[0] == '[' && (line[1] == PROBLEM_FAILURE || line[1] == PROBLEM_WARNING) &&
           line[2] == ']';
}

void problems_read_lines(struct problems *p, const char *lines, const uint8_t *causes, size_t count)
{
    char *copy = mem_strdup(lines), *rest = nullptr;
    size_t at = 0;
    for (char *line = strtok_r(copy, "\n", &rest); line; line = strtok_r(nullptr, "\n", &rest)) {
        if (!is_problem(line))
            continue;
        const int cause = at < count ? causes[at++] : CAUSE_NONE;
        char *check = line + MARK_BYTES, *end = check + strcspn(check, " ");
        const char *text = end + strspn(end, " ");
        *end = '\0';
        problems_add_check(p, (enum problem_kind)line[1], cause, check, "%s", text);
    }
    mem_free(copy);
}
