/* The env command, which replaces this process by CMD, with the keys of a prefix as its variables. */
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/child.h"
#include "lib/base/mem.h"
#include "lib/client/pages.h"

enum {
    ENTRY_BYTES = (128 << 10) - 1, /* Linux's limit for NAME=VALUE */
    PAGE_ITEMS = 1000,
};

/* Patterns of the unsafe variable names. Whoever may write such a variable could run code as CMD's
 * user, or take that user's credentials. The manual has the same list. */
/* clang-format off */
static const char *const unsafe_names[] = {
    /* the loader and common libraries */
    "LD_*", "GLIBC_*", "MALLOC_*", "GCONV_PATH", "GETCONF_DIR", "LOCPATH", "NLSPATH", "HOSTALIASES",
    "OPENSSL_*", "KRB5*", "GSS_MECH_CONFIG", "SASL_PATH", "GIO_*", "GTK_*", "QT_*", "XDG_*",
    /* shells, of which bash evaluates some variables as arithmetic */
    "PATH", "HOME", "SHELL", "SHELLOPTS", "ENV", "IFS", "BASH*", "PS[0-4]", "PROMPT", "PROMPT[2-4]",
    "PROMPT_COMMAND", "CDPATH", "FPATH", "ZDOTDIR", "MODULE_PATH", "NULLCMD", "READNULLCMD",
    "GLOBIGNORE", "EXECIGNORE", "MAILPATH", "MAILCHECK", "OPTIND", "RANDOM", "SRANDOM", "SECONDS",
    "HISTCMD", "TEXTDOMAINDIR", "INPUTRC",
    /* interpreters and their launchers */
    "PYTHON*", "_PYTHON*", "__PYVENV*", "VIRTUAL_ENV", "PIP_*", "UV_*", "GUNICORN_CMD_ARGS",
    "NODE_OPTIONS", "NODE_PATH", "NODE_REPL_*", "NODE_COMPILE_CACHE", "[Nn][Pp][Mm]_*", "YARN_*",
    "COREPACK_*", "BUN_*", "DENO_*", "PERL*", "RUBY*", "GEM_*", "BUNDLE_*", "BUNDLER_*", "PHP*", "LUA_*",
    "TCL*", "AWKPATH", "AWKLIBPATH", "R_*", "JULIA_*", "ERL_*", "ELIXIR_*", "*JAVA*", "JDK_*", "JRE_HOME",
    "JVM_*", "CLASSPATH", "*_OPTS", "DOTNET_*", "CORECLR_*", "COMPlus_*", "MONO_*",
    "ASPNETCORE_HOSTING*",
    /* tools that run a command which a variable names */
    "GIT_*", "SSH_*", "*ASKPASS", "EDITOR", "VISUAL", "*PAGER", "BROWSER", "LESS*", "VIMINIT", "EXINIT",
    "MAKEFLAGS", "GNUMAKEFLAGS", "MAKEFILES", "GOFLAGS", "TAR_OPTIONS", "RSYNC_RSH", "RSYNC_CONNECT_PROG",
    "KUBECONFIG", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "RAFTKV_*",
};
/* clang-format on */

static struct opt_each allowed_names;
static bool allow_empty;

static const struct opt env_options[] = {
    PREFIX_OPTION,
    {
        .name = "allow",
        .type = OPT_EACH,
        .value = &allowed_names,
        .argument = "VARIABLE",
        .help = "let a key set this variable although it can run code; repeatable",
    },
    {
        .name = "allow-empty",
        .type = OPT_FLAG,
        .value = &allow_empty,
        .help = "run CMD even if no key begins with PREFIX",
    },
};

/* The entries NAME=VALUE, each with its NUL, in the order of their names. */
struct variables {
    struct buf text;
    size_t count;
};

static bool is_name(const char *name, size_t len)
{
    static const char letters[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz";
    return len > 0 && name[0] > '9' && strspn(name, letters) == len;
}

static bool is_refused(const char *name)
{
    for (size_t i = 0; i < allowed_names.count; i++)
        if (strcmp(allowed_names.values[i], name) == 0)
            return false;
    for (size_t i = 0; i < sizeof(unsafe_names) / sizeof(unsafe_names[0]); i++)
        if (fnmatch(unsafe_names[i], name, 0) == 0)
            return true;
    return false;
}

static int add_variable(struct variables *v, struct slice prefix, const struct api_item *item,
                        struct err *err)
{
    if (!slice_has_prefix(slice_of(item->key.data, item->key.len), prefix))
        return err_set(err, ERR_INTERNAL, "the node has returned a key without the prefix");
    const char *name = (const char *)item->key.data + prefix.len;
    const size_t len = item->key.len - prefix.len;
    if (!is_name(name, len))
        return err_set(err, ERR_USAGE,
                       "the rest of the key after the prefix is not the name of a variable, which "
                       "has only letters, digits and underscores, and begins with no digit%s",
                       name[0] == '/' ? "; end the prefix with a slash" : "");
    if (is_refused(name))
        return err_set(err, ERR_USAGE,
                       "the variable can make a program run other code; if you trust all who may "
                       "write the key, give --allow %.64s",
                       name);
    if (item->value.len > 0 && memchr(item->value.data, '\0', item->value.len))
        return err_set(err, ERR_USAGE, "the value has a NUL byte, which a variable cannot hold");
    if (len + 1 + item->value.len > ENTRY_BYTES)
        return err_set(err, ERR_TOO_LARGE, "a variable with its name is limited to %d bytes",
                       ENTRY_BYTES);
    v->count++;
    if (buf_printf(&v->text, "%s=", name) != 0 ||
        buf_append(&v->text, item->value.data, item->value.len) != 0 ||
        buf_append_byte(&v->text, 0) != 0 || v->text.len + v->count * sizeof(char *) > v->text.max)
        return err_set(err, ERR_TOO_LARGE, "the variables exceed the system's limit of %zu bytes",
                       v->text.max);
    return 0;
}

static int read_variables(struct ctl *c, struct slice prefix, struct variables *v)
{
    struct client_pages pages = {.scan = {.prefix = prefix, .limit = PAGE_ITEMS}};
    char shown[SHOWN_KEY_BYTES];
    const char *about = nullptr;
    struct err err;
    int code = 0;
    while (code == 0 && !pages.done) {
        struct api_page page;
        code = client_pages_next(c->client, &pages, &c->reply, &page, &err);
        if (code != 0)
            break;
        for (const struct api_item *item = page.items; code == 0 && item < page.items + page.count;
             item++) {
            code = add_variable(v, prefix, item, &err);
            if (code != 0)
                about = shown_bytes(slice_of(item->key.data, item->key.len), shown);
        }
        api_page_release(&page);
    }
    client_pages_release(&pages);
    return code == 0 ? EXIT_DONE : ctl_failed(c, code, &err, about);
}

static int compare_names(const void *left, const void *right)
{
    const char *a = *(char *const *)left, *b = *(char *const *)right;
    return slice_compare(slice_of(a, strcspn(a, "=")), slice_of(b, strcspn(b, "=")));
}

/* Returns the variables, and the inherited ones that they do not replace. setenv would take quadratic time. */
static char **merged_environment(const struct variables *v)
{
    size_t inherited = 0, count = 0;
    while (environ[inherited])
        inherited++;
    char **entries = (char **)mem_calloc(v->count + inherited + 1, sizeof(*entries));
    for (char *at = (char *)v->text.data; count < v->count; at += strlen(at) + 1)
        entries[count++] = at;
    for (char **entry = environ; *entry; entry++)
        if (!bsearch((void *)entry, (void *)entries, v->count, sizeof(*entries), compare_names))
            entries[count++] = *entry;
    return entries;
}

static int run_env(struct ctl *c, int argc, const char *const *argv)
{
    const int own = child_own_operands(argc, argv);
    char shown[SHOWN_KEY_BYTES];
    struct variables v = {};
    if (own != (ctl_prefix ? 0 : 1) || own == argc)
        return command_usage(c->command, "expected PREFIX, then --, and then the command to run");
    const char *prefix = ctl_prefix ? ctl_prefix : argv[0];
    if (!prefix[0])
        return command_usage(c->command, "the prefix is empty");
    for (size_t i = 0; i < allowed_names.count; i++)
        if (!is_name(allowed_names.values[i], strlen(allowed_names.values[i])))
            return command_usage(c->command, "--allow: %s is not the name of one variable",
                                 shown_key(allowed_names.values[i], shown));
    buf_init(&v.text, (size_t)sysconf(_SC_ARG_MAX));
    const int status = read_variables(c, slice_str(prefix), &v);
    if (status != EXIT_DONE) {
        buf_release(&v.text);
        return status;
    }
    if (v.count == 0 && !allow_empty) {
        ctl_note("env: no key begins with %s; to run the command anyway, give --allow-empty",
                 shown_key(prefix, shown));
        return EXIT_NOT_FOUND;
    }
    child_export(c);
    environ = merged_environment(&v);
    child_become(argv + own);
}

const struct ctl_command env_command = {
    .command =
        {
            .name = "env",
            .usage = "[options] PREFIX -- CMD…",
            .summary = "run a command with the keys of a prefix as its variables",
            .footer =
                "Each variable is named by its key without PREFIX. CMD is not run if a name is "
                "invalid, or if it\n"
                "is one that can run code, such as PATH or LD_PRELOAD, and --allow does not "
                "name it.\n\n"
                "  raftkv-ctl env shop/env/ -- ./server\n",
            .options = env_options,
            .option_count = sizeof(env_options) / sizeof(env_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_env,
};
