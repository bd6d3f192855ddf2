/* The calls of etcd's Maintenance service that concern the cluster: Status, Alarm and MoveLeader. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/api_etcd/handlers_internal.h"
#include "lib/api_etcd/task_internal.h"

/* ---- Status and Alarm ---- */

enum { ALARMS_MAX = 2 * RAFT_MEMBERS_MAX };

static size_t alarms_of(const struct api_node *node, struct etcd_alarm_member out[ALARMS_MAX])
{
    size_t count = 0;
    for (uint32_t i = 0; i < node->alarm_count; i++) {
        uint64_t id = etcd_member_id(node->alarms[i].id);
        if (node->alarms[i].full)
            out[count++] = (struct etcd_alarm_member){id, ETCD_ALARM_NOSPACE};
        if (node->alarms[i].diverged)
            out[count++] = (struct etcd_alarm_member){id, ETCD_ALARM_CORRUPT};
    }
    return count;
}

static void append_status(const struct api_node *node, struct buf *out)
{
    const struct etcd_status_response r = {
        .version = slice_str(ETCD_SERVER_VERSION),
        .storage_version = slice_str(ETCD_CLUSTER_VERSION),
        .db_size = (int64_t)node->db_bytes,
        .db_size_in_use = (int64_t)node->db_bytes_in_use,
        .db_size_quota = (int64_t)node->db_quota_bytes,
        .leader = node->leader_id ? etcd_member_id(node->leader_id) : 0,
        .raft_index = node->commit,
        .raft_term = node->term,
        .raft_applied_index = node->applied,
        .is_learner = node->learner};
    struct etcd_alarm_member alarms[ALARMS_MAX];
    size_t count = alarms_of(node, alarms);
    protobuf_encode(&etcd_status_response_message, &r, out);
    protobuf_nest(ETCD_STATUS_DOWNGRADE, slice_str(""), out); /* none is in progress */
    if (node->leader_id == 0)
        protobuf_nest(ETCD_STATUS_ERRORS, slice_str(etcd_errors[ETCD_NO_LEADER].text), out);
    for (size_t i = 0; i < count; i++) {
        char text[64];
        snprintf(text, sizeof(text), "memberID:%" PRIu64 " alarm:%s ", alarms[i].member_id,
                 alarms[i].alarm == ETCD_ALARM_NOSPACE ? "NOSPACE" : "CORRUPT");
        protobuf_nest(ETCD_STATUS_ERRORS, slice_str(text), out);
    }
}

static void status_known(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error)
        append_status(response->node, &t->reply);
    etcd_task_acknowledge(t, response);
}

void etcd_status(struct etcd_exchange *x, struct slice)
{
    struct etcd_task *t = etcd_task_new(x, sizeof(*t));
    etcd_task_prepare(t, API_NODE);
    etcd_task_submit(t, status_known);
}

struct alarm_query {
    struct etcd_task task;
    int64_t type; /* ETCD_ALARM_NONE: all */
    struct etcd_alarm_member disarmed;
};

static void alarms_known(struct etcd_task *t, const struct api_response *response)
{
    int64_t type = ((struct alarm_query *)t)->type;
    struct etcd_alarm_member alarms[ALARMS_MAX];
    if (response->error) {
        etcd_task_fail_error(t, response->error);
        return;
    }
    size_t count = alarms_of(response->node, alarms);
    for (size_t i = 0; i < count; i++)
        if (type == ETCD_ALARM_NONE || type == alarms[i].alarm)
            protobuf_put(ETCD_ALARM_ALARMS, &etcd_alarm_member_message, &alarms[i], &t->reply);
    etcd_task_acknowledge(t, response);
}

static void disarmed(struct etcd_task *t, const struct api_response *response)
{
    if (!response->error)
        protobuf_put(ETCD_ALARM_ALARMS, &etcd_alarm_member_message,
                     &((struct alarm_query *)t)->disarmed, &t->reply);
    etcd_task_acknowledge(t, response);
}

/* The leader raises the alarm again if the data still exceeds the quota. */
static void disarm(struct etcd_exchange *x, const struct etcd_alarm_request *r)
{
    struct alarm_query *query = etcd_task_new(x, sizeof(*query));
    query->disarmed = (struct etcd_alarm_member){r->member_id, ETCD_ALARM_NOSPACE};
    txn_step_append(&query->task.steps, &(struct txn_step){.part = TXN_THEN, .kind = TXN_ALARM});
    etcd_task_prepare_txn(&query->task);
    etcd_task_submit(&query->task, disarmed);
}

void etcd_alarm(struct etcd_exchange *x, struct slice request)
{
    struct etcd_alarm_request r = {};
    if (!etcd_decoded(x, request, &etcd_alarm_request_message, &r))
        return;
    if (r.action == ETCD_ALARM_DEACTIVATE && r.alarm == ETCD_ALARM_NOSPACE &&
        server_replaces_etcd(x->api->server)) {
        disarm(x, &r);
        return;
    }
    if (r.action != ETCD_ALARM_GET) {
        etcd_fail(x, GRPC_UNIMPLEMENTED,
                  "RaftKV raises and clears alarms itself. NOSPACE ends when disk space is freed, "
                  "and CORRUPT when the member is repaired or replaced; raftkv-ctl doctor has the "
                  "details");
        return;
    }
    struct alarm_query *query = etcd_task_new(x, sizeof(*query));
    query->type = r.alarm;
    etcd_task_prepare(&query->task, API_NODE);
    etcd_task_submit(&query->task, alarms_known);
}

/* ---- MoveLeader ---- */

struct move {
    struct etcd_task task;
    uint64_t target;
    char name[LIMIT_NAME_BYTES + 1]; /* the target's */
};

/* The target may be a learner, or may have left since its name was looked up. */
static void transferred(struct etcd_task *t, const struct api_response *response)
{
    const struct api_error *e = response->error;
    if (e && (e->code == ERR_BAD_REQUEST || e->code == ERR_NOT_FOUND))
        etcd_task_refuse(t, ETCD_BAD_TRANSFEREE);
    else
        etcd_task_acknowledge(t, response);
}

static void transfer(struct etcd_task *t)
{
    etcd_task_prepare(t, API_LEADER_TRANSFER)->change.member = slice_str(((struct move *)t)->name);
    etcd_task_submit(t, transferred);
}

static void candidates_known(struct etcd_task *t, const struct api_response *response)
{
    struct move *move = (struct move *)t;
    const struct api_status *status = response->status;
    if (response->error) {
        etcd_task_fail_error(t, response->error);
        return;
    }
    for (uint32_t i = 0; i < status->member_count; i++) {
        const struct api_member *m = &status->members[i];
        if (etcd_member_id(m->id) == move->target)
            memcpy(move->name, m->name, sizeof(move->name));
    }
    if (strcmp(status->leader, server_site(t->x->api->server)->name) != 0)
        etcd_task_refuse(t, ETCD_NOT_LEADER);
    else if (move->name[0] == '\0')
        etcd_task_refuse(t, ETCD_BAD_TRANSFEREE);
    else
        etcd_task_continue(t, transfer);
}

static void find_candidates(struct etcd_task *t)
{
    etcd_task_prepare(t, API_ETCD_URLS);
    etcd_task_submit(t, candidates_known);
}

static void admitted(struct etcd_task *t, const struct api_response *response)
{
    if (response->error)
        etcd_task_fail_error(t, response->error);
    else
        etcd_task_continue(t, find_candidates);
}

/* The caller is checked first, because the refusals of candidates_known tell who leads. */
void etcd_move_leader(struct etcd_exchange *x, struct slice request)
{
    struct etcd_move_leader_request r = {};
    if (!etcd_decoded(x, request, &etcd_move_leader_request_message, &r))
        return;
    struct move *move = etcd_task_new(x, sizeof(*move));
    move->target = r.target_id;
    etcd_task_prepare(&move->task, API_ADMIT)->needs = AUTH_ADMIN;
    etcd_task_submit(&move->task, admitted);
}
