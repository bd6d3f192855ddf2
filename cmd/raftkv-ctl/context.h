/* What the context command shares with the rest of raftkv-ctl. */
#ifndef RAFTKV_CMD_CTL_CONTEXT_H
#define RAFTKV_CMD_CTL_CONTEXT_H

#include "cmd/raftkv-ctl/ctl.h"

extern const char *endpoints_option; /* --endpoints or its variable; NULL if neither is given */

/* Offers the names of all contexts. */
void context_offer(struct ctl *c, struct completion *to);

#endif
