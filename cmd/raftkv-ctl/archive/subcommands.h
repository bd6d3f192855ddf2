/* The subcommands of archive that have files of their own. archive.c has their options. */
#ifndef RAFTKV_CMD_CTL_ARCHIVE_SUBCOMMANDS_H
#define RAFTKV_CMD_CTL_ARCHIVE_SUBCOMMANDS_H

#include "cmd/raftkv-ctl/archive/access.h"
#include "lib/archive/inventory.h"

struct reading_options {
    const char *path; /* the operand of get or withdraw, or NULL */
    const char *prefix;
    uint64_t at, from, to, max_age_ms;
    bool compact;
};
extern struct reading_options reading_options;

int archive_get(struct archive_access *a, struct err *err);
int archive_withdraw(struct archive_access *a, struct err *err);

/* These get the lines that --line selects. */
int archive_status(struct archive_access *a, struct inventory *v, struct err *err);
int archive_log(struct archive_access *a, struct inventory *v, struct err *err);
int archive_verify(struct archive_access *a, struct inventory *v, struct err *err);
int archive_accept_loss(struct archive_access *a, struct inventory *v, struct err *err);

static inline const char *shown_time(uint64_t time_ms, char out[HISTORY_POINT_TEXT_BYTES])
{
    return history_point_text(HISTORY_POINT_TIME | time_ms, out);
}

#endif
