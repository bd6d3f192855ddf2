/* A change of members must be committed when it is acknowledged, whichever API or program has asked for it. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/server/server.h"

static const char *const acknowledged = "a change of members is acknowledged";

static struct acknowledgement {
    const struct node *node;
    uint64_t at, commit;
    enum api_op op;
    const char *member; /* its name, id or URL */
} *all;
static size_t count;

void changes_register(void)
{
    coverage_add(acknowledged, true);
}

void changes_hear(const struct api_call *call, const struct api_response *response)
{
    const struct api_change_request *change = &call->request.change;
    enum api_op op = call->request.op;
    bool adds = op == API_MEMBER_ADD || op == API_MEMBER_REPLACE;
    if ((!adds && op != API_MEMBER_REMOVE && op != API_MEMBER_PROMOTE) || response->error ||
        response->redirect)
        return;
    if (response->status->commit == 0) /* a follower relays what the leader has acknowledged */
        return;
    const struct slice member =
        !adds ? change->member
              : slice_str(world.plan.etcd ? change->node->url : change->node->name);
    os_unbilled_begin();
    all = mem_realloc(all, (count + 1) * sizeof(*all));
    all[count++] =
        (struct acknowledgement){node_current(), os_now(), response->status->commit, op,
                                 text("%.*s", (int)member.len, (const char *)member.data)};
    os_unbilled_end();
    reach(acknowledged);
}

static bool is_in_effect(const struct acknowledgement *a, const json_t *members)
{
    const json_t *found = nullptr;
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *m = json_array_get(members, i);
        found = says(m, "name", a->member) || says(m, "id", a->member) || says(m, "url", a->member)
                    ? m
                    : found;
    }
    return a->op == API_MEMBER_REMOVE    ? !found
           : a->op == API_MEMBER_PROMOTE ? says(found, "role", "voter")
                                         : found != nullptr;
}

/* The response names the commit index. A cluster that was stopped for good may not have applied that entry. */
void changes_judge(void)
{
    for (const struct acknowledgement *a = all; a < all + count; a++) {
        const struct commit *x = commit_at(a->node->cluster, a->commit);
        if (x ? !is_in_effect(a, x->after->facts->members) : !a->node->cluster->stopped)
            violated_at(a->at, PROMISE_LINEARIZABILITY, ALL_KEYS,
                        "%s has acknowledged %s of %s at the commit index %" PRIu64
                        ", where the members are %s",
                        a->node->host->name, server_operation_name(a->op), a->member, a->commit,
                        x ? json_shown(x->after->facts->members) : "unknown");
    }
}
