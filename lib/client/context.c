#include "lib/client/context.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/check.h"
#include "lib/base/printable.h"
#include "lib/base/program.h"
#include "lib/base/text_file.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"
#include "lib/json/api.h"

#define SUFFIX ".json"

enum { NAME_BYTES = 64 };

const char *context_option;

/* Settings of one group replace each other, so each group comes from a single source. */
enum group { AUTHORITY = 1 << 0, CERTIFICATE = 1 << 1, IDENTITY = 1 << 2, PASSWORD = 1 << 3 };
enum { ALL_GROUPS = AUTHORITY | CERTIFICATE | IDENTITY | PASSWORD };

const struct context_field context_fields[CONTEXT_FIELDS] = {
    {"endpoints", "RAFTKV_ENDPOINTS", nullptr, 0, 0, false},
    {"tls-ca", "RAFTKV_TLS_CA", &tls_options_files.ca, AUTHORITY, AUTHORITY, true},
    {"tls-cert", "RAFTKV_TLS_CERT", &tls_options_files.cert, CERTIFICATE, CERTIFICATE, true},
    {"tls-key", "RAFTKV_TLS_KEY", &tls_options_files.key, CERTIFICATE, CERTIFICATE, true},
    {"token-file", "RAFTKV_TOKEN_FILE", &auth_options.token_file, IDENTITY, IDENTITY, true},
    {"user", "RAFTKV_USER", &auth_options.user, IDENTITY, IDENTITY, false},
    {"password-file", "RAFTKV_PASSWORD_FILE", &auth_options.password_file, PASSWORD,
     IDENTITY | PASSWORD, true},
};

/* ---- the files ---- */

bool context_variable_is_set(const char *variable)
{
    const char *text = getenv(variable);
    return text && *text;
}

/* The XDG Base Directory Specification says to ignore a relative path. */
int context_path(const char *name, const char *suffix, char out[PATH_MAX], struct err *err)
{
    const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
    bool own = config && config[0] == '/';
    if (!own && !(home && home[0] == '/'))
        return err_set(err, ERR_USAGE, "contexts need XDG_CONFIG_HOME or HOME");
    int len = snprintf(out, PATH_MAX, "%s%s/raftkv/contexts/%s%s", own ? config : home,
                       own ? "" : "/.config", name, suffix);
    return len < PATH_MAX ? 0 : err_set(err, ERR_USAGE, "the path of the contexts is too long");
}

int context_file(const char *name, char out[PATH_MAX], struct err *err)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    char shown[2 * NAME_BYTES];
    size_t len = strlen(name);
    if (len == 0 || len > NAME_BYTES || name[0] == '.' || strspn(name, allowed) < len ||
        strcmp(name, CONTEXT_NONE) == 0)
        return err_set(err, ERR_USAGE,
                       "%s cannot name a context: use up to %d letters, digits, dots, underscores "
                       "and hyphens, other than " CONTEXT_NONE,
                       printable_quote(slice_str(name), shown, sizeof(shown)), NAME_BYTES);
    return context_path(name, SUFFIX, out, err);
}

int context_existing_file(const char *name, char out[PATH_MAX], struct err *err)
{
    int code = context_file(name, out, err);
    if (code == 0 && access(out, F_OK) != 0 && errno == ENOENT)
        return err_set(err, ERR_USAGE, "there is no context '%s'; see raftkv-ctl context list",
                       name);
    return code;
}

bool context_cut_suffix(char *name)
{
    size_t len = strlen(name);
    bool has = len > strlen(SUFFIX) && strcmp(name + len - strlen(SUFFIX), SUFFIX) == 0;
    name[has ? len - strlen(SUFFIX) : len] = '\0';
    return has;
}

static const char *current_name(char name[PATH_MAX])
{
    char path[PATH_MAX];
    ssize_t len = context_path(CONTEXT_CURRENT, "", path, nullptr) == 0
                      ? readlink(path, name, PATH_MAX - 1)
                      : -1;
    if (len <= 0)
        return CONTEXT_NONE;
    name[len] = '\0';
    context_cut_suffix(name);
    return name;
}

const char *context_current(void)
{
    static char name[PATH_MAX];
    return current_name(name);
}

int context_set(void *context, const char *name, const char *text, struct err *err)
{
    struct context *x = context;
    for (size_t i = 0; i < CONTEXT_FIELDS; i++)
        if (strcmp(name, context_fields[i].name) == 0)
            return snprintf(x->values[i], CONTEXT_VALUE_BYTES, "%s", text) < CONTEXT_VALUE_BYTES
                       ? 0
                       : err_set(err, ERR_USAGE, "%s is too long", name);
    return err_set(err, ERR_USAGE, "a context has no setting '%.64s'", name);
}

int context_load(const char *name, struct context *x, struct err *err)
{
    char path[PATH_MAX];
    struct buf text = {};
    memset(x, 0, sizeof(*x));
    int code = context_existing_file(name, path, err);
    code = code ? code : text_file_whole(path, CONTEXT_FILE_BYTES, &text, err);
    if (code == 0 && json_flat_object(slice_of(text.data, text.len), context_set, x, err) != 0)
        code = err_prefix(err, "%s", path);
    if (code == 0 && !x->values[0][0])
        code = err_set(err, ERR_USAGE, "%s has no endpoints", path);
    buf_release(&text);
    return code == 0 ? 0 : (err->code = ERR_USAGE);
}

/* ---- the choice ---- */

static const struct {
    const char *variable;
    enum group group;
} secrets[] = {{"RAFTKV_TOKEN", IDENTITY}, {"RAFTKV_PASSWORD", PASSWORD}};

/* The text is cut at a CR, which a file from Windows leaves after each value. */
const char *context_variable(const char *name, char out[CONTEXT_VALUE_BYTES])
{
    const char *text = getenv(name);
    snprintf(out, CONTEXT_VALUE_BYTES, "%.*s", text ? (int)strcspn(text, "\r") : 0,
             text ? text : "");
    return *out ? out : nullptr;
}

static unsigned groups_of_options(void)
{
    unsigned given = 0;
    for (size_t i = 1; i < CONTEXT_FIELDS; i++)
        given |= program_option_given(context_fields[i].name) ? context_fields[i].gives : 0;
    return given;
}

static unsigned groups_of_environment(void)
{
    unsigned given = 0;
    for (size_t i = 1; i < CONTEXT_FIELDS; i++)
        given |= context_variable_is_set(context_fields[i].variable) ? context_fields[i].gives : 0;
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        given |= context_variable_is_set(secrets[i].variable) ? secrets[i].group : 0;
    return given;
}

static void drop_environment(unsigned groups)
{
    for (const struct context_field *f = context_fields + 1; f < context_fields + CONTEXT_FIELDS;
         f++) {
        if (!(groups & f->gives))
            continue;
        unsetenv(f->variable);
        *f->option = program_option_given(f->name) ? *f->option : nullptr;
    }
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        if (groups & secrets[i].group)
            unsetenv(secrets[i].variable);
}

static void supply(struct context_choice *c, unsigned given)
{
    for (size_t i = 1; i < CONTEXT_FIELDS; i++)
        if (c->context.values[i][0] && !(given & context_fields[i].yields_to))
            c->supplied |= context_fields[i].gives;
    c->dropped |= c->supplied;
    /* The password in the environment belongs to RAFTKV_USER, so it is dropped with that user. */
    if ((c->supplied & IDENTITY) && context_variable_is_set("RAFTKV_USER"))
        c->dropped |= PASSWORD;
}

/* Handles a context whose endpoints differ from RAFTKV_ENDPOINTS. The other variables then belong
 * to the cluster of RAFTKV_ENDPOINTS, so they are dropped. Fails unless the context was typed, and
 * also below a lock or a watch. */
static int leave_other_cluster(struct context_choice *c, const char *chosen, bool was_typed,
                               struct err *err)
{
    if (context_variable_is_set("RAFTKV_LOCK_LEASE") || context_variable_is_set("RAFTKV_EVENT_OP"))
        return err_set(
            err, ERR_USAGE,
            "the context %s has other endpoints than the lock or watch that runs this command; "
            "clear the RAFTKV_ variables, for example with env -i",
            chosen);
    if (!was_typed)
        return err_set(err, ERR_USAGE,
                       "RAFTKV_CONTEXT names %s, but RAFTKV_ENDPOINTS has other endpoints; unset "
                       "one of them, or give --context",
                       chosen);
    c->dropped = ALL_GROUPS;
    return 0;
}

/* A context's credentials go to other endpoints only if one command line names both. */
int context_choose(const struct context_request *r, struct context_choice *c, struct err *err)
{
    const char *const named = context_variable("RAFTKV_CONTEXT", c->of_context);
    c->name = nullptr;
    c->supplied = c->dropped = 0;
    c->endpoints =
        r->endpoints ? r->endpoints : context_variable("RAFTKV_ENDPOINTS", c->of_endpoints);
    const char *chosen = r->context ? r->context : named;
    chosen = chosen ? chosen : c->endpoints ? CONTEXT_NONE : current_name(c->of_context);
    if (strcmp(chosen, CONTEXT_NONE) == 0)
        return 0;
    int code = context_load(chosen, &c->context, err);
    const bool differs =
        code == 0 && c->endpoints && strcmp(c->endpoints, c->context.values[0]) != 0;
    if (differs && !r->typed_endpoints)
        code = leave_other_cluster(c, chosen, r->typed_context, err);
    if (r->typed_context && named && strcmp(named, chosen) != 0 && strcmp(named, CONTEXT_NONE) != 0)
        c->dropped = ALL_GROUPS;
    if (code != 0 || (differs && r->typed_endpoints && !r->typed_context))
        return code;
    c->endpoints = r->typed_endpoints ? r->endpoints : c->context.values[0];
    c->name = differs && r->typed_endpoints ? nullptr : chosen;
    supply(c, r->groups | (r->typed_context ? 0 : groups_of_environment()));
    return 0;
}

static const char *supplied_value(const struct context_choice *c, size_t field)
{
    const char *value = c->context.values[field];
    return (c->supplied & context_fields[field].gives) && value[0] ? value : nullptr;
}

const char *context_setting(const struct context_choice *c, const char *variable,
                            char out[CONTEXT_VALUE_BYTES])
{
    unsigned group = 0;
    for (size_t i = 1; i < CONTEXT_FIELDS; i++) {
        if (strcmp(variable, context_fields[i].variable) != 0)
            continue;
        if (supplied_value(c, i))
            return supplied_value(c, i);
        group = context_fields[i].gives;
    }
    for (size_t i = 0; i < sizeof(secrets) / sizeof(secrets[0]); i++)
        group |= strcmp(variable, secrets[i].variable) == 0 ? secrets[i].group : 0;
    return c->dropped & group ? nullptr : context_variable(variable, out);
}

int context_apply(const char **endpoints, const char **name, struct err *err)
{
    static struct context_choice c;
    const struct context_request request = {.endpoints = *endpoints,
                                            .context = context_option,
                                            .typed_endpoints = program_option_given("endpoints"),
                                            .typed_context = program_option_given("context"),
                                            .groups = groups_of_options()};
    const int code = context_choose(&request, &c, err);
    *endpoints = c.endpoints;
    if (name)
        *name = c.name;
    drop_environment(c.dropped);
    for (size_t i = 1; i < CONTEXT_FIELDS; i++)
        if (supplied_value(&c, i))
            ASSERT(setenv(context_fields[i].variable, supplied_value(&c, i), 1) == 0);
    return code;
}
