/* The limit on wrong passwords, with a simulated clock, and the queue of the hashing thread. */
#include <stdio.h>
#include <string.h>

#include "lib/net/loop.h"
#include "lib/server/auth/login_limit_internal.h"
#include "lib/server/auth/passwords_internal.h"
#include "tests/unit/tap.h"

enum { SECOND = 1000000 };

static struct api_caller caller_of(unsigned host, const char *name, const char *password)
{
    struct api_caller c = {
        .address = {[10] = 0xff, 0xff, 10, 0, (uint8_t)(host >> 8), (uint8_t)host}};
    api_credentials_password(slice_str(name), slice_str(password), &c.credentials);
    return c;
}

/* ---- the limit ---- */

static struct login_limit *limit;
static uint64_t now_us;

static void limit_reset(void)
{
    login_limit_free(limit);
    limit = login_limit_new();
    now_us = SECOND;
}

static bool try_as(struct api_caller caller, bool right)
{
    struct login_attempt a;
    login_attempt_init(limit, &caller, "hash", &a);
    if (!login_allowed(limit, &a, now_us))
        return false;
    login_charge(limit, &a, now_us);
    if (right) {
        login_remember(limit, &a, true);
        login_refund(limit, &a);
    }
    return true;
}

enum variation { SAME = 0, NAMES = 1 << 0, HOSTS = 1 << 1, IPV6 = 1 << 2 };

/* Guesses ten times a second, at "alice" from host 1 unless these vary. Returns the number of guesses. */
static unsigned guess(unsigned seconds, unsigned varies)
{
    unsigned allowed = 0;
    for (unsigned i = 0; i < seconds * 10; i++, now_us += SECOND / 10) {
        char name[16];
        snprintf(name, sizeof(name), "user%u", i);
        struct api_caller c =
            caller_of(varies & HOSTS ? 100 + i : 1, varies & NAMES ? name : "alice", "x");
        c.address[10] = varies & IPV6 ? 0 : 0xff;
        allowed += try_as(c, false);
    }
    now_us -= SECOND / 10;
    return allowed;
}

static bool logs_in(unsigned host, const char *name)
{
    return try_as(caller_of(host, name, "right"), true);
}

/* Allowances share a slot once in 16384 times, by a random key. So one of two logins must succeed. */
static void test_limits(void)
{
    static const struct {
        const char *what;
        unsigned varies, guesses;
    } rows[] = {
        {"one name from one address", SAME, 5 + 100 / 5 - 1},
        {"many names from one address", NAMES, 30 + 100 - 1},
        {"one name from many addresses", HOSTS, 30 + 100 / 2 - 1},
        {"one name from one IPv6 network", HOSTS | IPV6, 5 + 100 / 5 - 1},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        limit_reset();
        is_u64(guess(100, rows[i].varies), rows[i].guesses, "in 100 s, %s", rows[i].what);
    }

    limit_reset();
    must(logs_in(1, "alice"));
    guess(100, SAME);
    ok(!logs_in(1, "alice"), "a remembered password is refused while its name is guessed at");
    now_us += 5 * SECOND;
    ok(logs_in(1, "alice"), "but for no more than 5 s");

    limit_reset();
    guess(100, SAME);
    ok(logs_in(2, "alice") || logs_in(3, "alice"), "one stranger locks nobody out elsewhere");
    ok(logs_in(1, "bob") || logs_in(1, "carol"), "nor others at the same address");

    limit_reset();
    must(logs_in(1, "alice") && logs_in(2, "alice"));
    guess(100, HOSTS);
    ok(!logs_in(3, "alice"), "many strangers exhaust a name");
    ok(logs_in(1, "alice") || logs_in(2, "alice"), "but not where it is familiar");

    limit_reset();
    must(logs_in(1, "alice") && logs_in(1, "bob"));
    guess(100, NAMES);
    ok(!logs_in(1, "carol"), "many names exhaust an address");
    ok(logs_in(1, "alice") || logs_in(1, "bob"), "but not for its familiar names");

    limit_reset();
    bool all = true;
    for (unsigned i = 0; i < 100; i++)
        all &= logs_in(i, "alice") && logs_in(1, "bob");
    ok(all, "right passwords use up nothing");
    login_limit_free(limit);
}

/* ---- the queue ---- */

static struct loop *loop;
static struct passwords *passwords;
static struct auth_user alice;

struct result {
    int code;
    unsigned order;
};

static const struct result *awaited;

static void ended(void *argument, int code, const char *hash)
{
    static unsigned order;
    *(struct result *)argument = (struct result){code, ++order};
    if (hash)
        snprintf(alice.password, sizeof(alice.password), "%s", hash);
    if (argument == awaited)
        loop_stop(loop);
}

static int await(const struct result *r)
{
    awaited = r;
    if (r->code == ERR_AGAIN)
        loop_run(loop);
    awaited = nullptr;
    return r->code;
}

static int submit(struct result *r, unsigned host, const char *name, const char *password)
{
    const struct api_caller c = caller_of(host, name, password);
    const struct auth_user *user = strcmp(name, "alice") == 0 ? &alice : nullptr;
    return r->code = passwords_verify(passwords, &c, user, ended, r);
}

static void set_password(const char *password)
{
    struct result r;
    r.code = passwords_hash(passwords, slice_str(password), ended, &r);
    must(await(&r) == 0);
}

static void test_verdicts(void)
{
    const struct passwords_stats *stats = passwords_stats(passwords);
    struct result r, many[50];
    set_password("sesame");
    has_str(alice.password, "$argon2id$v=19$m=19456,t=2,p=1$", "a hash records its parameters");
    for (unsigned i = 0; i < 50; i++)
        must(submit(&many[i], 1, "alice", "sesame") == ERR_AGAIN);
    ok(await(&many[49]) == 0 && many[0].code == 0, "simultaneous logins succeed");
    is_i64(submit(&r, 2, "alice", "sesame"), 0, "the password is remembered");
    is_u64(stats->hashed, 2, "it has been verified once");

    is_i64(submit(&r, 1, "alice", "outdated"), ERR_AGAIN, "a wrong one is hashed");
    is_i64(await(&r), ERR_UNAUTHENTICATED, "and refused");
    for (unsigned i = 0; i < 50; i++)
        must(submit(&r, 1, "alice", "outdated") == ERR_UNAUTHENTICATED);
    is_i64(submit(&r, 1, "alice", "sesame"), 0, "its repetitions use up no allowance");

    is_i64(submit(&r, 1, "nobody", "sesame"), ERR_AGAIN, "an unknown name is hashed too");
    is_i64(await(&r), ERR_UNAUTHENTICATED, "and refused");

    set_password("changed");
    submit(&r, 1, "alice", "sesame");
    is_i64(await(&r), ERR_UNAUTHENTICATED, "a new password replaces the remembered one");
    is_u64(stats->failed, 53, "the failures are counted");
}

static void test_flood(void)
{
    struct result flood[2 * PASSWORDS_QUEUED_MAX], r, guesses[6];
    char text[16];
    for (unsigned i = 0; i < 2 * PASSWORDS_QUEUED_MAX; i++) {
        snprintf(text, sizeof(text), "user%u", i);
        submit(&flood[i], 100 + i, text, "x");
    }
    is_u64(passwords_stats(passwords)->waiting, 1 + PASSWORDS_QUEUED_MAX, "the queue is bounded");
    is_i64(flood[PASSWORDS_QUEUED_MAX + 1].code, ERR_OVERLOADED, "the rest is refused");
    submit(&r, 2, "alice", "changed");
    is_i64(await(&r), 0, "a familiar caller gets in");
    is_u64(r.order, flood[0].order + 1, "ahead of the strangers");

    must(submit(&guesses[5], 300, "filler", "x") == ERR_AGAIN);
    for (unsigned i = 0; i < 5; i++) {
        snprintf(text, sizeof(text), "guess%u", i);
        submit(&guesses[i], 3, "alice", text);
    }
    is_i64(submit(&r, 3, "alice", "changed"), ERR_OVERLOADED,
           "a full queue does not make guesses at a remembered password free");

    passwords_stop(passwords);
    is_i64(flood[PASSWORDS_QUEUED_MAX].code, ERR_SHUTTING_DOWN, "stopping ends what waits");
    is_u64(passwords_stats(passwords)->waiting, 0, "and what runs");
    is_i64(submit(&r, 2, "alice", "changed"), ERR_SHUTTING_DOWN, "and refuses more");
}

static void test_bcrypt(void)
{
    static const char known[] =
        "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"; /* of U*U */
    struct result r;
    passwords = passwords_new(loop);
    snprintf(alice.password, sizeof(alice.password), "%s", known);
    submit(&r, 1, "alice", "U*U");
    is_i64(await(&r), 0, "any node verifies a hash of bcrypt");
    submit(&r, 1, "alice", "U*V");
    is_i64(await(&r), ERR_UNAUTHENTICATED, "and refuses another password");
    struct api_caller longer = caller_of(1, "alice", "U*U");
    longer.credentials.secret[longer.credentials.secret_len++] = '\0';
    r.code = passwords_verify(passwords, &longer, &alice, ended, &r);
    is_i64(await(&r), ERR_UNAUTHENTICATED, "even one that differs only after a NUL");

    set_password("older");
    passwords_use_bcrypt(passwords, 4);
    submit(&r, 1, "alice", "older");
    is_i64(await(&r), 0, "a node that hashes with bcrypt verifies Argon2id");
    set_password("newer");
    ok(passwords_is_bcrypt(slice_str(alice.password)) && strstr(alice.password, "$2a$04$"),
       "a new hash has the cost");
    submit(&r, 1, "alice", "newer");
    is_i64(await(&r), 0, "and is verified");
    submit(&r, 1, "nobody", "newer");
    is_i64(await(&r), ERR_UNAUTHENTICATED, "an unknown name is refused");
    passwords_free(passwords);
}

int main(void)
{
    test_limits();
    must(loop_new(&loop, nullptr) == 0);
    passwords = passwords_new(loop);
    test_verdicts();
    test_flood();
    passwords_free(passwords);
    test_bcrypt();
    loop_free(loop);
    return done();
}
