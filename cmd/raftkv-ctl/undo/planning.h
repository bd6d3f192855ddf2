/* Decides what revert, undo and sync do with each key, and adds that to a plan, or prints it in a dry run. */
#ifndef RAFTKV_CMD_CTL_PLANNING_H
#define RAFTKV_CMD_CTL_PLANNING_H

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/undo/backup_rows.h"
#include "cmd/raftkv-ctl/undo/number_map.h"
#include "cmd/raftkv-ctl/undo/plan.h"
#include "lib/json/client_auth.h"

enum action {
    ACTION_CREATE,
    ACTION_OVERWRITE,
    ACTION_DELETE,
    /* The others leave the key alone. */
    ACTION_SKIP,  /* because of a lease, or because the source of a sync cannot have it */
    ACTION_SPARE, /* it has changed since the write that is undone */
    ACTION_DENY,  /* the user may not write it */
    ACTIONS
};

/* The state of making a plan. Set the first fields, and leave the others 0. */
struct planning {
    struct ctl *c;
    struct plan *plan; /* NULL in a dry run */
    bool with_leases;
    bool shows_values; /* a dry run prints how they differ */
    uint64_t ttl_ms;   /* of a lease that replaces one that has ended; 0: none is granted */

    enum backup_origin origin; /* of the former rows */
    bool lacks_shards;         /* those rows cover only a part of the selection */
    uint64_t moment;           /* what --to has meant; 0 without that option */
    struct key_progress progress;
    uint64_t counts[ACTIONS], unchanged;
    struct reply_auth caller;
    struct number_map leases; /* their TTLs */
};

int planning_begin(struct planning *p, struct err *err);
void planning_end(struct planning *p);
/* Returns whether the rows have the same value and lease. NULL is an absent key. */
bool planning_is_same(const struct row *old, const struct row *now);
/* Makes a key what it was. It is a rows_visitor. */
int planning_restore(void *planning, const struct row *old, const struct row *now, struct err *err);
int planning_spare(struct planning *p, struct slice key, struct err *err);
int planning_skip(struct planning *p, struct slice key, const char *why, struct err *err);
/* Prints one line of a dry run. */
int planning_print_action(const struct ctl *c, enum action action, struct slice key,
                          struct err *err);

#endif
