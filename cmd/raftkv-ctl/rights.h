/* What the caller may do, so that a command need not provoke a refusal, which the nodes log and count. */
#ifndef RAFTKV_CMD_CTL_RIGHTS_H
#define RAFTKV_CMD_CTL_RIGHTS_H

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/json/client_auth.h"

/* Leaves `caller` of zeros, which allows everything, if there are no credentials or users. Release it with reply_auth_release. */
int rights_read(struct ctl *c, struct reply_auth *caller, struct err *err);
/* Returns whether one right allows "read" or "write" for all keys from `first` to `last`. */
bool rights_allow(const struct reply_auth *caller, const char *access, struct slice first,
                  struct slice last);
bool rights_allow_prefix(const struct reply_auth *caller, const char *access, struct slice prefix);

#endif
