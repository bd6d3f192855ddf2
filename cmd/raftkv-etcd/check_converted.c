/* What `raftkv-etcd check` says of a directory whose data is RaftKV's. */
#include "cmd/raftkv-etcd/check_converted.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "cmd/raftkv-etcd/state_copy.h"
#include "lib/member/member.h"

static void print_state(const struct kv_view *view)
{
    const struct state *state = view->state;
    const struct state_header *h = state_header(state);
    const struct membership *m = state_membership(state);
    printf("cluster    %" PRIx64 "\n", view->cluster_id.hi);
    for (uint32_t i = 0; i < m->configuration.count; i++)
        printf("member     %" PRIx64 " %s%s\n", m->addresses[i].id, m->addresses[i].url,
               raft_configuration_is_voter(&m->configuration, m->addresses[i].id) ? ""
                                                                                  : ", a learner");
    printf("log        ends at index %" PRIu64 " in term %" PRIu64 "\n", state_applied(state),
           state_applied_term(state));
    printf("revision   %" PRIu64 "\n", state_version(state));
    printf("history    begins at revision %" PRIu64 "\n",
           h->floor > h->compacted ? h->floor : h->compacted);
    printf("keys       %" PRIu64 "\nleases     %" PRIu64 "\n\n", view->keys, h->leases);
}

static int judge(const char *data_dir, const struct latest_state *latest,
                 const struct kv_view *view, struct err *err)
{
    if (latest->removed)
        return err_set(err, ERR_REMOVED, "%s belongs to a member that was removed from its cluster",
                       data_dir);
    if (latest->lost > 0 || latest->lacks_wal)
        return err_set(
            err, ERR_CORRUPT,
            "%s may lack writes that its member has acknowledged; bring back the missing "
            "files, or replace the member",
            data_dir);
    if (state_header(view->state)->stage == STAGE_OPEN)
        printf("%s has RaftKV's data, and needs no conversion.\n", data_dir);
    else
        printf("%s belongs to RaftKV, but its cluster has not begun to serve.\n", data_dir);
    return 0;
}

int check_converted(const char *data_dir, const char *temp_dir, struct err *err)
{
    char path[PATH_MAX + sizeof(MEMBER_ETCD_FOLDER)];
    struct latest_state latest;
    struct kv_view *view = nullptr;
    snprintf(path, sizeof(path), "%s/" MEMBER_ETCD_FOLDER, data_dir);
    int code = state_copy_open(path, temp_dir, &latest, &view, err);
    if (code == ERR_LOCKED)
        err_prefix(err,
                   "%s has RaftKV's data, which cannot be read while its member runs; ask the "
                   "member with etcdctl endpoint status",
                   data_dir);
    if (code == 0) {
        print_state(view);
        code = judge(data_dir, &latest, view, err);
    }
    kv_view_close(view);
    return code;
}
