/*
 * Runs raftkv-etcd on the directories that an etcd has left, while faults strike. Every answer, from the first one on,
 * must show the data of one and the same log, and that log must have every write that etcd may have acknowledged.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/conversion_internal.h"
#include "lib/check/nodes/operator_internal.h"

enum { PAUSE_MS = 400, WRITES_MAX = CLIENTS_MAX * REQUESTS_MAX };

static uint32_t candidates; /* the members whose logs agree with all answers so far */
static struct {
    bool acknowledged;
    uint64_t revision;
} writes[WRITES_MAX];
static unsigned write_count;
static const struct node *copier; /* the leader that has taken the last step of the copy */

static const struct {
    const char *event, *situation;
} logged[] = {
    {" log of etcd chosen ", "conversion: a log is chosen"},
    {" conversion abandoned ", "conversion: it begins again"},
    {" cluster formed ", "conversion: a member founds the cluster"},
};

void conversion_register(void)
{
    for (size_t i = 0; i < COUNT(logged); i++)
        coverage_add_to(LAYOUT_CONVERSION, logged[i].situation);
    coverage_add_to(LAYOUT_CONVERSION, "conversion: another leader continues the copy");
    coverage_add_to(LAYOUT_CONVERSION, "conversion: a log lacks acknowledged writes");
    coverage_add_to(LAYOUT_CONVERSION, "conversion: a member is lost");
}

/* ---- the steps, at which faults strike ---- */

void conversion_logged(struct node *n, const char *line)
{
    for (size_t i = 0; i < COUNT(logged); i++) {
        if (strstr(line, logged[i].event)) {
            reach(logged[i].situation);
            truth_step(n, AIM_CONVERSION);
        }
    }
}

void conversion_applied(struct node *n, const struct state_header *after)
{
    static uint64_t revision;
    if (after->mirror_revision <= revision || n->led_until != OS_NEVER)
        return;
    if (after->mirror_revision > 2 && copier != n)
        reach("conversion: another leader continues the copy");
    revision = after->mirror_revision;
    copier = revision > 1 ? n : NULL; /* the first step only chooses the log */
    truth_step(n, AIM_CONVERSION);
}

static void lose_member(void *unused)
{
    struct prng p = random_stream("loss", 0);
    struct node *n;
    bool while_copying = !one_in(&p, 4);
    (void)unused;
    while ((n = truth_await_step(world.began + world.plan.duration)) != NULL &&
           ((while_copying && n != copier) || one_in(&p, 2)))
        continue;
    if (n) {
        tell("fault", "%s is lost for good", n->host->name);
        reach("conversion: a member is lost");
        node_retire(n);
    }
    thread_ends();
}

/* ---- calls ---- */

static void judge_keys(const struct node *n, uint64_t at, const char *keys)
{
    const char *wanted = "";
    for (unsigned i = 0; i < world.plan.members; i++) {
        const struct etcd_outcome o = etcd_logs_outcome(i, at);
        if (!(candidates >> i & 1))
            continue;
        if (strcmp(o.keys, keys) != 0)
            candidates &= ~(UINT32_C(1) << i);
        wanted = text("%s; member %u has %s", wanted, i + 1, o.keys);
    }
    if (candidates == 0)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                 "%s shows %sat revision %" PRIu64
                 ", which is not what an earlier answer or a log with all "
                 "acknowledged writes has%s",
                 n->host->name, keys, at, wanted);
}

/* Returns whether the node has answered. */
static bool read_keys(struct stream *s, const struct node *n, uint64_t at, bool serializable)
{
    const char *keys = "";
    json_t *reply = gateway_post(
        s, n, "/v3/kv/range",
        text("{\"key\":\"%s\",\"range_end\":\"%s\",\"revision\":%" PRIu64 ",\"serializable\":%s}",
             gateway_encoded("a"), gateway_encoded("b"), at, serializable ? "true" : "false"));
    if (reply && strstr(string_of(reply, "message"), "has been compacted"))
        keys = "compacted";
    else if (!reply || s->status != 200)
        return false;
    EACH_IN(kv, reply, "kvs")
        keys = text("%s" CONVERSION_KEY_FORMAT, keys, gateway_decoded(kv, "key"),
                    (uint64_t)strtoull(gateway_decoded(kv, "value"), NULL, 10),
                    gateway_integer(kv, "create_revision"), gateway_integer(kv, "mod_revision"),
                    gateway_integer(kv, "version"));
    if (strcmp(keys, "compacted") != 0 || at == 0 ||
        !majority_lacked_space()) /* the history yields to that */
        judge_keys(n, at, keys);
    return true;
}

static bool write_key(struct stream *s, const struct node *n)
{
    unsigned number = write_count++;
    ASSERT(number < WRITES_MAX);
    json_t *reply = gateway_post(s, n, "/v3/kv/put",
                                 text("{\"key\":\"%s\"}", gateway_encoded(text("new/%u", number))));
    if (!reply || s->status != 200)
        return false;
    writes[number].acknowledged = true;
    writes[number].revision = gateway_integer(json_object_get(reply, "header"), "revision");
    return true;
}

static uint64_t lowest_revision(void)
{
    uint64_t lowest = UINT64_MAX;
    for (unsigned i = 0; i < world.plan.members; i++)
        if (candidates >> i & 1 && etcd_logs_outcome(i, 0).revision < lowest)
            lowest = etcd_logs_outcome(i, 0).revision;
    return lowest;
}

static void client_thread(void *item)
{
    struct prng chance = random_stream("client", *(const unsigned *)item), *p = &chance;
    struct stream *s = mem_zalloc(sizeof(*s));
    for (unsigned i = 0; i < world.plan.requests && os_now() < world.began + world.plan.duration;
         i++) {
        const struct node *n = node_among(p, NULL);
        if (one_in(p, 3))
            write_key(s, n);
        else
            read_keys(s, n, one_in(p, 2) ? 0 : between(p, 1, lowest_revision()), one_in(p, 2));
        os_sleep(prng_below(p, PAUSE_MS * OS_MS));
    }
    stream_close(s);
    thread_ends();
}

/* ---- the run ---- */

static void prepare_directory(struct node *n, unsigned member)
{
    etcd_logs_write(member, n->host->directory);
    if (!etcd_logs_outcome(member, 0).allowed) {
        reach("conversion: a log lacks acknowledged writes");
        candidates &= ~(UINT32_C(1) << member);
    }
}

static void start_late(void *node)
{
    struct node *n = node;
    struct prng p = random_stream("start", n->host->number);
    os_sleep(prng_below(&p, ONE_OF(&p, OS_MS, OS_S, world.plan.duration)));
    node_start(n);
    thread_ends();
}

static void check_member(struct stream *s, const struct node *n)
{
    const char *new_keys = text("{\"key\":\"%s\",\"range_end\":\"%s\"}", gateway_encoded("new/"),
                                gateway_encoded("new0"));
    uint64_t began = os_now(), found[WRITES_MAX] = {0};
    json_t *reply = NULL;
    while (!read_keys(s, n, 0, false) || !write_key(s, n) ||
           !(reply = gateway_post(s, n, "/v3/kv/range", new_keys)) || s->status != 200) {
        if (os_now() > patience_from(began))
            violated(PROMISE_PROGRESS, ALL_KEYS, "%s does not serve after the last fault: %.300s",
                     n->host->name, s->body.len > 0 ? (const char *)s->body.data : "");
        os_sleep(PAUSE_MS * OS_MS);
    }
    EACH_IN(kv, reply, "kvs")
        found[strtoul(gateway_decoded(kv, "key") + strlen("new/"), NULL, 10)] =
            gateway_integer(kv, "mod_revision");
    for (unsigned i = 0; i < write_count; i++)
        if (writes[i].acknowledged &&
            (found[i] != writes[i].revision || found[i] <= lowest_revision()))
            violated(PROMISE_LINEARIZABILITY, ALL_KEYS,
                     "%s has new/%u at revision %" PRIu64 ", which was acknowledged at %" PRIu64
                     "; etcd has ended at %" PRIu64,
                     n->host->name, i, found[i], writes[i].revision, lowest_revision());
    for (uint64_t at = 1 + (uint64_t)(n - world.nodes); at <= lowest_revision();
         at += world.plan.members)
        read_keys(s, n, at, true);
}

void conversion_run(void)
{
    static unsigned items[CLIENTS_MAX];
    static struct stream stream;
    const struct plan *plan = &world.plan;
    struct prng p = random_stream("conversion", 0);
    struct cluster *c = cluster_new();
    limits_choose();
    etcd_logs_draw(plan->members);
    candidates = (UINT32_C(1) << plan->members) - 1;
    for (unsigned i = 0; i < plan->members; i++)
        node_prepare(c);
    for (unsigned i = 0; i < plan->members; i++)
        prepare_directory(&world.nodes[i], i);
    bool loses_member = one_in(&p, 3) && plan->members > 2 && item_runs(ITEM_ACTS);
    damage_expect_departures(c, loses_member);
    world.began = os_now();
    world.healed_at = OS_NEVER;
    world.busy = 1 + plan->members + plan->clients + loses_member;
    os_thread(faults_run, NULL);
    if (loses_member)
        os_thread(lose_member, NULL);
    EACH_NODE(n)
        os_thread(start_late, n);
    for (unsigned i = 0; i < plan->clients; i++) {
        items[i] = i;
        os_thread(client_thread, &items[i]);
    }
    while (world.busy > 0)
        os_await(&world.busy, OS_NEVER);
    remedies_finish();
    EACH_NODE(n)
        if (!n->retired)
            check_member(&stream, n);
    stream_close(&stream);
    nodes_stop();
}
