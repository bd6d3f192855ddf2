/* The archiver, which keeps an archive of a cluster or of all shards of a store. It has no state outside the archive. */
#ifndef RAFTKV_ARCHIVE_ARCHIVER_H
#define RAFTKV_ARCHIVE_ARCHIVER_H

#include "lib/archive/retention.h"

struct archiver_options {
    struct archive_options archive; /* its `stop` is required, and any thread may call it */
    const char *endpoints;
    uint32_t timeout_ms;
    uint64_t interval_ms, base_interval_ms;
    struct retention retention;
};

/* Runs until `stop` says so, and then archives the last entries. It logs its failures and tries again. Only a refusal or
 * a wrong setting that precedes its first success ends it early. Returns ERR_UNREACHABLE if the archive is incomplete. */
int archiver_run(const struct archiver_options *options, struct err *err);

#endif
