/*
 * Parses Jepsen's operations as JSON objects:
 *
 *     {"process":0,"type":"invoke","f":"cas","value":[1,2]}
 *
 * Each relevant field is rewritten as EDN and then interpreted like that of history.edn, so the
 * two files of one run cannot differ in meaning. As in EDN, "time" and "index" are ignored.
 */
#include <ctype.h>

#include "lib/base/check.h"
#include "lib/base/json_text.h"
#include "lib/check/history/parse/parse_internal.h"

enum member { MEMBER_PROCESS, MEMBER_TYPE, MEMBER_F, MEMBER_KEY, MEMBER_VALUE, MEMBER_COUNT };

static const char *const member_names[MEMBER_COUNT] = {"process", "type", "f", "key", "value"};

/* ---- which kind of object it is ---- */

struct names {
    bool f, op;
};

static bool note_name(void *argument, struct json_text *t, struct slice name)
{
    struct names *found = argument;
    found->f = found->f || slice_is(name, "f");
    found->op = found->op || slice_is(name, "op");
    return json_text_skip(t);
}

bool parse_is_jepsen_object(struct history_parser *p, struct slice text)
{
    struct names found = {false, false};
    struct json_text t;
    json_text_init(&t, text, &p->scratch);
    /* a syntax error is reported later, by the real parse */
    json_text_object(&t, note_name, &found);
    return found.f && !found.op;
}

/* ---- from JSON to EDN ---- */

/* Rewrites a value that is known to be valid JSON, which also bounds its depth. `out` must hold
 * twice the value's length, because an element such as `1` grows by the space that follows it. */
static bool put_value(void *out, struct json_text *t)
{
    struct slice string;
    while (parse_is_blank(*t->at))
        t->at++;
    const uint8_t *from = t->at;
    if (json_text_null(t))
        return buf_append_str(out, "nil ") == 0;
    if (*from == '[')
        return buf_append_byte(out, '[') == 0 && json_text_array(t, put_value, out) &&
               buf_append_byte(out, ']') == 0;
    if (*from == '{') /* no operation has a map in these fields, so its content does not matter */
        return json_text_skip(t) && buf_append_str(out, "{}") == 0;
    if (*from != '"')
        return json_text_skip(t) && buf_append(out, from, (size_t)(t->at - from)) == 0 &&
               buf_append_byte(out, ' ') == 0;
    bool good = json_text_string(t, &string) && buf_append_byte(out, '"') == 0;
    for (size_t i = 0; good && i < string.len; i++) {
        uint8_t c = string.data[i];
        good = ((c != '"' && c != '\\') || buf_append_byte(out, '\\') == 0) &&
               buf_append_byte(out, c) == 0;
    }
    return good && buf_append_byte(out, '"') == 0;
}

/* `form` points into `edn`, which the caller releases. An absent field stays absent. */
static void rewrite(struct history_parser *p, struct slice json, struct buf *edn,
                    struct edn_form *form)
{
    struct json_text t;
    buf_init(edn, 2 * json.len);
    if (!json.data)
        return;
    json_text_init(&t, json, &p->scratch);
    ASSERT(put_value(edn, &t));
    struct edn_text text = edn_text_of(slice_of(edn->data, edn->len));
    ASSERT(edn_next(&text, form));
}

/* JSON has a string where EDN has a keyword. */
static void make_keyword(struct edn_form *form)
{
    if (form->type == EDN_STRING && form->text.len > 0 && isalpha(form->text.data[0]))
        form->type = EDN_KEYWORD;
}

/* ---- an object ---- */

static bool find_member(void *argument, struct json_text *t, struct slice name)
{
    struct slice *members = argument;
    size_t i = 0;
    while (i < MEMBER_COUNT && !slice_is(name, member_names[i]))
        i++;
    if (i < MEMBER_COUNT && members[i].data)
        return json_text_fail(t, "'%s' is given twice", member_names[i]);
    const uint8_t *from = t->at;
    if (!json_text_skip(t))
        return false;
    if (i < MEMBER_COUNT)
        members[i] = slice_of(from, (size_t)(t->at - from));
    return true;
}

int parse_jepsen_object(struct history_parser *p, struct slice text, uint32_t line, struct err *err)
{
    struct parse_operation o = {};
    struct edn_form *forms[MEMBER_COUNT] = {&o.process, &o.type, &o.f, &o.key, &o.value};
    struct slice members[MEMBER_COUNT] = {{}};
    struct buf edn[MEMBER_COUNT];
    struct json_text t;
    json_text_init(&t, text, &p->scratch);
    if (!json_text_object(&t, find_member, members) || !json_text_end(&t))
        return parse_fail(p, line, err, "%s", t.why);
    for (size_t i = 0; i < MEMBER_COUNT; i++)
        rewrite(p, members[i], &edn[i], forms[i]);
    /* The operations of a keyword process are ignored, so only "nemesis" becomes a keyword. Any
     * other string is rejected. */
    if (o.process.type == EDN_STRING && slice_is(o.process.text, "nemesis"))
        make_keyword(&o.process);
    make_keyword(&o.type);
    make_keyword(&o.f);
    int code = parse_operation(p, &o, line, err);
    for (size_t i = 0; i < MEMBER_COUNT; i++)
        buf_release(&edn[i]);
    return code;
}
