/* Reads and writes cluster.json; see deployment.h. */
#include "lib/json/deployment.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/json/json_internal.h"

static constexpr unsigned DEPTH_MAX = 5; /* a list among the options of a node */

static int append(const char *text, size_t len, void *out)
{
    return buf_append(out, text, len) == 0 ? 0 : -1;
}

static int print_take(json_t *root, struct buf *out, struct err *err)
{
    const bool good = root && json_dump_callback(root, append, out, JSON_INDENT(4)) == 0 &&
                      buf_append_byte(out, '\n') == 0;
    json_decref(root);
    return good ? 0 : err_set(err, ERR_USAGE, "the configuration is too large, or is not UTF-8");
}

static json_t *options_object(const char *text)
{
    return json_loads(text ? text : "{}", 0, nullptr);
}

static char *read_options(struct json_reader *r)
{
    struct json_reader inner;
    struct buf text;
    size_t len;
    if (!json_read_object(r, "options", false, &inner))
        return nullptr;
    buf_init(&text, DEPLOYMENT_FILE_BYTES);
    if (print_take(json_deep_copy(inner.object), &text, nullptr) != 0)
        json_reader_fail(r, "options", "is too large");
    return (char *)buf_take(&text, &len);
}

static void read_nodes(struct json_reader *r, struct deployment *d)
{
    const json_t *nodes = json_read_array(r, "nodes", true);
    struct json_reader inner;
    if (json_array_size(nodes) > DEPLOYMENT_NODES_MAX)
        json_reader_fail(r, "nodes", "has more than %d items", DEPLOYMENT_NODES_MAX);
    for (size_t i = 0; r->code == 0 && i < json_array_size(nodes); i++) {
        if (!json_read_element(r, "nodes", nodes, i, &inner))
            return;
        struct deployment_node *n = &d->nodes[d->node_count++];
        json_read_name(&inner, "name", true, n->name);
        json_read_text(&inner, "address", true, n->address, sizeof(n->address));
        json_read_bool(&inner, "founder", false, &n->founder);
        n->options = read_options(&inner);
        json_read_close(r, &inner, MEMBERS_EXACT);
    }
}

static void read_variables(struct json_reader *r, struct deployment *d)
{
    const json_t *list = json_read_array(r, "archiver", false);
    for (size_t i = 0; r->code == 0 && i < json_array_size(list); i++) {
        const char *text = json_string_value(json_array_get(list, i));
        if (!text || strlen(text) >= DEPLOYMENT_TEXT_BYTES || i >= DEPLOYMENT_VARIABLES_MAX)
            json_reader_fail(r, "archiver", "must have at most %d strings of less than %d bytes",
                             DEPLOYMENT_VARIABLES_MAX, DEPLOYMENT_TEXT_BYTES);
        else
            snprintf(d->variables[d->variable_count++], DEPLOYMENT_TEXT_BYTES, "%s", text);
    }
}

int deployment_decode(struct slice text, struct deployment *d, struct err *err)
{
    struct json_reader r;
    struct slice revoked;
    json_t *root;
    const int code = json_parse_object(text, DEPTH_MAX, &root, err);
    if (code != 0)
        return code;
    json_reader_init(&r, root, err);
    json_read_name(&r, "name", true, d->name);
    json_read_hex64(&r, "id", true, &d->id);
    json_read_u64(&r, "authority-step", true, &d->authority_step);
    d->options = read_options(&r);
    if (json_read_string(&r, "revoked", false, &revoked))
        d->revoked = mem_strdup((const char *)revoked.data);
    read_nodes(&r, d);
    read_variables(&r, d);
    json_reader_end(&r, MEMBERS_EXACT);
    json_decref(root);
    return r.code;
}

int deployment_encode(const struct deployment *d, struct buf *out, struct err *err)
{
    char id[HEX64_BYTES];
    json_t *nodes = json_array();
    json_t *variables = json_array();
    int failed = 0;
    for (const struct deployment_node *n = d->nodes; n < d->nodes + d->node_count; n++)
        failed |= json_array_append_new(nodes, json_pack("{ss ss so* so}", "name", n->name,
                                                         "address", n->address, "founder",
                                                         n->founder ? json_true() : nullptr,
                                                         "options", options_object(n->options)));
    for (size_t i = 0; i < d->variable_count; i++)
        failed |= json_array_append_new(variables, json_string(d->variables[i]));
    json_t *root =
        json_pack("{ss ss sI ss* so so so}", "name", d->name, "id", hex64(d->id, id),
                  "authority-step", (json_int_t)d->authority_step, "revoked", d->revoked, "options",
                  options_object(d->options), "nodes", nodes, "archiver", variables);
    if (failed) {
        json_decref(root);
        root = nullptr;
    }
    return print_take(root, out, err);
}

void deployment_release(struct deployment *d)
{
    for (size_t i = 0; i < d->node_count; i++)
        mem_free(d->nodes[i].options);
    mem_free(d->options);
    mem_free(d->revoked);
}

int deployment_node_config(const struct deployment *d, const struct deployment_node *node,
                           const char *const *fields, struct buf *out, struct err *err)
{
    json_t *root = json_object();
    int failed = 0;
    for (; fields[0]; fields += 2)
        if (fields[1])
            failed |= json_object_set_new(root, fields[0], json_string(fields[1]));
    failed |= json_object_update_new(root, options_object(d->options));
    failed |= json_object_update_new(root, options_object(node->options));
    if (failed) {
        json_decref(root);
        root = nullptr;
    }
    return print_take(root, out, err);
}
