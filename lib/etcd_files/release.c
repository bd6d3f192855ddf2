/* Reads the version of an etcd cluster, and knows from which version on each rule is certain. */
#include "lib/etcd_files/release.h"

#include <limits.h>

/* ---- versions ---- */

int release_parse(struct slice text, const char *path, unsigned *version, struct err *err)
{
    const uint8_t *t = text.data;
    if (text.len < 4 || t[0] != '3' || t[1] != '.' || t[2] < '0' || t[2] > '0' + RELEASE_NEWEST ||
        t[3] != '.')
        return err_set(
            err, ERR_TOO_LARGE,
            "%s belongs to the release %s of etcd, which is unknown; " RELEASE_UNKNOWN_ADVICE, path,
            dir_file_quote(text).text);
    *version = (unsigned)(t[2] - '0');
    return 0;
}

struct lookup {
    const char *key, *path;
    unsigned version;
};

static int take_version(void *lookup, const struct bolt_row *row, struct err *err)
{
    struct lookup *l = lookup;
    return disk_is(row->key, l->key) ? release_parse(row->value, l->path, &l->version, err) : 0;
}

int release_load(struct bolt_reader *bolt, const struct dir_file *database, unsigned *version,
                 struct err *err)
{
    struct lookup storage = {"storageVersion", database->path, 0};
    struct lookup cluster = {"clusterVersion", database->path, 0};
    int code = bolt_read_walk(bolt, "meta", take_version, &storage, err);
    code = code ? code : bolt_read_walk(bolt, "cluster", take_version, &cluster, err);
    *version = cluster.version;
    return code;
}

/* Up to etcd 3.5, the leader announces the version by a request of the v2 API. */
struct slice release_announced(const struct disk_request *request)
{
    struct disk_v2_request v2 = {};
    struct disk_cluster_version v3 = {};
    if (request->field == DISK_V2 && disk_decode(request->body, &disk_v2_request_message, &v2) &&
        disk_is(v2.method, "PUT") && disk_is(v2.path, "/0/version"))
        return v2.value;
    if (request->field == DISK_CLUSTER_VERSION &&
        disk_decode(request->body, &disk_cluster_version_message, &v3))
        return v3.version;
    return slice_of(nullptr, 0);
}

/* ---- rules ---- */

static const struct {
    enum release_rule rule;
    unsigned certain_from;
    const char *entry;
} disputes[] = {
    /* A running etcd 3.4 or 3.5 checks no rights after it has raised an alarm, but a restarted one does. */
    {RULE_RIGHTS_IN_ALARM, RELEASE_3_6, "lacks a right during an alarm"},
    /* These releases also forget one kind of alarm when the other kind is raised or disarmed. */
    {RULE_TWO_ALARMS, RELEASE_3_6, "writes during an alarm that has overlapped with another"},
    /* Refused since 3.4.42, 3.5.28 and 3.6.9. */
    {RULE_NESTED_RIGHTS, RELEASE_3_7, "lacks a right within a nested transaction"},
    /* Refused since 3.4.44, 3.5.30 and 3.6.11. */
    {RULE_TXN_PUT_RIGHTS, RELEASE_3_7,
     "is a transaction that lacks the right for the prev_kv or the lease of a put"},
    /* Before 3.7, only the member that has the client refuses it. The others, and a restarted one, apply it. */
    {RULE_OUTER_RANGES, RELEASE_3_7,
     "is a transaction that writes, and has a range that is forbidden, compacted or in the future"},
    /* Refused since 3.5.33, 3.6.14 and 3.7.1. */
    {RULE_NESTED_QUOTA, UINT_MAX, "has a put in a nested transaction during the alarm NOSPACE"},
    /* Accepted since 3.4.27 and 3.5.10. */
    {RULE_FRESH_ROOT, RELEASE_3_6,
     "revokes a lease with a login from before the last change of users or roles"},
    /* Refused since 3.4.25 and 3.5.8. */
    {RULE_PERMISSION_RANGE, RELEASE_3_6, "grants a permission for an empty range"},
    /* etcd 3.4 hashes it like any other, whereas later releases store no hash. */
    {RULE_EMPTY_PASSWORD, RELEASE_3_5, "sets an empty password"},
};

const char *release_dispute(unsigned version, unsigned rules)
{
    for (size_t i = 0; i < sizeof(disputes) / sizeof(disputes[0]); i++)
        if ((rules & disputes[i].rule) && version < disputes[i].certain_from)
            return disputes[i].entry;
    return nullptr;
}
