/* The commands auth, user, role and token. One table describes all of their subcommands. */
#include "lib/client/auth.h"

#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/auth/auth_print.h"
#include "cmd/raftkv-ctl/auth/provision.h"
#include "cmd/raftkv-ctl/confirm.h"
#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/secret_output.h"
#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/json_writer.h"
#include "lib/client/auth_options.h"

enum { BODY_BYTES = 16 * AUTH_BOUND_BYTES };

const char *const ctl_accesses[] = {"read", "write", "readwrite", nullptr};

int ctl_check_admin(struct ctl *c, struct client *cluster, bool *enabled, struct err *err)
{
    struct reply_auth caller;
    int code = client_auth_read(cluster, REPLY_CALLER, nullptr, &c->reply, &caller, err);
    if (code != 0)
        return code;
    const struct reply_subject *who = caller.subjects;
    bool allowed = !who->enabled || who->member;
    for (size_t i = 0; i < who->role_count; i++)
        allowed |= strcmp(who->roles[i], AUTH_ADMIN_NAME) == 0;
    *enabled = who->enabled;
    if (!allowed)
        code = err_set(err, ERR_FORBIDDEN, "'%s' lacks the role admin (%s)", who->name,
                       c->reply.endpoint);
    reply_auth_release(&caller);
    return code;
}

static const char *new_password_file, *right_key, *right_start, *right_end;
static bool no_password, right_all, with_token;
static struct opt_each user_roles, read_prefixes, write_prefixes, readwrite_prefixes;
static uint64_t token_ttl_ms;

/* ---- the bodies of changes; each function appends the fields, without braces ---- */

static void put_field(struct buf *body, const char *name, const char *text)
{
    ASSERT(json_append(body, name, json_bytes(slice_str(text))) == 0);
}

static int no_fields(const struct ctl *, const char *const *, struct buf *, struct err *)
{
    return 0;
}

static int ask_twice(const char *user, char password[CREDENTIALS_SECRET_BYTES + 1], struct err *err)
{
    char question[AUTH_NAME_BYTES + 32], again[CREDENTIALS_SECRET_BYTES + 1];
    if (!secret_can_prompt())
        return err_set(
            err, ERR_USAGE,
            "give the new password with --password-file, or remove it with --no-password");
    snprintf(question, sizeof(question), "New password of %s", user);
    int code = secret_from_prompt(question, password, err);
    code = code ? code : secret_from_prompt("Repeat it", again, err);
    if (code == 0 && strcmp(password, again) != 0)
        return err_set(err, ERR_USAGE, "the two passwords differ");
    return code;
}

static int read_new_password(const char *user, struct credentials *new, struct err *err)
{
    if (no_password)
        return err_set(err, ERR_USAGE, "give either --password-file or --no-password");
    int code = new_password_file
                   ? secret_from_file(SECRET_PASSWORD, new_password_file, new->secret, err)
                   : ask_twice(user, new->secret, err);
    if (code != 0)
        return code;
    if (!utf8_valid((const uint8_t *)new->secret, strlen(new->secret)))
        return err_set(err, ERR_USAGE, "the password is not valid UTF-8");
    return 0;
}

static int password_fields(const struct ctl *, const char *const *argv, struct buf *body,
                           struct err *err)
{
    struct credentials new = {.user = ""};
    if (no_password && !new_password_file)
        return json_append(body, "password", nullptr);
    const int code = read_new_password(argv[0], &new, err);
    if (code == 0)
        put_field(body, "password", new.secret);
    return code;
}

/* Refuses a prefix or bound that is empty or too long. An empty bound usually comes from a variable
 * that is not set. */
static int check_bound(const char *name, const char *text, struct err *err)
{
    if (!*text)
        return err_set(err, ERR_USAGE, "the %s is empty; for all keys, use --all with 'role grant'",
                       name);
    if (strlen(text) > AUTH_BOUND_BYTES)
        return err_set(err, ERR_USAGE, "the %s has more than %d bytes", name, AUTH_BOUND_BYTES);
    return 0;
}

/* Checks the name of a user or role. The message does not repeat the name, which may be a secret
 * that was put there by mistake. */
static int check_name(const char *text, struct err *err)
{
    const struct slice name = slice_str(text);
    if (auth_name_valid(name) && utf8_valid(name.data, name.len))
        return 0;
    return err_set(err, ERR_USAGE, "a name has 1 to %d bytes of UTF-8, and no control characters",
                   AUTH_NAME_BYTES);
}

static int right_fields(const struct ctl *, const char *const *argv, struct buf *body,
                        struct err *err)
{
    const char *const bounds[][2] = {
        {"prefix", argv[2]}, {"key", right_key}, {"start", right_start}, {"end", right_end}};
    int chosen;
    const struct opt access = {.type = OPT_WORD, .value = &chosen, .words = ctl_accesses};
    if (opt_give(&access, argv[1], false, "ACCESS", err) != 0)
        return ERR_USAGE;
    if (right_end && !right_start)
        return err_set(err, ERR_USAGE, "--end needs --start");
    if (!!argv[2] + !!right_key + !!right_start + right_all != 1)
        return err_set(err, ERR_USAGE, "give exactly one of PREFIX, --key, --start and --all");
    put_field(body, "access", argv[1]);
    if (right_all)
        put_field(body, "prefix", "");
    for (size_t i = 0; i < sizeof(bounds) / sizeof(bounds[0]); i++) {
        const char *name = bounds[i][0], *text = bounds[i][1];
        if (!text)
            continue;
        if (check_bound(name, text, err) != 0)
            return ERR_USAGE;
        put_field(body, name, text);
    }
    return 0;
}

/* ---- the subcommands that can be repeated; each returns the exit status ---- */

/* Tells the user what to do about a token that may have been created, but has not been shown. */
static void note_lost_token(const struct ctl *c)
{
    ctl_note("%s", c->command == &auth_command.command
                       ? "if authentication is enabled now, run 'token create admin' with a "
                         "member's certificate as --tls-cert and --tls-key"
                       : "if 'token list' shows a new token, revoke it; it cannot be shown");
}

static int finish_token(const struct ctl *c, const char *verb, int code, const char *token,
                        const struct err *err)
{
    if (code != 0) {
        const int status = ctl_failed(c, code, err, verb);
        if (code == ERR_UNKNOWN)
            note_lost_token(c);
        return status;
    }
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        puts(token);
    if (fflush(stdout) != 0) {
        ctl_note("the change was applied, but its token could not be written");
        note_lost_token(c);
    }
    return EXIT_DONE;
}

static int finish_addition(const struct ctl *c, bool changed)
{
    if (c->output == OUTPUT_TEXT)
        puts(changed ? "added" : "exists already");
    else if (changed)
        ctl_print_body(c);
    else
        puts("{\"created\":false}");
    return EXIT_DONE;
}

static int issue_token(struct ctl *c, const char *verb, const char *user)
{
    char token[REPLY_TOKEN_BYTES];
    struct err err;
    const int code = provision_token(c, user, token_ttl_ms, token, &err);
    return finish_token(c, verb, code, token, &err);
}

static int create_token(struct ctl *c, const char *user)
{
    return issue_token(c, "create", user);
}

/* Enables authentication, and prints a token of the user admin. A repeated command prints a token
 * too, because the shell has emptied the file that had the former one. */
static int enable(struct ctl *c, const char *)
{
    char token[REPLY_TOKEN_BYTES];
    struct err err;
    int code = provision_auth(c, token, &err);
    if (code != 0 || token[0])
        return finish_token(c, "enable", code, token, &err);
    ctl_note("authentication was enabled already, so the user admin gets a further token");
    return issue_token(c, "enable", AUTH_ADMIN_NAME);
}

static int add_role(struct ctl *c, const char *name)
{
    struct err err;
    bool created;
    const int code = provision_role(c, name, &created, &err);
    return code != 0 ? ctl_failed(c, code, &err, "add") : finish_addition(c, created);
}

/* Gives `u` the rights of the three prefix options. They are stored in `rights`, which must have
 * room for all of them. */
static int take_rights(struct provision_user *u, struct provision_right *rights, struct err *err)
{
    const struct opt_each *const options[] = {[AUTH_READ] = &read_prefixes,
                                              [AUTH_WRITE] = &write_prefixes,
                                              [AUTH_READ | AUTH_WRITE] = &readwrite_prefixes};
    int code = 0;
    u->rights = rights;
    for (unsigned access = AUTH_READ; access <= (AUTH_READ | AUTH_WRITE); access++) {
        for (size_t i = 0; code == 0 && i < options[access]->count; i++) {
            const char *prefix = options[access]->values[i];
            rights[u->right_count++] = (struct provision_right){access, prefix};
            code = check_bound("prefix", prefix, err);
        }
    }
    for (size_t i = 0; code == 0 && i < u->role_count; i++)
        code = check_name(u->roles[i], err);
    return code;
}

static int add_user(struct ctl *c, const char *name)
{
    struct provision_right rights[3 * OPT_LIST_ITEMS_MAX];
    struct credentials new = {.user = ""};
    struct provision_user u = {.name = name,
                               .password = new_password_file ? new.secret : nullptr,
                               .no_password = no_password,
                               .roles = user_roles.values,
                               .role_count = user_roles.count};
    struct err err;
    bool changed;
    if (strchr(name, ':') && !no_password) /* etcdctl takes NAME:PASSWORD */
        return command_usage(c->command,
                             "a password cannot be an argument; use --password-file. If the colon "
                             "belongs to the name, add --no-password");
    if (token_ttl_ms > 0 && !with_token)
        return command_usage(c->command, "--ttl needs --token");
    if (take_rights(&u, rights, &err) != 0 ||
        (u.password && read_new_password(name, &new, &err) != 0))
        return command_usage(c->command, "%s", err.text);
    const int code = provision_user(c, &u, &changed, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, "add");
    return with_token ? issue_token(c, "add", name) : finish_addition(c, changed);
}

/* ---- subcommands ---- */

static const struct verb {
    const struct ctl_command *of;
    const char *name;
    const char *operands; /* as in the usage line */
    int least, most;      /* of the operands */
    int names;            /* the number of leading operands that are names */
    size_t options;       /* how many of its command's leading options it takes */
    /* A verb calls `run` if that is set. Otherwise it makes the change that the next fields
     * describe, or else reads the subject `reads`. */
    int (*run)(struct ctl *c, const char *name);
    const char *method, *path;
    const char *done; /* what is printed */
    int (*fields)(const struct ctl *c, const char *const *argv, struct buf *body, struct err *err);
    enum reply_auth_kind reads;
} verbs[] = {
#define ALL                         OPT_OPTIONS_MAX
#define CHANGES(how, where, result) .method = (how), .path = (where), .done = (result)
    {&auth_command, "enable", "", 0, 0, 0, 0, .run = enable},
    {&auth_command, "disable", "", 0, 0, 0, 0, CHANGES("POST", "/auth/disable", "disabled"),
     .fields = no_fields},
    {&auth_command, "status", "", 0, 0, 0, 0, .reads = REPLY_CALLER},

    {&user_command, "add", " NAME", 1, 1, 1, ALL, .run = add_user},
    {&user_command, "remove", " USER", 1, 1, 1, 0, CHANGES("DELETE", "/users/*", "removed")},
    {&user_command, "list", "", 0, 0, 0, 0, .reads = REPLY_USERS},
    {&user_command, "show", " USER", 1, 1, 1, 0, .reads = REPLY_USER},
    {&user_command, "password", " USER", 1, 1, 1, 2,
     CHANGES("POST", "/users/*/password", "changed"), .fields = password_fields},
    {&user_command, "grant", " USER ROLE", 2, 2, 2, 0,
     CHANGES("PUT", "/users/*/roles/*", "granted")},
    {&user_command, "revoke", " USER ROLE", 2, 2, 2, 0,
     CHANGES("DELETE", "/users/*/roles/*", "revoked")},

    {&role_command, "add", " NAME", 1, 1, 1, 0, .run = add_role},
    {&role_command, "remove", " ROLE", 1, 1, 1, 0, CHANGES("DELETE", "/roles/*", "removed")},
    {&role_command, "list", "", 0, 0, 0, 0, .reads = REPLY_ROLES},
    {&role_command, "show", " ROLE", 1, 1, 1, 0, .reads = REPLY_ROLE},
    {&role_command, "grant", " ROLE ACCESS [PREFIX]", 2, 3, 1, ALL,
     CHANGES("POST", "/roles/*/grant", "granted"), .fields = right_fields},
    {&role_command, "revoke", " ROLE ACCESS [PREFIX]", 2, 3, 1, ALL,
     CHANGES("POST", "/roles/*/revoke", "revoked"), .fields = right_fields},

    {&token_command, "create", " USER", 1, 1, 1, ALL, .run = create_token},
    {&token_command, "list", " [USER]", 0, 1, 1, 0, .reads = REPLY_TOKENS},
    {&token_command, "revoke", " ID", 1, 1, 0, 0, CHANGES("DELETE", "/tokens/*", "revoked")},
#undef CHANGES
#undef ALL
};

static const struct verb *verb_of(const struct program_command *command, const char *name)
{
    for (size_t i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++)
        if (&verbs[i].of->command == command && strcmp(verbs[i].name, name) == 0)
            return &verbs[i];
    return nullptr;
}

/* Suggests our subcommand for those of etcdctl, and for those of our other commands. */
static int unknown_verb(const struct program_command *command, const char *name)
{
    static const char *const meant[][2] = {{"get", "show"},
                                           {"delete", "remove"},
                                           {"passwd", "password"},
                                           {"grant-role", "grant"},
                                           {"revoke-role", "revoke"},
                                           {"grant-permission", "grant"},
                                           {"revoke-permission", "revoke"},
                                           {"create", "add"},
                                           {"add", "create"},
                                           {"delete", "revoke"},
                                           {"remove", "revoke"}};
    for (size_t i = 0; i < sizeof(meant) / sizeof(meant[0]); i++) {
        const struct verb *v = verb_of(command, meant[i][1]);
        if (v && strcmp(name, meant[i][0]) == 0)
            return command_usage(command, "there is no subcommand '%s': did you mean '%s %s%s'?",
                                 name, command->name, v->name, v->operands);
    }
    return command_usage(command, "unknown subcommand '%.64s'; expected %s", name, command->usage);
}

static const struct opt *unused_option(const struct verb *v)
{
    const struct program_command *command = &v->of->command;
    for (size_t i = v->options; i < command->option_count; i++) {
        const struct opt *o = &command->options[i];
        if (o->type == OPT_FLAG     ? *(bool *)o->value
            : o->type == OPT_STRING ? *(const char **)o->value != nullptr
            : o->type == OPT_EACH   ? ((struct opt_each *)o->value)->count > 0
                                    : *(uint64_t *)o->value > 0)
            return o;
    }
    return nullptr;
}

/* Checks the operands and options of a verb. No message repeats an operand, which may be a secret
 * that was put there by mistake. */
static int check_operands(const struct verb *v, int argc, const char *const *argv, struct err *err)
{
    const struct opt *unused = unused_option(v);
    uint64_t id;
    if (argc < v->least || argc > v->most)
        return err_set(err, ERR_USAGE, "too %s arguments; usage: %s%s",
                       argc < v->least ? "few" : "many", v->name, v->operands);
    if (unused)
        return err_set(err, ERR_USAGE, "--%s cannot be used with %s", unused->name, v->name);
    for (int i = 0; i < argc && i < v->names; i++)
        if (check_name(argv[i], err) != 0)
            return ERR_USAGE;
    if (argc > 0 && v->names == 0 && opt_parse_uint(argv[0], &id) != 0)
        return err_set(
            err, ERR_USAGE,
            "ID is the number that 'token list' shows, which also follows " CREDENTIALS_TOKEN_LEAD
            " in the token");
    return 0;
}

static int show(struct ctl *c, const struct verb *v, const char *name)
{
    struct reply_auth told;
    struct err err;
    int code = client_auth_read(c->client, v->reads, name, &c->reply, &told, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, v->name);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        print_auth(v->reads, &told);
    reply_auth_release(&told);
    return EXIT_DONE;
}

static int change_failed(const struct ctl *c, const struct verb *v, const char *const *argv,
                         int code, const struct err *err)
{
    int status = ctl_failed(c, code, err, v->name);
    if (code == ERR_NOT_FOUND && v->names == 2 && strcmp(argv[1], "root") == 0)
        ctl_note("etcd's role root is called " AUTH_ADMIN_NAME " here");
    return status;
}

/* Taking a role from a user, which has two names, is undone by granting it again. */
static int confirm_removal(const struct verb *v, struct err *err)
{
    if (strcmp(v->method, "DELETE") != 0 || v->names == 2)
        return 0;
    if (v->of == &user_command)
        return confirm(err, "the user's password and tokens are deleted with it");
    if (v->of == &role_command)
        return confirm(err, "the role's rights are deleted, and all its users lose it");
    return confirm(err, "the token will never be accepted again");
}

static int change(struct ctl *c, const struct verb *v, const char *const *argv, struct buf *body)
{
    struct client_auth_change request = {.method = v->method, .path = v->path, .names = argv};
    struct err err;
    if (v->fields) {
        struct json_writer *w = JSON_TO(body);
        json_write(w, JSON_OPEN_OBJECT);
        if (v->fields(c, argv, body, &err) != 0)
            return command_usage(c->command, "%s", err.text);
        ASSERT(json_end(w) == 0);
        request.body = slice_of(body->data, body->len);
    }
    int code = confirm_removal(v, &err);
    code = code ? code : client_auth_change(c->client, &request, &c->reply, &err);
    if (code != 0)
        return change_failed(c, v, argv, code, &err);
    if (c->output == OUTPUT_JSON)
        ctl_print_body(c);
    else
        puts(v->done);
    return EXIT_DONE;
}

static int run_verb(struct ctl *c, int argc, const char *const *argv)
{
    const struct verb *v = verb_of(c->command, argv[0]);
    struct buf body;
    struct err err;
    if (!v)
        return unknown_verb(c->command, argv[0]);
    if (check_operands(v, argc - 1, argv + 1, &err) != 0)
        return command_usage(c->command, "%s", err.text);
    const bool prints_token = v->run == enable || v->run == create_token || with_token;
    if (prints_token && secret_output_protect(&err) != 0)
        return ctl_failed(c, ERR_USAGE, &err, v->name);
    if (v->run)
        return v->run(c, argv[1]);
    if (!v->method)
        return show(c, v, argv[1]);
    buf_init(&body, BODY_BYTES);
    int status = change(c, v, argv + 1, &body);
    buf_release(&body);
    return status;
}

/* ---- commands ---- */

const struct ctl_command auth_command = {
    .command =
        {
            .name = "auth",
            .usage = "[options] enable | disable | status",
            .summary = "turn authentication on or off, or show your own rights",
            .footer = "enable creates the user admin, and prints its token, which cannot be shown "
                      "again.\n\n"
                      "  (set -C && raftkv-ctl auth enable >admin.token)\n"
                      "  raftkv-ctl --token-file admin.token auth status\n",
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_verb,
};

#define EACH_OPTION(option, variable, what, text)                                                  \
    {.name = (option), .type = OPT_EACH, .value = &(variable), .argument = (what), .help = (text)}
#define TTL_OPTION(with)                                                                           \
    {.name = "ttl",                                                                                \
     .type = OPT_DURATION,                                                                         \
     .value = &token_ttl_ms,                                                                       \
     .argument = "DUR",                                                                            \
     .help = "with " with ": the token expires after this long (default: never)",                  \
     .min = 1}

static const struct opt user_options[] = {
    {
        .name = "password-file",
        .type = OPT_STRING,
        .value = &new_password_file,
        .argument = "FILE",
        .help = "with add and password: the new password (- for standard input)",
    },
    {
        .name = "no-password",
        .type = OPT_FLAG,
        .value = &no_password,
        .help = "with add and password: the user has no password",
    },
    EACH_OPTION("read", read_prefixes, "PREFIX",
                "with add: the user may read the keys that begin with PREFIX"),
    EACH_OPTION("write", write_prefixes, "PREFIX", "with add: the user may write those keys"),
    EACH_OPTION("readwrite", readwrite_prefixes, "PREFIX",
                "with add: the user may read and write them"),
    EACH_OPTION("role", user_roles, "ROLE", "with add: the user has this role"),
    {
        .name = "token",
        .type = OPT_FLAG,
        .value = &with_token,
        .help = "with add: print only a new token for the user",
    },
    TTL_OPTION("--token"),
};

/* Passes --password-file on to the global option of that name, unless the subcommand takes it. The
 * option of the command user hides the global one, which the other subcommands must still get. */
static void prepare_user(const char *const *argv)
{
    const struct verb *v = verb_of(&user_command.command, argv[0]);
    if (new_password_file && !(v && v->options > 0)) {
        auth_options.password_file = new_password_file;
        new_password_file = nullptr;
    }
}

const struct ctl_command user_command = {
    .command =
        {
            .name = "user",
            .usage = "[options] add NAME | remove USER | list | show USER | password USER | "
                     "grant USER ROLE | revoke USER ROLE",
            .summary = "manage users and their roles",
            .footer = "With add and password, put your own --password-file before the word "
                      "\"user\".\n\n"
                      "remove" CONFIRM_HELP "\n"
                      "  raftkv-ctl user add shop --readwrite shop/ --token >shop.token\n"
                      "  raftkv-ctl user add alice --role monitor --password-file alice.password\n",
            .options = user_options,
            .option_count = sizeof(user_options) / sizeof(user_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .prepare = prepare_user,
    .run = run_verb,
};

#define BOUND_OPTION(option, variable, text)                                                       \
    {.name = (option), .type = OPT_STRING, .value = &(variable), .argument = "KEY", .help = (text)}
static const struct opt role_options[] = {
    BOUND_OPTION("key", right_key, "one key instead of a prefix"),
    BOUND_OPTION("start", right_start, "the keys from this one on, instead of a prefix"),
    BOUND_OPTION("end", right_end, "with --start: only the keys before this one"),
    {.name = "all", .type = OPT_FLAG, .value = &right_all, .help = "all keys instead of a prefix"},
};

const struct ctl_command role_command = {
    .command =
        {
            .name = "role",
            .usage = "[options] add NAME | remove ROLE | list | show ROLE | "
                     "grant ROLE ACCESS [PREFIX] | revoke ROLE ACCESS [PREFIX]",
            .summary = "manage roles and their rights to keys",
            .footer = "ACCESS is read, write or readwrite. The roles admin and monitor are built "
                      "in.\n\n"
                      "remove" CONFIRM_HELP "\n"
                      "  raftkv-ctl role add shop\n"
                      "  raftkv-ctl role grant shop readwrite shop/\n",
            .options = role_options,
            .option_count = sizeof(role_options) / sizeof(role_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_verb,
};

static const struct opt token_options[] = {TTL_OPTION("create")};

const struct ctl_command token_command = {
    .command =
        {
            .name = "token",
            .usage = "[options] create USER | list [USER] | revoke ID",
            .summary = "manage the tokens with which users authenticate",
            .footer = "create prints the token, which cannot be shown again.\n\n"
                      "revoke" CONFIRM_HELP "\n"
                      "  raftkv-ctl token create alice --ttl 720h >alice.token\n",
            .options = token_options,
            .option_count = sizeof(token_options) / sizeof(token_options[0]),
            .operands_min = 1,
            .operands_max = -1,
        },
    .run = run_verb,
};
