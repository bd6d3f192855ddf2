/*
 * Takes a state of raftkv-etcd from format 4 to dense versions, while new sessions displace each other. The clusters of
 * raftkv-etcd begin in the latest format, so none of their sessions is older than the dense versions.
 */
#include "lib/base/mem.h"
#include "lib/check/nodes/offline/offline_internal.h"
#include "lib/store/state/kv_store.h"

enum { WRITES_MAX = 4 }; /* in each format */

static struct apply_result apply(struct state *s, const struct command *c)
{
    struct apply_result result;
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(c));
    command_encode(c, e->data);
    entry_seal(e);
    entry_place(e, state_applied(s) + 1, 1);
    MUST(state_apply(s, e, &result, &offline_err));
    entry_unref(e);
    REQUIRE(result.status == 0, "an entry of kind %d has the status %d", (int)c->op, result.status);
    return result;
}

/* Most writes delete a key that does not exist. The reply to each must name a version that exists. */
static void write_some(struct state *s, struct prng *p)
{
    for (uint64_t i = between(p, 1, WRITES_MAX); i > 0; i--) {
        const bool changes = one_in(p, 4);
        const struct command write = {
            .op = changes ? COMMAND_PUT : COMMAND_DELETE,
            .key = slice_str(changes ? "present" : "absent"),
            .value = slice_str(changes ? "value" : ""),
            .client = slice_str(text("client%" PRIu64, state_applied(s))),
            .seq = 1,
        };
        const struct apply_result result = apply(s, &write);
        REQUIRE(result.version == state_version(s),
                "a write is answered with version %" PRIu64 ", but leads to version %" PRIu64,
                result.version, state_version(s));
    }
}

void dense_state_exercise(void)
{
    static const struct digest cluster_id = {.hi = 1, .lo = 1};
    struct prng p = random_stream("dense", 0);
    struct data_dir *dir = offline_directory("dense");
    struct kv_image *image = mem_alloc(sizeof(*image));
    struct state_options options = state_options_default;
    struct kv_writer *writer;
    struct kv_reader *reader;
    struct state_base base;
    options.sessions_max = (uint32_t)ONE_OF(&p, 1, 1, 2);
    MUST(kv_store_prepare(dir, 1, true, &offline_err));
    MUST(kv_writer_open(dir, 1, &cluster_id, &writer, &offline_err));
    MUST(kv_writer_image(writer, image, &offline_err));
    MUST(kv_reader_open(dir, 1, &reader, &offline_err));
    kv_reader_base(reader, &base);
    struct state *s = state_new(&options, &base, &image->image);
    apply(s, &(struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_4});
    apply(s, &(struct command){.op = COMMAND_STAGE, .stage = STAGE_OPEN});
    write_some(s, &p);
    apply(s, &(struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    REQUIRE(state_is_dense(state_header(s)), "an upgrade does not lead to dense versions");
    write_some(s, &p);
    state_free(s);
    mem_free(image);
    kv_reader_close(reader);
    kv_writer_close(writer);
    data_dir_close(dir);
}
