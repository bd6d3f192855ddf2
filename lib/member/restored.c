/* See restored_internal.h. */
#include "lib/member/restored_internal.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/log.h"

enum { STEP_BYTES = 2 * LIMIT_NAME_BYTES + LIMIT_URL_BYTES + 400 };

/* `unnamed` alone is not enough, because a start that failed, for example on a port in use, has
 * already named the member. A start that served has also appended a leader's first entry to the
 * log. */
static bool never_served(const struct log_store_state *s, const struct kv_restored *restored)
{
    const struct raft_configuration *c = &s->snapshot_membership.configuration;
    if (!s->has_cluster)
        return false;
    return s->unnamed || (restored && restored->begins != 0 && s->last_index == restored->begins &&
                          c->count == 1 && c->members[0].id == s->member_id);
}

/* Returns the option that expects other members, or NULL. A --cluster list always contains this
 * node. */
static const char *contradicting_option(const struct member_options *o)
{
    for (uint32_t i = 0; i < o->join_count; i++)
        if (strcmp(o->join[i], o->advertise) != 0)
            return "--join";
    if (o->standby)
        return "--waiting";
    return o->cluster_count > 1 ? "--cluster" : nullptr;
}

static void log_step(const char *step)
{
    char quoted[2 * STEP_BYTES];
    log_error("restored directory", "what=%s", log_quote(step, quoted, sizeof(quoted)));
}

static void log_steps(const struct member_options *o)
{
    char step[STEP_BYTES];
    snprintf(step, sizeof(step),
             "If a majority of the former cluster still serves, leave those members as they are; "
             "they will send this node the current data. Move this restored directory away, start "
             "this node with --join URL-OF-A-MEMBER, and run: raftkv-ctl "
             "--endpoints URL-OF-A-MEMBER member "
             "replace %s %s %s",
             o->name, o->name, o->advertise);
    log_step(step);
    snprintf(
        step, sizeof(step),
        "If the former cluster is lost, stop all of its members and use the restored data on "
        "exactly one node. Start that node without --cluster, --join and --waiting. Start each "
        "other node with a new data directory and --join with the URL of the first; if this "
        "node is the first: --join %s",
        o->advertise);
    log_step(step);
}

int restored_check_options(const struct member_options *o, const struct log_store_state *s,
                           const struct kv_restored *restored, struct err *err)
{
    const char *option = contradicting_option(o);
    if (!option || !never_served(s, restored))
        return 0;
    log_steps(o);
    return err_set(err, ERR_USAGE,
                   "%s contradicts the restored directory %s, which is the only member of a new "
                   "cluster and would serve alone. Restore on one node only, start it without %s, "
                   "and let the others --join it; or, if the former cluster still serves, use "
                   "member replace instead of a restore. The lines above give the steps",
                   option, o->data_dir, option);
}
