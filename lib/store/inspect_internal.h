/* Helpers shared by the inspection of raft.db and the inspection of state files. */
#ifndef RAFTKV_STORE_INSPECT_INTERNAL_H
#define RAFTKV_STORE_INSPECT_INTERNAL_H

#include "lib/store/inspect.h"
#include "lib/store/sqlite/sqlite_util.h"
#include "lib/store/store_internal.h"

enum { INSPECT_FINDINGS_MAX = 20 }; /* per kind and file; further ones are not listed */

/* Reports each line of PRAGMA integrity_check as a finding. Returns false if the check could not
 * be completed. */
bool inspect_pages(const struct inspection *in, sqlite3 *db);
/* Reports the rows of table meta whose names are not in the NULL-terminated list. */
void inspect_meta_names(const struct inspection *in, sqlite3 *db, const char *file,
                        const char *const *names);
/* Reports ERR_CORRUPT as FINDING_WRONG, and any other error as FINDING_UNKNOWN. */
void inspect_tell_failure(const struct inspection *in, const struct err *err);

#endif
