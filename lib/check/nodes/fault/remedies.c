/*
 * What the operator does about a damaged member; see "Slow, full and damaged disks" in raftkv-operations(7), and
 * raftkv-dropin(7). A member that has exited twice or has lost its directory is replaced by an empty node with its
 * name and URL.
 */
#include <string.h>

#include "lib/base/json_writer.h"
#include "lib/base/program.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { STOP_S = 6, START_US = 100000 };

void remedies_register(void)
{
    coverage_add("remedy: a damaged member is replaced", true);
    coverage_add("remedy: raftkv-check data finds damage that the node has not met", true);
    coverage_add("remedy: the damage was harmless or is repaired", true);
    coverage_add_to(LAYOUT_CONVERSION, "remedy: a damaged member is removed and added");
}

/* ---- raftkv-node ---- */

static bool has_id(const struct cluster *c, uint64_t id)
{
    return membership_by_id(cluster_latest(c)->after->members, id) != nullptr;
}

/* The others go on with a replacement that has begun, but that takes a leader which hears the new node. */
static void replace_member(struct node *n)
{
    const struct cluster *c = n->cluster;
    const char *name = n->host->name;
    damage_erase(n);
    n->start[0] = "--waiting";
    n->start[1] = n->start[2] = nullptr;
    node_release(n);
    for (uint64_t began = os_now(); has_id(c, damage_of(n)->id);)
        if (ctl(cluster_urls(c), "member replace %s %s %s --wait 5s", name, name, n->url) !=
                EXIT_DONE ||
            has_id(c, damage_of(n)->id))
            operator_waits(began, "a damaged member cannot be replaced");
    reach("remedy: a damaged member is replaced");
}

/* ---- raftkv-etcd ---- */

/* Repeats a call at the other members until it succeeds, or fails with the message `also`. */
static void insist(const struct node *n, const char *path, const char *body, const char *also)
{
    static struct stream s;
    for (uint64_t began = os_now();; operator_waits(began, text("%s keeps failing", path))) {
        EACH_NODE(other) {
            const json_t *reply = other != n ? gateway_post(&s, other, path, body) : nullptr;
            bool done = reply && (s.status == 200 || strstr(string_of(reply, "message"), also));
            stream_close(&s);
            if (done)
                return;
        }
    }
}

static void remove_and_add_member(struct node *n)
{
    tell("operator", "removes %s, and adds it again", n->host->name);
    insist(n, "/v3/cluster/member/remove", JSON_SHORT("ID", json_decimal(damage_of(n)->id)),
           "member not found");
    insist(n, "/v3/cluster/member/add", JSON_SHORT("peerURLs", JSON_ARRAY_OF(n->peer_url)),
           "already exists");
    damage_erase(n);
    n->start[0] = cluster_option(n->cluster);
    n->start[1] = "--initial-cluster-state=existing";
    node_release(n);
    reach("remedy: a damaged member is removed and added");
}

/* ---- when ---- */

static void replace(struct node *n)
{
    tell("operator", "gives %s an empty data directory", n->host->name);
    node_hold(n);
    node_kill(n, 0);
    if (world.plan.etcd)
        remove_and_add_member(n);
    else
        replace_member(n);
    damage_of(n)->present = damage_of(n)->found = false;
}

void remedies_apply(void)
{
    EACH_NODE(n)
        if (damage_of(n)->found && !n->retired)
            replace(n);
}

/* raftkv-check data reads only the folder raftkv. */
static bool records_pass(const struct node *n)
{
    return !damage_of(n)->of_record ||
           run_program(&world.programs->etcd,
                       text("raftkv-etcd check --temp-dir . %s", n->host->directory)) == EXIT_DONE;
}

/* A directory that passes must not make its node exit later. */
static void examine(struct node *n)
{
    const struct damage *d = damage_of(n);
    while (!node_runs(n) && !d->found)
        os_sleep(START_US);
    /* Until its conversion has ended, a directory without a record passes for one of etcd. */
    for (uint64_t began = os_now(); d->of_record && !d->found && !node_has_served(n);)
        operator_waits(began, "a member with a damaged record neither serves nor exits");
    node_hold(n);
    node_stop(n, 0);
    if (os_wait(n->process, os_now() + STOP_S * OS_S) == OS_RUNNING)
        violated(PROMISE_PROGRESS, ALL_KEYS, "%s does not stop", n->host->name);
    bool has_failed = d->found || os_wait(n->process, 0) != EXIT_DONE;
    if (has_failed || !directories_pass(n) || !records_pass(n)) {
        if (!has_failed)
            reach("remedy: raftkv-check data finds damage that the node has not met");
        replace(n);
        return;
    }
    reach("remedy: the damage was harmless or is repaired");
    damage_of(n)->present = false;
    node_release(n);
}

void remedies_finish(void)
{
    remedies_apply();
    EACH_NODE(n)
        if (damage_of(n)->present && !n->retired)
            examine(n);
}
