/* Wrong arguments and settings, invalid replies, and a lack of memory. */
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/library/library.h"
#include "tests/support/fake_node.h"

/* ---- one use of each kind of object ---- */

static int use_get(raftkv *kv)
{
    raftkv_item *item;
    int status = raftkv_get(kv, TEXT("m/k"), nullptr, &item);
    raftkv_item_free(item);
    return status;
}

static int use_put(raftkv *kv)
{
    return raftkv_put(kv, TEXT("m/k"), TEXT("v"), nullptr, nullptr);
}

static int use_scan(raftkv *kv)
{
    raftkv_iter *iter;
    int status = raftkv_scan(kv, TEXT("m/"), only(RAFTKV_OPT_PAGE_SIZE, 1), &iter);
    while (status == RAFTKV_OK)
        status = raftkv_iter_next(iter, nullptr);
    raftkv_iter_free(iter);
    return status == RAFTKV_END ? RAFTKV_OK : status;
}

static int use_txn(raftkv *kv)
{
    raftkv_txn *txn = raftkv_txn_new();
    raftkv_result *result;
    if (!txn)
        return RAFTKV_NO_RESOURCES;
    raftkv_txn_add(txn, TEXT("m/n"), 1);
    int status = raftkv_txn_commit(kv, txn, nullptr, &result);
    raftkv_result_free(result);
    raftkv_txn_free(txn);
    return status;
}

static int use_watch(raftkv *kv)
{
    const raftkv_event *event;
    raftkv_watch *watch;
    int status = raftkv_watch_open(kv, TEXT("m/k"), only(RAFTKV_OPT_FROM, 0), &watch);
    while (status == RAFTKV_OK)
        status = raftkv_watch_next(watch, 0, &event);
    raftkv_watch_free(watch);
    return status == RAFTKV_TIMED_OUT ? RAFTKV_OK : status;
}

/* A lock whose outcome is unknown may be held, so each use takes another. */
static int use_lock(raftkv *kv)
{
    static unsigned name;
    raftkv_lock *lock;
    name++;
    int status = raftkv_lock_acquire(kv, &name, sizeof(name), nullptr, 0, 600000, 0, &lock);
    raftkv_lock_free(lock);
    return status;
}

static int use_follower(raftkv *kv)
{
    raftkv_follow *follow;
    int status = raftkv_follow_open(kv, TEXT("m/"), nullptr, &follow);
    raftkv_follow_free(follow);
    return status;
}

static int use_registration(raftkv *kv)
{
    raftkv_registration *registration;
    int status = raftkv_register(kv, TEXT("registered"), TEXT("v"), 600000, &registration);
    raftkv_registration_free(registration);
    return status;
}

static const struct use {
    const char *name;
    int (*run)(raftkv *kv);
    bool writes;
} uses[] = {{"put", use_put, true},
            {"txn", use_txn, true},
            {"get", use_get, false},
            {"scan", use_scan, false},
            {"watch", use_watch, false},
            {"lock", use_lock, true},
            {"follower", use_follower, false},
            {"registration", use_registration, true}};
enum { USES = sizeof(uses) / sizeof(uses[0]) };

/* ---- arguments and settings ---- */

static void test_arguments(raftkv *kv)
{
    static char large[(3 << 19) + 1];
    raftkv_watch *watch;
    raftkv_lock *lock;
    raftkv_item *item;
    raftkv_iter *iter;
    for (size_t i = 0; i < USES; i++)
        is_i64(uses[i].run(nullptr), RAFTKV_INVALID, "%s without a handle", uses[i].name);
    gives(raftkv_get(kv, TEXT(""), nullptr, &item), INVALID);
    gives(raftkv_get(kv, nullptr, 1, nullptr, &item), INVALID);
    gives(raftkv_get(kv, TEXT("k"), nullptr, nullptr), INVALID);
    gives(raftkv_get(kv, large, 4097, nullptr, &item), TOO_LARGE);
    gives(raftkv_put(kv, TEXT("k"), nullptr, 1, nullptr, nullptr), INVALID);
    gives(raftkv_put(kv, TEXT("k"), large, SIZE_MAX, nullptr, nullptr), TOO_LARGE);
    gives(raftkv_put(kv, TEXT("k"), large, sizeof(large), nullptr, nullptr), TOO_LARGE);
    gives(raftkv_put(kv, TEXT("k"), TEXT("v"), only(RAFTKV_OPT_LIMIT, 1), nullptr), INVALID);
    gives(raftkv_put(kv, TEXT("k"), TEXT("v"), only(RAFTKV_OPT_TTL_MS, 0), nullptr), INVALID);
    has_str(raftkv_message(kv), "RAFTKV_OPT_TTL_MS", "a setter's failure is not lost");
    gives(raftkv_put(kv, TEXT("k"), TEXT("v"), only(1000, 1), nullptr), INVALID);
    raftkv_options *both = only(RAFTKV_OPT_TTL_MS, 1000);
    raftkv_options_set(both, RAFTKV_OPT_LEASE, 1);
    gives(raftkv_put(kv, TEXT("k"), TEXT("v"), both, nullptr), INVALID);
    gives(raftkv_scan(kv, nullptr, 0, only(RAFTKV_OPT_START, 1), &iter), INVALID);
    gives(raftkv_lookup(kv, nullptr, nullptr, &iter), INVALID);
    gives(raftkv_watch_open(kv, nullptr, 0, nullptr, &watch), INVALID);
    gives(raftkv_lock_acquire(kv, TEXT("k"), nullptr, 0, 0, 0, &lock), INVALID);
    gives(raftkv_set_timeout(kv, 0), INVALID);
    gives(raftkv_set_consistency(kv, "eventual"), INVALID);
    gives(raftkv_set_token(kv, "a\r\nHeader: b"), INVALID);
    gives(raftkv_set_password(kv, "a:b", "c"), INVALID);
    gives(raftkv_set_endpoints(kv, "127.0.0.1:99999"), INVALID);
    gives(raftkv_set_endpoints(kv, fake_refusing_url()), INVALID); /* it is not https */
    gives(raftkv_set_tls(kv, "absent.crt", nullptr, nullptr), INVALID);
    gives(raftkv_set_tls(kv, "-", nullptr, nullptr), INVALID);
    gives(use_put(kv), OK); /* the failed setters have changed nothing */
    for (int status = 0; status <= RAFTKV_CROSS_SHARD; status++)
        must(raftkv_strerror(status) != raftkv_strerror(-1) && raftkv_strerror(status)[0]);
}

static void test_handles_differ(raftkv *kv)
{
    raftkv *other = raftkv_new();
    gives(use_get(other), INVALID);
    raftkv_free(other);
    other = raftkv_copy(kv);
    gives(raftkv_set_token(other, nullptr), OK);
    gives(use_get(other), UNAUTHENTICATED);
    gives(raftkv_set_password(other, "reader", "reader-password"), OK);
    gives(raftkv_set_consistency(other, "lease"), OK);
    gives(use_get(other), OK);
    gives(use_put(other), FORBIDDEN);
    gives(raftkv_set_token(other, nullptr), OK);
    gives(raftkv_set_tls(other, variable("CA"), variable("OWN_CRT"), variable("OWN_KEY")), OK);
    gives(use_put(other), OK);
    gives(raftkv_set_tls(other, variable("OTHER_CA"), nullptr, nullptr), OK);
    gives(use_put(other), TLS_FAILED);
    raftkv_free(other);
    other = raftkv_copy(kv);
    gives(use_put(other), OK);
    raftkv_free(other);
}

static void test_host(raftkv *kv)
{
    sigset_t blocked;
    int wait_status;
    allocation_raises = true;
    gives(use_get(kv), OK);
    sigprocmask(SIG_BLOCK, nullptr, &blocked);
    ok(!allocation_raises && !sigismember(&blocked, SIGPIPE) && signal(SIGPIPE, SIG_DFL) == SIG_DFL,
       "SIGPIPE inside a call is discarded, and its handling is unchanged");
    pid_t child = fork();
    if (child == 0)
        _exit(use_put(kv));
    must(waitpid(child, &wait_status, 0) == child);
    is_i64(WEXITSTATUS(wait_status), RAFTKV_INVALID, "a child cannot use its parent's session");
    gives(use_put(kv), OK);
}

void test_settings(void)
{
    raftkv *kv = connected();
    test_arguments(kv);
    test_handles_differ(kv);
    test_host(kv);
    raftkv_free(kv);
}

/* ---- replies ---- */

static void test_reply(struct fake_step step)
{
    enum { STEPS = 200 };
    static struct fake_step steps[STEPS];
    step.headers = "RaftKV-Index: 10\r\n";
    for (size_t i = 0; i < STEPS; i++)
        steps[i] = step;
    struct fake_node *node = fake_node_start(steps, STEPS);
    raftkv *kv = raftkv_new();
    must(raftkv_set_endpoints(kv, fake_node_url(node)) == RAFTKV_OK);
    must(raftkv_set_timeout(kv, 50) == RAFTKV_OK);
    for (const struct use *use = uses; use < uses + USES; use++) {
        int status = use->run(kv);
        ok(status == RAFTKV_UNAVAILABLE ||
               status == (use->writes ? RAFTKV_UNKNOWN_OUTCOME : RAFTKV_INTERNAL),
           "%s: %s", use->name, raftkv_message(kv));
    }
    raftkv_free(kv);
    fake_node_stop(node);
}

static void test_outcomes(void)
{
    const struct fake_step steps[] = {
        {.act = FAKE_REPLY, .status = 200, .headers = "RaftKV-Index: 10\r\n", .body = "{}"},
        {.act = FAKE_RESET},
        {.act = FAKE_REPLY,
         .status = 403,
         .body = "{\"error\":{\"code\":\"forbidden\",\"message\":\"no\"}}"}};
    struct fake_node *node = fake_node_start(steps, 3);
    raftkv *kv = raftkv_new();
    must(raftkv_set_timeout(kv, PATIENCE_MS) == RAFTKV_OK);
    must(raftkv_set_endpoints(kv, fake_refusing_url()) == RAFTKV_OK);
    gives(use_put(kv), UNAVAILABLE);
    must(raftkv_set_endpoints(kv, fake_node_url(node)) == RAFTKV_OK);
    gives(use_put(kv),
          UNKNOWN_OUTCOME); /* the refusal of a retry does not settle the first attempt */
    raftkv_free(kv);
    fake_node_stop(node);
}

static void test_stuck_cursor(void)
{
    const struct fake_step page = {.body = "{\"items\":[],\"index\":5,\"next\":\"AQQ\"}"};
    /* After the first page, a watch opens a stream to see whether its keys are in one shard. */
    const struct fake_step stream = {FAKE_REPLY_CLOSE, .body = "{\"events\":[],\"next\":6}\n"};
    const struct fake_step steps[] = {page, stream, page, page, page};
    struct fake_node *node = fake_node_start(steps, 5);
    raftkv *kv = raftkv_new();
    raftkv_options *o = only(RAFTKV_OPT_FROM, 0);
    const raftkv_event *event;
    raftkv_watch *watch;
    raftkv_options_set(o, RAFTKV_OPT_PREFIX, 1);
    must(raftkv_set_endpoints(kv, fake_node_url(node)) == RAFTKV_OK);
    must(raftkv_watch_open(kv, nullptr, 0, o, &watch) == RAFTKV_OK);
    gives(raftkv_watch_next(watch, 0, &event), INTERNAL);
    has_str(raftkv_watch_message(watch), "does not advance", "a watch does not repeat a page");
    raftkv_watch_free(watch);
    gives(use_scan(kv), INTERNAL);
    has_str(raftkv_message(kv), "does not advance", "nor does a scan");
    raftkv_free(kv);
    fake_node_stop(node);
}

void test_replies(void)
{
    static const char *const bodies[] = {
        "[[[[[[[[[[[[[[[[[[[[",
        "{\"key\":\"k\",\"version\":-1,\"items\":[{\"key\":\"a\"},7],\"next\":1}\n",
        "{\"succeeded\":true,\"version\":1,\"results\":[{\"op\":\"get\",\"key_base64\":\"!\"}]}"};
    for (size_t i = 0; i < sizeof(bodies) / sizeof(bodies[0]); i++)
        test_reply((struct fake_step){.act = FAKE_REPLY, .status = 200, .body = bodies[i]});
    test_reply((struct fake_step){.act = FAKE_CUT, .status = 200, .body = "{\"key\":\"k\"}"});
    test_outcomes();
    test_stuck_cursor();
}

/* ---- memory ---- */

static int64_t counter(raftkv *kv)
{
    int64_t sum;
    must(raftkv_add(kv, TEXT("m/n"), 0, nullptr, &sum) == RAFTKV_OK);
    return sum;
}

static int use_settings(raftkv *kv)
{
    int status = raftkv_set_tls(kv, variable("CA"), nullptr, nullptr);
    return status ? status : use_get(kv);
}

/* Fails the first allocation of a use, then the second, and so on, until it needs no more. */
static void starve(raftkv *kv, const struct use *use)
{
    int allowed = 0, wrong = 0;
    for (bool failed = true; failed;) {
        int64_t before = use->run == use_txn ? counter(kv) : 0;
        must(use_get(kv) == RAFTKV_OK);
        allocations_left = ++allowed;
        int status = use->run(kv);
        failed = atomic_exchange(&allocations_left, 0) <= 0;
        bool reported =
            status == RAFTKV_NO_RESOURCES || (use->writes && status == RAFTKV_UNKNOWN_OUTCOME);
        wrong += status != RAFTKV_OK && !(failed && reported);
        if (use->run == use_txn && status != RAFTKV_UNKNOWN_OUTCOME)
            wrong += counter(kv) != before + (status == RAFTKV_OK);
    }
    ok(allowed > 1 && wrong == 0, "%s survives the failure of each of %d allocations", use->name,
       allowed - 1);
}

void test_memory(void)
{
    raftkv *kv = connected();
    must(use_put(kv) == RAFTKV_OK);
    for (size_t i = 0; i < USES; i++)
        starve(kv, &uses[i]);
    starve(kv, &(struct use){"a new connection", use_settings, false});
    follow_model(kv, true);
    raftkv_free(kv);
}
