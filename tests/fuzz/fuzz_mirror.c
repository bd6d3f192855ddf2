/* What a cluster gets from its partner: a step, a message, or pages that a standby imports one after the other.
 * The first byte chooses. Each of the pages follows its length, which is a u16. */
#include <bsd/sys/endian.h>

#include "lib/check/sim/base_map.h"
#include "lib/kv/mirror/mirror_page.h"
#include "tests/fuzz/fuzz.h"

/* A step has one encoding. */
static void fuzz_step(struct slice in, struct buf *out)
{
    struct mirror_step step;
    if (mirror_step_decode(in, &step))
        FUZZ_CHECK(mirror_step_append(out, &step) == 0 &&
                   slice_compare(in, slice_of(out->data, out->len)) == 0);
}

/* A standby in any state must be safe to answer. */
static void answer(struct state *source, const struct mirror_message *m)
{
    struct buf page;
    struct err err;
    buf_init(&page, MIRROR_PAGE_BYTES_MAX);
    const struct mirror_page_limits limits = {
        .bytes = 64, .items = 2, .sessions = 1, .with_gaps = true};
    int code = state_export(source, &m->side, &m->position, &limits, &page, &err);
    FUZZ_CHECK(code == 0 || code == ERR_COMPACTED || code == ERR_FUTURE_VERSION);
    buf_release(&page);
}

/* ---- a state ---- */

struct cluster {
    struct base_map *map;
    struct state *state;
};

/* Returns the status. A partner can send system rows that contradict each other, which ERR_CORRUPT reports when
 * they are used. */
static int apply(struct cluster *c, struct command command)
{
    struct entry *e = entry_alloc(RAFT_NORMAL, command_encoded_bytes(&command));
    struct apply_result result;
    struct err err;
    command_encode(&command, e->data);
    entry_seal(e);
    entry_place(e, state_applied(c->state) + 1, 1);
    int code = state_apply(c->state, e, &result, &err);
    FUZZ_CHECK(code == 0 || (code == ERR_CORRUPT && command.op != COMMAND_MIRROR));
    entry_unref(e);
    return result.status;
}

static int take(struct cluster *c, struct mirror_step step, struct buf *space)
{
    buf_clear(space);
    FUZZ_CHECK(mirror_step_append(space, &step) == 0);
    return apply(c, (struct command){COMMAND_MIRROR, .mirror = slice_of(space->data, space->len)});
}

static void restart(struct cluster *c)
{
    struct state_options options = state_options_default;
    struct state_image image;
    options.memtable_rows_max = options.sessions_max = 4;
    for (const struct memtable *m; c->state && (m = state_freeze(c->state));) {
        uint8_t header[STATE_HEADER_BYTES];
        size_t header_len = state_header_encode(memtable_header(m), header);
        FUZZ_CHECK(state_header_decode(slice_of(header, header_len), &image.header, nullptr) == 0);
        base_map_flush(c->map, m);
        state_flushed(c->state, m);
    }
    state_free(c->state);
    base_map_image(c->map, &image);
    c->state = state_new(&options, base_map_base(c->map), &image);
}

static struct cluster cluster_new(enum mirror_step_kind kind, struct buf *space)
{
    struct cluster c = {.map = base_map_new()};
    restart(&c);
    apply(&c, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    FUZZ_CHECK(take(&c, (struct mirror_step){kind, .partner = {1, 1}, .urls = slice_str("u")},
                    space) == 0);
    return c;
}

static void cluster_free(struct cluster *c)
{
    state_free(c->state);
    base_map_free(c->map);
}

static int accept_row(void *argument, const struct row *row)
{
    FUZZ_CHECK(row->version <= *(kv_version *)argument);
    return 0;
}

static void read_keys(struct cluster *c)
{
    kv_version version = state_version(c->state), floor = state_header(c->state)->floor;
    struct state_scan scan = {.limit = 100, .bytes_max = UINT64_MAX};
    bool more;
    FUZZ_CHECK(state_scan(c->state, &scan, accept_row, &version, &more, nullptr) == 0);
    scan.at = floor;
    FUZZ_CHECK(state_scan(c->state, &scan, accept_row, &floor, &more, nullptr) == 0);
}

/* The keys are those of the seeds. */
static void use_keys(struct cluster *c)
{
    read_keys(c);
    apply(c, (struct command){COMMAND_PUT, .key = slice_str("b"), .value = slice_str("1")});
    apply(c, (struct command){COMMAND_DELETE, .key = slice_str("a")});
    apply(c, (struct command){.op = COMMAND_INDEX_STEP});
    apply(c, (struct command){COMMAND_TICK, .cluster_time_ms = UINT32_MAX});
}

static void fuzz_pages(struct slice in, struct buf *space)
{
    struct cluster c = cluster_new(MIRROR_FOLLOW, space);
    while (in.len >= 2 && le16dec(in.data) <= in.len - 2) {
        const struct slice page = slice_of(in.data + 2, le16dec(in.data));
        const struct state_header before = *state_header(c.state);
        in = slice_of(page.data + page.len, in.len - 2 - page.len);
        if (!mirror_page_check(page, nullptr))
            break;
        int status = take(
            &c, (struct mirror_step){MIRROR_IMPORT, before.mirror_revision, .page = page}, space);
        FUZZ_CHECK(status == 0 || (status == ERR_BAD_REQUEST &&
                                   memcmp(&before, state_header(c.state), sizeof(before)) == 0));
        FUZZ_CHECK(before.mirror_role == MIRROR_COPYING ||
                   state_version(c.state) >= before.frozen_version);
        if (state_header(c.state)->mirror_role == MIRROR_STANDBY)
            read_keys(&c);
        if (page.len % 2)
            restart(&c);
    }
    if (take(&c, (struct mirror_step){.kind = MIRROR_PROMOTE}, space) == 0)
        use_keys(&c);
    restart(&c);
    cluster_free(&c);
}

static void fuzz_message(struct slice in, struct buf *out)
{
    struct mirror_message m, again;
    if (!mirror_message_decode(in, &m))
        return;
    FUZZ_CHECK(mirror_message_append(out, &m) == 0 && out->len == in.len);
    FUZZ_CHECK(mirror_message_decode(slice_of(out->data, out->len), &again));
    struct cluster c = cluster_new(MIRROR_OFFER, out);
    apply(&c, (struct command){COMMAND_PUT, .key = slice_str("a"), .value = slice_str("1")});
    use_keys(&c);
    if (mirror_feeds(&(struct mirror_side){.role = MIRROR_SOURCE}, &m.side))
        answer(c.state, &m);
    cluster_free(&c);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t choice = fuzz_choose(&data, &size);
    struct buf space;
    buf_init(&space, MIRROR_MESSAGE_BYTES_MAX);
    (choice == 's'   ? fuzz_step
     : choice == 'm' ? fuzz_message
                     : fuzz_pages)(slice_of(data, size), &space);
    buf_release(&space);
    return 0;
}
