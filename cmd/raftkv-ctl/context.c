/* The context command, which manages the files of lib/client/context.h. */
#include "cmd/raftkv-ctl/context.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/complete.h"
#include "lib/base/durable_file.h"
#include "lib/base/json_writer.h"
#include "lib/base/path.h"
#include "lib/base/secret.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/tls_options.h"

const char *endpoints_option;

void context_offer(struct ctl *, struct completion *to)
{
    char path[PATH_MAX];
    DIR *dir = context_path("", "", path, nullptr) == 0 ? opendir(path) : nullptr;
    for (struct dirent *entry; dir && (entry = readdir(dir)) != nullptr;)
        if (context_cut_suffix(entry->d_name))
            complete_offer(to, slice_str(entry->d_name), nullptr);
    if (dir)
        closedir(dir);
}

static int put_fields(const struct context *x, struct buf *out, struct err *err)
{
    for (size_t i = 0; i < CONTEXT_FIELDS; i++) {
        const struct slice value = slice_str(x->values[i]);
        if (!utf8_valid(value.data, value.len))
            return err_set(err, ERR_USAGE, "--%s: a context can hold only UTF-8",
                           context_fields[i].name);
        if (value.len > 0 && json_append(out, context_fields[i].name, value) != 0)
            return err_set(err, ERR_USAGE, "the context is too large");
    }
    return 0;
}

/* Writes the contents of a context's file. */
static int put_context(const struct context *x, struct buf *out, struct err *err)
{
    struct json_writer *w = JSON_TO(out);
    json_write(w, JSON_OPEN_OBJECT);
    const int code = put_fields(x, out, err);
    if (code == 0 && json_end_line(w) != 0)
        return err_set(err, ERR_USAGE, "the context is too large");
    return code;
}

static int take_options(struct context *x, struct err *err)
{
    struct client *client = nullptr;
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
    for (size_t i = 0; code == 0 && i < CONTEXT_FIELDS; i++) {
        const char *value = i == 0 ? endpoints_option : *context_fields[i].option;
        value = value ? value : "";
        if (*value && context_fields[i].is_path && !path_lasting(value, path))
            return err_set(err, ERR_USAGE, "--%s must name a regular file that exists",
                           context_fields[i].name);
        code = context_set(x, context_fields[i].name,
                           *value && context_fields[i].is_path ? path : value, err);
    }
    return code;
}

static int write_new(const char *name, const char *path, const struct buf *text, struct err *err)
{
    char directory[PATH_MAX];
    snprintf(directory, sizeof(directory), "%s", path);
    int code = 0, fd = durable_mkdir_all(dirname(directory))
                           ? open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)
                           : -1;
    if (fd < 0 && errno == EEXIST)
        return err_set(err, ERR_USAGE, "the context '%s' exists already; remove it first", name);
    if (fd < 0)
        return err_errno(err, ERR_USAGE, errno, "cannot create %s", path);
    if (dprintf(fd, "%s", (const char *)text->data) < 0 || !durable_sync_file(fd) ||
        !durable_sync_name(path)) {
        code = err_errno(err, ERR_IO, errno, "cannot write %s", path);
        unlink(path);
    }
    close(fd);
    return code;
}

static int add(const struct ctl *, const char *name, struct err *err)
{
    static struct context x;
    char path[PATH_MAX];
    struct buf text;
    buf_init(&text, CONTEXT_FILE_BYTES / 2);
    int code = context_file(name, path, err);
    code = code ? code : take_options(&x, err);
    code = code ? code : put_context(&x, &text, err);
    code = code ? code : write_new(name, path, &text, err);
    buf_release(&text);
    if (code == 0 && context_variable_is_set("RAFTKV_TOKEN") && !auth_options.token_file)
        ctl_note("context: RAFTKV_TOKEN was not stored, because a context holds no secret; use "
                 "--token-file");
    return code;
}

/* Fails if a variable would override the context `name`. The next command would otherwise go to the
 * variable's cluster, while the user believes that the context applies. */
static int check_not_overridden(const char *name, struct err *err)
{
    const char *named = getenv("RAFTKV_CONTEXT");
    const bool by_context = named && *named;
    if (by_context ? strcmp(named, name) == 0 : !context_variable_is_set("RAFTKV_ENDPOINTS"))
        return 0;
    return err_set(err, ERR_USAGE,
                   "nothing was changed, because RAFTKV_%s would override the current context; "
                   "unset that variable first",
                   by_context ? "CONTEXT" : "ENDPOINTS");
}

static int use(const struct ctl *, const char *name, struct err *err)
{
    char file[PATH_MAX], link[PATH_MAX], fresh[PATH_MAX];
    int code = context_path(CONTEXT_CURRENT, "", link, err);
    if (code == 0 && strcmp(name, CONTEXT_NONE) == 0)
        return unlink(link) == 0 || errno == ENOENT
                   ? 0
                   : err_errno(err, ERR_IO, errno, "cannot remove %s", link);
    code = code ? code : context_existing_file(name, file, err);
    code = code ? code : check_not_overridden(name, err);
    code = code ? code : context_path(CONTEXT_CURRENT, "~", fresh, err);
    if (code != 0)
        return code;
    unlink(fresh);
    if (symlink(strrchr(file, '/') + 1, fresh) != 0 ||
        !durable_rename(AT_FDCWD, fresh, link, true) || !durable_sync_name(link))
        return err_errno(err, ERR_IO, errno, "cannot write %s", link);
    return 0;
}

static int remove_context(const struct ctl *c, const char *name, struct err *err)
{
    char path[PATH_MAX];
    int code = context_existing_file(name, path, err);
    if (code == 0 && strcmp(name, context_current()) == 0)
        code = use(c, CONTEXT_NONE, err);
    return code || unlink(path) == 0 ? code
                                     : err_errno(err, ERR_IO, errno, "cannot remove %s", path);
}

int context_provide(const char *name, const char *endpoints, const char *ca, const char *token_file,
                    bool create, bool *is_current, struct err *err)
{
    static struct context x, former;
    char path[PATH_MAX], temporary[PATH_MAX + 1], directory[PATH_MAX];
    struct buf text;
    buf_init(&text, CONTEXT_FILE_BYTES / 2);
    int code = context_file(name, path, err);
    const bool is_own =
        code == 0 && context_load(name, &former, err) == 0 && strcmp(former.values[1], ca) == 0;
    if (!is_own && !create)
        return 0;
    if (code == 0 && !is_own && access(path, F_OK) == 0)
        code = err_set(err, ERR_USAGE,
                       "the context '%s' has another authority than %s; to replace it, run "
                       "raftkv-ctl context remove %s, and repeat this command",
                       name, ca, name);
    code = code ? code : context_set(&x, "tls-ca", ca, err);
    code = code ? code : context_set(&x, "token-file", token_file, err);
    code = code ? code : context_set(&x, "endpoints", endpoints, err);
    code = code ? code : put_context(&x, &text, err);
    if (code == 0) {
        snprintf(directory, sizeof(directory), "%s", path);
        snprintf(temporary, sizeof(temporary), "%s~", path);
        if (!durable_mkdir_all(dirname(directory)) ||
            !durable_publish(open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600),
                             slice_of(text.data, text.len), temporary, path))
            code = err_errno(err, ERR_IO, errno, "cannot write %s", path);
    }
    buf_release(&text);
    if (code == 0 && create && strcmp(context_current(), CONTEXT_NONE) == 0 &&
        check_not_overridden(name, nullptr) == 0)
        code = use(nullptr, name, err);
    *is_current = strcmp(context_current(), name) == 0 && check_not_overridden(name, nullptr) == 0;
    return code;
}

static int list_one(const struct ctl *c, const char *name, struct table *t, struct err *err)
{
    static struct context x;
    const bool current = strcmp(name, context_current()) == 0;
    struct buf text;
    buf_init(&text, CONTEXT_FILE_BYTES);
    int code = context_load(name, &x, err);
    code = code ? code : put_fields(&x, &text, err);
    if (code == 0 && c->output == OUTPUT_JSON) {
        struct json_writer *w = JSON_TO(stdout);
        json_begin(w, "name", name, "current", current);
        json_write(w, json_raw(json_contents(&text)));
        json_end_line(w);
    } else if (code == 0) {
        table_cell(t, "%s", current ? "*" : " ");
        table_cell(t, "%s", name);
        table_cell(t, "%s", x.values[0]);
    }
    buf_release(&text);
    return code;
}

/* Prints all contexts. A damaged file does not hide the others. */
static int list(const struct ctl *c, const char *, struct err *err)
{
    char path[PATH_MAX];
    struct dirent **entries = nullptr;
    int code = context_path("", "", path, err),
        count = code ? 0 : scandir(path, &entries, nullptr, alphasort);
    if (count < 0)
        return errno == ENOENT ? 0 : err_errno(err, ERR_USAGE, errno, "cannot read %s", path);
    struct table *t = table_new(3);
    for (int i = 0; i < count; i++) {
        if (context_cut_suffix(entries[i]->d_name) && list_one(c, entries[i]->d_name, t, err) != 0)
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
             "'use none' ends that. The command line wins over the environment, and that over this "
             "choice.\n\n"
             "  raftkv-ctl context add prod --endpoints db1,db2,db3 --token-file ~/prod.token\n"
             "  raftkv-ctl --context prod status\n",
         .operands_min = 1,
         .operands_max = 2},
    .run = run_context,
    .offline = true,
    .stores_options = true,
};
