/* The context command, and the use of contexts by all others. Each is a file NAME.json whose fields are options, and the
 * symbolic link `current` beside them leads to one. */
#include "cmd/raftkv-ctl/context.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/check.h"
#include "lib/base/complete.h"
#include "lib/base/path.h"
#include "lib/base/secret.h"
#include "lib/base/text_file.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"

#define SUFFIX  ".json"
#define CURRENT "current"
#define NONE    "none"

enum {
    NAME_BYTES = 64,
    FILE_BYTES = 64 << 10,
    VALUE_BYTES = LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1) + PATH_MAX
};

const char *context_option, *endpoints_option;

/* Settings of one group replace each other, so a context supplies a group only if none of it is given. */
enum group {
    ENDPOINTS = 1 << 0,
    AUTHORITY = 1 << 1,
    CERTIFICATE = 1 << 2,
    IDENTITY = 1 << 3,
    PASSWORD = 1 << 4
};

static const struct field {
    const char *name, *variable;
    const char **option;
    unsigned gives, yields_to; /* enum group */
    bool is_path;
} fields[] = {
    {"endpoints", "RAFTKV_ENDPOINTS", &endpoints_option, ENDPOINTS, ENDPOINTS, false},
    {"tls-ca", "RAFTKV_TLS_CA", &tls_options_files.ca, AUTHORITY, AUTHORITY, true},
    {"tls-cert", "RAFTKV_TLS_CERT", &tls_options_files.cert, CERTIFICATE, CERTIFICATE, true},
    {"tls-key", "RAFTKV_TLS_KEY", &tls_options_files.key, CERTIFICATE, CERTIFICATE, true},
    {"token-file", "RAFTKV_TOKEN_FILE", &auth_options.token_file, IDENTITY, IDENTITY, true},
    {"user", "RAFTKV_USER", &auth_options.user, IDENTITY, IDENTITY, false},
    {"password-file", "RAFTKV_PASSWORD_FILE", &auth_options.password_file, PASSWORD,
     IDENTITY | PASSWORD, true},
};
enum { FIELDS = sizeof(fields) / sizeof(fields[0]) };

struct context {
    char values[FIELDS][VALUE_BYTES]; /* "": not set */
};

/* ---- the files ---- */

static bool is_set(const char *variable)
{
    const char *text = getenv(variable);
    return text && *text;
}

/* The XDG Base Directory Specification says to ignore a relative path. */
static int path_of(const char *name, const char *suffix, char out[PATH_MAX], struct err *err)
{
    const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
    bool own = config && config[0] == '/';
    if (!own && !(home && home[0] == '/'))
        return err_set(err, ERR_USAGE, "contexts need XDG_CONFIG_HOME or HOME");
    int len = snprintf(out, PATH_MAX, "%s%s/raftkv/contexts/%s%s", own ? config : home,
                       own ? "" : "/.config", name, suffix);
    return len < PATH_MAX ? 0 : err_set(err, ERR_USAGE, "the path of the contexts is too long");
}

static int file_of(const char *name, char out[PATH_MAX], struct err *err)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    char shown[SHOWN_KEY_BYTES];
    size_t len = strlen(name);
    if (len == 0 || len > NAME_BYTES || name[0] == '.' || strspn(name, allowed) < len ||
        strcmp(name, NONE) == 0)
        return err_set(err, ERR_USAGE,
                       "%s cannot name a context: use up to %d letters, digits, dots, underscores "
                       "and hyphens, other than " NONE,
                       shown_key(name, shown), NAME_BYTES);
    return path_of(name, SUFFIX, out, err);
}

static int existing_file_of(const char *name, char out[PATH_MAX], struct err *err)
{
    int code = file_of(name, out, err);
    if (code == 0 && access(out, F_OK) != 0 && errno == ENOENT)
        return err_set(err, ERR_USAGE, "there is no context '%s'; see raftkv-ctl context list",
                       name);
    return code;
}

static bool cut_suffix(char *name)
{
    size_t len = strlen(name);
    bool has = len > strlen(SUFFIX) && strcmp(name + len - strlen(SUFFIX), SUFFIX) == 0;
    name[has ? len - strlen(SUFFIX) : len] = '\0';
    return has;
}

/* Returns NONE if there is no current context. */
static const char *current_name(void)
{
    static char name[PATH_MAX];
    char path[PATH_MAX];
    ssize_t len =
        path_of(CURRENT, "", path, NULL) == 0 ? readlink(path, name, sizeof(name) - 1) : -1;
    if (len <= 0)
        return NONE;
    name[len] = '\0';
    cut_suffix(name);
    return name;
}

static int take_field(void *context, const char *name, const char *text, struct err *err)
{
    struct context *x = context;
    for (size_t i = 0; i < FIELDS; i++)
        if (strcmp(name, fields[i].name) == 0)
            return snprintf(x->values[i], VALUE_BYTES, "%s", text) < VALUE_BYTES
                       ? 0
                       : err_set(err, ERR_USAGE, "%s is too long", name);
    return err_set(err, ERR_USAGE, "a context has no setting '%.64s'", name);
}

static int load(const char *name, struct context *x, struct err *err)
{
    char path[PATH_MAX];
    struct buf text = {0};
    memset(x, 0, sizeof(*x));
    int code = existing_file_of(name, path, err);
    code = code ? code : text_file_whole(path, FILE_BYTES, &text, err);
    if (code == 0 && json_flat_object(slice_of(text.data, text.len), take_field, x, err) != 0)
        code = err_prefix(err, "%s", path);
    if (code == 0 && !x->values[0][0])
        code = err_set(err, ERR_USAGE, "%s has no endpoints", path);
    buf_release(&text);
    return code == 0 ? 0 : (err->code = ERR_USAGE);
}

/* ---- use by other commands ---- */

static bool is_from_variable(const char *option, const char *variable)
{
    const char *text = getenv(variable);
    return text && strcmp(text, option) == 0;
}

/* The variables that lock and watch export are no choice of the user, so they must not redirect a named context. */
static int judge_other_endpoints(const char *chosen, struct err *err)
{
    if (!is_from_variable(endpoints_option, "RAFTKV_ENDPOINTS"))
        return 0;
    if (is_set("RAFTKV_LOCK_LEASE") || is_set("RAFTKV_EVENT_OP"))
        return err_set(
            err, ERR_USAGE,
            "the context %s has other endpoints than the lock or watch that runs this command; "
            "clear the RAFTKV_ variables, for example with env -i",
            chosen);
    ctl_note("warning: RAFTKV_ENDPOINTS is set, so the context %s is not used", chosen);
    return 0;
}

/* A context's credentials go to other endpoints only if one command line names both. */
int context_apply(const char **name, struct err *err)
{
    static struct context x;
    const char *chosen = context_option ? context_option : endpoints_option ? NONE : current_name();
    unsigned given =
        (is_set("RAFTKV_TOKEN") ? IDENTITY : 0) | (is_set("RAFTKV_PASSWORD") ? PASSWORD : 0);
    *name = NULL;
    if (strcmp(chosen, NONE) == 0)
        return 0;
    int code = load(chosen, &x, err);
    if (code != 0)
        return code;
    endpoints_option = endpoints_option ? endpoints_option : x.values[0];
    if (strcmp(endpoints_option, x.values[0]) == 0)
        *name = chosen;
    else if (is_from_variable(endpoints_option, "RAFTKV_ENDPOINTS") ||
             is_from_variable(chosen, "RAFTKV_CONTEXT"))
        return judge_other_endpoints(chosen, err);
    for (size_t i = 1; i < FIELDS; i++)
        given |= *fields[i].option ? fields[i].gives : 0;
    for (size_t i = 1; i < FIELDS; i++)
        if (x.values[i][0] && !(given & fields[i].yields_to))
            ASSERT(setenv(fields[i].variable, x.values[i], 1) == 0);
    return 0;
}

void context_offer(struct ctl *c, struct completion *to)
{
    char path[PATH_MAX];
    DIR *dir = path_of("", "", path, NULL) == 0 ? opendir(path) : NULL;
    (void)c;
    for (struct dirent *entry; dir && (entry = readdir(dir)) != NULL;)
        if (cut_suffix(entry->d_name))
            complete_offer(to, slice_str(entry->d_name), NULL);
    if (dir)
        closedir(dir);
}

/* ---- the command ---- */

static int put_fields(const struct context *x, struct buf *out, struct err *err)
{
    for (size_t i = 0; i < FIELDS; i++) {
        const struct slice value = slice_str(x->values[i]);
        if (!utf8_valid(value.data, value.len))
            return err_set(err, ERR_USAGE, "--%s: a context can hold only UTF-8", fields[i].name);
        if (value.len > 0 && (buf_append_str(out, i > 0 ? "," : "") != 0 ||
                              json_bytes_member(fields[i].name, value, out) != 0))
            return err_set(err, ERR_USAGE, "the context is too large");
    }
    return 0;
}

static int take_options(struct context *x, struct err *err)
{
    struct client *client = NULL;
    char path[PATH_MAX];
    if (!endpoints_option)
        return err_set(err, ERR_USAGE, "--endpoints is required");
    if (!tls_options_files.cert != !tls_options_files.key)
        return err_set(err, ERR_USAGE, "--tls-cert and --tls-key must be given together");
    if (auth_options.token_file ? auth_options.user || auth_options.password_file
                                : auth_options.password_file && !auth_options.user)
        return err_set(err, ERR_USAGE,
                       "give either --token-file, or --user and optionally --password-file");
    if (auth_options.user && (strchr(auth_options.user, ':') ||
                              secret_token_find(auth_options.user, strlen(auth_options.user)) <
                                  strlen(auth_options.user)))
        return err_set(err, ERR_USAGE,
                       "--user takes only a name, because a context holds no secret");
    int code = client_new(&(struct client_options){.endpoints = endpoints_option, .timeout_ms = 1},
                          &client, err);
    client_free(client);
    for (size_t i = 0; code == 0 && i < FIELDS; i++) {
        const char *value = *fields[i].option ? *fields[i].option : "";
        if (*value && fields[i].is_path && !path_lasting(value, path))
            return err_set(err, ERR_USAGE, "--%s must name a regular file that exists",
                           fields[i].name);
        code = take_field(x, fields[i].name, *value && fields[i].is_path ? path : value, err);
    }
    return code;
}

static int write_new(const char *name, char path[PATH_MAX], const struct buf *text, struct err *err)
{
    for (char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        mkdir(path, 0700); /* if it fails, so does the open */
        *slash = '/';
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600), code = 0;
    if (fd < 0 && errno == EEXIST)
        return err_set(err, ERR_USAGE, "the context '%s' exists already; remove it first", name);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", path);
    if (dprintf(fd, "{%s}\n", (const char *)text->data) < 0 || fdatasync(fd) != 0) {
        code = err_errno(err, ERR_IO, errno, "cannot write %s", path);
        unlink(path);
    }
    close(fd);
    return code;
}

static int add(const struct ctl *c, const char *name, struct err *err)
{
    static struct context x;
    char path[PATH_MAX];
    struct buf text;
    (void)c;
    buf_init(&text, FILE_BYTES / 2);
    int code = file_of(name, path, err);
    code = code ? code : take_options(&x, err);
    code = code ? code : put_fields(&x, &text, err);
    code = code ? code : write_new(name, path, &text, err);
    buf_release(&text);
    if (code == 0 && is_set("RAFTKV_TOKEN") && !auth_options.token_file)
        ctl_note("context: RAFTKV_TOKEN was not stored, because a context holds no secret; use "
                 "--token-file");
    return code;
}

static int use(const struct ctl *c, const char *name, struct err *err)
{
    char file[PATH_MAX], link[PATH_MAX], fresh[PATH_MAX];
    (void)c;
    int code = path_of(CURRENT, "", link, err);
    if (code == 0 && strcmp(name, NONE) == 0)
        return unlink(link) == 0 || errno == ENOENT
                   ? 0
                   : err_errno(err, ERR_IO, errno, "cannot remove %s", link);
    code = code ? code : existing_file_of(name, file, err);
    code = code ? code : path_of(CURRENT, "~", fresh, err);
    if (code != 0)
        return code;
    unlink(fresh);
    if (symlink(strrchr(file, '/') + 1, fresh) != 0 || rename(fresh, link) != 0)
        return err_errno(err, ERR_IO, errno, "cannot write %s", link);
    if (is_set("RAFTKV_ENDPOINTS") || is_set("RAFTKV_CONTEXT"))
        ctl_note("context: this has no effect while RAFTKV_%s is set",
                 is_set("RAFTKV_CONTEXT") ? "CONTEXT" : "ENDPOINTS");
    return 0;
}

static int remove_context(const struct ctl *c, const char *name, struct err *err)
{
    char path[PATH_MAX];
    int code = existing_file_of(name, path, err);
    if (code == 0 && strcmp(name, current_name()) == 0)
        code = use(c, NONE, err);
    return code || unlink(path) == 0 ? code
                                     : err_errno(err, ERR_IO, errno, "cannot remove %s", path);
}

static int list_one(const struct ctl *c, const char *name, struct table *t, struct err *err)
{
    static struct context x;
    const bool current = strcmp(name, current_name()) == 0;
    struct buf text;
    buf_init(&text, FILE_BYTES);
    int code = load(name, &x, err);
    code = code ? code : put_fields(&x, &text, err);
    if (code == 0 && c->output == OUTPUT_JSON) {
        printf("{\"name\":\"%s\",\"current\":%s,%s}\n", name, current ? "true" : "false",
               (const char *)text.data);
    } else if (code == 0) {
        table_cell(t, "%s", current ? "*" : " ");
        table_cell(t, "%s", name);
        table_cell(t, "%s", x.values[0]);
    }
    buf_release(&text);
    return code;
}

/* A damaged file does not hide the others. */
static int list(const struct ctl *c, const char *unused, struct err *err)
{
    char path[PATH_MAX];
    struct dirent **entries = NULL;
    (void)unused;
    int code = path_of("", "", path, err),
        count = code ? 0 : scandir(path, &entries, NULL, alphasort);
    if (count < 0)
        return errno == ENOENT ? 0 : err_errno(err, ERR_USAGE, errno, "cannot read %s", path);
    struct table *t = table_new(3);
    for (int i = 0; i < count; i++) {
        if (cut_suffix(entries[i]->d_name) && list_one(c, entries[i]->d_name, t, err) != 0)
            code = err->code;
        free(entries[i]);
    }
    free(entries);
    table_print(t);
    return code;
}

static int run_context(struct ctl *c, int argc, const char *const *argv)
{
    static const struct {
        const char *name;
        int operands;
        int (*run)(const struct ctl *c, const char *name, struct err *err);
    } verbs[] = {
        {"add", 2, add}, {"use", 2, use}, {"list", 1, list}, {"remove", 2, remove_context}};
    struct err err;
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
        if (strcmp(argv[0], verbs[i].name) != 0)
            continue;
        if (argc != verbs[i].operands)
            return command_usage(c->command, "usage: %s%s", argv[0],
                                 verbs[i].operands > 1 ? " NAME" : "");
        int code = verbs[i].run(c, argv[argc - 1], &err);
        return code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, argv[0]);
    }
    return command_usage(c->command, "unknown subcommand '%.64s'; use add, use, list or remove",
                         argv[0]);
}

const struct ctl_command context_command = {
    .command =
        {.name = "context",
         .usage = "[options] add NAME | use CONTEXT | list | remove CONTEXT",
         .summary = "keep the endpoints and credentials of clusters under names",
         .footer =
             "add stores --endpoints, --user, and the paths of the TLS files, token and password.\n"
             "use chooses the context of commands that name neither a context nor endpoints, and\n"
             "'use none' ends that. Options and environment variables win over a context.\n\n"
             "  raftkv-ctl context add prod --endpoints db1,db2,db3 --token-file ~/prod.token\n"
             "  raftkv-ctl --context prod status\n",
         .operands_min = 1,
         .operands_max = 2},
    .run = run_context,
    .offline = true,
    .stores_options = true,
};
