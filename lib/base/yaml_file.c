/* Reads a configuration in YAML; see yaml_file.h. */
#include "lib/base/yaml_file.h"

#include <stdbool.h>
#include <string.h>
#include <yaml.h>

#include "lib/base/mem.h"

enum {
    VALUE_BYTES = 64 << 10,
    SETTINGS_MAX = 4096, /* with aliases, a short text could otherwise stand for very many */
};

struct reader {
    yaml_document_t document;
    yaml_file_setting *each;
    void *self;
    struct buf value;
    unsigned count;
};

static int refuse(const yaml_node_t *node, const char *why, struct err *err)
{
    return err_set(err, ERR_USAGE, "line %zu: %s", node->start_mark.line + 1, why);
}

/* Returns NULL unless the node is a scalar without a NUL. */
static const char *text_of(const yaml_node_t *node)
{
    if (node->type != YAML_SCALAR_NODE)
        return NULL;
    const char *text = (const char *)node->data.scalar.value;
    return strlen(text) == node->data.scalar.length ? text : NULL;
}

static bool is_null(const yaml_node_t *node)
{
    static const char *const spellings[] = {"", "~", "null", "Null", "NULL"};
    const char *text = text_of(node);
    for (size_t i = 0; text && i < sizeof(spellings) / sizeof(spellings[0]); i++)
        if (strcmp(text, spellings[i]) == 0)
            return node->data.scalar.style == YAML_PLAIN_SCALAR_STYLE;
    return false;
}

static int append(struct reader *r, const yaml_node_t *node, const char *before, struct err *err)
{
    const char *text = text_of(node);
    if (!text)
        return refuse(node, "a value must be a text, a number or a list of those", err);
    if (buf_printf(&r->value, "%s%s", before, text) != 0)
        return refuse(node, "the value is too long", err);
    return 0;
}

static int read_value(struct reader *r, const yaml_node_t *node, struct err *err)
{
    int code = 0;
    buf_clear(&r->value);
    if (node->type != YAML_SEQUENCE_NODE)
        return append(r, node, "", err);
    const yaml_node_item_t *first = node->data.sequence.items.start;
    for (const yaml_node_item_t *i = first; code == 0 && i < node->data.sequence.items.top; i++) {
        const yaml_node_t *item = yaml_document_get_node(&r->document, *i);
        const char *text = text_of(item);
        if (text && (!text[0] || strchr(text, ','))) /* the joined list would have other items */
            return refuse(item, "an item of a list must not be empty or contain a comma", err);
        code = append(r, item, i > first ? "," : "", err);
    }
    return code;
}

static int read_setting(struct reader *r, const char *section, const yaml_node_t *key,
                        const yaml_node_t *value, struct err *err)
{
    struct err detail = {0};
    if (is_null(value))
        return 0;
    int code = read_value(r, value, err);
    if (code != 0)
        return code;
    code =
        r->each(r->self, section, text_of(key), r->value.len ? (char *)r->value.data : "", &detail);
    return code ? err_set(err, code, "line %zu: %s", key->start_mark.line + 1, detail.text) : 0;
}

/* NOLINTNEXTLINE(misc-no-recursion): it descends once */
static int read_mapping(struct reader *r, const char *section, const yaml_node_t *mapping,
                        struct err *err)
{
    int code = 0;
    for (const yaml_node_pair_t *p = mapping->data.mapping.pairs.start;
         code == 0 && p < mapping->data.mapping.pairs.top; p++) {
        const yaml_node_t *key = yaml_document_get_node(&r->document, p->key);
        const yaml_node_t *value = yaml_document_get_node(&r->document, p->value);
        if (!text_of(key))
            code = refuse(key, "a key must be a text", err);
        else if (strcmp(text_of(key), "<<") == 0)
            code = refuse(key, "merge keys are not supported; write the settings out", err);
        else if (++r->count > SETTINGS_MAX)
            code = refuse(key, "the file has too many settings", err);
        else if (value->type == YAML_MAPPING_NODE && !section)
            code = read_mapping(r, text_of(key), value, err);
        else
            code = read_setting(r, section, key, value, err);
    }
    return code;
}

static int read_document(struct reader *r, struct err *err)
{
    const yaml_node_t *root = yaml_document_get_root_node(&r->document);
    if (!root || is_null(root))
        return 0;
    if (root->type != YAML_MAPPING_NODE)
        return refuse(root, "the file must consist of lines of the form KEY: VALUE", err);
    return read_mapping(r, NULL, root, err);
}

int yaml_file_read(struct slice text, yaml_file_setting *each, void *self, struct err *err)
{
    struct reader r = {.each = each, .self = self};
    yaml_parser_t parser;
    int code;
    if (!yaml_parser_initialize(&parser))
        mem_exhausted();
    yaml_parser_set_input_string(&parser, text.len ? text.data : (const uint8_t *)"", text.len);
    if (yaml_parser_load(&parser, &r.document)) {
        buf_init(&r.value, VALUE_BYTES);
        code = read_document(&r, err);
        buf_release(&r.value);
        yaml_document_delete(&r.document);
    } else {
        code = err_set(err, ERR_USAGE, "line %zu: %s", parser.problem_mark.line + 1,
                       parser.problem ? parser.problem : "this is not YAML");
    }
    yaml_parser_delete(&parser);
    return code;
}
