/* Entries that delete or read more than the bounds of format 3 allow. */
#include <stdio.h>
#include <string.h>

#include "lib/kv/txn/trial.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum { KEYS = 300, LEASES = 3, TEXT_BYTES = 200 };

static void start(struct kv_rig *rig, uint8_t format, uint32_t pack_bytes)
{
    struct state_options options = kv_rig_options();
    options.memtable_rows_max = 1000;
    options.txn_rows_max = options.tick_rows_max = 7;
    options.pack_bytes = pack_bytes;
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE, .format = format});
}

static int run(struct kv_rig *rig, const char *text, uint64_t delete_limit)
{
    struct command_text t;
    command_text_parse(&t, text);
    t.command.delete_limit = command_passes_keys(&t.command) ? delete_limit : 0;
    int status = kv_rig_apply(rig, t.command).status;
    command_text_release(&t);
    return status;
}

static void fill(struct kv_rig *rig, char prefix, const char *value)
{
    char key[TEXT_BYTES];
    for (int i = 0; i < KEYS; i++) {
        snprintf(key, sizeof(key), "%c%d", prefix, i);
        kv_rig_apply(rig, make_put(key, value));
    }
}

/* ---- packing changes nothing that can be seen ---- */

static unsigned wants_all(void *, struct slice)
{
    return EVENT_ROW | EVENT_VALUE | EVENT_FORMER;
}

static bool take_event(void *out, const struct event *e)
{
    describe_event(out, e);
    if (e->former.version > 0)
        describe_row(out, &e->former);
    return true;
}

static int take_row(void *out, const struct row *row)
{
    describe_row(out, row);
    return 0;
}

static uint64_t picture(struct state *s, kv_version since)
{
    struct event_position at = {.version = since + 1};
    struct buf out;
    bool more;
    buf_init(&out, 1 << 20);
    for (int past = 0; past < 2; past++) {
        const struct state_scan scan = {
            .limit = 2 * KEYS, .bytes_max = out.max, .reverse = past, .at = past ? since : 0};
        must(state_scan(s, &scan, take_row, &out, &more, nullptr) == 0);
    }
    while (at.version <= state_version(s))
        must(state_events(s, &at, &(struct event_reader){&out, wants_all, take_event, 9},
                          nullptr) == 0);
    buf_append(&out, state_header(s), sizeof(struct state_header));
    uint64_t hash = hash64(out.data, out.len, 0);
    buf_release(&out);
    return hash;
}

static void random_command(struct prng *p, int turn, char text[TEXT_BYTES])
{
    int key = (int)prng_below(p, KEYS), lease = 1 + (int)prng_below(p, LEASES);
    int kind = (int)prng_below(p, 600);
    if (kind == 0)
        snprintf(text, TEXT_BYTES, "clear k..l");
    else if (kind == 1)
        snprintf(text, TEXT_BYTES, "clear k3..l; put k2 1; clear k15..k17 former; clear k..k2");
    else if (kind == 2)
        snprintf(text, TEXT_BYTES, "revoke lease=%d", lease);
    else if (kind == 3)
        snprintf(text, TEXT_BYTES, "at=%d tick 1000000 100000000", 10 * turn);
    else if (kind < 60)
        snprintf(text, TEXT_BYTES, "grant lease=%d ttl=1000", lease);
    else if (kind < 400)
        snprintf(text, TEXT_BYTES, "put k%d %d lease=%d", key, kind, lease);
    else
        snprintf(text, TEXT_BYTES, "set k%d %d", key, kind);
}

static void packing(void)
{
    struct kv_rig packed, plain;
    struct state_limits limits;
    struct prng p;
    char text[TEXT_BYTES];
    int compared = 0;
    bool same = true;
    prng_seed(&p, 1);
    start(&packed, STATE_FORMAT_4, 900);
    start(&plain, STATE_FORMAT_4, UINT32_MAX);
    must(run(&packed, "index n k - number", 0) == 0 && run(&plain, "index n k - number", 0) == 0);
    for (int turn = 1; turn < 8000 && same; turn++) {
        random_command(&p, turn, text);
        same = run(&packed, text, UINT64_MAX) == run(&plain, text, UINT64_MAX);
        if (prng_chance(&p, 1, 100))
            kv_rig_flush_oldest(&packed);
        if (turn % 100 == 0) {
            kv_version since = state_version(plain.state) - 100;
            same &= picture(packed.state, since) == picture(plain.state, since);
            state_limits(packed.state, &limits);
            compared += limits.bulk_size > 0;
        }
    }
    ok(same && compared > 10, "bulk deletes give the same rows, past and events as plain ones");
    kv_rig_release(&packed);
    kv_rig_release(&plain);
}

/* ---- bounds ---- */

static void delete_limits(void)
{
    struct kv_rig rig;
    start(&rig, 0, 900);
    fill(&rig, 'a', "v");
    fill(&rig, 'b', "v");
    is_i64(run(&rig, "clear a..b", 0), ERR_TOO_LARGE, "format 3 keeps its bound on deleting");
    is_i64(run(&rig, "read a..b count", 0), ERR_TOO_LARGE, "and that on reading");
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_4});
    is_i64(run(&rig, "clear a..b", COMMAND_NO_ROOM), ERR_TOO_LARGE,
           "so does an entry without room");
    is_i64(run(&rig, "clear a99..b", COMMAND_NO_ROOM), 0, "which may still delete a few keys");
    uint64_t delete_limit = state_header(rig.state)->history_bytes + UINT64_C(80) * KEYS;
    is_i64(run(&rig, "clear a..b", delete_limit), 0, "a delete below the ceiling is applied");
    is_i64(run(&rig, "clear b..c", delete_limit), ERR_TOO_LARGE,
           "and has used up the room of the next");
    ok(kv_rig_version(&rig, "a0") == 0 && kv_rig_version(&rig, "b0") > 0, "which changes nothing");
    kv_rig_release(&rig);
}

static void results(void)
{
    static char value[LIMIT_RETURNED_BYTES / KEYS];
    struct kv_rig rig;
    memset(value, 'v', sizeof(value) - 1);
    start(&rig, STATE_FORMAT_4, 900);
    fill(&rig, 'a', value);
    is_i64(run(&rig, "read a..b", 0), ERR_TOO_LARGE, "the rows that a range returns are bounded");
    is_i64(run(&rig, "clear a..b former", UINT64_MAX), ERR_TOO_LARGE, "and so are former rows");
    is_i64(run(&rig, "read a..b limit=290", 0), 0, "rows beyond the limit do not count");
    is_i64(run(&rig, "read a..b VALUE limit=100", 0), 0, "even if they are sorted");
    is_i64(run(&rig, "if compare a..b VALUE not x; read a..b min=100", 0), 0,
           "nor do rows that are compared or filtered out");
    kv_rig_release(&rig);
}

static void trials(void)
{
    static const char *const large[] = {"client=c seq=1 read a..b count",
                                        "client=c seq=2 clear a..b",
                                        "client=c seq=3 revoke lease=1"};
    struct kv_rig rig;
    char text[TEXT_BYTES];
    start(&rig, STATE_FORMAT_4, 900);
    fill(&rig, 'a', "v");
    must(run(&rig, "grant lease=1 ttl=1000", 0) == 0);
    for (int i = 0; i < KEYS; i++) {
        snprintf(text, sizeof(text), "put k%d v lease=1", i);
        must(run(&rig, text, 0) == 0);
    }
    is_i64(run(&rig, "clear a99..b", COMMAND_TRIAL), 0, "a small trial is applied");
    for (size_t i = 0; i < sizeof(large) / sizeof(large[0]); i++) {
        is_i64(run(&rig, large[i], COMMAND_TRIAL), ERR_TOO_LARGE, "a large trial is refused");
        must(kv_rig_version(&rig, "k0") > 0);
        is_i64(run(&rig, large[i], UINT64_MAX), 0, "which leaves its sequence number unused");
        is_i64(run(&rig, large[i], COMMAND_TRIAL), 0, "and a retry gets the stored result");
    }
    kv_rig_release(&rig);
}

int main(void)
{
    packing();
    delete_limits();
    results();
    trials();
    return done();
}
