/* Dense versions: which entries take one, and what else depends on that. */
#include <string.h>

#include "tests/support/cases.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_pair.h"

static void open_cluster(struct kv_rig *rig, uint8_t format)
{
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE, .format = format});
    REQUIRE(kv_rig_apply(rig, (struct command){COMMAND_STAGE, .stage = STAGE_OPEN}).status == 0);
}

static void begin(struct kv_rig *rig, uint8_t format, uint32_t sessions_max)
{
    struct state_options options = kv_rig_options();
    options.sessions_max = sessions_max;
    kv_rig_init(rig, &options);
    open_cluster(rig, format);
}

static void only_changes_count(void)
{
    static const struct {
        const char *text;
        kv_version after;
    } table[] = {
        {"unset a", 1},
        {"set a 1", 2},
        {"tick", 2},
        {"grant lease=7 ttl=100", 2},
        {"renew lease=7", 2},
        {"put b 1 lease=7; put c 1 lease=7", 3},
        {"if value a 2; put a 3", 3},
        {"clear x..z", 3},
        {"index by - /f string", 3},
        {"step", 3},
        {"compact 3", 3},
        {"tick at=1000000", 4}, /* the lease ends */
        {"grant lease=8 ttl=100", 4},
        {"revoke lease=8", 4},
        {"unset a", 5},
    };
    for (int mode = 0; mode < KV_MODES; mode++) {
        struct kv_rig rig;
        begin(&rig, STATE_FORMAT_5, 10);
        CHECK_EQ(state_version(rig.state), 1);
        for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
            const struct apply_result result = kv_pair_write(&rig, table[i].text);
            kv_rig_settle(&rig, mode);
            CHECK_EQ(result.present, table[i].after);
            CHECK_EQ(state_version(rig.state), table[i].after);
        }
        kv_rig_release(&rig);
    }
}

static void an_upgrade_continues(void)
{
    struct kv_rig rig;
    begin(&rig, STATE_FORMAT_4, 10);
    const kv_version written = kv_pair_write(&rig, "set a 1").version;
    CHECK_EQ(kv_pair_write(&rig, "tick").present, written + 1);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    CHECK_EQ(kv_pair_write(&rig, "tick").present, written + 1);
    CHECK_EQ(kv_pair_write(&rig, "set a 2").version, written + 2);
    kv_rig_release(&rig);
}

static void other_clusters_have_gaps(void)
{
    struct kv_rig rig;
    const struct state_options options = kv_rig_options();
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    CHECK_EQ(kv_pair_write(&rig, "unset a").version, 2);
    CHECK_EQ(kv_pair_write(&rig, "unset a").version, 3);
    kv_rig_release(&rig);
}

static struct apply_result expire(struct kv_rig *rig, const char *client)
{
    return kv_rig_apply(rig, make_expire(&client, 1, state_cluster_time_ms(rig->state) + 5000));
}

/* A grant changes no key, so its retry carries the present version, like the first write of a new client. */
#define GRANT "grant ttl=9000000 client=x seq=1 since=1"

static void a_session_outlasts_its_version(void)
{
    struct kv_rig rig;
    begin(&rig, STATE_FORMAT_5, 10);
    CHECK_EQ(kv_pair_write(&rig, GRANT).version, 1);
    CHECK_EQ(expire(&rig, "x").present, 1);
    CHECK(kv_pair_write(&rig, GRANT).replayed);
    kv_pair_write(&rig, "set a 1");
    CHECK_EQ(expire(&rig, "x").present, 2);
    CHECK_EQ(kv_pair_write(&rig, GRANT).status, ERR_SESSION_UNKNOWN);
    CHECK_EQ(kv_pair_write(&rig, "grant ttl=9000000 client=y seq=1 since=2").status, 0);
    CHECK_EQ(state_header(rig.state)->leases, 2);
    kv_rig_release(&rig);
}

static void displacing_a_session_takes_a_version(void)
{
    struct kv_rig rig;
    begin(&rig, STATE_FORMAT_5, 1);
    kv_pair_write(&rig, GRANT);
    const struct apply_result other = kv_pair_write(&rig, "unset a client=y seq=1 since=1");
    CHECK_EQ(other.version, 2);
    CHECK_EQ(other.present, 2);
    CHECK_EQ(kv_pair_write(&rig, GRANT).status, ERR_SESSION_UNKNOWN);
    kv_rig_release(&rig);
}

/* The displaced session is at the present version, but no write at that version can be taken for its retry. */
static void a_session_of_format_4_costs_no_version(void)
{
    struct kv_rig rig;
    begin(&rig, STATE_FORMAT_4, 1);
    const kv_version written = kv_pair_write(&rig, GRANT).version;
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    const struct apply_result other = kv_pair_write(&rig, "unset a client=y seq=1");
    CHECK_EQ(other.present, written);
    CHECK_EQ(other.version, written);
    kv_rig_release(&rig);
}

/* Only a floor below the present version lets a watch begin at that version. */
static void a_compaction_is_measured(void)
{
    static char large[300 << 10];
    bool unreadable;
    for (int mode = 0; mode < KV_MODES; mode++) {
        struct kv_rig rig;
        begin(&rig, STATE_FORMAT_5, 10);
        memset(large, 'x', sizeof(large) - 1);
        kv_rig_apply(&rig, make_put("large", large));
        kv_pair_write(&rig, "set small 1");
        kv_pair_write(&rig, "unset small");
        kv_pair_write(&rig, "unset large");
        kv_rig_settle(&rig, mode);
        kv_pair_write(&rig, "compact 4");
        CHECK_EQ(state_large_compaction(rig.state, &unreadable), 0);
        CHECK_EQ(state_readable(state_header(rig.state)), 4);
        kv_pair_write(&rig, "compact 5");
        CHECK_EQ(state_large_compaction(rig.state, &unreadable), 5);
        CHECK(!unreadable);
        kv_rig_release(&rig);
    }
}

static void a_mirror_returns_to_serial_numbers(void)
{
    struct kv_pair p;
    kv_pair_init(&p);
    open_cluster(&p.source, STATE_FORMAT_5);
    kv_rig_apply(&p.standby, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_5});
    kv_pair_write(&p.source, "tick");
    CHECK_EQ(kv_pair_write(&p.source, "set a 1").version, 2);
    kv_pair_start(&p);
    CHECK(!state_is_dense(state_header(p.source.state)));
    const kv_version later = kv_pair_write(&p.source, "set b 1").version;
    CHECK_EQ(later, p.source.index + state_header(p.source.state)->shift);
    while (kv_pair_move(&p))
        continue;
    CHECK_EQ(kv_rig_version(&p.standby, "a"), 2);
    CHECK_EQ(kv_rig_version(&p.standby, "b"), later);
    kv_pair_release(&p);
}

static const struct test_case cases[] = {
    {"only the entries that change keys take a version", only_changes_count},
    {"an upgrade continues the versions", an_upgrade_continues},
    {"a cluster of raftkv-node keeps its gaps", other_clusters_have_gaps},
    {"a session stays until the version has moved on", a_session_outlasts_its_version},
    {"displacing such a session takes a version", displacing_a_session_takes_a_version},
    {"displacing one from before the upgrade takes none", a_session_of_format_4_costs_no_version},
    {"a compaction is large if its own version has replaced much", a_compaction_is_measured},
    {"a mirror returns to the serial numbers", a_mirror_returns_to_serial_numbers},
};

CASES_MAIN(cases)
