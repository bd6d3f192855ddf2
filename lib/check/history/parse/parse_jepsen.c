/*
 * Parses the lines of a Jepsen log, with any prefix, and of its history.txt:
 *
 *     INFO  jepsen.util - 3<tab>:invoke<tab>:cas<tab>[3 0]
 *     2020-03-03 13:46:42,041{GMT}<tab>INFO<tab>[jepsen worker 1] jepsen.util: 3<tab>:ok<tab>…
 *     3<tab>:fail<tab>:cas<tab>[3 0]<tab>:timed-out
 *
 * The columns may also be separated by spaces. Other lines of a log are ignored.
 */
#include <string.h>

#include "lib/check/history/parse/parse_internal.h"

enum { WORDS_BEFORE_LEVEL = 3 };

/* depends on Jepsen's version */
static const char *const loggers[] = {"jepsen.util", "jepsen.print"};

static struct slice skip_blanks(struct slice s)
{
    while (s.len > 0 && parse_is_blank(s.data[0]))
        s = slice_of(s.data + 1, s.len - 1);
    return s;
}

static struct slice take_word(struct slice *rest)
{
    struct slice from = skip_blanks(*rest);
    size_t len = 0;
    while (len < from.len && !parse_is_blank(from.data[len]))
        len++;
    *rest = slice_of(from.data + len, from.len - len);
    return slice_of(from.data, len);
}

/* Returns true for text such as "3 :invoke …", whose second word is a keyword. */
static bool is_operation(struct slice s)
{
    take_word(&s);
    s = skip_blanks(s);
    return s.len > 0 && s.data[0] == ':';
}

/* Returns the text after "jepsen.util - ", "jepsen.util: " or "jepsen.util ", or an empty slice
 * if the line does not name the logger. */
static struct slice behind_logger(struct slice line, const char *logger)
{
    const uint8_t *at = memmem(line.data, line.len, logger, strlen(logger));
    if (!at)
        return slice_of(line.data, 0);
    at += strlen(logger);
    struct slice rest = slice_of(at, (size_t)(line.data + line.len - at));
    if (rest.len > 0 && rest.data[0] == ':')
        rest = slice_of(rest.data + 1, rest.len - 1);
    struct slice behind_dash = rest;
    return slice_is(take_word(&behind_dash), "-") ? behind_dash : rest;
}

static bool has_level(struct slice line)
{
    static const char *const levels[] = {"INFO", "WARN", "ERROR", "DEBUG"};
    for (int i = 0; i < WORDS_BEFORE_LEVEL; i++) {
        struct slice word = take_word(&line);
        for (size_t l = 0; l < sizeof(levels) / sizeof(levels[0]); l++)
            if (slice_is(word, levels[l]))
                return true;
    }
    return false;
}

static int read_operation(struct history_parser *p, struct slice text, bool ends, struct err *err)
{
    struct parse_operation o = {};
    struct {
        const char *name;
        struct edn_form *form;
    } columns[] = {
        {"process", &o.process}, {"type", &o.type}, {"operation", &o.f}, {"value", &o.value}};
    struct edn_text t = edn_text_of(text);
    for (size_t i = 0; i < sizeof(columns) / sizeof(columns[0]); i++) {
        if (i > 0 && o.process.type == EDN_KEYWORD)
            return 0; /* lines of :nemesis can have any form */
        if (!edn_next(&t, columns[i].form))
            return parse_fail(p, p->line, err, "the %s is %s%s", columns[i].name,
                              t.why ? t.why : "missing",
                              ends ? " (the file ends in this line)" : "");
    }
    /* The last column is the error. Jepsen also writes one after :ok, such as :not-found. */
    bool failed = slice_is(o.type.text, "fail") || slice_is(o.type.text, "info");
    if (t.at < t.end && !failed && !(slice_is(o.type.text, "ok") && *t.at == '\t'))
        return parse_fail(p, p->line, err, "unexpected text after the value");
    return parse_operation(p, &o, p->line, err);
}

int history_parse_jepsen(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                         struct err *err)
{
    struct slice line;
    if (!parse_line(bytes, last, &line, used))
        return 0;
    if (line.len == 0)
        return 0;
    bool ends = *used == line.len;
    if (!p->is_log && !has_level(line)) {
        if (is_operation(line))
            return read_operation(p, line, ends, err);
        return parse_fail(p, p->line, err, "this is not a line of a Jepsen log or history.txt%s",
                          p->line == 1 ? ", nor is it JSON or EDN" : "");
    }
    p->is_log = true;
    for (size_t i = 0; i < sizeof(loggers) / sizeof(loggers[0]); i++) {
        struct slice told = behind_logger(line, loggers[i]);
        if (is_operation(told))
            return read_operation(p, told, ends, err);
    }
    return 0;
}
