/* Watches and locks, also while the leader is killed. */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/time.h>
#include <unistd.h>

#include "tests/library/library.h"

static const raftkv_event *expect_event(raftkv_watch *watch, int type, const char *value)
{
    const raftkv_event *event;
    gives(raftkv_watch_next(watch, PATIENCE_MS, &event), OK);
    is_i64(raftkv_event_type(event), type, "the type of the event");
    is_str(value_of(raftkv_event_item(event)), value, "its value");
    return event;
}

static raftkv_watch *_Atomic alarmed_watch;
static raftkv *_Atomic alarmed_handle;

static void on_alarm(int)
{
    raftkv_watch_interrupt(alarmed_watch); // NOLINT(bugprone-signal-handler,cert-sig30-c)
    raftkv_interrupt(alarmed_handle);      // NOLINT(bugprone-signal-handler,cert-sig30-c)
}

static void interrupt_soon(raftkv *kv, raftkv_watch *watch)
{
    alarmed_handle = kv;
    alarmed_watch = watch;
    sigaction(SIGALRM, &(struct sigaction){.sa_handler = on_alarm}, nullptr);
    setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = 200000}, nullptr);
}

static void test_watches(raftkv *kv)
{
    raftkv *opener = raftkv_copy(kv);
    raftkv_txn *txn = raftkv_txn_new();
    const raftkv_event *event;
    raftkv_watch *watch;
    raftkv_result *result;
    must(raftkv_put(kv, TEXT("w/a"), TEXT("old"), nullptr, nullptr) == RAFTKV_OK);
    raftkv_options *o = only(RAFTKV_OPT_FROM, 0);
    raftkv_options_set(o, RAFTKV_OPT_PREFIX, 1);
    raftkv_options_set(o, RAFTKV_OPT_PREVIOUS, 1);
    gives(raftkv_watch_open(opener, TEXT("w/"), o, &watch), OK);
    raftkv_free(opener);
    expect_event(watch, RAFTKV_EVENT_STATE, "old");
    is_u64(raftkv_watch_position(watch), 0, "an incomplete state would be read again");
    expect_event(watch, RAFTKV_EVENT_STATE_END, "(none)");
    gives(raftkv_watch_next(watch, 0, &event), TIMED_OUT);
    gives(raftkv_watch_next(watch, 60, &event), TIMED_OUT);
    interrupt_soon(nullptr, watch);
    gives(raftkv_watch_next(watch, RAFTKV_FOREVER, &event), INTERRUPTED);

    raftkv_txn_delete(txn, TEXT("w/a"));
    raftkv_txn_put(txn, TEXT("w/b"), TEXT("brief"), only(RAFTKV_OPT_TTL_MS, 1000));
    must(raftkv_txn_commit(kv, txn, nullptr, &result) == RAFTKV_OK);
    uint64_t version = raftkv_result_version(result);
    event = expect_event(watch, RAFTKV_EVENT_DELETE, "(none)");
    is_str(value_of(raftkv_event_previous(event)), "old", "the item that was deleted");
    is_u64(raftkv_watch_position(watch), version, "the position stays inside a version");
    expect_event(watch, RAFTKV_EVENT_PUT, "brief");
    is_u64(raftkv_watch_position(watch), version + 1, "and passes it with its last event");
    expect_event(watch, RAFTKV_EVENT_EXPIRE, "(none)");
    raftkv_watch_free(watch);

    gives(raftkv_watch_open(kv, TEXT("w/b"), only(RAFTKV_OPT_FROM, version), &watch), OK);
    expect_event(watch, RAFTKV_EVENT_PUT, "brief");
    raftkv_watch_free(watch);
    raftkv_result_free(result);
    raftkv_txn_free(txn);
}

static int fenced_put(raftkv *kv, uint64_t token)
{
    raftkv_options *o = only(RAFTKV_OPT_REVERSE, 0);
    raftkv_options_fence(o, TEXT("lock"), token);
    return raftkv_put(kv, TEXT("guarded"), TEXT("v"), o, nullptr);
}

static void *wait_for_lock(void *kv)
{
    raftkv_lock *lock;
    raftkv_lock_acquire(kv, TEXT("lock"), TEXT("second"), 600000, RAFTKV_FOREVER, &lock);
    return lock;
}

static void test_locks(raftkv *kv)
{
    raftkv *other = raftkv_copy(kv);
    raftkv_lock *first, *second;
    raftkv_item *item;
    pthread_t waiter;
    uint64_t left_ms;
    void *granted;
    gives(raftkv_lock_acquire(kv, TEXT("lock"), TEXT("first"), 4000, 0, &first), OK);
    uint64_t token = raftkv_lock_token(first);
    gives(raftkv_lock_acquire(other, TEXT("lock"), nullptr, 0, 4000, 50, &second), TIMED_OUT);
    interrupt_soon(other, nullptr);
    gives(raftkv_lock_acquire(other, TEXT("lock"), nullptr, 0, 4000, RAFTKV_FOREVER, &second),
          INTERRUPTED);
    must(pthread_create(&waiter, nullptr, wait_for_lock, other) == 0);
    ok(!is_readable(raftkv_lock_fd(first), 4200), "the lock outlasts its TTL");
    gives(raftkv_lock_check(first, &left_ms), OK);
    ok(left_ms < 4000, "less than the TTL is certain");
    gives(fenced_put(kv, token), OK);
    gives(raftkv_lock_release(first), OK);
    gives(raftkv_lock_check(first, nullptr), LOCK_LOST);
    raftkv_lock_free(first);

    pthread_join(waiter, &granted);
    second = granted;
    raftkv_free(other);
    ok(raftkv_lock_token(second) > token, "the waiter gets a higher token");
    gives(fenced_put(kv, token), FENCED);
    gives(raftkv_delete(kv, TEXT("lock"), nullptr, nullptr), OK);
    ok(is_readable(raftkv_lock_fd(second), PATIENCE_MS),
       "a loss is reported before the next renewal");
    gives(raftkv_lock_check(second, nullptr), LOCK_LOST);
    has_str(raftkv_lock_message(second), "deleted", "with its reason");
    gives(raftkv_lock_acquire(kv, TEXT("lock"), nullptr, 0, 600000, 0, &first), OK);
    gives(raftkv_lock_release(second), LOCK_LOST);
    raftkv_lock_free(second);
    gives(fenced_put(kv, raftkv_lock_token(first)), OK);
    raftkv_lock_free(first);
    gives(raftkv_get(kv, TEXT("lock"), nullptr, &item), NOT_FOUND);
}

void test_coordination(void)
{
    raftkv *kv = connected();
    test_watches(kv);
    test_locks(kv);
    raftkv_free(kv);
}

/* ---- failover. The caller kills a node after each line "# kill", and then creates a file. ---- */

static void count_through_failover(raftkv *kv, raftkv_watch *watch)
{
    const raftkv_event *event;
    int64_t sent = 0, sum = 0, seen = 0;
    for (int after = 0; after < 10 && sum == sent; after += access("killed", F_OK) == 0) {
        if (++sent == 10)
            diag("kill the leader");
        if (raftkv_add(kv, TEXT("counter"), 1, nullptr, &sum) != RAFTKV_OK)
            diag("%s", raftkv_message(kv));
    }
    is_i64(sum, sent, "each addition was applied once");
    while (seen < sum && raftkv_watch_next(watch, PATIENCE_MS, &event) == RAFTKV_OK &&
           strtoll(value_of(raftkv_event_item(event)), nullptr, 10) == seen + 1)
        seen++;
    is_i64(seen, sum, "the watch reported each sum once");
}

void test_failover(void)
{
    raftkv *kv = connected();
    raftkv_watch *watch;
    raftkv_lock *lock;
    must(raftkv_watch_open(kv, TEXT("counter"), nullptr, &watch) == RAFTKV_OK);
    must(raftkv_lock_acquire(kv, TEXT("lasting"), nullptr, 0, 60000, 0, &lock) == RAFTKV_OK);
    count_through_failover(kv, watch);
    gives(raftkv_lock_release(lock), OK);
    raftkv_lock_free(lock);
    raftkv_watch_free(watch);

    must(raftkv_lock_acquire(kv, TEXT("doomed"), nullptr, 0, 2000, 0, &lock) == RAFTKV_OK);
    diag("kill the majority");
    ok(is_readable(raftkv_lock_fd(lock), 2 * PATIENCE_MS), "a lock is lost without a majority");
    gives(raftkv_lock_check(lock, nullptr), LOCK_LOST);
    has_str(raftkv_lock_message(lock), "renewed in time", "because it cannot be renewed");
    raftkv_lock_free(lock);
    raftkv_free(kv);
}
