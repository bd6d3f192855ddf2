/* The forms of the delete command that concern all keys with a prefix. The prefix is "" for --all. */
#ifndef RAFTKV_CMD_CTL_DELETE_RANGE_H
#define RAFTKV_CMD_CTL_DELETE_RANGE_H

#include "cmd/raftkv-ctl/ctl.h"

/* These return an exit status. */
int delete_range_run(struct ctl *c, const char *prefix, bool must_exist);
int delete_range_dry_run(struct ctl *c, const char *prefix, bool must_exist);
/* Suggests --prefix if a key that was not there is the name of a folder. It overwrites c->reply. */
void delete_range_suggest(struct ctl *c, const char *key);

#endif
