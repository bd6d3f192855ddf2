/* Verifies the members' data directories as raftkv-check data does. That finds errors in files that no client has read. */
#include <sys/stat.h>

#include "lib/base/check.h"
#include "lib/check/nodes/faults_internal.h"
#include "lib/check/verify/verify.h"

static const char *const verified = "the data directories are verified";

void directories_register(void)
{
    coverage_add(verified, true);
}

static void on_finding(void *unused, enum finding kind, const char *line)
{
    (void)unused;
    if (kind == FINDING_WRONG)
        violated(PROMISE_LINEARIZABILITY, ALL_KEYS, "raftkv-check data finds: %s", line);
    if (world.setup->telling == TELL_ALL)
        tell("check", "%s", line);
}

/* A node that has applied nothing may not have entered the cluster yet. */
static void verify_cluster(const struct cluster *c)
{
    const char *paths[NODES_MAX];
    size_t count = 0;
    struct err err;
    EACH_NODE(n)
        if (n->cluster == c && (plan_has_model() ? n->member && n->applied > 0 : n->stopping))
            paths[count++] = node_directory(n);
    if (count == 0)
        return;
    if (verify_data(paths, count, "scratch", &(struct finding_sink){.tell = on_finding}, &err) != 0)
        violated(PROMISE_CRASH, ALL_KEYS, "raftkv-check data fails: %s", err.text);
    reach(verified);
}

void directories_verify(void)
{
    ASSERT(mkdir("scratch", 0700) == 0);
    EACH_CLUSTER(c)
        verify_cluster(c);
}
