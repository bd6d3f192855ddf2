/* Reads in slices, between which the state changes or their version leaves the history. */
#include <stdio.h>

#include "lib/base/mem.h"
#include "lib/base/tuning.h"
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

static int append_key(struct buf *out, const struct row *row, bool, bool)
{
    return buf_append(out, row->key.data, row->key.len);
}

static int append_end(const struct api_page_end *end, struct buf *out)
{
    return buf_append(out, end->next ? "+" : ".", 1);
}

static void page_passes_deleted_keys(void)
{
    static const struct read_kind kind = {.evaluate = read_page};
    static const struct api_row_encoder encoder = {.page_row = append_key, .page_end = append_end};
    struct kv_pair p;
    char key[16];
    uint32_t slices = 0;
    kv_pair_init(&p);
    kv_rig_apply(&p.source, make_put("a", "v"));
    kv_rig_apply(&p.source, make_put("z", "v"));
    for (uint32_t i = 0; i < 2 * tuning_default.read_slice_rows + 100; i++) {
        snprintf(key, sizeof(key), "k%u", i);
        kv_rig_apply(&p.source, make_put(key, "v"));
        kv_rig_apply(&p.source, make_delete(key));
    }
    struct scan *scan = mem_zalloc(sizeof(*scan));
    struct kv_read *r = mem_zalloc(sizeof(*r));
    scan->range = (struct state_scan){.limit = 10, .bytes_max = 1000};
    *r = (struct kv_read){.kind = &kind, .encoder = &encoder, .query = scan};
    buf_init(&scan->last, LIMIT_KEY_BYTES);
    buf_init(&r->body, 16);
    do {
        r->continued = slices++ > 0;
        read_evaluate(&r->request.replica, p.source.state);
        kv_rig_apply(&p.source, make_put("y", "v"));
    } while (r->code == 0 && r->rest == READ_CONTINUES);
    CHECK_EQ(r->code, 0);
    CHECK_EQ(slices, 3);
    CHECK_EQ(slice_compare(slice_of(r->body.data, r->body.len), slice_of("az.", 3)), 0);
    buf_release(&r->body);
    mem_free(r);
    scan_free(scan);
    kv_pair_release(&p);
}

static const struct test_case cases[] = {
    {"a page of the present passes deleted keys in slices, at one version",
     page_passes_deleted_keys},
    {"a read of the present starts again", present_is_read},
    {"a read that names its version is refused", version_is_read},
};
CASES_MAIN(cases)
