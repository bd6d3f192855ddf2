/* Checks and interprets the plan. Its texts go into shell scripts, units and YAML, so each is limited to what is literal there. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cmd/raftkv-ctl/init/init.h"
#include "lib/base/check.h"
#include "lib/client/context.h"
#include "lib/net/tls/certs.h"
#include "lib/net/url.h"

#define UPPER        "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define ALPHANUMERIC UPPER "abcdefghijklmnopqrstuvwxyz0123456789"

static bool consists_of(const char *text, const char *allowed)
{
    return text[strspn(text, allowed)] == '\0';
}

int init_path_check(const char *what, const char *path, struct err *err)
{
    return path[0] == '/' && consists_of(path, ALPHANUMERIC "/._+@-")
               ? 0
               : err_set(err, ERR_USAGE,
                         "%s must be an absolute path of letters, digits and the characters /._+@-",
                         what);
}

static int parse_url(const struct deployment_node *n, char out[LIMIT_URL_BYTES + 1],
                     struct err *err)
{
    char first[DEPLOYMENT_TEXT_BYTES];
    snprintf(first, sizeof(first), "%.*s", (int)strcspn(n->address, ","), n->address);
    if (strchr(first, ':') && certs_host_valid(first)) /* IPv6 without brackets */
        url_format_tls(first, URL_PORT, out, LIMIT_URL_BYTES + 1);
    else if (url_complete_tls(first, URL_PORT, out, err) != 0)
        return ERR_USAGE;
    return url_is_tls(out) ? 0
                           : err_set(err, ERR_USAGE, "a node of this cluster serves only https");
}

const char *init_node_url(const struct deployment_node *n, char out[LIMIT_URL_BYTES + 1])
{
    ASSERT(parse_url(n, out, nullptr) == 0);
    return out;
}

static const char *first_host(const struct deployment_node *n, char out[LIMIT_URL_BYTES + 1])
{
    char url[LIMIT_URL_BYTES + 1];
    ASSERT(url_host(init_node_url(n, url), out));
    return out;
}

const char *init_node_hosts(const struct deployment_node *n, char out[DEPLOYMENT_TEXT_BYTES])
{
    char host[LIMIT_URL_BYTES + 1];
    snprintf(out, DEPLOYMENT_TEXT_BYTES, "%s%s", first_host(n, host), strchrnul(n->address, ','));
    return out;
}

const char *init_endpoints(const struct deployment *plan, size_t first, struct buf *out)
{
    char url[LIMIT_URL_BYTES + 1];
    buf_init(out, DEPLOYMENT_NODES_MAX * sizeof(url));
    for (size_t i = 0; i < plan->node_count; i++)
        buf_printf(out, "%s%s", i > 0 ? "," : "",
                   init_node_url(&plan->nodes[(first + i) % plan->node_count], url));
    return (const char *)out->data;
}

struct deployment_node *init_node_find(struct deployment *plan, const char *name)
{
    for (size_t i = 0; i < plan->node_count; i++)
        if (strcmp(plan->nodes[i].name, name) == 0)
            return &plan->nodes[i];
    return nullptr;
}

const char *init_variable(const struct deployment *plan, const char *name)
{
    const size_t len = strlen(name);
    for (size_t i = 0; i < plan->variable_count; i++)
        if (strncmp(plan->variables[i], name, len) == 0 && plan->variables[i][len] == '=')
            return plan->variables[i] + len + 1;
    return nullptr;
}

/* Checks a node's name, which also names its folder. Dots are refused, so that the name cannot be
 * that of a file in the directory. */
static int check_name(const char *name, struct err *err)
{
    static const char *const reserved[] = {INIT_ARCHIVER, INIT_PROMETHEUS, INIT_AUTHORITY,
                                           CERTS_AUTHORITY};
    if (strspn(name, ALPHANUMERIC) == 0 || !consists_of(name, ALPHANUMERIC "_-"))
        return err_set(err, ERR_USAGE,
                       "a name must begin with a letter or digit, and may also have _ and -");
    for (size_t i = 0; i < sizeof(reserved) / sizeof(reserved[0]); i++)
        if (strcasecmp(name, reserved[i]) == 0)
            return err_set(err, ERR_USAGE, "this name is reserved");
    return 0;
}

static int check_address(const struct deployment_node *n, struct err *err)
{
    char url[LIMIT_URL_BYTES + 1];
    char hosts[DEPLOYMENT_TEXT_BYTES];
    if (parse_url(n, url, err) != 0)
        return ERR_USAGE;
    init_node_hosts(n, hosts);
    for (char *rest = hosts; rest;) {
        const char *host = strsep(&rest, ",");
        if (!certs_host_valid(host) || host[0] == '*' || consists_of(host, "0.:"))
            return err_set(err, ERR_USAGE,
                           "'%.80s' is not the host name or IP address of a machine", host);
    }
    return 0;
}

static int check_node(const struct deployment *plan, const struct deployment_node *n,
                      struct err *err)
{
    char host[LIMIT_URL_BYTES + 1];
    char other[LIMIT_URL_BYTES + 1];
    if (check_name(n->name, err) != 0 || check_address(n, err) != 0)
        return ERR_USAGE;
    for (const struct deployment_node *o = plan->nodes; o < n; o++) {
        if (strcasecmp(o->name, n->name) == 0)
            return err_set(err, ERR_USAGE, "this name is given twice");
        if (strcasecmp(first_host(o, other), first_host(n, host)) == 0)
            return err_set(err, ERR_USAGE,
                           "%s is the address of %s, and each node needs a machine of its own",
                           host, o->name);
    }
    return 0;
}

static int check_variable(const char *text, struct err *err)
{
    const size_t len = strspn(text, UPPER "0123456789_");
    if (strspn(text, UPPER) == 0 || text[len] != '=')
        return err_set(err, ERR_USAGE, "a variable of the archiver must have the form NAME=VALUE");
    if (!consists_of(text + len + 1, ALPHANUMERIC " !#%&()*+,-./:;<=>?@[]^_{|}~"))
        return err_set(err, ERR_USAGE,
                       "%.*s may have only printable ASCII, without quotes, backslashes and $",
                       (int)len, text);
    return 0;
}

int init_plan_check(const struct deployment *plan, struct err *err)
{
    const char *archive = init_variable(plan, INIT_ARCHIVE);
    if (strspn(plan->name, ALPHANUMERIC) == 0 || !consists_of(plan->name, ALPHANUMERIC "._-") ||
        strcmp(plan->name, CONTEXT_NONE) == 0)
        return err_set(err, ERR_USAGE,
                       "the directory's name becomes the cluster's, so it must begin with a letter "
                       "or digit, may also have . _ and -, and cannot be " CONTEXT_NONE);
    if (plan->revoked && !consists_of(plan->revoked, ALPHANUMERIC " _:-"))
        return err_set(err, ERR_USAGE, "\"revoked\" must stay as init has written it");
    if (plan->node_count == 0)
        return err_set(err, ERR_USAGE, "a cluster needs at least one node, as NAME=ADDRESS");
    for (const struct deployment_node *n = plan->nodes; n < plan->nodes + plan->node_count; n++) {
        if (check_node(plan, n, err) != 0)
            return err_reword(err, ERR_USAGE, err, "node '%s': %s", n->name, err->text);
    }
    for (size_t i = 0; i < plan->variable_count; i++)
        if (check_variable(plan->variables[i], err) != 0)
            return ERR_USAGE;
    if (!archive && plan->variable_count > 0)
        return err_set(err, ERR_USAGE, "the archiver's variables need --archive");
    return !archive || (strncmp(archive, "s3://", 5) == 0 && archive[5])
               ? 0
               : init_path_check("an archive that is not s3://BUCKET/PREFIX", archive, err);
}
