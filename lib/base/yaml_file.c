/* Reads a configuration in YAML; see yaml_file.h. */
#include "lib/base/yaml_file.h"

#include <errno.h>
#include <search.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "lib/base/mem.h"

enum {
    VALUE_BYTES = 64 << 10,
    STEPS_MAX = 4096, /* with aliases, a short text could otherwise stand for very many settings */
    NODES_MAX = 16384,
    TREE_NODES_MAX = 4'000'000,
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
    size_t node_count, nodes_max;
    void *anchors; /* a tree of tsearch(3) */
    yaml_file_setting *each;
    yaml_file_member *each_member;
    size_t bytes_left; /* the bytes that a tree's members may still have, with aliases expanded */
    void *self;
    struct buf value;
    unsigned steps;
};

static const char merge_refusal[] = "merge keys are not supported; write the settings out";

static int refuse(const struct node *node, const char *why, struct err *err)
{
    return err_set(err, ERR_USAGE, "line %zu: %s", node->event.start_mark.line + 1, why);
}

static int refuse_syntax(const yaml_parser_t *parser, struct err *err)
{
    return err_set(err, ERR_USAGE, "line %zu: %s", parser->problem_mark.line + 1,
                   parser->problem ? parser->problem : "this is not YAML");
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

struct anchor {
    const char *name;
    size_t at; /* the position of the latest node that has this anchor */
};

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct anchor *)a)->name, ((const struct anchor *)b)->name);
}

static void note_anchor(struct reader *r, size_t at)
{
    const struct anchor latest = {anchor_of(&r->nodes[at].event), at};
    if (!latest.name)
        return;
    struct anchor **known = tfind(&latest, &r->anchors, by_name);
    if (known)
        (*known)->at = at;
    else if (!tsearch(mem_dup(&latest, sizeof(latest)), &r->anchors, by_name))
        mem_exhausted();
}

static int resolve_alias(struct reader *r, struct node *alias, struct err *err)
{
    const struct anchor wanted = {.name = (const char *)alias->event.data.alias.anchor};
    struct anchor **known = tfind(&wanted, &r->anchors, by_name);
    if (!known)
        return refuse(alias, "an alias has no anchor", err);
    alias->target = (*known)->at;
    return r->nodes[alias->target].end > 0 ? 0 : refuse(alias, "an anchor contains itself", err);
}

static int load(struct reader *r, yaml_parser_t *parser, struct err *err)
{
    size_t open[DEPTH_MAX], depth = 0;
    while (r->node_count == 0 || depth > 0) {
        yaml_event_t e;
        if (!yaml_parser_parse(parser, &e))
            return refuse_syntax(parser, err);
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
        note_anchor(r, at);
        if (r->node_count == r->nodes_max || (opens && depth == DEPTH_MAX))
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
            code = refuse(key, merge_refusal, err);
        else if (value->event.type == YAML_MAPPING_START_EVENT && !section)
            code = read_mapping(r, text_of(key), value, err);
        else
            code = read_setting(r, section, key, value, err);
    }
    return code;
}

/* ---- trees ---- */

static struct slice bytes_of(const struct node *scalar)
{
    return slice_of(scalar->event.data.scalar.value, scalar->event.data.scalar.length);
}

/* Returns whether a node has a tag, such as !!binary or !include, that would make its value differ
 * from its text. */
static bool has_foreign_tag(const yaml_event_t *e)
{
    static const char *const plain[] = {YAML_STR_TAG, YAML_INT_TAG, YAML_FLOAT_TAG, YAML_BOOL_TAG,
                                        YAML_MAP_TAG};
    const yaml_char_t *tag =
        e->type == YAML_SCALAR_EVENT ? e->data.scalar.tag : e->data.mapping_start.tag;
    for (size_t i = 0; tag && i < sizeof(plain) / sizeof(plain[0]); i++)
        if (strcmp((const char *)tag, plain[i]) == 0)
            return false;
    return tag != nullptr;
}

static const char *flaw_of_member(const struct node *key, const struct node *value)
{
    if (!text_of(key))
        return "a key must be a text";
    if (strcmp(text_of(key), "<<") == 0)
        return merge_refusal;
    if (value->event.type == YAML_SEQUENCE_START_EVENT)
        return "a list could be one value or several keys; put it in quotes, or name its items";
    if (has_foreign_tag(&key->event) || has_foreign_tag(&value->event))
        return "a tag is not supported; write the value out, or put it in quotes";
    if (is_null(value))
        return "null could mean an empty value or no key; write \"\", or remove the line";
    return nullptr;
}

/* NOLINTNEXTLINE(misc-no-recursion): the callback limits the depth */
static int walk_mapping(struct reader *r, const struct node *mapping, unsigned depth,
                        struct err *err)
{
    constexpr size_t overhead_bytes = 16;
    int code = 0;
    for (size_t at = mapping->target + 1; code == 0 && at < mapping->end;
         at = r->nodes[r->nodes[at].end].end) {
        const struct node *key = node_at(r, at), *value = node_at(r, r->nodes[at].end);
        const char *flaw = flaw_of_member(key, value);
        if (flaw)
            return refuse(&r->nodes[at], flaw, err);
        const bool is_mapping = value->event.type == YAML_MAPPING_START_EVENT;
        const struct yaml_member m = {depth, r->nodes[at].event.start_mark.line + 1, bytes_of(key),
                                      is_mapping ? slice_str("") : bytes_of(value), is_mapping};
        if (ckd_sub(&r->bytes_left, r->bytes_left, m.name.len + m.value.len + overhead_bytes))
            return refuse(key, "the aliases expand to far more than the file has", err);
        code = r->each_member(r->self, &m, err);
        if (code == 0 && is_mapping)
            code = walk_mapping(r, value, depth + 1, err);
    }
    return code;
}

/* Refuses a second document. A last "---" begins a document that is empty, and is harmless. */
static int check_end(yaml_parser_t *parser, struct err *err)
{
    for (bool ended = false; !ended;) {
        struct node n = {};
        if (!yaml_parser_parse(parser, &n.event))
            return refuse_syntax(parser, err);
        const yaml_event_type_t type = n.event.type;
        ended = type == YAML_STREAM_END_EVENT || type == YAML_NO_EVENT;
        const bool is_empty = ended || type == YAML_DOCUMENT_START_EVENT ||
                              type == YAML_DOCUMENT_END_EVENT || is_null(&n);
        const int code = is_empty ? 0 : refuse(&n, "the file has a second document", err);
        yaml_event_delete(&n.event);
        if (code != 0)
            return code;
    }
    return 0;
}

/* ---- documents ---- */

static int read_document(struct reader *r, struct err *err)
{
    if (r->node_count == 0 || is_null(r->nodes))
        return 0;
    if (r->nodes->event.type != YAML_MAPPING_START_EVENT)
        return refuse(r->nodes, "the file must consist of lines of the form KEY: VALUE", err);
    return r->each_member ? walk_mapping(r, r->nodes, 0, err)
                          : read_mapping(r, nullptr, r->nodes, err);
}

static int read_text(struct reader *r, struct slice text, struct err *err)
{
    yaml_parser_t parser;
    if (!yaml_parser_initialize(&parser))
        mem_exhausted();
    yaml_parser_set_input_string(&parser, text.len ? text.data : (const uint8_t *)"", text.len);
    buf_init(&r->value, VALUE_BYTES);
    int code = load(r, &parser, err);
    if (code == 0 && r->each_member)
        code = check_end(&parser, err);
    code = code ? code : read_document(r, err);
    buf_release(&r->value);
    tdestroy(r->anchors, mem_free);
    for (size_t at = 0; at < r->node_count; at++)
        yaml_event_delete(&r->nodes[at].event);
    mem_free(r->nodes);
    yaml_parser_delete(&parser);
    return code;
}

int yaml_file_read(struct slice text, yaml_file_setting *each, void *self, struct err *err)
{
    struct reader r = {.nodes_max = NODES_MAX, .each = each, .self = self};
    return read_text(&r, text, err);
}

int yaml_file_walk(struct slice text, yaml_file_member *each, void *self, struct err *err)
{
    constexpr size_t expansion_max = 64;
    constexpr size_t allowance_bytes = 1 << 20;
    struct reader r = {.nodes_max = TREE_NODES_MAX,
                       .each_member = each,
                       .bytes_left = expansion_max * text.len + allowance_bytes,
                       .self = self};
    return read_text(&r, text, err);
}
