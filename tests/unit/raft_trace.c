/* The core's decisions: what is kept when a follower takes one append after the other, and their
 * sentences. */
#include "lib/raft/raft_internal.h"

#include <string.h>

#include "lib/base/mem.h"
#include "tests/support/cases.h"

enum { APPENDS = 1000 };

static void elections_outlast_appends(void)
{
    const enum raft_decision routine[] = {TRACE_APPEND_TAKEN, TRACE_PIPELINE, TRACE_COMPACTED};
    struct raft *r = mem_zalloc(sizeof(*r));
    struct raft_trace out[RAFT_TRACE_MAX + RAFT_TRACE_OLDER_MAX];

    raft_trace_add(r, TRACE_CAMPAIGNS, 0, 0, 0, 0, 0);
    for (uint64_t i = 0; i < APPENDS; i++)
        raft_trace_add(r, routine[i % 3], 1, i, 1, i + 1, i);
    uint32_t count = raft_trace_read(r, 0, out, RAFT_TRACE_MAX + RAFT_TRACE_OLDER_MAX);
    CHECK_EQ(count, RAFT_TRACE_MAX + 1);
    CHECK_EQ(out[0].decision, TRACE_CAMPAIGNS);
    CHECK_EQ(out[0].number, 1);
    for (uint32_t i = 1; i < count; i++)
        CHECK_EQ(out[i].number, APPENDS + 1 - RAFT_TRACE_MAX + i);
    /* The newest, if not all are wanted, and nothing twice. */
    CHECK_EQ(raft_trace_read(r, 0, out, 10), 10);
    CHECK_EQ(out[9].number, APPENDS + 1);
    CHECK_EQ(raft_trace_read(r, APPENDS, out, RAFT_TRACE_MAX), 1);
    CHECK_EQ(raft_trace_read(r, APPENDS + 1, out, RAFT_TRACE_MAX), 0);
    mem_free(r);
}

static void sentences(void)
{
    struct raft_trace leads = {.decision = TRACE_LEADS, .term = 2, .a = 2, .b = 1};
    const char *want = "leads in term 2: no-op at 2, commit 1";
    char text[100], cut[8];

    CHECK_EQ(raft_trace_format(&leads, text, sizeof(text), nullptr, nullptr), strlen(want));
    CHECK(strcmp(text, want) == 0);
    CHECK_EQ(raft_trace_format(&leads, cut, sizeof(cut), nullptr, nullptr), strlen(want));
    CHECK(strcmp(cut, "leads i") == 0);
}

static const struct test_case cases[] = {
    {"elections outlast appends", elections_outlast_appends},
    {"a sentence states the decision, and tells its length when it is cut", sentences},
};
CASES_MAIN(cases)
