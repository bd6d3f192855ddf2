/*
 * Derives a cause from a text, for nodes of release 0.4.0 and earlier, which send no causes. No other file may decide by
 * the wording of a message. The table describes what has been released, so a new or reworded message needs no row.
 */
#ifndef RAFTKV_BASE_LAST_RELEASE_H
#define RAFTKV_BASE_LAST_RELEASE_H

#include "lib/base/limits.h"

/* Where a text comes from. The source of an error's message is the error's code, which is negative. */
enum text_source {
    TEXT_OF_READYZ = 1, /* a line of /readyz?verbose, with its mark */
    TEXT_OF_HEALTH,     /* a problem or a warning of /health */
    TEXT_OF_MIRROR,     /* the problem in GET /mirror */
};

/* Returns `sent` if that is a cause, and otherwise the cause that the text has, or CAUSE_NONE. If the text names the
 * member that it concerns, `member` receives that name, unless it is NULL. */
int last_release_cause(int sent, int source, const char *text, char member[LIMIT_NAME_BYTES + 1]);

#endif
