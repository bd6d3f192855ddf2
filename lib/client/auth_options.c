/* The credentials of the client programs; see auth_options.h. */
#include "lib/client/auth_options.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/secret.h"

struct auth_options auth_options;

static const struct opt options[] = {AUTH_OPTIONS};
enum { TOKEN_FILE, USER, PASSWORD_FILE, OPTIONS };

/* Fills in the options from their variables, and reports which of them the command line has given.
 * Those differ from their variables, which a program may have applied already. */
static void merge_variables(bool explicit[OPTIONS])
{
    for (size_t i = 0; i < OPTIONS; i++) {
        const struct opt_set set = {
            .env_prefix = "RAFTKV_", .options = &options[i], .option_count = 1};
        const char **value = options[i].value, *given = *value;
        bool seen = false;
        opt_environment(&set, &seen, nullptr); /* any text is a valid value */
        explicit[i] = given && *given && (!seen || strcmp(given, *value) != 0);
        if (given)
            *value = *given ? given : nullptr;
    }
}

/* Returns the text of a variable, or NULL. As for options, an empty variable counts as not set. */
static const char *variable(const char *name)
{
    const char *text = getenv(name);
    return text && text[strspn(text, "\r")] ? text : nullptr;
}

static int read_secret(enum secret_kind kind, const char *path, const char *name,
                       struct credentials *c, struct err *err)
{
    const char *text = variable(name);
    if (path && strcmp(path, "-") == 0)
        return err_set(err, ERR_USAGE,
                       "credentials cannot come from standard input; set %s instead", name);
    if (path)
        return credentials_from_file(c, kind, path, err);
    return text ? secret_from_text(kind, slice_str(text), name, c->secret, err) : 0;
}

int auth_options_login(const struct auth_login *l, struct credentials *c, struct err *err)
{
    char question[AUTH_NAME_BYTES + 32];
    if (strchr(l->user, ':'))
        return err_set(err, ERR_USAGE,
                       "--%suser takes only a name, without a colon; give the password with "
                       "--%spassword-file or %s",
                       l->lead, l->lead, l->variable);
    if (secret_token_find(l->user, strlen(l->user)) < strlen(l->user))
        return err_set(err, ERR_USAGE, "--%suser takes a name, not a token", l->lead);
    if (!auth_name_valid(slice_str(l->user)))
        return err_set(err, ERR_USAGE,
                       "--%suser: a name has 1 to %d bytes and no control characters", l->lead,
                       AUTH_NAME_BYTES);
    snprintf(c->user, sizeof(c->user), "%s", l->user);
    int code = read_secret(SECRET_PASSWORD, l->password_file, l->variable, c, err);
    if (code != 0 || c->secret[0])
        return code;
    if (!l->prompt || !secret_can_prompt())
        return err_set(err, ERR_USAGE,
                       "the user '%s' needs a password; give --%spassword-file, or set %s", l->user,
                       l->lead, l->variable);
    snprintf(question, sizeof(question), "%s %s", l->prompt, l->user);
    return secret_from_prompt(question, c->secret, err);
}

static int start(bool prompt, struct err *err)
{
    struct auth_options *o = &auth_options;
    bool explicit[OPTIONS];
    merge_variables(explicit);
    bool as_user = explicit[USER] || explicit[PASSWORD_FILE];
    if (explicit[TOKEN_FILE] && as_user)
        return err_set(err, ERR_USAGE, "give either --token-file, or --user and its password");
    if (explicit[PASSWORD_FILE] && !o->user)
        return err_set(err, ERR_USAGE, "--password-file needs --user");
    if (explicit[TOKEN_FILE] || !o->user) {
        o->user = o->password_file = nullptr;
        return read_secret(SECRET_TOKEN, o->token_file, "RAFTKV_TOKEN", &credentials_usual, err);
    }
    if (!as_user && (o->token_file || variable("RAFTKV_TOKEN")))
        return err_set(err, ERR_USAGE, "both RAFTKV_USER and %s are set; unset one of them",
                       o->token_file ? "RAFTKV_TOKEN_FILE" : "RAFTKV_TOKEN");
    o->token_file = nullptr;
    const struct auth_login login = {o->user, o->password_file, "", "RAFTKV_PASSWORD",
                                     prompt ? "Password of" : nullptr};
    return auth_options_login(&login, &credentials_usual, err);
}

int auth_options_start(const char *endpoints, struct err *err)
{
    credentials_note_endpoints(&credentials_usual, endpoints);
    return start(true, err);
}

int auth_options_start_quietly(const char *endpoints, struct err *err)
{
    credentials_note_endpoints(&credentials_usual, endpoints);
    return start(false, err);
}

int auth_options_refuse(const char *because, struct err *err)
{
    bool explicit[OPTIONS];
    merge_variables(explicit);
    for (size_t i = 0; i < OPTIONS; i++)
        if (explicit[i])
            return err_set(err, ERR_USAGE, "--%s has no effect, because %s", options[i].name,
                           because);
    return 0;
}

/* A node also answers 401 and 403 for reasons of TLS, Host and Origin, and then names the cure. */
void auth_options_advise(int code, struct err *err)
{
    const struct credentials *c = &credentials_usual;
    const struct err told = *err;
    const char *advice = nullptr;
    if (code == ERR_FORBIDDEN && told.cause == CAUSE_LACKS_RIGHT)
        advice = "'raftkv-ctl auth status' shows your rights, and an administrator can grant more";
    else if (code != ERR_UNAUTHENTICATED || told.cause == CAUSE_CREDENTIALS_TOO_NEW ||
             told.cause == CAUSE_TLS_FAILED)
        return;
    else if (c->user[0])
        advice = "check --user and its password";
    else if (c->secret[0])
        advice = "an administrator can make a new token with 'raftkv-ctl token create'";
    else
        advice = "use --token-file, RAFTKV_TOKEN or --user";
    err_reword(err, told.code, &told, "%s; %s", told.text, advice);
}

/* A child can read a regular file again, from any directory. Any other secret is passed by its value. */
void auth_options_export(void)
{
    static const char *const values[] = {"RAFTKV_TOKEN", "RAFTKV_PASSWORD"};
    static const char *const files[] = {"RAFTKV_TOKEN_FILE", "RAFTKV_PASSWORD_FILE"};
    const struct credentials *c = &credentials_usual;
    enum secret_kind kind = c->user[0] ? SECRET_PASSWORD : SECRET_TOKEN;
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        unsetenv(values[i]);
        unsetenv(files[i]);
    }
    if (c->user[0])
        setenv("RAFTKV_USER", c->user, 1);
    else
        unsetenv("RAFTKV_USER");
    if (c->file[0])
        setenv(files[kind], c->file, 1);
    else if (c->secret[0])
        setenv(values[kind], c->secret, 1);
}
