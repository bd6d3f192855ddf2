/*
 * A context is a named set of endpoints and paths of credentials. Each is a file NAME.json of the user, whose fields
 * are options, and the symbolic link `current` beside them leads to one. A program that contacts nodes puts
 * CONTEXT_OPTION into its table of options, and calls context_apply before tls_options_start.
 */
#ifndef RAFTKV_CLIENT_CONTEXT_H
#define RAFTKV_CLIENT_CONTEXT_H

#include <limits.h>

#include "lib/base/limits.h"
#include "lib/base/opt.h"

#define CONTEXT_CURRENT "current"
#define CONTEXT_NONE    "none"

extern const char *context_option;
#define CONTEXT_OPTION                                                                             \
    {                                                                                              \
        .name = "context",                                                                         \
        .type = OPT_STRING,                                                                        \
        .value = &context_option,                                                                  \
        .argument = "CONTEXT",                                                                     \
        .help = "take endpoints and credentials from this context",                                \
    }

/* Chooses the cluster by the command line, or else the environment, or else the current context. `*endpoints` is the
 * option --endpoints, and stays NULL if nothing names a cluster. Unless `name` is NULL, `*name` becomes that of the
 * context whose endpoints are used, or NULL. The credentials of a context are put into the environment. */
int context_apply(const char **endpoints, const char **name, struct err *err);

/* ---- the files, for raftkv-ctl context ---- */

enum {
    CONTEXT_FIELDS = 7,
    CONTEXT_FILE_BYTES = 64 << 10,
    CONTEXT_VALUE_BYTES = LIMIT_ENDPOINTS * (LIMIT_URL_BYTES + 1) + PATH_MAX
};

/* The first field is the endpoints, whose option each program keeps. */
extern const struct context_field {
    const char *name, *variable;
    const char **option;
    unsigned gives, yields_to; /* groups of settings */
    bool is_path;
} context_fields[CONTEXT_FIELDS];

struct context {
    char values[CONTEXT_FIELDS][CONTEXT_VALUE_BYTES]; /* "": not set */
};

bool context_variable_is_set(const char *variable);
int context_path(const char *name, const char *suffix, char out[PATH_MAX], struct err *err);
int context_file(const char *name, char out[PATH_MAX], struct err *err); /* it checks the name */
int context_existing_file(const char *name, char out[PATH_MAX], struct err *err);
bool context_cut_suffix(char *name); /* returns whether it is the name of a context's file */
const char *context_current(void);   /* or CONTEXT_NONE */
int context_set(void *context, const char *name, const char *text, struct err *err);
int context_load(const char *name, struct context *x, struct err *err);

/* ---- the choice of context_apply without its effects, for libraftkv ---- */

struct context_request {
    const char *endpoints, *context;     /* the two options, or NULL */
    bool typed_endpoints, typed_context; /* they are on the command line, and not from variables */
    unsigned groups;                     /* of the settings that other options give */
};

struct context_choice {
    const char *endpoints, *name; /* as for context_apply */
    unsigned supplied;            /* the groups of settings that come from the context */
    unsigned dropped;             /* the groups whose variables do not apply */
    struct context context;
    char of_endpoints[CONTEXT_VALUE_BYTES], of_context[CONTEXT_VALUE_BYTES];
};

int context_choose(const struct context_request *request, struct context_choice *choice,
                   struct err *err);
/* Returns the text of a variable, or NULL if it is empty or not set. */
const char *context_variable(const char *name, char out[CONTEXT_VALUE_BYTES]);
/* The same for the text that the variable would have after context_apply. */
const char *context_setting(const struct context_choice *choice, const char *variable,
                            char out[CONTEXT_VALUE_BYTES]);

#endif
