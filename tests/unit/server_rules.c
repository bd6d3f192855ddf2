/*
 * Walks the table of operations. Each must refuse a caller unless it is listed
 * here for that kind of caller. A new operation therefore needs the role admin until it is listed.
 */
#include "lib/api/watch.h"
#include "lib/server/auth/authorize_internal.h"
#include "lib/server/server_internal.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

enum caller { ANONYMOUS, REMOVED, NO_ROLES, MONITOR, STRANGER, READER, WRITER, ADMIN, CALLERS };

static const char *const caller_names[CALLERS] = {
    "nobody",   "a removed user", "a user without roles", "a monitor", "a user of other keys",
    "a reader", "a writer",       "an administrator"};

enum {
    READS = 1 << READER,
    WRITES = 1 << WRITER,
    MONITORS = 1 << MONITOR,
    USERS = 1 << NO_ROLES | MONITORS | 1 << STRANGER | READS | WRITES,
    ALL = USERS | 1 << ANONYMOUS | 1 << REMOVED,
};

/* The sets of callers besides administrators, for the requests of request_for. */
static const unsigned allowed[API_OPS] = {
    [API_READY] = ALL,
    [API_READY_WATCH] = ALL,
    [API_CLOCK] = ALL,           /* only from members */
    [API_ETCD_URLS] = ALL,       /* clients of etcd list the members before they log in */
    [API_MIRROR_EXCHANGE] = ALL, /* only from members and from the partner */
    [API_SHARD_EXCHANGE] = ALL,  /* only from members and from other shards */
    [API_BUNDLE] = ALL,          /* likewise; each of its writes is authorized by itself */
    [API_SHARD_CALL] = ALL,      /* likewise; the call that it carries is authorized by itself */
    [API_LEADER] = USERS,
    [API_SHARDS] = USERS,
    [API_STATUS] = MONITORS,
    [API_MEMBERS] = MONITORS,
    [API_MIRROR_STATUS] = MONITORS,
    [API_NODE] = MONITORS,
    [API_HEALTH] = MONITORS,
    [API_METRICS] = MONITORS,
    [API_WRITERS] = MONITORS,
    [API_ARCHIVES] = MONITORS,
    [API_GET] = READS,
    [API_SCAN] = READS,
    [API_COUNT] = READS,
    [API_RANGE] = READS,
    [API_WATCH] = READS,
    [API_PUT] = WRITES,
    [API_DELETE] = WRITES,
    [API_BATCH] = WRITES,
    [API_TXN] = WRITES,
    [API_DELETE_RANGE] = WRITES,
    [API_COMMAND] = WRITES,
    /* The state machine checks the prefix of an index. */
    [API_INDEX_LIST] = USERS,
    [API_LOOKUP] = READS | 1 << STRANGER,
    /* The state machine checks the keys of a lease. API_ADD and API_LOCK need both rights. */
    [API_LEASE_LIST] = READS | 1 << STRANGER,
    [API_LEASE_SHOW] = READS | 1 << STRANGER,
    [API_LEASE_GRANT] = WRITES | 1 << STRANGER,
    [API_LEASE_RENEW] = WRITES | 1 << STRANGER,
    [API_LEASE_REVOKE] = WRITES | 1 << STRANGER,
};

static struct kv_rig rig;
static struct identity callers[CALLERS];
static struct buf writes;

static uint64_t make(struct auth_change c)
{
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    must(auth_change_append(&steps, &c) == 0);
    const struct command command = {.op = COMMAND_TXN, .steps = {steps.data, steps.len}};
    must(kv_rig_apply(&rig, command).status == 0);
    buf_release(&steps);
    return rig.index;
}

static void give(enum caller caller, const char *role, unsigned access, const char *key,
                 const char *end)
{
    const struct slice name = slice_str(role);
    if (access != 0) {
        make((struct auth_change){AUTH_ROLE_ADD, .role = name});
        make((struct auth_change){AUTH_ROLE_SET, .role = name,
                                  .span = {slice_str(key), slice_str(end)}, access});
    }
    make((struct auth_change){AUTH_USER_GRANT, .user = slice_str(caller_names[caller]),
                              .role = name});
}

static struct auth *users_make(void)
{
    const struct state_options options = kv_rig_options();
    struct auth *auth = auth_new();
    struct buf changes;
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_LATEST});
    for (enum caller c = REMOVED; c < CALLERS; c++)
        callers[c].user =
            make((struct auth_change){AUTH_USER_ADD, .user = slice_str(caller_names[c])});
    give(REMOVED, AUTH_ADMIN_NAME, 0, "", "");
    give(ADMIN, AUTH_ADMIN_NAME, 0, "", "");
    give(MONITOR, AUTH_MONITOR_NAME, 0, "", "");
    give(STRANGER, "other", AUTH_READ | AUTH_WRITE, "l", "m");
    give(READER, "read", AUTH_READ, "k", "l");
    give(WRITER, "write", AUTH_WRITE, "k", "l");
    make((struct auth_change){AUTH_USER_REMOVE, .user = slice_str(caller_names[REMOVED])});
    make((struct auth_change){.action = AUTH_ENABLE});
    buf_init(&changes, 1 << 20);
    must(state_auth_changes(rig.state, &changes, nullptr) == 0);
    auth_update(auth, slice_of(changes.data, changes.len));
    buf_release(&changes);
    kv_rig_release(&rig);
    return auth;
}

/* A well-formed request, for the key or the prefix "k" if it has any. */
static struct api_request request_for(enum api_op op)
{
    static const struct txn_step step = {TXN_THEN, TXN_PUT, .key = {(const uint8_t *)"k", 1}};
    static struct api_watch watch;
    static struct command command;
    struct api_request q = {.op = op, .key = step.key};
    watch.prefix = step.key;
    command = make_put("k", "v");
    switch (op) {
    case API_SCAN:
    case API_COUNT:
    case API_DELETE_RANGE: q.scan = (struct api_scan){.prefix = step.key}; break;
    case API_RANGE: q.range = (struct range_query){.span = {step.key, slice_str("l")}}; break;
    case API_LOOKUP: q = (struct api_request){API_SCAN, .scan.index = step.key}; break;
    case API_INDEX_CREATE:
    case API_INDEX_DROP:
        q.index = (struct index_definition){step.key, step.key, .type = INDEX_STRING};
        break;
    case API_WATCH: q.watch = &watch; break;
    case API_COMMAND: q.command.command = &command; break;
    case API_COMPACT:
    case API_ADVANCE: q.version = 1; break;
    case API_LEASE_RENEW:
    case API_LEASE_REVOKE: q.lease = 1; break;
    case API_ADMIT: q.needs = AUTH_ADMIN; break;
    case API_AUTH_READ: q.auth_read.subject = API_AUTH_USERS; break;
    case API_AUTH_CHANGE: q.auth_change.change.action = AUTH_DISABLE; break;
    case API_LOCK: q.condition.kind = CONDITION_ABSENT; [[fallthrough]];
    case API_LEASE_GRANT: q.ttl_ms = 60000; break;
    case API_BATCH:
        q.batch.writes = slice_of(writes.data, writes.len);
        q.batch.count = 1;
        break;
    case API_TXN:
        q.txn.steps = &step;
        q.txn.count = 1;
        break;
    default: break;
    }
    return q;
}

/* Returns the set of callers that are allowed. The others must get the code that fits them. */
static unsigned admitted(const struct authority *a, enum api_op op)
{
    unsigned set = 0;
    for (enum caller c = ANONYMOUS; c < CALLERS; c++) {
        struct api_request q = request_for(op);
        struct err err;
        q.caller.who = callers[c];
        int code = authorize(a, &q, &err);
        if (code != 0 && code != (c <= REMOVED ? ERR_UNAUTHENTICATED : ERR_FORBIDDEN))
            ok(false, "%s gives %s the code %s", operations[op].name, caller_names[c],
               err_name(code));
        set |= (unsigned)(code == 0) << c;
    }
    return set;
}

static void check_joining(const struct auth *none)
{
    static const bool answered[API_OPS] = {[API_STATUS] = true, [API_MEMBERS] = true,
                                           [API_NODE] = true,   [API_LEADER] = true,
                                           [API_HEALTH] = true, [API_METRICS] = true};
    const struct authority joining = {none, .joining = true, .has_log = true},
                           standby = {none, .joining = true};
    for (enum api_op op = 0; op < API_OPS; op++) {
        struct api_request q = request_for(op);
        q.needs = AUTH_ADMIN;
        bool open = answered[op] || operations[op].rule == RULE_OPEN || op == API_ETCD_URLS;
        int stranger = authorize(&joining, &q, nullptr);
        q.caller.credentials.proof = API_MEMBER_CERTIFICATE;
        ok(stranger == (open ? 0 : ERR_NO_LEADER) && authorize(&joining, &q, nullptr) == 0,
           "a joining node admits %s %s", operations[op].name,
           open ? "for anybody" : "only with a member's certificate");
        q = (struct api_request){.op = op, .needs = AUTH_ADMIN, .key = slice_str("/members")};
        ok((authorize(&standby, &q, nullptr) == 0) == open, "and so does one without a log");
        q.key = slice_str("/debug/log");
        ok((authorize(&standby, &q, nullptr) == 0) == (open || op == API_ADMIT),
           "which also shows its empty pages");
    }
}

int main(void)
{
    struct auth *auth = users_make(), *disabled = auth_new();
    const struct authority closed = {.auth = auth}, with_open_health = {auth, .open_health = true},
                           open = {.auth = disabled};
    buf_init(&writes, LIMIT_BATCH_BYTES);
    must(command_write_append(&writes,
                              &(struct command_write){COMMAND_PUT, .key = slice_str("k")}) == 0);
    for (enum api_op op = 0; op < API_OPS; op++) {
        const char *name = operations[op].name;
        unsigned want = allowed[op] | 1 << ADMIN;
        must(name != nullptr);
        is_u64(admitted(&closed, op), want, "%s admits only the listed callers", name);
        ok(admitted(&with_open_health, op) == (op == API_METRICS ? want | ALL : want) &&
               admitted(&open, op) == (ALL | 1 << ADMIN),
           "%s heeds --open-health, and admits all while authentication is disabled", name);
    }
    check_joining(disabled);
    ok(operations[API_CLOCK].access & operations[API_BUNDLE].access & API_MEMBERS_ONLY,
       "only members can ask for the clock, or send a bundle");
    ok(operations[API_SHARD_EXCHANGE].access & operations[API_SHARD_CALL].access & API_MEMBERS_ONLY,
       "only members can speak for a shard");
    buf_release(&writes);
    auth_free(disabled);
    auth_free(auth);
    return done();
}
