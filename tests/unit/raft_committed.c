/* A member that hears of a commit outside Raft's messages adopts it only for entries that must be the committed ones. */
#include "tests/support/cluster.h"

static raft_index tell(struct cluster *c, raft_index index, raft_term term)
{
    cluster_step(c, 2, (struct raft_event){.type = RAFT_COMMITTED, .index = index, .term = term});
    return raft_commit_index(cluster_core(c, 2));
}

static void only_entries_of_that_term(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3});
    const raft_term term = raft_term_current(cluster_core(c, 2));
    const raft_index before = raft_last_index(cluster_core(c, 2));
    cluster_append(c, 2,
                   APPEND(1, term, before, term, ((raft_term[]){term, term, term, 0}), before));
    REQUIRE(raft_last_index(cluster_core(c, 2)) == before + 3);
    CHECK_EQ(tell(c, before + 2, term + 1), before);
    CHECK_EQ(tell(c, before + 1, term), before + 1);
    CHECK_EQ(tell(c, before, term), before + 1);
    CHECK_EQ(tell(c, before + 9, term), before + 3);
    cluster_free(c);
}

/* A leader appends a configuration only after the one before it is committed, whatever its commit index says. */
static void forgotten_configuration_stays(void)
{
    struct cluster *c = cluster_elected((struct cluster_plan){.voters = 3});
    const struct raft *core = cluster_core(c, 2);
    const raft_term term = raft_term_current(core);
    const raft_index before = raft_last_index(core), last = before + RAFT_CONFIGURATIONS_MAX;
    struct raft_configuration next = *raft_configuration_latest(core);
    for (next.index = before + 1; next.index <= last; next.index++) {
        struct cluster_append a = APPEND(1, term, next.index - 1, term, TERMS(term), before);
        a.configuration = &next;
        cluster_append(c, 2, a);
    }
    REQUIRE(raft_last_index(core) == last);
    cluster_append(c, 2, APPEND(3, term + 1, before, term, TERMS(term + 1), before));
    CHECK_EQ(raft_last_index(core), last);
    cluster_free(c);
}

static const struct test_case cases[] = {
    {"§3.6.3 a reported commit counts only for entries of the reporter's term",
     only_entries_of_that_term},
    {"§4.1 the oldest configuration that is remembered is never truncated",
     forgotten_configuration_stays},
};

CASES_MAIN(cases)
