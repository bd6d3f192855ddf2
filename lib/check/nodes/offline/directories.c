/* Verifies the members' data directories as raftkv-check data does. That finds errors in files that no client has read. */
#include <sys/stat.h>

#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/verify/verify.h"

static const char *const verified = "the data directories are verified";

void directories_register(void)
{
    coverage_add(verified, true);
    offline_register();
}

static void on_finding(void *, enum finding kind, const char *line)
{
    if (kind == FINDING_WRONG)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "raftkv-check data finds: %s", line);
    if (world.setup->telling == TELL_ALL)
        tell("check", "%s", line);
}

static int verify(const char *const *paths, size_t count, struct finding_sink sink, struct err *err)
{
    mkdir(SCRATCH, 0700);
    return verify_data(paths, count, SCRATCH, &sink, err);
}

static void on_damage(void *passes, enum finding kind, const char *line)
{
    if (kind == FINDING_FACT || kind == FINDING_NOTE)
        return;
    *(bool *)passes = false;
    tell("check", "%s", line);
}

bool directories_pass(const struct node *n)
{
    const char *path = node_directory(n);
    bool passes = true;
    return verify(&path, 1, (struct finding_sink){on_damage, &passes}, nullptr) == 0 && passes;
}

static bool must_be_intact(const struct node *n)
{
    return !damage_of(n)->present && raft_states_id(n) != 0 &&
           (plan_has_model() ? n->member : n->stopping);
}

void directories_compare(const struct cluster *c)
{
    const char *paths[NODES_MAX];
    size_t count = 0;
    struct err err;
    EACH_NODE(n)
        if (n->cluster == c && must_be_intact(n))
            paths[count++] = node_directory(n);
    if (count == 0)
        return;
    if (verify(paths, count, (struct finding_sink){.tell = on_finding}, &err) != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "raftkv-check data fails: %s", err.text);
    reach(verified);
}

void directories_verify(void)
{
    struct prng p = random_stream("examined", 0);
    const struct node *chosen = nullptr;
    unsigned count = 0;
    EACH_CLUSTER(c)
        directories_compare(c);
    EACH_NODE(n)
        if (world.plan.layout != LAYOUT_SPACE && must_be_intact(n) && one_in(&p, ++count))
            chosen = n;
    offline_run(chosen);
}
