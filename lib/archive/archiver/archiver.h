/* The archiver, which keeps an archive of a cluster or of all shards of a store. It has no state outside the archive. */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_H
#define RAFTKV_ARCHIVE_ARCHIVER_H

#include "lib/archive/retention.h"

struct archiver_options {
    struct archive_options archive; /* its `stop` is required, and any thread may call it */
    const char *endpoints;
    uint32_t timeout_ms;
    uint64_t interval_ms, base_interval_ms;
    uint64_t scrub_interval_ms; /* in which each object is read once; 0: never */
    struct retention retention; /* a value that is RETENTION_UNSET is taken from the archive */
    bool takes_one_base;        /* it takes a base of each cluster at once, and then stops */
};

/* Runs until `stop` says so, and then archives the last entries. It logs its failures and tries again. Only a refusal or a wrong
 * setting that precedes its first success ends it early. Returns ERR_UNREACHABLE unless it has shown that the last entries can be
 * restored, and otherwise the result of branch_judge. */
int archiver_run(const struct archiver_options *options, struct err *err);

#endif
