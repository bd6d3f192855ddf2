/*
 * Transactions, leases, locks and ticks, as scripts. Each line of a script is one entry, and has the
 * expected outcome, results, events and turn. Every script begins at version 2, after the upgrade,
 * and runs wherever the rows may lie, and again with an error at each read of the base.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/kv/lease/lease.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

struct line {
    const char *command, *expected;
};

static const struct line conditions[] = {
    {"set a 1", "ok | +a=1@2/2#1"},
    {"if version a 2; if version b 0; if value a 1; if present a; put b x; get b; get a; delete a; "
     "get a",
     "then put(b@3) get(b=x@3/3#1 yes) get(a=1@2/2#1 yes) delete(a@3 yes) get(a) | -a:1 "
     "+b=x@3/3#1"},
    {"if present a; if version b 3; put c 1", "precondition_failed present(a) version(b@3 yes)"},
    {"if value b y; put c 1; else get b; else put d 1",
     "else get(b=x@3/3#1 yes) put(d@5) | +d=1@5/5#1"},
    {"if present a; put c 1; else nothing", "else"},
    {"fence version b 2; if present b; put c 1; else put e 1",
     "precondition_failed version(b@3) present(b@3 yes)"},
    {"fence version b 3; get b; put b y; delete none",
     "then get(b=x@3/3#1 yes) put(b@8) delete(none@8) | +b=y@8/3#2"},
    {"put c 12345678; put e 1", "then put(c@9) put(e@9) | +c=12345678@9/9#1 +e=1@9/9#1:1"},
    {"put f 1; get c; get e", "too_large then[2]"},
    {"range b e", "then range(b 2 yes) | -b -c"},
    {"range - -", "then range( 2) | -d -e"},
    {},
};

static const struct line counters[] = {
    {"add n 5", "then add(n=5@2/2#1) | +n=5@2/2#1"},
    {"add n -7; get n", "then add(n=-2@3/2#2) get(n=-2@3/2#2 yes) | +n=-2@3/2#2"},
    {"set n +9223372036854775806\r\n", "ok | +n=+9223372036854775806\r\n@4/2#3"},
    {"put a 1; add n 2", "overflow then[1]"},
    {"set n -9223372036854775808", "ok | +n=-9223372036854775808@6/2#4"},
    {"add n -1", "overflow then[0]"},
    {"set n 9223372036854775808", "ok | +n=9223372036854775808@8/2#5"},
    {"add n -1", "not_a_number then[0]"},
    {"set n 1.5", "ok | +n=1.5@10/2#6"},
    {"if present a; put a 1; else add n 1", "not_a_number else[0]"},
    {},
};

static const struct line sessions[] = {
    {"client=a seq=1 since=1 add n 1; get n",
     "then add(n=1@2/2#1) get(n=1@2/2#1 yes) | +n=1@2/2#1"},
    {"set n 7", "ok | +n=7@3/2#2"},
    {"client=a seq=1 since=1 add n 1; get n", "then add(n=1@2/2#1) get(n=1@2/2#1 yes)"},
    {"client=a seq=1 since=1 add n 2; get n", "seq_reused"},
    {"at=5000 tick 1000 1000", "ok"},
    {"client=a seq=1 since=1 add n 1; get n", "then compacted"},
    {"client=b seq=1 since=1 set x 1", "ok | +x=1@8/8#1"},
    {"client=c seq=1 since=1 set x 2", "ok | +x=2@9/8#2"},
    {"client=d seq=1 since=1 set x 3", "ok | +x=3@10/8#3"}, /* pushes out a, last used by 7 */
    {"client=a seq=1 since=1 add n 1; get n", "session_unknown"},
    {"client=e seq=1 since=6 set x 4", "session_unknown"},
    {"client=e seq=1 since=7 set x 4", "ok | +x=4@13/8#4"},
    {},
};

static const struct line leases[] = {
    {"grant ttl=1000", "then grant(~2 1000)"},
    {"put a 1 lease=2; put b 1 lease=2",
     "then put(a@3~2) put(b@3~2) | +a=1@3/3#1~2 +b=1@3/3#1~2:1"},
    {"put c 1; put d 1 lease=9", "lease_unknown then[1]"},
    {"set b 2", "ok | +b=2@5/3#2"},
    {"at=1011 tick", "ok"},
    {"at=1500 renew lease=2", "then renew(~2 1000)"}, /* it lives until a tick ends it */
    {"at=2511 tick", "ok"},
    {"at=2512 tick", "ok | !a"},
    {"renew lease=2", "lease_unknown then[0]"},
    {"put c 1 ttl=1000; put d 1 ttl=1000",
     "then put(c@11~11) put(d@11~12) | +c=1@11/11#1~11 +d=1@11/11#1~12:1"},
    {"put c 2 ttl=1000", "then put(c@12~13) | +c=2@12/11#2~13"},
    {"renew lease=11", "lease_unknown then[0]"}, /* a key's own lease ends with it */
    {"unset c", "ok | -c"},
    {"revoke lease=13", "lease_unknown then[0]"},
    {"put e 1 lease=12; delete d", "then put(e@16~12) delete(d@16 yes) | -d:1 +e=1@16/16#1~12"},
    {"revoke lease=12", "then revoke(~12 1) | -e"},
    {},
};

static const struct line large_leases[] = {
    {"put a 1 ttl=1000", "then put(a@2~2) | +a=1@2/2#1~2"},
    {"grant ttl=1000", "then grant(~3 1000)"},
    {"put b 1 lease=3; put c 1 lease=3",
     "then put(b@4~3) put(c@4~3) | +b=1@4/4#1~3 +c=1@4/4#1~3:1"},
    {"grant ttl=9000", "then grant(~5 9000)"},
    {"grant ttl=9000", "too_large then[0]"},
    {"put d 1 lease=5; put e 1 lease=5; put f 1 lease=5",
     "then put(d@7~5) put(e@7~5) put(f@7~5) | +d=1@7/7#1~5 +e=1@7/7#1~5:1 +f=1@7/7#1~5:2"},
    {"at=2000 tick", "ok | !a"}, /* the next lease does not fit, and is not split */
    {"tick", "ok | !b !c"},
    {"revoke lease=5", "then revoke(~5 2 yes) | -d -e"},
    {"renew lease=5", "lease_unknown then[0]"},
    {"tick", "ok | -f"},
    {"grant ttl=1000", "then grant(~13 1000)"},
    {"put g 1 lease=13; put h 1 lease=13; put i 1 lease=13",
     "then put(g@14~13) put(h@14~13) put(i@14~13) | +g=1@14/14#1~13 +h=1@14/14#1~13:1 "
     "+i=1@14/14#1~13:2"},
    {"at=3012 tick", "ok | !g !h"}, /* exactly at its deadline */
    {"tick", "ok | !i"},
    {},
};

static const struct line comparisons[] = {
    {"put a 1; put b 2 ttl=1000", "then put(a@2) put(b@2~2) | +a=1@2/2#1 +b=2@2/2#1~2:1"},
    {"set a 3", "ok | +a=3@3/2#2"},
    {"if compare a WRITES is 2; if compare a CREATED below 3; if compare a VERSION above 3",
     "precondition_failed compare(a@3 yes) compare(a@3 yes) compare(a@3)"},
    {"if compare b LEASE not 0; if compare a VALUE above 2; if compare a LEASE above -1", "then"},
    {"if compare x VERSION is 0; if compare x VALUE not 1; if compare x..y CREATED below 1",
     "precondition_failed compare(x yes) compare(x) compare(x yes)"},
    {"if compare a.. CREATED is 2; else nothing", "then"},
    {"if compare a.. WRITES is 1; else nothing", "else"}, /* it must hold for each key */
    {"put c 1; {if present c; put d 1; else {if compare c WRITES is 0; put d 2}; else get d}; {}",
     "then put(c@9) nested() nested( yes) put(d@9) get(d=2@9/9#1 yes) nested( yes) | +c=1@9/9#1 "
     "+d=2@9/9#1:1"},
    {"{if present x; put x 1}", "then nested()"},
    {"if present a; put x 1; {{put y 1 lease=9}}", "lease_unknown then[1]"},
    {"if compare a..d WRITES above 0; put x 1", "too_large if[0]"},
    {},
};

static const struct line ranges[] = {
    {"put b 1; put a 2", "then put(b@2) put(a@2) | +a=2@2/2#1:1 +b=1@2/2#1"},
    {"read a..c VALUE limit=1 keys; read x", "then read(a 2, b@2/2#1 yes) read(x)"},
    {"read a; put a 3; read a; read a of=2",
     "then read(a 1, a=2@2/2#1) put(a@4) read(a 1, a=3@4/2#2) read(a 1, a=2@2/2#1) | +a=3@4/2#2"},
    {"client=c seq=1 clear a; put c 1; read b.. descending",
     "then clear(a@5 1) put(c@5) read(b 2, c=1@5/5#1, b=1@2/2#1) | -a +c=1@5/5#1:1"},
    {"set b 4", "ok | +b=4@6/2#2"},
    {"client=c seq=1 clear a; put c 1; read b.. descending",
     "then clear(a@5 1) put(c@5) read(b 2, c=1@5/5#1, b=1@2/2#1)"},
    {"read a.. of=4 min=3", "then read(a 2, a=3@4/2#2)"},
    {"put d 1; read a.. count", "too_large then[1]"},
    {"read a of=10", "future_version then[0]"},
    {"compact 11", "future_version then[0]"},
    {"compact 4", "then compact()"},
    {"compact 4", "compacted then[0]"},
    {"read a of=4; put x 1; read a of=3", "compacted then[2]"},
    {"put e 12345678", "then put(e@15) | +e=12345678@15/15#1"},
    {"read e..f", "then read(e 1, e=12345678@15/15#1)"}, /* the first row always fits */
    {"read c..f keys", "then read(c 2, c@5/5#1, e@15/15#1)"},
    {"read c..f", "too_large then[0]"},
    {"clear a..", "too_large then[0]"},
    {"delete c; clear x; clear a..d former; clear c; get b",
     "then delete(c@20 yes) clear(x@20) clear(a@20 1, b=4@6/2#2) clear(c@20) get(b) | -b:1 -c"},
    {"at=5000 tick 1000 1000", "ok"},
    {"read e of=20", "compacted then[0]"}, /* the floor, whose events are gone */
    {"read e of=21 count", "then read(e 1)"},
    {},
};

static const struct line inherited[] = {
    {"add n 1 inherit ttl=1000", "then add(n=1@2/2#1~2) | +n=1@2/2#1~2"},
    {"add n 1 inherit ttl=5", "then add(n=2@3/2#2~2) | +n=2@3/2#2~2"},
    {"add n 1 inherit; add m 1 inherit",
     "then add(n=3@4/2#3~2) add(m=1@4/4#1) | +m=1@4/4#1:1 +n=3@4/2#3~2"},
    {"add m 1 inherit ttl=1000", "then add(m=2@5/4#2~5) | +m=2@5/4#2~5"},
    {"add m 1", "then add(m=3@6/4#3) | +m=3@6/4#3"},
    {"revoke lease=2", "then revoke(~2 1) | -n"},
    {},
};

static const struct line flags[] = {
    {"put a 1 former ttl=1000", "then put(a@2~2) | +a=1@2/2#1~2"},
    {"put a 2 keep_lease former", "then put(a@3~2, a=1@2/2#1~2) | +a=2@3/2#2~2"},
    {"put b 1; put c keep_value", "not_found then[1]"},
    {"put c 1 keep_lease", "not_found then[0]"},
    {"grant ttl=1000 lease=7", "then grant(~7 1000)"},
    {"put a keep_value lease=7; put b 1 ttl=5", /* the next id is taken */
     "then put(a@7~7) put(b@7~8) | +a=2@7/2#3~7 +b=1@7/7#1~8:1"},
    {"grant ttl=1000 lease=8", "lease_exists then[0]"},
    {"renew lease=2", "lease_unknown then[0]"},
    {"grant ttl=1000 lease=9223372036854775807", "then grant(~9223372036854775807 1000)"},
    {"grant ttl=1000 lease=2", "too_large then[0]"},
    {"revoke lease=7", "then revoke(~7 1) | -a"},
    {"grant ttl=1000", "then grant(~13 1000)"}, /* chosen ids do not raise later ones */
    {},
};

static const struct line advances[] = {
    {"grant ttl=1000", "then grant(~2 1000)"},
    {"advance 1", "then advance()"},
    {"client=c seq=1 advance 1000", "then advance()"},
    {"client=c seq=1 advance 1000", "then advance()"},
    {"read a of=999", "compacted then[0]"},
    {"read a of=1000; put a 1 lease=2", "then read(a) put(a@1003~2) | +a=1@1003/1003#1~2"},
    {"revoke lease=2", "then revoke(~2 1) | -a"},
    {"advance 2000", "compacted then[0]"},
    {"set a 2", "ok | +a=2@1006/1006#1"},
    {},
};

/* A tick ends two keys. Lease 5 is taken as a lock, and becomes due after those of the cache. */
#define CACHE_AND_LOCK                                                                             \
    {"put a 1 ttl=1000", "then put(a@3~3) | +a=1@3/3#1~3"},                                        \
        {"put b 1 ttl=1000", "then put(b@4~4) | +b=1@4/4#1~4"},                                    \
        {"at=100 if version k 0; put k v ttl=1000", "then put(k@5~5) | +k=v@5/5#1~5"}

static const struct line lock_in_format_6[] = {
    {"upgrade 6", "ok"}, CACHE_AND_LOCK, {"at=2000 tick", "ok | !a !b"}, {"tick", "ok | !k"}, {},
};

static const struct line lock_in_format_7[] = {
    {"upgrade 7", "ok"}, CACHE_AND_LOCK, {"at=2000 tick", "ok | !a !k"}, {"tick", "ok | !b"}, {},
};

static const struct line older_lock[] = {
    {"upgrade 6", "ok"},
    CACHE_AND_LOCK,
    {"upgrade 7", "ok"},
    {"renew lease=5", "then renew(~5 1000)"},
    {"at=2000 tick", "ok | !a !k"},
    {"tick", "ok | !b"},
    {},
};

static const struct line dead_waiter[] = {
    {"upgrade 7", "ok"},
    CACHE_AND_LOCK,
    {"wait=1 if version k 0; put k v", "again"},
    {"at=5000 wait=2 if version k 0; put k v", "again"},
    {"at=5100 tick", "ok | !k, turn 2"},
    {"wait=2 if version k 0; put k v", "then put(k@9) | +k=v@9/9#1"},
    {"tick", "ok | !a !b"},
    {},
};

/* Lease 3 needs a whole tick, and is due at 1012 like the key c. The lock k is due at 1112. */
#define LARGE_LEASE_AND_LOCK                                                                       \
    {"upgrade 7", "ok"}, {"grant ttl=1000", "then grant(~3 1000)"},                                \
        {"put a 1 lease=3; put b 1 lease=3",                                                       \
         "then put(a@4~3) put(b@4~3) | +a=1@4/4#1~3 +b=1@4/4#1~3:1"},                              \
        {"put c 1 ttl=1000", "then put(c@5~5) | +c=1@5/5#1~5"},                                    \
        {"at=100 if version k 0; put k v ttl=1000", "then put(k@6~6) | +k=v@6/6#1~6"}

static const struct line patient_lease[] = {
    LARGE_LEASE_AND_LOCK,
    {"at=2012 tick", "ok | !k"},
    {"tick", "ok | !a !b"},
    {},
};

static const struct line starved_lease[] = {
    LARGE_LEASE_AND_LOCK,
    {"at=2013 tick", "ok | !a !b"},
    {"tick", "ok | !c !k"},
    {},
};

static const struct line starved_lock[] = {
    LARGE_LEASE_AND_LOCK,
    {"at=2113 tick", "ok | !k"},
    {"tick", "ok | !a !b"},
    {},
};

/* With four rows to a tick, the large lease leaves room for both orders, whose scans still show its deadline. */
static const struct line starved_lease_shares[] = {
    LARGE_LEASE_AND_LOCK,
    {"at=2013 tick", "ok | !a !b !c !k"},
    {},
};

/* The deadline of the lease that went first must not be taken for the next one. */
static const struct line starved_lease_alone[] = {
    {"upgrade 7", "ok"},
    {"grant ttl=1000", "then grant(~3 1000)"},
    {"put a 1 lease=3; put b 1 lease=3",
     "then put(a@4~3) put(b@4~3) | +a=1@4/4#1~3 +b=1@4/4#1~3:1"},
    {"at=2013 tick", "ok | !a !b"},
    {},
};

static const struct line rest_beside_lock[] = {
    {"upgrade 7", "ok"},
    {"grant ttl=9000", "then grant(~3 9000)"},
    {"put a 1 lease=3; put b 1 lease=3",
     "then put(a@4~3) put(b@4~3) | +a=1@4/4#1~3 +b=1@4/4#1~3:1"},
    {"put c 1 lease=3; put d 1 lease=3",
     "then put(c@5~3) put(d@5~3) | +c=1@5/5#1~3 +d=1@5/5#1~3:1"},
    {"if version k 0; put k v ttl=1000", "then put(k@6~6) | +k=v@6/6#1~6"},
    {"at=1000 revoke lease=3", "then revoke(~3 2 yes) | -a -b"},
    {"at=1012 tick", "ok | -c !k"},
    {"tick", "ok | -d"},
    {},
};

#define LOCK(waiter) waiter " if version k 0; put k v ttl=60000"
static const struct line locks[] = {
    {LOCK("wait=1"), "then put(k@2~2) | +k=v@2/2#1~2"},
    {LOCK("client=b seq=1 wait=2"), "again"},
    {LOCK("wait=3"), "again"},
    {LOCK("wait=4"), "again"},
    {LOCK("wait=5"), "too_large if[0]"},
    {"unset k", "ok | -k, turn 2"},
    {LOCK("wait=3"), "again"},
    {LOCK("last=5"), "precondition_failed version(k)"},
    {LOCK("client=b seq=1 wait=2"), "then put(k@10~10) | +k=v@10/10#1~10"},
    {LOCK("client=b seq=1 last=2"), "then put(k@10~10)"},
    {"revoke lease=10", "then revoke(~10 1) | -k, turn 3"},
    {LOCK("leave=3"), "precondition_failed version(k), turn 4"},
    {LOCK("at=4000 wait=6"), "again"},
    {"at=5000 tick", "ok, turn 6"}, /* 4 has not been heard from */
    {LOCK("wait=7"), "again"},
    {"fence version f 1;" LOCK("wait=6"), "precondition_failed version(f) version(k yes), turn 7"},
    {LOCK("wait=7"), "then put(k@18~18) | +k=v@18/18#1~18"},
    {LOCK("wait=8"), "again"},
    {LOCK("at=70000 wait=8"), "again"},
    {"tick", "ok | !k, turn 8"},
    {LOCK("leave=8"), "precondition_failed version(k)"},
    {},
};

static const struct line kept_places[] = {
    {"upgrade 7", "ok"},
    {LOCK("wait=1"), "then put(k@3~3) | +k=v@3/3#1~3"},
    {"grant ttl=3000", "then grant(~4 3000)"},
    {LOCK("wait=2"), "again"},
    {LOCK("wait=3"), "again"},
    {"wait=4 if version k 0; put k v lease=4", "again"},
    {"at=4000 places 2 9 4:4", "then places( 2)"}, /* 9 has no place, and gets none */
    {"at=5000 tick", "ok"},
    {"places 2 3 4:4", "then places( 6)"}, /* 3 has lost its place, and 4 its lease */
    {"unset k", "ok | -k, turn 2"},
    {"at=8000 places 2", "then places( 1)"}, /* it must take its turn, or lose it */
    {"at=10000 tick", "ok"},
    {},
};

static unsigned wants_all(void *, struct slice)
{
    return EVENT_ROW | EVENT_VALUE;
}

static bool take(void *out, const struct event *event)
{
    buf_append_str(out, strchr((const char *)((struct buf *)out)->data, '|') ? " " : " | ");
    describe_event(out, event);
    return true;
}

static void describe(struct state *s, const struct command *c, const struct apply_result *r,
                     struct buf *out)
{
    static struct event_position at;
    bool by_session = r->status == ERR_SEQ_REUSED || r->status == ERR_SESSION_UNKNOWN;
    bool is_txn = c->op == COMMAND_TXN && !by_session && r->status != ERR_AGAIN;
    char name[TXN_NAME_BYTES];
    struct buf results;
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    buf_append_str(out, !is_txn || r->status ? err_name(r->status) : r->existed ? "then" : "else");
    if (is_txn && r->status != 0 && r->status != ERR_PRECONDITION_FAILED) {
        txn_step_at(c->steps, txn_refused_step(r), name);
        buf_printf(out, " %s", name);
    } else if (is_txn) {
        int code = txn_results(txn_results_need_state(c->steps, r) ? s : nullptr, c->steps, r,
                               &results, nullptr);
        buf_printf(out, "%s%s", code ? " " : "", code ? err_name(code) : "");
        describe_results(out, slice_of(results.data, results.len));
        must(code != 0 || txn_results_fit(c->steps, r, slice_of(results.data, results.len)));
    }
    at = (struct event_position){.version = state_version(s)};
    if (at.version > state_header(s)->floor)
        must(state_events(s, &at, &(struct event_reader){out, wants_all, take, 100}, nullptr) == 0);
    if (r->turn != 0)
        buf_printf(out, ", turn %" PRIu64, r->turn);
    buf_release(&results);
}

static void run_script(const char *name, const struct line *script, uint32_t tick_rows, int mode,
                       bool failing)
{
    struct state_options options = kv_rig_options();
    struct command_text t;
    struct kv_rig rig;
    struct buf got;
    bool same = true;
    options.memtable_rows_max = 1000;
    options.sessions_max = options.leases_max = options.waiters_max = 3;
    options.txn_rows_max = 2;
    options.tick_rows_max = tick_rows;
    options.txn_bytes_max = 8;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    buf_init(&got, 1000);
    for (; script->command && same; script++) {
        command_text_parse(&t, script->command);
        struct apply_result result =
            (failing ? kv_rig_apply_failing : kv_rig_apply)(&rig, t.command);
        kv_rig_settle(&rig, mode);
        buf_clear(&got);
        describe(rig.state, &t.command, &result, &got);
        same = strcmp((const char *)got.data, script->expected) == 0;
        if (!same)
            diag("%s\n#      got %s\n#   wanted %s", script->command, got.data, script->expected);
        command_text_release(&t);
    }
    const struct state_header *h = state_header(rig.state);
    ok(same && h->waiters == 0 && (h->leases == 0) == (h->next_expiry_ms == UINT64_MAX), "%s, %s%s",
       name, kv_modes[mode], failing ? ", with errors" : "");
    buf_release(&got);
    kv_rig_release(&rig);
}

static void run_everywhere(const char *name, const struct line *script, uint32_t tick_rows)
{
    for (int mode = 0; mode < KV_MODES; mode++)
        run_script(name, script, tick_rows, mode, false);
    run_script(name, script, tick_rows, KV_FLUSHED, true);
}

/* More numbers than a session holds are read from the history instead. */
static void many_results(void)
{
    enum { KEYS = 300 };
    struct state_options options = kv_rig_options();
    struct buf steps, results;
    struct txn_result r;
    struct kv_rig rig;
    int right = 0;
    kv_rig_init(&rig, &options);
    buf_init(&steps, TXN_BYTES_MAX);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    for (int i = 0; i < KEYS; i++) {
        const struct txn_step add = {TXN_THEN, TXN_ADD, slice_of(&i, sizeof(i)), .number = 7};
        txn_step_append(&steps, &add);
    }
    const struct command c = {.op = COMMAND_TXN, .steps = slice_of(steps.data, steps.len)};
    is_i64(kv_rig_apply(&rig, c).status, ERR_UPGRADE_PENDING, "format 2 refuses a transaction");
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    kv_rig_apply(&rig, c);
    struct apply_result second = kv_rig_apply(&rig, c);
    kv_rig_apply(&rig, c);
    must(txn_results(rig.state, c.steps, &second, &results, nullptr) == 0);
    for (struct slice rest = slice_of(results.data, results.len); txn_result_next(&rest, &r);)
        right += slice_compare(r.row.value, slice_str("14")) == 0 && r.row.writes == 2;
    is_i64(right, KEYS, "all sums of a large transaction are reported after later writes");
    buf_release(&steps);
    buf_release(&results);
    kv_rig_release(&rig);
}

/* Makes a state that has 600 keys of 4 KiB, with one lease. */
static void put_long_keys(struct kv_rig *rig)
{
    struct state_options options = kv_rig_options();
    static uint8_t key[LIMIT_KEY_BYTES] = "k";
    struct command_text t;
    kv_rig_init(rig, &options);
    kv_rig_apply(rig, (struct command){.op = COMMAND_UPGRADE});
    command_text_parse(&t, "grant ttl=1000");
    kv_rig_apply(rig, t.command);
    buf_clear(&t.steps);
    for (int i = 0; i < 600; i++) {
        memcpy(key + 1, &i, sizeof(i));
        txn_step_append(&t.steps,
                        &(struct txn_step){TXN_THEN, TXN_PUT, {key, sizeof(key)}, .lease = 2});
    }
    t.command.steps = slice_of(t.steps.data, t.steps.len);
    kv_rig_apply(rig, t.command);
    command_text_release(&t);
    kv_rig_flush(rig);
}

/* They are deleted 1 MiB at a time. */
static void long_keys(const char *text, uint64_t want)
{
    struct command_text t;
    struct state_limits before, after;
    struct kv_rig rig;
    put_long_keys(&rig);
    state_limits(rig.state, &before);
    command_text_parse(&t, text);
    kv_rig_apply(&rig, t.command);
    state_limits(rig.state, &after);
    is_u64((after.write_buffer_bytes - before.write_buffer_bytes) >> 20, want,
           "%s: its MiB of rows", text);
    command_text_release(&t);
    kv_rig_release(&rig);
}

/* A clear is atomic, so it is refused where a range delete would stop. */
static void long_keys_cleared(void)
{
    struct command_text t;
    struct kv_rig rig;
    put_long_keys(&rig);
    command_text_parse(&t, "clear a..");
    is_i64(kv_rig_apply(&rig, t.command).status, ERR_TOO_LARGE,
           "a clear of 2 MiB of keys is refused");
    command_text_release(&t);
    kv_rig_release(&rig);
}

static void advance_over_old_keys(void)
{
    struct state_options options = kv_rig_options();
    struct command_text t;
    struct kv_rig rig;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, make_put("a", "1"));
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    command_text_parse(&t, "advance 100");
    is_i64(kv_rig_apply(&rig, t.command).status, ERR_COMPACTED,
           "a key from format 2 prevents an advance");
    command_text_release(&t);
    kv_rig_release(&rig);
}

int main(void)
{
    static const struct {
        const char *name;
        const struct line *lines;
    } scripts[] = {{"conditions and branches", conditions},
                   {"counters", counters},
                   {"retries", sessions},
                   {"leases", leases},
                   {"large leases", large_leases},
                   {"comparisons and nested transactions", comparisons},
                   {"ranges", ranges},
                   {"flags and chosen ids", flags},
                   {"additions that keep a lease", inherited},
                   {"advances", advances},
                   {"locks", locks},
                   {"one entry keeps many places", kept_places},
                   {"format 6 ends leases by their deadlines", lock_in_format_6},
                   {"format 7 ends a lock before a cache", lock_in_format_7},
                   {"a renewal makes a lease urgent", older_lock},
                   {"a large lease waits a second for locks", patient_lease},
                   {"a large lease then goes before them", starved_lease},
                   {"a large lease that goes first leaves no deadline", starved_lease_alone},
                   {"a lock waits a second for large leases", starved_lock},
                   {"the rest of a lease shares a tick with a lock", rest_beside_lock},
                   {"a silent waiter goes before a cache", dead_waiter}};
    for (size_t i = 0; i < sizeof(scripts) / sizeof(scripts[0]); i++)
        run_everywhere(scripts[i].name, scripts[i].lines, 2);
    run_everywhere("a large lease that goes first ends only once", starved_lease_shares, 4);
    many_results();
    long_keys("range - -", 2); /* each key is also removed from its lease */
    long_keys("revoke lease=2", 2);
    long_keys("at=5000 tick", 2);
    long_keys_cleared();
    advance_over_old_keys();
    return done();
}
