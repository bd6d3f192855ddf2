/* Reads a configuration in YAML; see yaml_file.h. */
#include "lib/base/yaml_file.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "lib/base/mem.h"

enum {
    VALUE_BYTES = 64 << 10,
    STEPS_MAX = 4096, /* with aliases, a short text could otherwise stand for very many settings */
    NODES_MAX = 16384,
    DEPTH_MAX = 64,
    NUMBER_BYTES = 96,
};

/* The nodes lie in the order of the text, so the children of one follow it. libyaml's own loader is not used, because it
 * refuses an anchor that is defined again, which YAML allows. */
struct node {
    yaml_event_t event;
    size_t end;    /* the position after its last descendant; 0 while it is open */
    size_t target; /* what an alias stands for, and otherwise the node itself */
};

struct reader {
    struct node *nodes;
    size_t node_count;
    yaml_file_setting *each;
    void *self;
    struct buf value;
    unsigned steps;
};

static int refuse(const struct node *node, const char *why, struct err *err)
{
    return err_set(err, ERR_USAGE, "line %zu: %s", node->event.start_mark.line + 1, why);
}

/* ---- the tree ---- */

static const char *anchor_of(const yaml_event_t *e)
{
    switch (e->type) {
    case YAML_SCALAR_EVENT: return (const char *)e->data.scalar.anchor;
    case YAML_SEQUENCE_START_EVENT: return (const char *)e->data.sequence_start.anchor;
    case YAML_MAPPING_START_EVENT: return (const char *)e->data.mapping_start.anchor;
    default: return nullptr;
    }
}

/* An alias means the latest anchor of its name. */
static int resolve_alias(struct reader *r, struct node *alias, struct err *err)
{
    while (alias->target-- > 0) {
        const struct node *n = &r->nodes[alias->target];
        const char *anchor = anchor_of(&n->event);
        if (anchor && strcmp(anchor, (const char *)alias->event.data.alias.anchor) == 0)
            return n->end > 0 ? 0 : refuse(alias, "an anchor contains itself", err);
    }
    return refuse(alias, "an alias has no anchor", err);
}

static int load(struct reader *r, yaml_parser_t *parser, struct err *err)
{
    size_t open[DEPTH_MAX], depth = 0;
    while (r->node_count == 0 || depth > 0) {
        yaml_event_t e;
        if (!yaml_parser_parse(parser, &e))
            return err_set(err, ERR_USAGE, "line %zu: %s", parser->problem_mark.line + 1,
                           parser->problem ? parser->problem : "this is not YAML");
        const yaml_event_type_t type = e.type;
        bool opens = type == YAML_SEQUENCE_START_EVENT || type == YAML_MAPPING_START_EVENT;
        if (!opens && type != YAML_SCALAR_EVENT && type != YAML_ALIAS_EVENT) {
            yaml_event_delete(&e);
            if (type == YAML_STREAM_END_EVENT)
                break;
            if (depth > 0)
                r->nodes[open[--depth]].end = r->node_count;
            continue;
        }
        const size_t at = r->node_count++;
        if ((at & (at - 1)) == 0)
            r->nodes = mem_realloc(r->nodes, (2 * at + 1) * sizeof(*r->nodes));
        struct node *n = &r->nodes[at];
        *n = (struct node){.event = e, .end = opens ? 0 : at + 1, .target = at};
        if (r->node_count == NODES_MAX || (opens && depth == DEPTH_MAX))
            return refuse(n, "the file has too many values, or nests them too deeply", err);
        if (type == YAML_ALIAS_EVENT && resolve_alias(r, n, err) != 0)
            return ERR_USAGE;
        if (opens)
            open[depth++] = at;
    }
    return 0;
}

static const struct node *node_at(const struct reader *r, size_t at)
{
    return &r->nodes[r->nodes[at].target];
}

/* ---- values ---- */

/* Returns NULL unless the node is a scalar without a NUL. */
static const char *text_of(const struct node *node)
{
    if (node->event.type != YAML_SCALAR_EVENT)
        return nullptr;
    const char *text = (const char *)node->event.data.scalar.value;
    return strlen(text) == node->event.data.scalar.length ? text : nullptr;
}

static bool is_null(const struct node *node)
{
    static const char *const spellings[] = {"", "~", "null", "Null", "NULL"};
    const char *text = text_of(node);
    for (size_t i = 0; text && i < sizeof(spellings) / sizeof(spellings[0]); i++)
        if (strcmp(text, spellings[i]) == 0)
            return node->event.data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    return false;
}

/* This and the next function return the flaw of the value, or NULL. */
static const char *append(struct reader *r, const struct node *node, const char *before)
{
    const char *text = text_of(node);
    if (!text)
        return "a value must be a text, a number or a list of those";
    return buf_printf(&r->value, "%s%s", before, text) == 0 ? nullptr : "the value is too long";
}

static const char *read_value(struct reader *r, const struct node *node)
{
    const char *flaw = nullptr;
    buf_clear(&r->value);
    if (node->event.type != YAML_SEQUENCE_START_EVENT)
        return append(r, node, "");
    for (size_t at = node->target + 1; !flaw && at < node->end; at = r->nodes[at].end) {
        const char *text = text_of(node_at(r, at));
        if (text && (!text[0] || strchr(text, ','))) /* the joined list would have other items */
            return "an item of a list must not be empty or contain a comma";
        flaw = append(r, node_at(r, at), r->value.len > 0 ? "," : "");
    }
    return flaw;
}

bool yaml_file_whole_number(const char *text, int64_t *value)
{
    char digits[NUMBER_BYTES], *end;
    size_t len = 0;
    const bool negative = *text == '-';
    for (text += negative || *text == '+'; *text && len < sizeof(digits) - 1; text++)
        if (*text != '_')
            digits[len++] = *text;
    digits[len] = '\0';
    if (*text || !((digits[0] >= '0' && digits[0] <= '9') || digits[0] == '.'))
        return false;
    int base = digits[0] != '0' ? 0 : digits[1] == 'b' ? 2 : digits[1] == 'o' ? 8 : 0;
    const char *first = base ? digits + 2 : digits;
    errno = 0;
    *value = strtoll(first, &end, base);
    if (errno != 0 || *end || *first < '0' || *first > '9') {
        double real = strtod(digits, &end);
        if (*end || strspn(digits, "0123456789.eE+-") != len || real >= 0x1p63 ||
            real > (double)(int64_t)real)
            return false;
        *value = (int64_t)real;
    }
    *value = negative ? -*value : *value;
    return true;
}

/* ---- settings ---- */

static int read_setting(struct reader *r, const char *section, const struct node *key,
                        const struct node *value, struct err *err)
{
    struct err detail = {};
    if (is_null(value))
        return 0;
    struct yaml_setting s = {.section = section, .key = text_of(key), .flaw = read_value(r, value)};
    s.value = r->value.len > 0 && !s.flaw ? (const char *)r->value.data : "";
    int code = r->each(r->self, &s, &detail);
    return code ? err_reword(err, code, &detail, "line %zu: %s", key->event.start_mark.line + 1,
                             detail.text)
                : 0;
}

/* NOLINTNEXTLINE(misc-no-recursion): it descends once */
static int read_mapping(struct reader *r, const char *section, const struct node *mapping,
                        struct err *err)
{
    int code = 0;
    for (size_t at = mapping->target + 1; code == 0 && at < mapping->end;
         at = r->nodes[r->nodes[at].end].end) {
        const struct node *key = node_at(r, at), *value = node_at(r, r->nodes[at].end);
        if (!text_of(key))
            code = refuse(key, "a key must be a text", err);
        else if (++r->steps > STEPS_MAX)
            code = refuse(key, "the file has too many settings", err);
        else if (strcmp(text_of(key), "<<") == 0)
            code = refuse(key, "merge keys are not supported; write the settings out", err);
        else if (value->event.type == YAML_MAPPING_START_EVENT && !section)
            code = read_mapping(r, text_of(key), value, err);
        else
            code = read_setting(r, section, key, value, err);
    }
    return code;
}

static int read_document(struct reader *r, struct err *err)
{
    if (r->node_count == 0 || is_null(r->nodes))
        return 0;
    if (r->nodes->event.type != YAML_MAPPING_START_EVENT)
        return refuse(r->nodes, "the file must consist of lines of the form KEY: VALUE", err);
    return read_mapping(r, nullptr, r->nodes, err);
}

int yaml_file_read(struct slice text, yaml_file_setting *each, void *self, struct err *err)
{
    struct reader r = {.each = each, .self = self};
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser))
        mem_exhausted();
    yaml_parser_set_input_string(&parser, text.len ? text.data : (const uint8_t *)"", text.len);
    buf_init(&r.value, VALUE_BYTES);
    int code = load(&r, &parser, err);
    code = code ? code : read_document(&r, err);
    buf_release(&r.value);
    for (size_t at = 0; at < r.node_count; at++)
        yaml_event_delete(&r.nodes[at].event);
    mem_free(r.nodes);
    yaml_parser_delete(&parser);
    return code;
}
