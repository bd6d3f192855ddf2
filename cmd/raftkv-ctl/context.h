/* What the context command shares with the rest of raftkv-ctl. */
#ifndef RAFTKV_CMD_CTL_CONTEXT_H
#define RAFTKV_CMD_CTL_CONTEXT_H

#include "cmd/raftkv-ctl/ctl.h"

extern const char *endpoints_option; /* --endpoints or its variable; NULL if neither is given */

/* Offers the names of all contexts. */
void context_offer(struct ctl *c, struct completion *to);

/* Updates the context `name` if its file of authorities is `ca`. With `create`, also creates a
 * missing context, and makes it the current one unless something else names a cluster. The paths
 * must be absolute. */
[[nodiscard]] int context_provide(const char *name, const char *endpoints, const char *ca,
                                  const char *token_file, bool create, bool *is_current,
                                  struct err *err);

#endif
