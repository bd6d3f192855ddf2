/*
 * The options --token-file, --user and --password-file of the programs that contact nodes. A program
 * puts AUTH_OPTIONS into its table of options, and calls auth_options_start or auth_options_refuse
 * after its counterpart in tls_options.h. No option takes a secret, because every user of a machine
 * can read a command line.
 */
#ifndef RAFTKV_CLIENT_AUTH_OPTIONS_H
#define RAFTKV_CLIENT_AUTH_OPTIONS_H

#include "lib/base/opt.h"
#include "lib/client/credentials.h"

struct auth_options {
    const char *token_file, *user, *password_file;
};
extern struct auth_options auth_options;

#define AUTH_OPTION(option, field, what, text)                                                     \
    {                                                                                              \
        .name = (option),                                                                          \
        .type = OPT_STRING,                                                                        \
        .value = &auth_options.field,                                                              \
        .argument = (what),                                                                        \
        .help = (text),                                                                            \
    }
#define AUTH_OPTIONS                                                                               \
    AUTH_OPTION("token-file", token_file, "FILE",                                                  \
                "authenticate with the token in this file (default: RAFTKV_TOKEN)"),               \
        AUTH_OPTION("user", user, "USER", "authenticate as this user, with a password"),           \
        AUTH_OPTION("password-file", password_file, "FILE",                                        \
                    "password of --user (default: RAFTKV_PASSWORD, or a prompt)")

/* Sets credentials_usual from the options, from their variables, and from RAFTKV_TOKEN and
 * RAFTKV_PASSWORD, and asks for a missing password on the terminal. `endpoints` are those that the user has given.
 * Fails with ERR_USAGE if a secret is missing or invalid, or if options contradict each other. */
int auth_options_start(const char *endpoints, struct err *err);
/* The same without a prompt, for shell completion. */
int auth_options_start_quietly(const char *endpoints, struct err *err);
/* For a command that needs no credentials: ignores the variables, but fails with ERR_USAGE if an option
 * was given. `because` completes the message. */
int auth_options_refuse(const char *because, struct err *err);

/* Reads the name and password for a second cluster, by the rules of --user. */
struct auth_login {
    const char *user, *password_file;
    const char *lead;     /* precedes "user" and "password-file" in the names of the options */
    const char *variable; /* has the password if there is no file */
    const char *prompt;   /* precedes the name in the question; NULL: nobody is asked */
};
int auth_options_login(const struct auth_login *login, struct credentials *out, struct err *err);

/* If `err` is a refusal of the credentials or for lack of a right, appends what the user can do. */
void auth_options_advise(int code, struct err *err);

/* Sets the environment so that a child process gets the same credentials. */
void auth_options_export(void);

#endif
