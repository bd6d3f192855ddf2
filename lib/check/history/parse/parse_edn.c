/*
 * Parses histories of EDN maps, as Jepsen, Knossos and Porcupine store them:
 *
 *     [{:process 0, :type :invoke, :f :cas, :value [1 2]} …]
 *     {:process 0, :type :ok, :f :get, :key "7", :value ""}
 *
 * Events whose process is a keyword (:nemesis) are ignored, and so are unknown keys of a map.
 */
#include <string.h>

#include "lib/check/history/parse/parse_internal.h"

static bool read_map(struct edn_text *t, struct parse_operation *o)
{
    struct {
        const char *name;
        struct edn_form *form;
    } rows[] = {
        {"process", &o->process}, {"type", &o->type}, {"f", &o->f},
        {"value", &o->value},     {"key", &o->key},
    };
    while (edn_skip(t) && t->at < t->end) {
        struct edn_form name, value;
        if (!edn_next(t, &name))
            return false;
        if (!edn_next(t, &value))
            return t->why ? false : edn_fail(t, "a key of the map has no value");
        for (size_t i = 0; name.type == EDN_KEYWORD && i < sizeof(rows) / sizeof(rows[0]); i++) {
            if (!slice_is(name.text, rows[i].name))
                continue;
            if (rows[i].form->text.data)
                return edn_fail(t, "a key appears twice in the map");
            *rows[i].form = value;
        }
    }
    return !t->why && t->at == t->end;
}

static int map_event(struct history_parser *p, struct slice text, uint32_t line, struct err *err)
{
    struct edn_text t = edn_text_of(text);
    struct parse_operation o = {};
    if (!read_map(&t, &o))
        return parse_fail(p, line, err, "%s", t.why ? t.why : "the map is incomplete");
    return parse_operation(p, &o, line, err);
}

/* ---- consuming input ---- */

int history_parse_edn(struct history_parser *p, struct slice bytes, bool last, size_t *used,
                      struct err *err)
{
    struct edn_text t = edn_text_of(bytes);
    struct edn_form form;
    bool skipped = edn_skip(&t);
    if (skipped && t.at == t.end) {
        /* A comment may continue in the next input, so it is left to be read again. */
        *used = last ? bytes.len : 0;
        return 0;
    }
    uint32_t line = p->line + parse_count_lines(slice_of(bytes.data, (size_t)(t.at - bytes.data)));
    if (skipped && memchr("[]()", *t.at, 4)) {
        *used = (size_t)(t.at - bytes.data) + 1;
        return parse_bracket(p, *t.at, line, err);
    }
    *used = 0;
    if (!skipped || !edn_next(&t, &form)) {
        if (!t.why && !last)
            return 0;
        return parse_fail(p, line, err, "%s",
                          t.why ? t.why : "the file ends in the map that begins here");
    }
    if (form.type != EDN_MAP)
        return parse_fail(p, line, err, "expected a map {…}");
    *used = (size_t)(t.at - bytes.data);
    return map_event(p, form.text, line, err);
}
