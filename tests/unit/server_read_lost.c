/* The state that answers a read decides whether its min_index is lost, whatever the event loop has seen before. */
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"
#include "tests/support/cases.h"
#include "tests/support/kv_pair.h"

static const uint64_t wall_ms = 1800000000000;

static int read_from(struct state *state, kv_version min_version)
{
    static const struct read_kind get = {read_get, .keyed = true};
    static const struct api_row_encoder raw;
    struct kv_read *r = mem_zalloc(sizeof(*r) + 1);
    *r = (struct kv_read){.kind = &get, .encoder = &raw, .stale = true, .min_version = min_version};
    r->key[r->key_len++] = 'k';
    buf_init(&r->body, 16);
    read_evaluate(&r->request.replica, state);
    const int code = r->code;
    buf_release(&r->body);
    mem_free(r->err);
    mem_free(r);
    return code;
}

static void promotion_overtakes_a_read(void)
{
    struct kv_pair p;
    kv_pair_init(&p);
    kv_pair_start(&p);
    const kv_version copied = kv_rig_apply(&p.source, make_put("k", "copied")).version;
    while (kv_pair_move(&p))
        continue;
    const kv_version lost = kv_rig_apply(&p.source, make_put("k", "lost")).version;
    struct command promotion = kv_pair_command(&p, &p.standby, MIRROR_PROMOTE);
    promotion.wall_ms = wall_ms;
    REQUIRE(kv_rig_apply(&p.standby, promotion).status == 0);
    CHECK_EQ(read_from(p.standby.state, copied), 0);
    CHECK_EQ(read_from(p.standby.state, lost), ERR_WRONG_CLUSTER);
    kv_pair_release(&p);
}

static const struct test_case cases[] = {
    {"a read is refused if a promotion has lost its min_index meanwhile",
     promotion_overtakes_a_read},
};
CASES_MAIN(cases)
