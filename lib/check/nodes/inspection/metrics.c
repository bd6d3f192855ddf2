/* The metrics of a node: their syntax, the gauges that the truth knows, and that counters only grow. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/inspection/reports_internal.h"

static const char *const core_gauges[CORE_FIELDS] = {
    [CORE_TERM] = "raftkv_raft_term",
    [CORE_LEADS] = "raftkv_raft_is_leader",
    [CORE_FIRST] = "raftkv_raft_first_index",
    [CORE_SNAPSHOT] = "raftkv_raft_snapshot_index",
    [CORE_APPLIED] = "raftkv_raft_applied_index",
    [CORE_COMMIT] = "raftkv_raft_commit_index",
    [CORE_DURABLE] = "raftkv_raft_durable_index",
    [CORE_LAST] = "raftkv_raft_last_index",
};

static bool ends_with(const char *name, const char *suffix)
{
    size_t len = strlen(name);
    return len >= strlen(suffix) && strcmp(name + len - strlen(suffix), suffix) == 0;
}

/* Keeps the whole part of each sample that is not zero, except for histograms. It also keeps any line that is neither a
 * comment nor a sample of the last metric, and any bucket that is below the one before it. */
json_t *metrics_from_http(const struct stream *s, json_t *body)
{
    char *copy = mem_strdup((const char *)s->body.data), *rest = copy, *end;
    const char *metric = "-";
    double bucket = 0;
    body = json_object();
    for (char *line; (line = strtok_r(nullptr, "\n", &rest)) != nullptr;) {
        if (strncmp(line, "# HELP ", strlen("# HELP ")) == 0)
            metric = strsep(&(char *){line + strlen("# HELP ")}, " ");
        if (*line == '#')
            continue;
        char *space = strrchr(line, ' ');
        double value = strtod(space ? space + 1 : "-", &end);
        bool named = strncmp(line, metric, strlen(metric)) == 0;
        bool counts = named && strncmp(line + strlen(metric), "_bucket", strlen("_bucket")) == 0;
        if (*end || !space || !space[1] || !named || (counts && value < bucket)) {
            set_string(body, "malformed", line);
        } else if (value >= 1 && line[strlen(metric)] != '_') {
            *space = '\0';
            set_number(body, line, (uint64_t)value);
        }
        bucket = counts ? value : 0;
    }
    mem_free(copy);
    return body;
}

static void check_counters(const struct call *call)
{
    const struct call *earlier = nullptr;
    const char *sample;
    json_t *value;
    for (size_t i = 0; i < call_count; i++)
        if (calls[i]->kind == call->kind && calls[i]->node == call->node &&
            call_succeeded(calls[i]) && calls[i]->ended_at < call->sent_at)
            earlier = calls[i];
    if (!earlier || !raft_states_lasted(earlier, call))
        return;
    json_object_foreach(earlier->reply, sample, value)
    {
        if ((ends_with(sample, "_total") || strstr(sample, "_total{")) &&
            (has(call->reply, sample) || !strstr(sample, "{To=")) && /* that member may have left */
            !strstr(sample, "etcd_debugging_mvcc_") && /* etcd's gauges have that suffix too */
            number_of(call->reply, sample) < (uint64_t)json_integer_value(value))
            require(call, false, text("the counter %s has fallen", sample));
    }
}

void check_metrics(const struct call *call)
{
    const json_t *q = call->reply;
    const struct commit *x =
        commit_at(call->node->cluster, number_of(q, "raftkv_raft_applied_index"));
    const struct state_header *h = x ? &x->after->facts->header : nullptr;
    require(call, !has(q, "malformed"), text("a line is malformed: %s", string_of(q, "malformed")));
    require(call,
            !has(q, "raftkv_raft_applied_index") || !h ||
                (number_of(q, "raftkv_leases") == h->leases &&
                 number_of(q, "raftkv_lock_waiters") == h->waiters &&
                 number_of(q, "raftkv_data_format") == state_format(h) &&
                 number_of(q, "raftkv_history_oldest_version") == h->floor),
            "the applied entry has another state");
    require(call, raft_states_had(call->node, call, core_gauges),
            "its Raft core was never in that state");
    require(call, had_keys(call, number_of(q, "raftkv_keys"), number_of(q, "raftkv_flushed_index")),
            "the cluster has never had that many keys");
    require(call, number_of(q, "raftkv_voters_up") <= number_of(q, "raftkv_voters"),
            "more voters are up than exist");
    check_counters(call);
}
