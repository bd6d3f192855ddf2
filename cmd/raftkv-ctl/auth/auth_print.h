/* The text output of the commands for users, roles and tokens. */
#ifndef RAFTKV_CMD_CTL_AUTH_PRINT_H
#define RAFTKV_CMD_CTL_AUTH_PRINT_H

#include "lib/json/client_auth.h"

void print_auth(enum reply_auth_kind kind, const struct reply_auth *a);

#endif
