/*
 * A private directory in which one state is built. It is locked while it is in use, so
 * the next user of the same parent can delete what a killed process has left there.
 */
#ifndef RAFTKV_ARCHIVE_WORKSPACE_H
#define RAFTKV_ARCHIVE_WORKSPACE_H

#include <limits.h>

#include "lib/base/err.h"

enum { WORKSPACE_GENERATION = 1 };

struct workspace {
    struct data_dir *dir; /* NULL while it is closed */
    char state[PATH_MAX]; /* the path for the state file, which does not exist at first */
};

int workspace_open(struct workspace *w, const char *parent, struct err *err);
/* Deletes the directory with its files. A closed workspace stays so. */
void workspace_close(struct workspace *w);

#endif
