/* What revert, undo and sync share: the dry run, the plan, the question, the writes and their report, and --resume. */
#ifndef RAFTKV_CMD_CTL_REVERSAL_H
#define RAFTKV_CMD_CTL_REVERSAL_H

#include "cmd/raftkv-ctl/undo/planning.h"
#include "lib/kv/lease/lease.h"

extern struct reversal_options {
    const char *prefix, *resume;
    bool dry_run, with_leases;
    uint64_t ttl_ms;
} reversal_options;

/* clang-format off */
#define REVERSAL_OPTIONS \
    {.name = "prefix", .type = OPT_STRING, .value = &reversal_options.prefix, .argument = "PREFIX", \
     .help = "only the keys that begin with PREFIX"}, \
    {.name = "with-leases", .type = OPT_FLAG, .value = &reversal_options.with_leases, \
     .help = "also change keys that have or had a lease, which may be locks"}, \
    {.name = "ttl", .type = OPT_DURATION, .value = &reversal_options.ttl_ms, .argument = "DUR", \
     .help = "with --with-leases: the TTL of a lease that replaces one that has ended", \
     .min = LEASE_TTL_MIN_MS, .max = LEASE_TTL_MAX_MS}, \
    {.name = "dry-run", .type = OPT_FLAG, .value = &reversal_options.dry_run, \
     .help = "print the plan, and change nothing"}, \
    {.name = "resume", .type = OPT_STRING, .value = &reversal_options.resume, .argument = "PLAN_FILE", \
     .help = "continue the plan of an interrupted revert or undo"}
/* clang-format on */

struct reversal {
    struct selection keys;
    /* Passes each key that is to change to planning.h. */
    int (*compare)(const struct reversal *r, struct planning *p, struct err *err);
};

/* These return an exit status. `has_more` says that the command has arguments of its own. */
int reversal_run(struct ctl *c, const struct reversal *r);
int reversal_resume(struct ctl *c, bool has_more);

#endif
