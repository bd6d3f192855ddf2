/* Users, roles and tokens: changes and their refusals, limits, and the keys that rights cover. */
#include <stdio.h>
#include <string.h>

#include "lib/kv/auth/auth.h"
#include "lib/kv/shard/shard_page.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

#define TEXT(text) {(const uint8_t *)(text), sizeof(text) - 1}
#define HASH       TEXT("0123456789abcdef0123456789abcdef")
#define USER(name) .user = TEXT(name)
#define ROLE(name) .role = TEXT(name)
#define COUNT(a)   (sizeof(a) / sizeof((a)[0]))

enum { READ_WRITE = AUTH_READ | AUTH_WRITE };

static const struct identity member = {AUTH_MEMBER, 0};
static struct kv_rig rig;
static struct auth *copy; /* it follows the state */
static int mode;
static uint64_t wall_ms;

/* Returns what auth_update does. */
static bool follow(void)
{
    struct buf changes;
    buf_init(&changes, 1 << 30);
    must(state_auth_changes(rig.state, &changes, nullptr) == 0);
    bool lost = auth_update(copy, slice_of(changes.data, changes.len));
    buf_release(&changes);
    return lost;
}

/* The first change gets version 2. */
static void begin(int where)
{
    const struct state_options options = kv_rig_options();
    kv_rig_init(&rig, &options);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE});
    copy = auth_new();
    mode = where;
    wall_ms = 1000;
}

static void end(void)
{
    auth_free(copy);
    kv_rig_release(&rig);
}

/* Returns 0, the reason for a refusal, or the status that denies the change. */
static int change_as(struct identity who, struct auth_change c)
{
    struct buf steps;
    buf_init(&steps, TXN_BYTES_MAX);
    must(auth_change_append(&steps, &c) == 0);
    const struct apply_result r = kv_rig_apply(
        &rig,
        (struct command){
            .op = COMMAND_TXN, .who = who, .wall_ms = wall_ms, .steps = {steps.data, steps.len}});
    buf_release(&steps);
    kv_rig_settle(&rig, mode);
    return r.status == ERR_PRECONDITION_FAILED ? (int)auth_refusal_of(&r) : r.status;
}

/* Returns the id of what the change has created. */
static uint64_t make(struct auth_change c)
{
    must(change_as(member, c) == 0);
    return rig.index;
}

/* ---- a story, wherever the rows may lie ---- */

enum { ANN = 3, ADMIN = 11, ANN_TOKEN = 13, BOB = 14, ANN_LOGIN = 16 };

/* Each line is a change or, if it has a text, a write. The comments give the versions. */
static const struct line {
    struct identity who;
    int want;
    const char *write;
    struct auth_change change;
} story[] = {
    {.want = AUTH_NO_ADMIN, .change = {.action = AUTH_ENABLE}},
    {.change = {AUTH_USER_ADD, USER("ann"), .secret = TEXT("hash")}}, /* 3 */
    {.want = AUTH_USER_EXISTS, .change = {AUTH_USER_ADD, USER("ann")}},
    {.want = AUTH_NO_ROLE, .change = {AUTH_USER_GRANT, USER("ann"), ROLE("r")}},
    {.change = {AUTH_ROLE_ADD, ROLE("r")}},
    {.want = AUTH_ROLE_EXISTS, .change = {AUTH_ROLE_ADD, ROLE("monitor")}},
    {.want = AUTH_NO_USER, .change = {AUTH_USER_GRANT, USER("bob"), ROLE("r")}},
    {.change = {AUTH_USER_GRANT, USER("ann"), ROLE("r")}},
    {.change = {AUTH_ROLE_GRANT, ROLE("r"), .span = {TEXT("a"), TEXT("c")}, AUTH_WRITE}},
    {.change = {AUTH_ENABLE, .secret = HASH}}, /* 11 */
    {{ADMIN, ADMIN}, AUTH_IS_ENABLED, .change = {AUTH_ENABLE, .secret = HASH}},
    {{ADMIN, ADMIN}, .change = {AUTH_TOKEN_ADD, USER("ann"), .secret = HASH}}, /* 13 */
    {{ADMIN, ADMIN}, .change = {AUTH_USER_ADD, USER("bob")}},                  /* 14 */
    {{ANN, ANN_TOKEN}, AUTH_PASSWORD_STALE, .change = {AUTH_LOGIN, .secret = HASH}},
    {{ANN, ANN}, .change = {AUTH_LOGIN, .secret = HASH}}, /* 16 */
    {{ANN, 0}, .write = "grant ttl=9000"},                /* 17 */
    {{ADMIN, 0}, .change = {AUTH_ROLE_ADD, ROLE("s")}},
    {{ADMIN, 0}, .change = {AUTH_ROLE_SET, ROLE("s"), .span = {TEXT("b"), TEXT("\0")}, READ_WRITE}},
    {{ADMIN, 0}, .change = {AUTH_USER_GRANT, USER("bob"), ROLE("s")}},
    {{}, ERR_UNAUTHENTICATED, .write = "set a 1"},
    {{BOB, ANN_TOKEN}, ERR_UNAUTHENTICATED, .write = "set b 1"},
    {{ANN, 0}, ERR_FORBIDDEN, .change = {.action = AUTH_DISABLE}},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "set c 1"},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "add a 1"},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "put a 1 former"},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "fence version a 0; put a 1"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "if version b 0; put b 1; else get a"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "put z 1; {if present c; put d 1; else clear a..c}"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "range - c"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "compact 1"},
    /* A lease without keys is its owner's, and then belongs to all who may write its keys. */
    {{BOB, 0}, ERR_FORBIDDEN, .write = "renew lease=17"},
    {{ANN, 0}, .write = "put b 1 lease=17"},
    {{BOB, 0}, .write = "renew lease=17"},
    {{ANN, 0}, .write = "put a 1 lease=17"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "revoke lease=17"},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "put c 1 lease=17"},
    {{ANN, 0}, .write = "set a 2"},
    {{BOB, 0}, .write = "put c 1 lease=17"},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "revoke lease=17"},
    /* Each user has sessions of their own, and a stored result needs the right too. */
    {{ANN, 0}, .write = "client=c seq=1 set a 3"},
    {{BOB, 0}, .write = "client=c seq=1 set b 4"},
    {{ANN, 0}, ERR_SEQ_REUSED, .write = "client=c seq=1 set b 4"},
    {{ADMIN, 0},
     AUTH_RIGHT_NOT_GRANTED,
     .change = {AUTH_ROLE_REVOKE, ROLE("s"), .span = {.key = TEXT("b")}, AUTH_READ}},
    {{ADMIN, 0},
     .change = {AUTH_ROLE_REVOKE, ROLE("s"), .span = {TEXT("b"), TEXT("\0")}, AUTH_WRITE}},
    {{BOB, 0}, ERR_FORBIDDEN, .write = "client=c seq=1 set b 4"},
    {{BOB, 0}, .write = "get b"},
    {{ADMIN, 0}, AUTH_BUILT_IN, .change = {AUTH_ROLE_REMOVE, ROLE("admin")}},
    {{ADMIN, 0},
     AUTH_BUILT_IN,
     .change = {AUTH_ROLE_SET, ROLE("monitor"), .span = {.key = TEXT("a")}, AUTH_READ}},
    {{ADMIN, 0}, AUTH_ROLE_NOT_GRANTED, .change = {AUTH_USER_REVOKE, USER("bob"), ROLE("r")}},
    /* A new password ends the logins, but not the other tokens. */
    {{ANN, ANN_LOGIN}, .write = "set a 5"},
    {{ADMIN, 0}, .change = {AUTH_USER_PASSWORD, USER("ann"), .secret = TEXT("another")}},
    {{ANN, ANN_LOGIN}, ERR_UNAUTHENTICATED, .write = "set a 6"},
    {{ANN, ANN}, ERR_UNAUTHENTICATED, .write = "set a 6"},
    {{BOB, 0}, ERR_FORBIDDEN, .change = {AUTH_TOKEN_REVOKE, .number = ANN_TOKEN}},
    {{ANN, ANN_TOKEN}, .change = {AUTH_TOKEN_REVOKE, .number = ANN_TOKEN}},
    {{ANN, ANN_TOKEN}, ERR_UNAUTHENTICATED, .write = "set a 6"},
    {{ADMIN, 0}, AUTH_NO_TOKEN, .change = {AUTH_TOKEN_REVOKE, .number = ANN_TOKEN}},
    /* A role or user with a former name inherits nothing. */
    {{ADMIN, 0}, .change = {AUTH_ROLE_REMOVE, ROLE("r")}},
    {{ADMIN, 0}, .change = {AUTH_ROLE_ADD, ROLE("r")}},
    {{ADMIN, 0}, .change = {AUTH_ROLE_SET, ROLE("r"), .span = {.key = TEXT("a")}, AUTH_WRITE}},
    {{ANN, 0}, ERR_FORBIDDEN, .write = "set a 6"},
    {{ADMIN, 0}, .change = {AUTH_USER_REMOVE, USER("bob")}},
    {{ADMIN, 0}, .change = {AUTH_USER_ADD, USER("bob")}},
    {{BOB, 0}, ERR_UNAUTHENTICATED, .write = "get b"},
    {{ADMIN, 0}, .change = {.action = AUTH_DISABLE}},
    {{}, .write = "if value a 5; if value b 4; if value c 1; put z 1"},
    {.change = {.action = AUTH_ENABLE}},
    {{}, ERR_UNAUTHENTICATED, .write = "set a 1"},
};

static int play(const struct line *l)
{
    struct command_text t;
    if (!l->write)
        return change_as(l->who, l->change);
    command_text_parse(&t, l->write);
    t.command.who = l->who;
    int status = kv_rig_apply(&rig, t.command).status;
    command_text_release(&t);
    kv_rig_settle(&rig, mode);
    return status;
}

static void test_story(int where)
{
    unsigned wrong = 0;
    begin(where);
    for (size_t i = 0; i < COUNT(story); i++) {
        kv_version before = auth_version(copy);
        int got = play(&story[i]);
        follow();
        bool changes = got == 0 && !story[i].write && story[i].change.action != AUTH_LOGIN;
        if (got == story[i].want && auth_version(copy) == (changes ? rig.index : before))
            continue;
        diag("version %zu gives %d, expected %d", i + 2, got, story[i].want);
        wrong++;
    }
    is_u64(wrong, 0, "each change and write has its result: %s", kv_modes[where]);
    end();
}

/* A log of an earlier format may contain such changes, and must replay as it did. */
static void test_lockout(uint8_t format, int want)
{
    struct auth_change token = {AUTH_TOKEN_ADD, USER("admin"), .secret = HASH, .number = 500};
    begin(KV_AS_IS);
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = format});
    const uint64_t admin = make((struct auth_change){AUTH_ENABLE, .secret = HASH});
    const uint64_t expired = make(token);
    token.number = 5000;
    const uint64_t first = make(token), second = make(token);
    wall_ms += 1000;
    struct auth_change revoke = {AUTH_TOKEN_REVOKE, .number = admin};
    is_i64(change_as((struct identity){admin, 0}, revoke), 0,
           "an administrator with a certificate can revoke the last lasting token");
    revoke.number = first;
    is_i64(change_as((struct identity){admin, second}, revoke), 0, "an expiring token is replaced");
    revoke.number = second;
    is_i64(change_as((struct identity){admin, second}, revoke), want,
           "a token that has expired is no way in, from format 7");
    revoke.number = expired;
    is_i64(change_as(member, revoke), 0, "and can be revoked");
    is_i64(change_as(member, (struct auth_change){AUTH_USER_REMOVE, USER("admin")}), want,
           "the last administrator stays, from format 7");
    end();
}

static void test_flaws(void)
{
    static uint8_t long_text[AUTH_BOUND_BYTES + 1];
    memset(long_text, 'x', sizeof(long_text));
    const struct auth_change flawed[] = {
        {},
        {.action = AUTH_ACTIONS},
        {AUTH_USER_ADD, USER("")},
        {AUTH_USER_ADD, USER("a\nb")},
        {AUTH_USER_ADD, .user = {long_text, AUTH_NAME_BYTES + 1}},
        {AUTH_USER_ADD, USER("a"), .secret = {long_text, AUTH_PASSWORD_BYTES + 1}},
        {AUTH_USER_ADD, USER("a"), .secret = TEXT("a\0b")},
        {AUTH_DISABLE, ROLE("r")},
        {AUTH_TOKEN_ADD, USER("a"), .secret = TEXT("short")},
        {AUTH_TOKEN_ADD, USER("a"), .secret = HASH, .number = UINT64_MAX},
        {AUTH_ROLE_SET, ROLE("r"), .span = {.key = TEXT("a")}, AUTH_ADMIN},
        {AUTH_ROLE_SET, ROLE("r"), .span = {TEXT(""), TEXT("a")}, AUTH_READ},
        {AUTH_ROLE_SET, ROLE("r"), .span = {TEXT("a"), TEXT("a")}, AUTH_READ},
        {AUTH_ROLE_SET, ROLE("r"), .span = {.key = {long_text, sizeof(long_text)}}, AUTH_READ},
    };
    for (size_t i = 0; i < COUNT(flawed); i++)
        ok(auth_change_flaw(&flawed[i]), "flawed change %zu is refused", i);
}

/* ---- limits ---- */

/* Makes the change with ever new names until it is refused, and returns how often it has succeeded. */
static uint64_t fill(struct auth_change *c, struct slice *name, size_t bytes)
{
    static char text[AUTH_BOUND_BYTES + 1];
    for (unsigned count = 0; count <= AUTH_USERS_MAX; count++) {
        snprintf(text, sizeof(text), "%0*u", (int)bytes, count);
        *name = slice_str(text);
        int refusal = change_as(member, *c);
        if (refusal != 0)
            return refusal == AUTH_TOO_MANY ? count : 0;
    }
    return 0;
}

static void test_limits(void)
{
    static uint8_t high[AUTH_BOUND_BYTES], hash[AUTH_PASSWORD_BYTES];
    char name[AUTH_NAME_BYTES + 1];
    struct slice unused;
    memset(high, 0xff, sizeof(high));
    memset(hash, 'h', sizeof(hash));
    snprintf(name, sizeof(name), "%0*d", AUTH_NAME_BYTES, 0);
    begin(KV_AS_IS);
    struct auth_change c = {AUTH_USER_ADD, .secret = {hash, sizeof(hash)}};
    is_u64(fill(&c, &c.user, AUTH_NAME_BYTES), AUTH_USERS_MAX, "users are limited");
    c = (struct auth_change){.action = AUTH_ROLE_ADD};
    is_u64(fill(&c, &c.role, AUTH_NAME_BYTES), AUTH_ROLES_MAX - 2,
           "roles are, with the built-in ones");
    c = (struct auth_change){AUTH_USER_GRANT, .user = slice_str(name)};
    is_u64(fill(&c, &c.role, AUTH_NAME_BYTES), AUTH_USER_ROLES_MAX, "the roles of a user are");
    c = (struct auth_change){AUTH_ROLE_SET, .role = slice_str(name),
                             .span.end = {high, sizeof(high)}, AUTH_READ};
    is_u64(fill(&c, &c.span.key, AUTH_BOUND_BYTES), AUTH_ROLE_RIGHTS_MAX,
           "the rights of a role are");
    c = (struct auth_change){AUTH_TOKEN_ADD, .user = slice_str(name), .secret = HASH, .number = 5};
    is_u64(fill(&c, &unused, 1), AUTH_USER_TOKENS_MAX, "the tokens of a user are");
    wall_ms += 5;
    is_u64(fill(&c, &unused, 1), AUTH_USER_TOKENS_MAX, "tokens that have expired give way");

    kv_rig_settle(&rig, KV_RESTARTED);
    follow();
    const struct auth_user *u = auth_user_named(copy, slice_str(name));
    ok(u && u->role_count == AUTH_USER_ROLES_MAX && strlen(u->password) == sizeof(hash) &&
           auth_next_token(u, nullptr)->expires_ms == wall_ms + 5,
       "the largest user is loaded from the base");
    make((struct auth_change){AUTH_ROLE_REMOVE, .role = slice_str(name)});
    is_i64(change_as(member,
                     (struct auth_change){AUTH_USER_GRANT, .user = slice_str(name), ROLE("admin")}),
           0, "a role that has been removed leaves space for another");
    end();
}

static void test_logins(void)
{
    const struct auth_change login = {AUTH_LOGIN, .secret = HASH};
    begin(KV_AS_IS);
    uint64_t ann = make((struct auth_change){AUTH_USER_ADD, USER("ann"), .secret = TEXT("hash")});
    uint64_t token = make((struct auth_change){AUTH_TOKEN_ADD, USER("ann"), .secret = HASH});
    uint64_t first = make((struct auth_change){AUTH_ENABLE, .secret = HASH}) + 1;
    follow();
    for (unsigned i = 0; i < AUTH_USER_LOGINS; i++)
        must(change_as((struct identity){ann, ann}, login) == 0);
    ok(!follow() && auth_token(copy, first), "logins take no right while the ring has space");
    for (uint64_t i = 0; i < 2; i++) {
        must(change_as((struct identity){ann, ann}, login) == 0);
        ok(follow() &&
               auth_check(copy, (struct identity){ann, first + i}, 0) == ERR_UNAUTHENTICATED &&
               auth_token(copy, first + i + 1) && auth_token(copy, rig.index) &&
               auth_token(copy, token),
           "a further login replaces only the oldest one%s", i ? ", after a restart too" : "");
        kv_rig_settle(&rig, KV_RESTARTED);
        follow();
    }
    struct auth_change revoke = {AUTH_TOKEN_REVOKE, .number = first};
    is_i64(change_as(member, revoke), AUTH_NO_TOKEN,
           "before format 7, an evicted login is unknown");
    kv_rig_apply(&rig, (struct command){.op = COMMAND_UPGRADE, .format = STATE_FORMAT_7});
    ok(change_as(member, revoke) == 0 && state_header(rig.state)->revoked_login == first,
       "then it can be revoked, and the header names it");
    revoke.number = first + 5;
    ok(change_as(member, revoke) == 0 && state_header(rig.state)->login_revocations == 2,
       "the header also counts the revocation of a login in the ring");
    is_i64(change_as(member, revoke), AUTH_NO_TOKEN, "an id above the oldest login is not evicted");
    make((struct auth_change){AUTH_USER_REMOVE, USER("ann")});
    kv_rig_settle(&rig, KV_RESTARTED);
    follow();
    ok(!auth_token(copy, first + 9) && !auth_token(copy, token),
       "a user's tokens go with the user");
    end();
}

/* ---- rights against brute force ---- */

/* Bounds have up to two of these bytes, and keys up to three. The end of a prefix is made of them
 * too, or is one of the last five keys. Each gap between two bounds therefore has a key, unless it
 * is empty. */
static const uint8_t letters[] = {0, 1, 0xfe, 0xff};
enum { BOUNDS = 4 + 16, KEYS = BOUNDS + 64 + 5, RIGHTS = 6, ROUNDS = 300, QUESTIONS = 60 };
static uint8_t key_bytes[KEYS][3];
static struct slice keys[KEYS];
static struct prng prng;

static void keys_make(void)
{
    size_t count = 0;
    for (size_t len = 1; len <= 3; len++) {
        for (size_t n = 0; n < (size_t)1 << 2 * len; n++, count++) {
            for (size_t i = 0; i < len; i++)
                key_bytes[count][i] = letters[n >> 2 * i & 3];
            keys[count] = slice_of(key_bytes[count], len);
        }
    }
    for (size_t i = 0; count < KEYS; i++, count++) {
        key_bytes[count][0] = i < sizeof(letters) ? letters[i] : 2;
        key_bytes[count][1] = 2;
        keys[count] = slice_of(key_bytes[count], i < sizeof(letters) ? 2 : 1);
    }
}

static struct slice any_bound(bool or_none)
{
    if (or_none && prng_chance(&prng, 1, 4))
        return slice_of("", 0);
    return keys[prng_below(&prng, prng_chance(&prng, 1, 2) ? sizeof(letters) : BOUNDS)];
}

static bool in_span(struct span span, struct slice key)
{
    if (span.end.len == 0)
        return slice_compare(key, span.key) == 0;
    return slice_compare(key, span.key) >= 0 &&
           (slice_compare(span.end, keys[0]) == 0 || slice_compare(key, span.end) < 0);
}

static bool in_scan(const struct state_scan *q, struct slice key)
{
    return key.len >= q->prefix.len && memcmp(key.data, q->prefix.data, q->prefix.len) == 0 &&
           slice_compare(key, q->start) >= 0 && (q->end.len == 0 || slice_compare(key, q->end) < 0);
}

/* Gives the user two roles with random rights, which often adjoin. */
static void rights_make(unsigned allowed[KEYS])
{
    static const struct slice roles[] = {TEXT("r"), TEXT("s")};
    struct slice last = {nullptr, 0};
    for (size_t i = 0; i < COUNT(roles); i++) {
        change_as(member, (struct auth_change){AUTH_ROLE_REMOVE, .role = roles[i]});
        make((struct auth_change){AUTH_ROLE_ADD, .role = roles[i]});
        make((struct auth_change){AUTH_USER_GRANT, USER("ann"), .role = roles[i]});
    }
    for (uint64_t left = prng_below(&prng, RIGHTS + 1); left > 0;) {
        struct auth_change c = {AUTH_ROLE_GRANT, .role = roles[left % 2]};
        c.span.key = last.len > 0 && prng_chance(&prng, 1, 2) ? last : any_bound(false);
        c.span.end = last = any_bound(true);
        c.access = 1 + (unsigned)prng_below(&prng, READ_WRITE);
        if (auth_change_flaw(&c))
            continue;
        make(c);
        for (size_t k = 0; k < KEYS; k++)
            allowed[k] |= in_span(c.span, keys[k]) ? c.access : 0;
        left--;
    }
    follow();
}

/* A range without keys may get either answer. */
static void test_coverage(void)
{
    unsigned right[2] = {}, wrong = 0;
    keys_make();
    prng_seed(&prng, test_seed());
    begin(KV_AS_IS);
    const struct identity ann = {make((struct auth_change){AUTH_USER_ADD, USER("ann")}), 0};
    make((struct auth_change){AUTH_ENABLE, .secret = HASH});
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned allowed[KEYS] = {};
        rights_make(allowed);
        for (unsigned i = 0; i < QUESTIONS; i++) {
            struct state_scan scan = {.prefix = any_bound(true)};
            scan.start = any_bound(true);
            scan.end = any_bound(true);
            const struct span span = {scan.start, scan.end};
            unsigned access = 1 + (unsigned)prng_below(&prng, READ_WRITE);
            bool any = false, all = true;
            for (size_t k = 0; k < KEYS; k++) {
                bool asked = i % 2 ? in_scan(&scan, keys[k]) : in_span(span, keys[k]);
                any |= asked;
                all &= !asked || (allowed[k] & access) == access;
            }
            int got = i % 2 ? auth_check_scan(copy, ann, access, &scan)
                            : auth_check_span(copy, ann, access, span);
            right[all] += any;
            if (any && got != (all ? 0 : ERR_FORBIDDEN) && wrong++ == 0)
                diag("question %u of round %u gets %s", i, round, err_name(got));
        }
    }
    is_u64(wrong, 0, "a span or a scan is allowed exactly if each of its keys is");
    ok(right[false] > 1000 && right[true] > 1000, "both answers are frequent");
    end();
}

/* ---- a sharded store ---- */

static void become_shard(void)
{
    const struct shard_step offer = {SHARD_OFFER,           .self = {1, 1},    .partner = {2, 2},
                                     .own_urls = TEXT("u"), .urls = TEXT("v"), .start = TEXT("m")};
    struct buf step;
    buf_init(&step, LIMIT_ENTRY_BYTES);
    must(shard_step_append(&step, &offer) == 0);
    const struct command c = {.op = COMMAND_SHARD, .shard = slice_of(step.data, step.len)};
    must(kv_rig_apply(&rig, c).status == 0);
    buf_release(&step);
}

/* Adds roles with long rights until that is refused, and returns the number of rights. */
static unsigned fill_catalog(char letter)
{
    char name[16], key[1024];
    memset(key, 'k', sizeof(key));
    for (unsigned count = 0; count < 10000; count++) {
        snprintf(name, sizeof(name), "%c%u", letter, count / 1000);
        snprintf(key, sizeof(key), "%u", count);
        struct auth_change c = {AUTH_ROLE_ADD, .role = slice_str(name)};
        if (count % 1000 == 0 && change_as(member, c) == AUTH_TOO_MANY)
            return count;
        c.action = AUTH_ROLE_GRANT;
        c.span.key = slice_of(key, sizeof(key));
        c.access = AUTH_READ;
        if (change_as(member, c) == AUTH_TOO_MANY)
            return count;
    }
    return 0;
}

static void test_catalog(void)
{
    struct buf catalog;
    unsigned logins = 0;
    begin(0);
    become_shard();
    uint64_t ann = make((struct auth_change){AUTH_USER_ADD, USER("ann"), .secret = TEXT("hash")});
    ok(fill_catalog('r') > 6000, "a sharded store refuses rights beyond its limit");
    buf_init(&catalog, SHARD_CATALOG_BYTES_MAX);
    ok(state_shard_catalog(rig.state, 0, &catalog, nullptr) == 0, "and can still copy its catalog");
    ok(catalog.len / 4096 == (7 << 20) / 4096, "which has 7 MiB");
    buf_release(&catalog);
    for (int i = 0; i < 100; i++)
        must(change_as((struct identity){ann, ann},
                       (struct auth_change){AUTH_LOGIN, .secret = HASH}) == 0);
    follow();
    for (const struct auth_token *t = nullptr;
         (t = auth_next_token(auth_user(copy, ann), t)) != nullptr;)
        logins++;
    is_u64(logins, 1, "a login then replaces an earlier one");
    make((struct auth_change){AUTH_ROLE_REMOVE, ROLE("r1")});
    ok(fill_catalog('s') / 10 >= 99, "removing a role frees its space");
    end();
}

/* A standby gets the rows in pages, and may judge a request between any two. */
static void test_rows_in_pages(void)
{
    struct buf changes;
    struct row row;
    begin(0);
    const struct identity ann = {make((struct auth_change){AUTH_USER_ADD, USER("ann")}), 0};
    make((struct auth_change){AUTH_ROLE_ADD, ROLE("r")});
    make((struct auth_change){AUTH_ROLE_GRANT, ROLE("r"), .span = {.key = TEXT("a")}, AUTH_READ});
    make((struct auth_change){AUTH_USER_GRANT, USER("ann"), ROLE("r")});
    make((struct auth_change){AUTH_ENABLE, .secret = HASH});
    buf_init(&changes, 1 << 30);
    must(state_auth_changes(rig.state, &changes, nullptr) == 0);
    int code = ERR_FORBIDDEN;
    for (struct slice rest = slice_of(changes.data, changes.len), page = rest;
         row_next(&rest, &row); page = rest) {
        auth_update(copy, slice_of(page.data, page.len - rest.len));
        code = auth_check(copy, ann, AUTH_READ);
    }
    ok(code == 0, "a user who was refused during a copy has the rights that later pages bring");
    buf_release(&changes);
    end();
}

int main(void)
{
    for (int where = 0; where < KV_MODES; where++)
        test_story(where);
    test_lockout(STATE_FORMAT_6, 0);
    test_lockout(STATE_FORMAT_7, AUTH_NO_ADMIN);
    test_flaws();
    test_limits();
    test_logins();
    test_coverage();
    test_catalog();
    test_rows_in_pages();
    return done();
}
