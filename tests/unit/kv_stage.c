/* What the state machine does for raftkv-etcd: the stages, the alarm, and a floor that follows compaction. */
#include "lib/kv/auth/auth.h"
#include "lib/kv/mirror/mirror_page.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

static struct kv_rig rig;

static const struct state_header *header(void)
{
    return state_header(rig.state);
}

static void begin(uint8_t format)
{
    struct state_options options = kv_rig_options();
    options.group_ms = 1000;
    options.tick_rows_max = 4;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = format});
}

static struct apply_result run(const char *text, uint64_t at_ms)
{
    struct command_text t;
    command_text_parse(&t, text);
    struct apply_result result = kv_rig_apply(&rig, with_time(t.command, 0, at_ms));
    command_text_release(&t);
    return result;
}

static int run_step(enum txn_kind kind, uint64_t number)
{
    struct buf steps;
    buf_init(&steps, 100);
    txn_step_append(&steps, &(struct txn_step){.part = TXN_THEN, .kind = kind, .number = number});
    int status =
        kv_rig_apply(&rig, (struct command){COMMAND_TXN, .steps = slice_of(steps.data, steps.len)})
            .status;
    buf_release(&steps);
    return status;
}

static int end_stage(enum state_stage next, uint64_t revision)
{
    return kv_rig_apply(&rig, (struct command){COMMAND_STAGE, .stage = (uint8_t)next,
                                               .mirror_revision = revision})
        .status;
}

static void follow(void)
{
    struct buf step;
    buf_init(&step, 1000);
    mirror_step_append(&step, &(struct mirror_step){MIRROR_FOLLOW, .partner = {.hi = 2, .lo = 9},
                                                    .urls = slice_str("etcd")});
    must(kv_rig_apply(&rig,
                      (struct command){COMMAND_MIRROR, .mirror = slice_of(step.data, step.len)})
             .status == 0);
    buf_release(&step);
}

static void test_stages(void)
{
    for (unsigned format = STATE_FORMAT_5; format <= STATE_FORMAT_6; format++) {
        struct buf grant;
        buf_init(&grant, TXN_BYTES_MAX);
        txn_step_append(&grant, &(struct txn_step){TXN_THEN, TXN_GRANT, .number = 1000});
        begin((uint8_t)format);
        ok(!auth_any_user_may(header(), slice_of(grant.data, grant.len)),
           "a lease needs a right before the opening");
        must(kv_rig_apply(
                 &rig, (struct command){COMMAND_STAGE, .stage = STAGE_OPEN, .closes_status = true})
                 .status == 0);
        kv_rig_settle(&rig, KV_RESTARTED);
        is_u64(header()->closed_status, 1, "the opening closes the status");
        ok(auth_any_user_may(header(), slice_of(grant.data, grant.len)) ==
               (format == STATE_FORMAT_6),
           "only format 6 lets any user hold a lease");
        buf_release(&grant);
        kv_rig_release(&rig);
    }

    begin(STATE_FORMAT_4);
    is_i64(end_stage(STAGE_OPEN, 0), 0, "a cluster without etcd's data opens");
    is_i64(end_stage(STAGE_ABANDONED, 0), ERR_CONFLICT, "and is not abandoned afterwards");
    is_i64(run_step(TXN_ALARM, 7), 0, "the alarm is raised");
    kv_rig_settle(&rig, KV_RESTARTED);
    ok(header()->stage == STAGE_OPEN && header()->over_quota == 1, "both survive a restart");
    ok(run_step(TXN_ALARM, 0) == 0 && !header()->over_quota, "the alarm is cleared");
    kv_rig_release(&rig);

    begin(STATE_FORMAT_4);
    follow();
    is_i64(end_stage(STAGE_OPEN, 0), ERR_CONFLICT,
           "a step that was decided before the choice of a log is refused");
    is_i64(end_stage(STAGE_OPEN, 1), ERR_CONFLICT, "an incomplete copy does not open");
    is_i64(end_stage(STAGE_ABANDONED, 1), 0, "it can be abandoned");
    is_i64(run("set a 1", 0).status, ERR_STANDBY, "and then takes no write");
    kv_rig_release(&rig);
}

static void tick(kv_version floor)
{
    kv_rig_apply(&rig, (struct command){COMMAND_TICK, .keep_ms = UINT64_MAX,
                                        .keep_bytes = UINT64_MAX, .floor = floor});
}

static int read_at(kv_version at)
{
    struct row row;
    return state_get_at(rig.state, slice_str("a"), at, &row, nullptr);
}

/* Each group has three writes, so the floor comes to lie at each place of a group, and beyond what one tick passes. */
static void test_floor(void)
{
    enum { WRITES = 30 };
    unsigned wrong = 0, slow = 0;
    for (unsigned kept = 1; kept < WRITES; kept++) {
        kv_version versions[WRITES];
        begin(STATE_FORMAT_4);
        must(end_stage(STAGE_OPEN, 0) == 0);
        for (uint64_t i = 0; i < WRITES; i++)
            versions[i] = run("set a 1", 400 * i).version;
        const kv_version before = header()->floor, compacted = versions[kept];
        tick(compacted);
        must(run_step(TXN_COMPACT, compacted) == 0);
        tick(compacted + 1);
        wrong += header()->floor != before; /* no tick passes what clients may still ask for */
        tick(compacted);
        slow += header()->floor < compacted;
        tick(compacted);
        tick(compacted);
        kv_rig_settle(&rig, KV_RESTARTED);
        wrong += header()->floor != compacted || state_readable(header()) != compacted ||
                 read_at(compacted) != 0 || read_at(compacted - 1) != ERR_COMPACTED;
        run("tick 1 1", 1000000);
        run("tick 1 1", 1000000);
        run("tick 1 1", 1000000);
        wrong += header()->floor != versions[WRITES - 1] ||
                 header()->floor_bytes != header()->history_bytes;
        kv_rig_release(&rig);
    }
    is_u64(wrong, 0,
           "the floor rises to a compaction, and trimming by time goes on from "
           "there");
    ok(slow > 0, "a long history takes several ticks");
}

int main(void)
{
    test_stages();
    test_floor();
    return done();
}
