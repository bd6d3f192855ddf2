/* etcd's rules for logged requests, the translation of its users, and RaftKV's limits. */
#include <string.h>

#include "lib/base/mem.h"
#include "lib/kv/auth/auth.h"
#include "tests/support/command_text.h"
#include "tests/support/etcd_maker.h"
#include "tests/unit/store.h"
#include "tests/unit/tap.h"

static const char *path;
static struct etcd_maker *maker;
static struct disk_header who;
static struct kv_rig rig;
static struct etcd_image_facts facts;
static struct err err;

static void begin(void)
{
    if (maker)
        etcd_maker_free(maker);
    maker = etcd_maker_new();
    who = (struct disk_header){.id = 1};
}

static void as(const char *user, uint64_t auth_revision)
{
    who = (struct disk_header){1, slice_str(user), auth_revision};
}

static void request(enum disk_request_field field, const struct protobuf_message *m, const void *in)
{
    must(wal_write_request(etcd_maker_entry(maker), &who, field, m, in) == 0);
}

#define S(text)  slice_str(text)
#define PUT(...) (&(struct etcd_put_request){__VA_ARGS__})

static void set_version(const char *version)
{
    request(DISK_CLUSTER_VERSION, &disk_cluster_version_message,
            &(struct disk_cluster_version){S(version)});
}

static void put_with(const struct etcd_put_request *p)
{
    request(DISK_PUT, &etcd_put_request_message, p);
}

static void put(const char *key, const char *value)
{
    put_with(PUT(.key = S(key), .value = S(value)));
}

static void delete_range(const char *key, const char *end)
{
    request(DISK_DELETE_RANGE, &etcd_delete_range_request_message,
            &(struct etcd_delete_range_request){.key = S(key), .range_end = S(end)});
}

static void grant(int64_t id)
{
    request(DISK_LEASE_GRANT, &etcd_lease_grant_request_message,
            &(struct etcd_lease_grant_request){.ttl = 60, .id = id});
}

static void revoke_lease(int64_t id)
{
    request(DISK_LEASE_REVOKE, &etcd_lease_revoke_request_message,
            &(struct etcd_lease_revoke_request){id});
}

static void compact(int64_t revision)
{
    request(DISK_COMPACTION, &etcd_compaction_request_message,
            &(struct etcd_compaction_request){.revision = revision});
}

static void set_alarm(enum etcd_alarm_action action, enum etcd_alarm_type type)
{
    request(DISK_ALARM, &etcd_alarm_request_message, &(struct etcd_alarm_request){action, 7, type});
}

static void change(enum disk_request_field field, const char *name, const char *second)
{
    request(field, &disk_auth_request_message,
            &(struct disk_auth_request){.name = S(name), .second = S(second)});
}

static void permit(const char *role, enum etcd_permission_type type, const char *key,
                   const char *end)
{
    struct buf b;
    buf_init(&b, 1 << 16);
    protobuf_encode(&etcd_permission_message, &(struct etcd_permission){type, S(key), S(end)}, &b);
    request(DISK_ROLE_GRANT, &disk_auth_request_message,
            &(struct disk_auth_request){.name = S(role), .second = slice_of(b.data, b.len)});
    buf_release(&b);
}

/* ---- transactions are written between txn and end, and so are nested ones ---- */

static struct buf *out;
static size_t marks[8], depth;

static void open_field(uint32_t number)
{
    protobuf_open(number, &marks[depth++], out);
}

static void end(void)
{
    protobuf_close(marks[--depth], out);
    if (depth > 0)
        protobuf_close(marks[--depth], out);
    else
        protobuf_put(DISK_HEADER, &disk_header_message, &who, out);
}

static void txn(void)
{
    out = etcd_maker_entry(maker);
    open_field(DISK_TXN);
}

static void nested(void)
{
    open_field(ETCD_TXN_SUCCESS);
    open_field(ETCD_OP_TXN);
}

static void operation(uint32_t branch, uint32_t which, const struct protobuf_message *m,
                      const void *in)
{
    open_field(branch);
    protobuf_put(which, m, in, out);
    protobuf_close(marks[--depth], out);
}

static void branch_put(uint32_t branch, const char *key, int64_t lease)
{
    operation(branch, ETCD_OP_PUT, &etcd_put_request_message, PUT(.key = S(key), .lease = lease));
}

static void then_put(const char *key)
{
    branch_put(ETCD_TXN_SUCCESS, key, 0);
}

static void then_read(int64_t revision)
{
    operation(ETCD_TXN_SUCCESS, ETCD_OP_RANGE, &etcd_range_request_message,
              &(struct etcd_range_request){.key = S("a"), .revision = revision});
}

static void compare(struct etcd_compare c)
{
    c.which = (uint32_t)(ETCD_COMPARE_OPERAND + c.target);
    protobuf_put(ETCD_TXN_COMPARE, &etcd_compare_message, &c, out);
}

/* ---- the result ---- */

static int convert(void)
{
    if (rig.state)
        kv_rig_release(&rig);
    etcd_maker_standby(&rig);
    etcd_maker_write(maker, path, 0, false);
    err = (struct err){};
    return etcd_maker_convert(path, &rig, &facts, &err);
}

static int describe(void *text, const struct row *row)
{
    describe_row(text, row);
    return buf_append_byte(text, ' ');
}

static void expect(const char *keys, const char *name)
{
    struct buf text;
    bool more;
    buf_init(&text, 4096);
    buf_append_str(&text, "");
    if (convert() != 0)
        buf_append_str(&text, err.text);
    else
        must(state_scan(rig.state, &(struct state_scan){.limit = 100, .bytes_max = 4096}, describe,
                        &text, &more, nullptr) == 0);
    is_str(text.len > 0 ? (const char *)text.data : "", keys, "%s", name);
    buf_release(&text);
}

static void expect_refusal(int code, const char *cause)
{
    is_i64(convert(), code, "a directory is refused: %s", cause);
    has_str(err.text, cause, "the cause is named");
    has_str(err.text, path, "the file is named");
}

/* ---- tests ---- */

static void test_revisions(void)
{
    begin();
    put("a", "1");
    etcd_maker_entry(maker);
    protobuf_encode(&disk_v2_request_message,
                    &(struct disk_v2_request){S("PUT"), S("/0/version"), S("3.4.0")},
                    etcd_maker_entry(maker));
    delete_range("absent", "");
    put_with(PUT(.key = S("b"), .lease = 9));
    put_with(PUT(.key = S("b"), .ignore_value = true));
    grant(9);
    compact(5);
    put_with(PUT(.key = S("a"), .lease = 9, .ignore_value = true));
    put_with(PUT(.key = S("c"), .lease = 9));
    put_with(PUT(.key = S("c"), .value = S("2"), .ignore_lease = true));
    expect("a=1@3/2#2~9 c=2@5/4#2~9 ", "only changes of keys take revisions");
    put("a", "3");
    revoke_lease(9);
    revoke_lease(9);
    put("d", "");
    expect("a=3@6/2#3 d@8/8#1 ", "a revocation deletes the keys that are still attached");
    is_u64(facts.compacted, 0, "a compaction of the future fails");
}

static void test_transactions(void)
{
    begin();
    put("a", "1");
    put("b", "2");
    txn();
    compare((struct etcd_compare){.key = S("a"),
                                  .range_end = S("c"),
                                  .target = ETCD_TARGET_VALUE,
                                  .result = ETCD_COMPARE_LESS,
                                  .value = S("2")});
    then_put("wrong");
    branch_put(ETCD_TXN_FAILURE, "else", 0);
    end();
    txn();
    then_put("new");
    nested();
    compare((struct etcd_compare){.key = S("new"), .target = ETCD_TARGET_CREATE});
    then_put("before");
    end();
    end();
    txn();
    then_put("wrong");
    branch_put(ETCD_TXN_SUCCESS, "leased", 5);
    end();
    txn();
    then_put("wrong");
    nested();
    then_read(99);
    end();
    end();
    txn();
    then_read(0);
    then_put("outer");
    end();
    txn();
    compare((struct etcd_compare){.key = S("absent"),
                                  .target = ETCD_TARGET_VALUE,
                                  .result = ETCD_COMPARE_NOT_EQUAL,
                                  .value = S("x")});
    then_put("wrong");
    end();
    expect("a=1@2/2#1 b=2@3/3#1 before@5/5#1 else@4/4#1 new@5/5#1 outer@6/6#1 ",
           "a transaction is judged on the state before it, and fails as a whole");

    txn();
    operation(ETCD_TXN_SUCCESS, ETCD_OP_DELETE_RANGE, &etcd_delete_range_request_message,
              &(struct etcd_delete_range_request){.key = S("a"), .range_end = slice_of("", 1)});
    then_put("b");
    end();
    put("b", "3");
    expect("b=3@8/7#2 ", "a key that one revision deletes and creates keeps etcd's numbers");
    ok(facts.history_cut && facts.compacted == 7, "and the history begins at that revision");
}

static void test_alarms(void)
{
    begin();
    put("a", "1");
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_NOSPACE);
    put("b", "1");
    grant(1);
    txn();
    then_put("c");
    end();
    delete_range("a", "");
    set_alarm(ETCD_ALARM_DEACTIVATE, ETCD_ALARM_NOSPACE);
    put("d", "1");
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_CORRUPT);
    delete_range("d", "");
    expect_refusal(ERR_CORRUPT, "the alarm CORRUPT");
    set_alarm(ETCD_ALARM_DEACTIVATE, ETCD_ALARM_CORRUPT);
    expect("d=1@4/4#1 ", "NOSPACE allows only deletes, and CORRUPT nothing");
    is_u64(facts.leases, 0, "no lease is granted under an alarm");
}

static int may(const struct auth *a, const char *name, unsigned access, const char *key)
{
    const struct auth_user *u = auth_user_named(a, S(name));
    must(u);
    const struct identity identity = {u->id, u->password_version};
    return key ? auth_check_span(a, identity, access, (struct span){.key = S(key)})
               : auth_check(a, identity, access);
}

static void check_users(void)
{
    struct auth *a = auth_new();
    struct buf changes;
    buf_init(&changes, 1 << 20);
    must(state_auth_changes(rig.state, &changes, nullptr) == 0);
    auth_update(a, slice_of(changes.data, changes.len));
    ok(auth_enabled(a) && may(a, "root", AUTH_ADMIN, nullptr) == 0, "the role root administers");
    ok(may(a, "app", AUTH_MONITOR, nullptr) == ERR_FORBIDDEN && auth_role_named(a, S("root")),
       "the roles admin and monitor of etcd are ordinary ones");
    ok(may(a, "app", AUTH_WRITE, "b1") == 0 && may(a, "app", AUTH_READ, "b1") == ERR_FORBIDDEN,
       "and keep their permissions");
    has_str(auth_user_named(a, S("root"))->password, "$2b$10$", "a logged password is hashed");
    ok(state_version(rig.state) >= auth_user_named(a, S("root"))->id, "the version passes all ids");

    uint8_t name[10] = {'a', [8] = (uint8_t)auth_role_named(a, S("monitor"))->id, 'R'};
    buf_clear(&changes);
    row_append(&changes, &(struct row){.key = slice_of(name, sizeof(name))});
    auth_update(a, slice_of(changes.data, changes.len));
    is_u64(auth_role_named(a, S("monitor"))->id, AUTH_ROLE_MONITOR,
           "the built-in role returns once the other is removed");
    buf_release(&changes);
    auth_free(a);
}

static void test_users(void)
{
    begin();
    set_version("3.7.0");
    change(DISK_AUTH_ENABLE, "", "");
    put("open", "1");
    change(DISK_USER_ADD, "root", "secret");
    change(DISK_USER_GRANT, "root", "root");
    change(DISK_USER_ADD, "app", "secret");
    change(DISK_ROLE_ADD, "admin", "");
    change(DISK_ROLE_ADD, "monitor", "");
    permit("admin", ETCD_PERMIT_READWRITE, "a", "b");
    permit("monitor", ETCD_PERMIT_WRITE, "b", "c");
    change(DISK_USER_GRANT, "app", "admin");
    change(DISK_USER_GRANT, "app", "monitor");
    change(DISK_USER_GRANT, "app", "monitor"); /* the revision stays at 10 */
    change(DISK_AUTH_ENABLE, "", "");
    put("anonymous", "1");
    as("root", 9);
    put("stale", "1");
    as("root", 10);
    grant(1);
    put_with(PUT(.key = S("private"), .lease = 1));
    put("b0", "1");
    change(DISK_USER_DELETE, "root", "");
    as("app", 10);
    delete_range("a", "c");
    delete_range("a", "z");
    put("a1", "1");
    put("c", "1");
    put_with(PUT(.key = S("b1"), .prev_kv = true));
    put_with(PUT(.key = S("a2"), .lease = 1));
    revoke_lease(1);
    change(DISK_USER_GRANT, "app", "root");
    txn();
    then_put("a3");
    branch_put(ETCD_TXN_FAILURE, "c", 0);
    end();
    txn();
    nested();
    then_put("c");
    end();
    end();
    expect("a1=1@6/6#1 open=1@2/2#1 private@3/3#1~1 ", "denied requests change nothing");
    check_users();
}

/* ---- entries on which releases disagree ---- */

static void add_hashed_user(const char *name)
{
    request(DISK_USER_ADD, &disk_auth_request_message,
            &(struct disk_auth_request){.name = S(name), .fourth = S("JDJhJA==")});
}

/* The user app may write, but not read, the keys from "a" to "b". The key "private" has the lease 1. */
static void begin_as_app(const char *version)
{
    begin();
    set_version(version);
    add_hashed_user("root");
    change(DISK_USER_GRANT, "root", "root");
    add_hashed_user("app");
    change(DISK_ROLE_ADD, "writer", "");
    permit("writer", ETCD_PERMIT_WRITE, "a", "b");
    change(DISK_USER_GRANT, "app", "writer");
    grant(1);
    put_with(PUT(.key = S("private"), .lease = 1));
    change(DISK_AUTH_ENABLE, "", "");
    as("app", 7);
}

static void put_nested(const char *key)
{
    txn();
    nested();
    then_put(key);
    end();
    end();
}

static void forbidden_nested_put(void)
{
    put_nested("c");
}

static void forbidden_prev_kv(void)
{
    txn();
    operation(ETCD_TXN_SUCCESS, ETCD_OP_PUT, &etcd_put_request_message,
              PUT(.key = S("a"), .prev_kv = true));
    end();
}

static void foreign_lease(void)
{
    txn();
    branch_put(ETCD_TXN_SUCCESS, "a", 1);
    end();
}

static void put_and_read(int64_t revision)
{
    txn();
    then_put("a");
    then_read(revision);
    end();
}

static void forbidden_read(void)
{
    put_and_read(0);
}

static void future_read(void)
{
    as("root", 7);
    put_and_read(99);
}

static void nested_put_in_alarm(void)
{
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_NOSPACE);
    put_nested("a");
}

static void forbidden_delete_in_alarm(void)
{
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_NOSPACE);
    delete_range("private", "");
}

static void forbidden_grant_in_alarm(void)
{
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_NOSPACE);
    change(DISK_USER_GRANT, "app", "root");
}

static void put_after_two_alarms(void)
{
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_NOSPACE);
    set_alarm(ETCD_ALARM_ACTIVATE, ETCD_ALARM_CORRUPT);
    set_alarm(ETCD_ALARM_DEACTIVATE, ETCD_ALARM_CORRUPT);
    put("a", "");
}

static void stale_revocation(void)
{
    as("root", 6);
    revoke_lease(1);
}

static void empty_permission(void)
{
    as("root", 7);
    permit("writer", ETCD_PERMIT_READ, "b", "a");
}

static void empty_password(void)
{
    as("root", 7);
    change(DISK_USER_PASSWORD, "app", "");
}

static void test_disputes(void)
{
    static const char unchanged[] = "private@2/2#1~1 ";
    static const struct {
        void (*append)(void);
        const char *disputed_at, *cause, *certain_at, *keys;
    } cases[] = {
        {forbidden_nested_put, "3.6.0", "within a nested transaction", "3.7.0", unchanged},
        {forbidden_prev_kv, "3.6.0", "the prev_kv or the lease", "3.7.0", unchanged},
        {foreign_lease, "3.6.0", "the prev_kv or the lease", "3.7.0", unchanged},
        {forbidden_read, "3.6.0", "has a range that is forbidden", "3.7.0", unchanged},
        {future_read, "3.6.0", "or in the future", "3.7.0", unchanged},
        {nested_put_in_alarm, "3.7.0", "during the alarm NOSPACE", nullptr, nullptr},
        {forbidden_delete_in_alarm, "3.5.0", "a right during an alarm", "3.6.0", unchanged},
        {forbidden_grant_in_alarm, "3.5.0", "a right during an alarm", "3.6.0", unchanged},
        {put_after_two_alarms, "3.5.0", "overlapped with another", "3.6.0", unchanged},
        {stale_revocation, "3.5.0", "revokes a lease with a login", "3.6.0", ""},
        {empty_permission, "3.5.0", "an empty range", "3.6.0", unchanged},
        {empty_password, "3.4.0", "sets an empty password", "3.5.0", unchanged},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        begin_as_app(cases[i].disputed_at);
        cases[i].append();
        expect_refusal(ERR_TOO_LARGE, cases[i].cause);
        has_str(err.text, "start etcd and stop it cleanly", "the remedy is named");
        if (!cases[i].certain_at)
            continue;
        begin_as_app(cases[i].certain_at);
        cases[i].append();
        expect(cases[i].keys, "a later version of the cluster settles the outcome");
    }

    begin_as_app("3.4.0");
    txn();
    then_read(0);
    end();
    txn();
    then_read(0);
    then_put("c");
    end();
    put("a", "");
    expect("a@3/3#1 private@2/2#1~1 ",
           "an entry that has no effect in any release is not disputed");
}

static void test_limits(void)
{
    char *text = mem_zalloc(LIMIT_VALUE_BYTES_CEILING + 2);
    begin();
    put(memset(text, 'k', LIMIT_KEY_BYTES + 1), "1");
    delete_range("k", "l");
    expect_refusal(ERR_TOO_LARGE, "has 4097 bytes");
    compact(3);
    expect("", "a long key that was deleted and compacted does no harm");

    begin();
    change(DISK_ROLE_ADD, "r", "");
    permit("r", ETCD_PERMIT_READ, text, "");
    expect_refusal(ERR_TOO_LARGE, "the role \"r\" has a permission whose key");
    begin();
    change(DISK_USER_ADD, "line\n", "secret");
    expect_refusal(ERR_TOO_LARGE, "the user \"line\\x0a\" has a name");

    begin();
    put("a", "1");
    put("large", memset(text, 'v', LIMIT_VALUE_BYTES_CEILING));
    is_i64(convert(), 0, "the largest value fits into a page");
    put("large", memset(text, 'v', LIMIT_VALUE_BYTES_CEILING + 1));
    expect_refusal(ERR_TOO_LARGE, "its value 16777217");
    mem_free(text);

    begin();
    grant(INT64_MAX);
    put_with(PUT(.key = S("a"), .lease = INT64_MAX));
    expect("a@2/2#1~9223372036854775807 ", "the highest id of a lease is kept");
    grant(-5);
    put_with(PUT(.key = S("b"), .lease = -5));
    expect("a@2/2#1~9223372036854775807 b@3/3#1~18446744073709551611 ", "so is a negative one");

    begin();
    protobuf_encode(&disk_v2_request_message,
                    &(struct disk_v2_request){S("PUT"), S("/1/old"), S("")},
                    etcd_maker_entry(maker));
    expect_refusal(ERR_TOO_LARGE, "the key \"/old\" of the v2 API");
    begin();
    protobuf_nest(77, S(""), etcd_maker_entry(maker));
    expect_refusal(ERR_TOO_LARGE, "entry 4 has a request of an unknown release");
    begin();
    set_version("3.10.0");
    expect_refusal(ERR_TOO_LARGE, "the release \"3.10.0\" of etcd, which is unknown");
}

int main(void)
{
    path = store_fresh_path("etcd");
    test_revisions();
    test_transactions();
    test_alarms();
    test_users();
    test_disputes();
    test_limits();
    kv_rig_release(&rig);
    etcd_maker_free(maker);
    etcd_maker_remove(path);
    return done();
}
