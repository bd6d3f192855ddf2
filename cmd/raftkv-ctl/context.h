/* A context is a named set of endpoints and paths of credentials, kept in a file of the user. */
#ifndef RAFTKV_CMD_CTL_CONTEXT_H
#define RAFTKV_CMD_CTL_CONTEXT_H

#include "cmd/raftkv-ctl/ctl.h"

/* The options --context and --endpoints; NULL if not given. */
extern const char *context_option, *endpoints_option;

/* Supplies what the options and variables leave open, from the named or the current context. Call it before
 * tls_options_start. Sets `*name` to that of the context whose endpoints are used, or to NULL. */
int context_apply(const char **name, struct err *err);
/* Offers the names of all contexts. */
void context_offer(struct ctl *c, struct completion *to);

#endif
