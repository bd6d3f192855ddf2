/*
 * The releases of etcd, and the rules on which they disagree.
 *
 * etcd's files name the version of the cluster, such as 3.5, but no patch release. A member runs some patch release
 * of that version, or of the next one during an upgrade. A rule is therefore certain only from some version on.
 */
#ifndef RAFTKV_ETCD_FILES_RELEASE_H
#define RAFTKV_ETCD_FILES_RELEASE_H

#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/disk_proto.h"

/* A version is its minor number. It is 0 as long as the cluster has not agreed on one. */
enum { RELEASE_3_5 = 5, RELEASE_3_6, RELEASE_3_7, RELEASE_NEWEST = RELEASE_3_7 };

/* A key of the bucket meta, which etcd ignores. It passes state_header.closed_status through a snapshot. */
#define RELEASE_CLOSED_KEY "raftkvClosedStatus"

#define RELEASE_UNKNOWN_ADVICE                                                                     \
    "use a later release of RaftKV, go back to etcd 3.7 with 'etcdctl downgrade', or copy the "    \
    "keys with 'raftkv-ctl import-etcd'"

/* Reads a version such as "3.5.0", which `path` has. Returns ERR_TOO_LARGE if it is unknown. */
int release_parse(struct slice text, const char *path, unsigned *version, struct err *err);
/* Reads the cluster's version. Returns ERR_TOO_LARGE if that or the version of the storage is unknown. */
int release_load(struct bolt_reader *bolt, const struct dir_file *database, unsigned *version,
                 struct err *err);
/* Returns the version that a request gives the cluster. It is empty for any other request. */
struct slice release_announced(const struct disk_request *request);

/* Rules that only some releases follow. A set of them is a sum of these bits. */
enum release_rule {
    RULE_NESTED_RIGHTS = 1 << 0,
    RULE_TXN_PUT_RIGHTS = 1 << 1,
    RULE_OUTER_RANGES = 1 << 2,
    RULE_NESTED_QUOTA = 1 << 3,
    RULE_RIGHTS_IN_ALARM = 1 << 4,
    RULE_TWO_ALARMS = 1 << 5,
    RULE_FRESH_ROOT = 1 << 6,
    RULE_PERMISSION_RANGE = 1 << 7,
    RULE_EMPTY_PASSWORD = 1 << 8,
};

/* Returns NULL if all releases that can run at this version agree on all of these rules. Otherwise it describes
 * an entry whose outcome depends on one of them, as the end of a sentence that begins with "entry 7". */
const char *release_dispute(unsigned version, unsigned rules);

#endif
