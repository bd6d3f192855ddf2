/* The operator of raftkv-etcd, who uses etcd's API as etcdctl would; see raftkv-dropin(7). */
#include <string.h>
#include <unistd.h>

#include "lib/base/json_writer.h"
#include "lib/check/nodes/client/client_internal.h"
#include "lib/check/nodes/operator/operator_internal.h"

enum { MEMBERS_MAX = 5, SETTLE_US = 500000 };

static const char *const forced = "a new cluster of raftkv-etcd is forced";
static struct stream stream;
static const char *complaint = ""; /* the last error */

/* ---- calls ---- */

/* Returns the response, or NULL if the call has failed. */
static const json_t *post(struct prng *p, const char *path, const char *body)
{
    const struct node *n = node_among(p, nullptr);
    const json_t *reply = gateway_post(&stream, n, path, body);
    bool succeeded = reply && stream.status / 100 == 2;
    stream_close(&stream);
    complaint = text("%s %s at %s: %s", path, body, n->host->name,
                     succeeded ? "done"
                     : reply   ? json_shown(reply)
                               : "no response");
    tell("operator", "%s", complaint);
    return succeeded ? reply : nullptr;
}

/* A damaged member may be what keeps a change from succeeding. */
static void pause_since(uint64_t began)
{
    operator_waits(began, complaint);
    remedies_apply();
}

const json_t *operator_posts(struct prng *p, const char *path, const char *body)
{
    const json_t *reply;
    for (uint64_t began = os_now(); !(reply = post(p, path, body));)
        pause_since(began);
    return reply;
}

/* ---- members ---- */

static const struct membership *members(void)
{
    return cluster_latest(&world.clusters[0])->after->members;
}

/* Returns 0 for a node that is no member. */
static uint64_t id_of(const struct node *n)
{
    const struct member_address *a = truth_place_of(n, members());
    return a ? a->id : 0;
}

static bool votes(const struct node *n)
{
    return n->member && raft_configuration_is_voter(&members()->configuration, id_of(n));
}

static struct json_value peer_urls_of(const struct node *n)
{
    return json_split(slice_str(node_peer_urls(n, "", "")));
}

static const char *naming(const struct node *n)
{
    return text("%s", JSON_SHORT("ID", json_decimal(id_of(n)), "peerURLs", peer_urls_of(n)));
}

/* These two repeat a call until the change has been applied. changes.c checks its acknowledgements. */
static void remove_from_list(struct prng *p, struct node *n)
{
    n->leaving = true;
    for (uint64_t began = os_now(); n->member;)
        if (!post(p, "/v3/cluster/member/remove", naming(n)) || n->member)
            pause_since(began);
}

static void add_to_list(struct prng *p, struct node *n, bool learner)
{
    const char *request = JSON_SHORT("peerURLs", peer_urls_of(n), "isLearner", learner);
    for (uint64_t began = os_now(); !n->member;)
        if (!post(p, "/v3/cluster/member/add", request) || !n->member)
            pause_since(began);
    n->leaving = n->returns = false;
    n->start[0] = cluster_option(n->cluster);
    n->start[1] = "--initial-cluster-state=existing";
}

static void remove_lost_members(struct prng *p)
{
    EACH_NODE(n) {
        if (n->retired && n->member) {
            remove_from_list(p, n);
            damage_expect_departures(n->cluster, -1);
        }
    }
}

/* Returns the node, or NULL if the cluster is large enough. */
static struct node *add_node(struct prng *p, bool learner)
{
    remove_lost_members(p);
    if (members()->configuration.count >= MEMBERS_MAX || !room_for(0, 1))
        return nullptr;
    struct node *n = node_prepare(&world.clusters[0]);
    add_to_list(p, n, learner);
    node_start(n);
    return n;
}

static bool add(struct prng *p)
{
    return add_node(p, false) != nullptr;
}

/* The first attempts mostly come before the learner has caught up. */
static bool add_learner(struct prng *p)
{
    const struct node *n = add_node(p, true);
    for (uint64_t began = os_now(), tries = ONE_OF(p, 0, 1, 8); n && tries > 0; tries--) {
        if (post(p, "/v3/cluster/member/promote", naming(n)))
            break;
        pause_since(began);
    }
    return n != nullptr;
}

/* Returns a member that the cluster can spare, or NULL. */
static struct node *draw_leaver(struct prng *p)
{
    remove_lost_members(p);
    struct node *n = node_among(p, nullptr);
    EACH_NODE(other)
        if (other != n && votes(other) && n->member && !cluster_is_damaged(n->cluster))
            return n;
    return nullptr;
}

/* A node that learns of its removal exits, and is refused when it starts again. */
static bool remove_member(struct prng *p)
{
    struct node *n = draw_leaver(p);
    if (!n)
        return false;
    damage_expect_departures(n->cluster, 1);
    remove_from_list(p, n);
    damage_expect_departures(n->cluster, -1);
    if (one_in(p, 3) || damage_of(n)->present)
        node_retire(n);
    return true;
}

/* The operator deletes only the folder member, as with etcd. The node moves its former data aside.
 * Without a seal it would not notice, and would ask for an empty directory. */
static bool empty_member(struct prng *p)
{
    struct node *n = draw_leaver(p);
    if (!n)
        return false;
    damage_expect_departures(n->cluster, 1);
    n->returns = true;
    remove_from_list(p, n);
    node_hold(n);
    damage_expect_departures(n->cluster, -1);
    if (n->retired || damage_of(n)->present) {
        node_retire(n);
        return false;
    }
    node_kill(n, 0);
    os_disk_write_back(n->host);
    bool sealed = access(text("%s/proxy/raftkv-seal", n->host->directory), F_OK) == 0;
    os_disk_erase(sealed ? text("%s/member", n->host->directory) : n->host->directory);
    raft_states_forget(n);
    damage_of(n)->wipes++;
    n->applied = 0;
    add_to_list(p, n, false);
    node_release(n);
    return true;
}

static bool update_member(struct prng *p)
{
    const struct node *n = node_among(p, nullptr);
    return n->member && post(p, "/v3/cluster/member/update", naming(n));
}

/* ---- maintenance ---- */

static bool disarm(struct prng *p)
{
    return post(p, "/v3/maintenance/alarm", "{\"action\":\"DEACTIVATE\",\"alarm\":\"NOSPACE\"}") !=
           nullptr;
}

static bool back_up(struct prng *p)
{
    static unsigned backups;
    ctl(node_among(p, nullptr)->url, "backup backup-%u", ++backups);
    return true;
}

const struct act etcd_acts[] = {
    {"a member of etcd is added", 3, LAYOUT_ETCD, add},
    {"a learner of etcd is added", 2, LAYOUT_ETCD, add_learner},
    {"a member of etcd is removed", 3, LAYOUT_ETCD, remove_member},
    {"a member of etcd is emptied and added again", 2, LAYOUT_ETCD, empty_member},
    {"a member of etcd is updated", 1, LAYOUT_ETCD, update_member},
    {"the alarm of etcd is disarmed", 1, LAYOUT_ETCD, disarm},
    {"a member of etcd is backed up", 1, LAYOUT_ETCD, back_up},
    {.name = nullptr},
};

/* ---- the end ---- */

void etcd_members_register(void)
{
    coverage_add_to(LAYOUT_ETCD, forced);
}

/* As with etcd, a node cannot join once all other members of its --initial-cluster have been removed. */
static void renew_initial_cluster(struct node *n)
{
    const char *option = cluster_option(n->cluster);
    if (!n->member || votes(n) || n->applied > 0 || !n->start[0] ||
        strcmp(option, n->start[0]) == 0)
        return;
    node_hold(n);
    node_kill(n, 0);
    n->start[0] = option;
    node_release(n);
}

void etcd_members_prove_progress(struct prng *p)
{
    remove_lost_members(p);
    if (one_in(p, 6))
        add_node(p, false);
    EACH_NODE(n)
        renew_initial_cluster(n);
    EACH_NODE(n)
        for (uint64_t began = os_now(); n->member && !votes(n); pause_since(began))
            post(p, "/v3/cluster/member/promote", naming(n));
}

/* The leader is forced, because it has all entries. One former voter returns, which has no majority, and must exit. */
static void force_new_cluster(struct node *leader)
{
    struct node *former = nullptr;
    tell("operator", "forces a new cluster of %s", leader->host->name);
    EACH_NODE(n) {
        if (n == leader)
            continue;
        if (!former && votes(n) && node_runs(n))
            former = n;
        node_hold(n);
        node_kill(n, 0);
        n->retired |= n != former;
    }
    os_sleep(SETTLE_US);
    leader->start[2] = "--force-new-cluster";
    node_kill(leader, 0);
    for (uint64_t began = os_now(); leader->served_start != leader->starts || !node_runs(leader) ||
                                    members()->configuration.count > 1;)
        operator_waits(began, "a forced member does not serve alone");
    read_back();
    reach(forced);
    if (!former)
        return;
    former->leaving = true;
    node_release(former);
    for (uint64_t began = os_now(); !former->retired;)
        operator_waits(began, "a former member of a forced cluster does not exit");
}

void etcd_members_force(void)
{
    struct prng p = random_stream("force", 0);
    struct node *leader = nullptr;
    EACH_NODE(n)
        leader = n->led_until == OS_NEVER && votes(n) ? n : leader;
    if (leader && one_in(&p, 3))
        force_new_cluster(leader);
}
