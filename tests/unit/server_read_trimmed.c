/* A read in slices whose version leaves the history between two of them. */
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"
#include "tests/support/cases.h"
#include "tests/support/kv_pair.h"

static int read_two_slices(struct kv_read *r, struct state *, struct err *)
{
    r->rest = r->continued ? READ_DONE : READ_CONTINUES;
    return 0;
}

static void trim_after_first_slice(bool names_version)
{
    static const struct read_kind kind = {.evaluate = read_two_slices};
    struct kv_pair p;
    kv_pair_init(&p);
    struct state *state = p.source.state;
    const kv_version first = kv_rig_apply(&p.source, make_put("k", "first")).version;
    struct kv_read *r = mem_zalloc(sizeof(*r));
    *r = (struct kv_read){.kind = &kind, .has_at = names_version, .at = names_version ? first : 0};
    buf_init(&r->body, 16);
    read_evaluate(&r->request.replica, state);
    REQUIRE(r->code == 0 && r->rest == READ_CONTINUES && r->seen == first);

    kv_rig_apply(&p.source, make_put("k", "second"));
    kv_rig_apply(&p.source, (struct command){.op = COMMAND_TICK, .cluster_time_ms = 60000});
    REQUIRE(state_header(state)->floor > first);
    r->continued = true;
    read_evaluate(&r->request.replica, state);
    CHECK_EQ(r->code, names_version ? ERR_COMPACTED : 0);
    CHECK_EQ(r->rest, names_version ? READ_DONE : READ_CONTINUES);
    CHECK_EQ(r->seen, names_version ? first : state_version(state));
    buf_release(&r->body);
    mem_free(r->err);
    mem_free(r);
    kv_pair_release(&p);
}

static void present_is_read(void)
{
    trim_after_first_slice(false);
}

static void version_is_read(void)
{
    trim_after_first_slice(true);
}

static const struct test_case cases[] = {
    {"a read of the present starts again", present_is_read},
    {"a read that names its version is refused", version_is_read},
};
CASES_MAIN(cases)
