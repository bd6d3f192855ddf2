/* Follows the steps by which nodes repair themselves or replace others, and requires a cause for each. */
#include <glob.h>
#include <string.h>

#include "lib/base/program.h"
#include "lib/check/nodes/inspection/reports_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/net/http/http_client.h"
#include "lib/store/repair/damaged_files.h"
#include "lib/store/repair/repair_record.h"
#include "lib/store/state/kv_link.h"

/* A spare looks at the voters once in a second, and learns of them through the leader. It may miss what is shorter. */
enum { GLANCE_US = 2500000 };
enum { CRAMPED_CHUNKS = 3, SNAPSHOT_RESERVE_BYTES = 16 << 20 };
enum {
    SPARE_BYTES = 8192
}; /* less than any state, but the new one may be a little larger than the old */

static const struct {
    const char *event; /* in a node's log */
    const char *situation;
} findings[] = {
    {" scrub found damage ", "repair: a scrub finds a damaged state"},
    {" log repaired ", "repair: a damaged part of the log is dropped"},
    {" state diverged ", "repair: a member is quarantined"},
    {" applying halted ", "repair: an entry needs damaged data"},
    {" read found damage ", "repair: a read finds a damaged state"},
    {" restarting what=\"this node", "repair: a fatal error restarts the process"},
    {" repairing what=", "repair: a member seeks a state"},
    {" log damaged ", "repair: a member finds its log damaged"},
    {" replacing what=", "repair: an empty node asks to replace its former member"},
};

#define CONFIRMED         "repair: a state is fetched that a majority has confirmed"
#define UNCONFIRMED       "repair: a state is fetched without a majority"
#define BESIDE_QUARANTINE "repair: a member seeks a state while another is quarantined"
#define DIVERGED_KEPT     "repair: a diverged state is kept"
#define GIVEN_UP          "repair: a damaged log is given up"
#define SPARE_ASKS        "repair: a spare asks to replace a voter"

/* A time in which messages have come without a long pause. */
struct contact {
    uint64_t since, last;
};

static struct {
    struct contact with_leader, as_follower;
    uint64_t answered_at; /* when a leader had last been hearing from it for longer than a glance */
    uint64_t repair_began;
    bool cramped;      /* its next measurement finds no space for a snapshot */
    unsigned refusals; /* such measurements so far */
    bool awaits_state; /* the node has deleted a `cramped` state, and has no other yet */
    bool said_unreplaced;
    bool left_diverged; /* a state has been replaced whose quarantine it had recorded */
} facts[NODES_MAX];

void repairs_register(void)
{
    static const char *const others[] = {CONFIRMED, UNCONFIRMED,   BESIDE_QUARANTINE,
                                         GIVEN_UP,  DIVERGED_KEPT, SPARE_ASKS};
    for (size_t i = 0; i < COUNT(findings); i++)
        coverage_add_to(LAYOUT_HEALING, findings[i].situation);
    for (size_t i = 0; i < COUNT(others); i++)
        coverage_add_to(LAYOUT_HEALING, others[i]);
}

/* ---- the state ---- */

static void check_source(const struct node *n, const char *line)
{
    reach(strstr(line, " confirmed=yes") ? CONFIRMED : UNCONFIRMED);
    EACH_NODE(source)
        if (strstr(line, text(" from=%s ", source->host->name)) && damage_of(source)->quarantined &&
            damage_of(source)->quarantined < facts[n - world.nodes].repair_began)
            violated(PROMISE_HEALING, ALL_KEYS, "%s has fetched the diverged state of %s",
                     n->host->name, source->host->name);
}

void repairs_logged(const struct node *n, const char *line)
{
    const struct damage *d = damage_of(n);
    EACH_NODE(other)
        if (other != n && damage_of(other)->quarantined && strstr(line, " repairing what="))
            reach(BESIDE_QUARANTINE);
    if (strstr(line, " repairing what="))
        facts[n - world.nodes].repair_began = os_now();
    if (strstr(line, " state fetched "))
        check_source(n, line);
    n->cluster->replaced_unattended |= world.plan.unattended && strstr(line, " kind=replace ");
    facts[n - world.nodes].said_unreplaced |= strstr(line, " not replaced ") != nullptr;
    for (size_t i = 0; i < COUNT(findings); i++) {
        if (!strstr(line, findings[i].event))
            continue;
        if (!d->present && !d->diverges)
            violated(PROMISE_HEALING, ALL_KEYS, "nothing has damaged %s, but it logs: %s",
                     n->host->name, line);
        reach(findings[i].situation);
    }
}

WRAP(int, repair_record_write, struct data_dir *dir, const struct repair_record *r, struct err *err)
{
    struct damage *d = damage_of(node_current());
    aims_pass(AIM_REPAIR);
    int code = real_repair_record_write(dir, r, err);
    if (code == 0 && r->need == REPAIR_DIVERGED && !d->quarantined)
        d->quarantined = os_now();
    return code;
}

WRAP(int, damaged_keep_state, struct data_dir *dir, uint64_t generation, struct err *err)
{
    aims_pass(AIM_REPAIR);
    return real_damaged_keep_state(dir, generation, err);
}

/* The states of these runs are too small for that, so a disk only claims to lack the space for a second one. It does so
 * when the receiver of a snapshot has written a chunk: until a `cramped` state is deleted, or else a few times,
 * because each refusal doubles the pause before the next attempt. */
WRAP(uint64_t, snapshot_receive_offset, const struct snapshot_receiver *r)
{
    const struct node *n = node_current();
    if (n && world.plan.unattended && damage_of(n)->present &&
        (damage_of(n)->cramped || ((n->starts % 2 == 0 || facts[n - world.nodes].awaits_state) &&
                                   facts[n - world.nodes].refusals < CRAMPED_CHUNKS)))
        facts[n - world.nodes].cramped = true;
    return real_snapshot_receive_offset(r);
}

WRAP(uint64_t, kv_link_free_bytes, const struct data_dir *dir, uint64_t generation)
{
    const struct node *n = node_current();
    if (!n || !facts[n - world.nodes].cramped)
        return real_kv_link_free_bytes(dir, generation);
    facts[n - world.nodes].cramped = false;
    facts[n - world.nodes].refusals++;
    return SNAPSHOT_RESERVE_BYTES + SPARE_BYTES;
}

WRAP(int, damaged_delete_state, struct data_dir *dir, uint64_t generation, struct err *err)
{
    const struct node *n = node_current();
    if (!damage_of(n)->present || damage_of(n)->quarantined)
        violated(PROMISE_HEALING, ALL_KEYS, "%s deletes a state that passes its checksums",
                 n->host->name);
    EACH_NODE(other)
        if (other != n && damage_of(n)->cramped && facts[other - world.nodes].awaits_state)
            violated(PROMISE_HEALING, ALL_KEYS,
                     "%s deletes its state before that of %s has been replaced", n->host->name,
                     other->host->name);
    /* A leader sends one snapshot at a time, so it turns to another member only if this transfer fails. */
    facts[n - world.nodes].awaits_state |= damage_of(n)->cramped;
    facts[n - world.nodes].refusals = damage_of(n)->cramped ? CRAMPED_CHUNKS - 2 : CRAMPED_CHUNKS;
    damage_of(n)->cramped = false;
    aims_pass(AIM_REPAIR);
    return real_damaged_delete_state(dir, generation, err);
}

/* A snapshot spreads a divergence that is not known yet, and the majority may then have either state. */
void repairs_state_sent(const struct node *sender)
{
    if (!damage_of(sender)->diverges || damage_of(sender)->quarantined)
        return;
    EACH_NODE(n)
        damage_of(n)->diverges = damage_of(n)->diverged = damage_of(n)->disputed = true;
}

void repairs_state_replaced(const struct node *n, uint64_t generation)
{
    struct damage *d = damage_of(n);
    if (!world.plan.unattended)
        return;
    facts[n - world.nodes].awaits_state = false;
    d->present &= d->of_log || generation <= d->generation;
    d->diverges = d->disputed || d->flushes_wrongly;
    facts[n - world.nodes].left_diverged |= d->quarantined != 0;
    d->quarantined = 0;
}

/* Damage may have removed any file. */
void repairs_require_diverged(void)
{
    EACH_NODE(n) {
        glob_t found;
        if (!facts[n - world.nodes].left_diverged || damage_of(n)->id != 0 || n->retired)
            continue;
        if (glob(text("%s/diverged.*.db", node_directory(n)), 0, nullptr, &found) != 0)
            violated(PROMISE_HEALING, ALL_KEYS, "%s has deleted a state that passed its checksums",
                     n->host->name);
        globfree(&found);
        reach(DIVERGED_KEPT);
    }
}

/* ---- the log ---- */

/* Each committed entry that the log may have must have been on the disks of a majority without it. */
WRAP(int, damaged_keep_all, struct data_dir *dir, struct err *err)
{
    struct node *n = node_current();
    const uint64_t committed = cluster_latest(n->cluster)->index,
                   durable = raft_states_last(n, CORE_DURABLE);
    unsigned holders = 0;
    EACH_NODE(other)
        holders += other != n && other->cluster == n->cluster &&
                   raft_states_durable(other, &(struct call){.ended_at = os_now()}) >=
                       (durable < committed ? durable : committed);
    if (!damage_of(n)->of_log || holders <= world.plan.members / 2)
        violated(PROMISE_HEALING, ALL_KEYS, "%s gives up a log that %s", n->host->name,
                 damage_of(n)->of_log ? "the cluster needs" : "nothing has damaged");
    if (raft_states_id(n) != 0)
        damage_forget_member(n);
    reach(GIVEN_UP);
    aims_pass(AIM_REPAIR);
    return real_damaged_keep_all(dir, err);
}

/* A repair needs no supervisor. A node exits only if it has been asked to stop, if the cluster cannot confirm that it may
 * give up its log, or if it has been removed. */
bool repairs_explain_exit(const struct node *n, int status, const char *last_line)
{
    const bool unreplaced = facts[n - world.nodes].said_unreplaced;
    facts[n - world.nodes].said_unreplaced = false;
    return damage_of(n)->present &&
           (status == OS_EXECUTED ||
            (status == EXIT_INTERNAL && (n->stopping || unreplaced ||
                                         strstr(last_line, "has been removed from the cluster"))));
}

/* ---- spares ---- */

static void note_contact(struct contact *c, uint64_t pause_us)
{
    c->since = os_now() > c->last + pause_us ? os_now() : c->since;
    c->last = os_now();
}

void repairs_hear(const struct node *n, const struct raft_message *m)
{
    const uint64_t election_us = world.plan.election_ms * OS_MS;
    if (m->type == RAFT_APPEND || m->type == RAFT_HEARTBEAT)
        note_contact(&facts[n - world.nodes].with_leader, election_us + GLANCE_US);
    if (m->type != RAFT_HEARTBEAT_REPLY || n->led_until != OS_NEVER)
        return;
    EACH_NODE(from) {
        struct contact *c = &facts[from - world.nodes].as_follower;
        if (raft_states_id(from) != m->from)
            continue;
        note_contact(c, election_us);
        if (c->last > c->since + GLANCE_US)
            facts[from - world.nodes].answered_at = os_now();
    }
}

static void check_request(const struct node *spare, const char *url)
{
    const uint64_t wait_us = world.plan.spare_ms * OS_MS / 100 * 99; /* its clock may run fast */
    reach(SPARE_ASKS);
    if (os_now() < facts[spare - world.nodes].with_leader.since + wait_us)
        violated(PROMISE_HEALING, ALL_KEYS,
                 "%s asks to replace a voter, although it has had a leader only for %" PRIu64 " ms",
                 spare->host->name,
                 (os_now() - facts[spare - world.nodes].with_leader.since) / OS_MS);
    EACH_NODE(n)
        if (strstr(url, text("/%016" PRIx64 "/", raft_states_id(n))) &&
            os_now() + GLANCE_US < facts[n - world.nodes].answered_at + wait_us)
            violated(PROMISE_HEALING, ALL_KEYS,
                     "%s asks to replace %s, which has answered the leader %" PRIu64 " ms ago",
                     spare->host->name, n->host->name,
                     (os_now() - facts[n - world.nodes].answered_at) / OS_MS);
}

/* A spare without a member asks to replace its former self, and a forwarded request has more headers. */
WRAP(struct http_pending *, http_client_call, struct http_client *c, const struct http_call *call,
     http_done *done, void *argument)
{
    const struct node *n = node_current();
    if (n && n->spare && raft_states_id(n) != 0 && call->header_count == 1 &&
        strstr(call->url, "/replace")) {
        os_unbilled_begin();
        check_request(n, call->url);
        os_unbilled_end();
    }
    return real_http_client_call(c, call, done, argument);
}
