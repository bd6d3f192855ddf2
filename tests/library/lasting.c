/*
 * A program that runs until the file "stop" exists, while tests/e2e/lasting.bash changes its surroundings. It
 * holds the lock "library" all the time, copies the values of the key "count" to "library.events" until that
 * key is deleted, and raises it whenever it gets the lock "turn".
 */
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#include "tests/library/library.h"

enum { LASTING_TTL_MS = 60000, TURN_TTL_MS = 10000, ITERATION_US = 100 * 1000 };

static int directory;

static void append(const char *name, const char *line)
{
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_APPEND, 0600);
    must(fd >= 0 && dprintf(fd, "%s\n", line) > 0);
    close(fd);
}

static void *copy_events(void *watch)
{
    const raftkv_event *event;
    while (raftkv_watch_next(watch, RAFTKV_FOREVER, &event) == RAFTKV_OK) {
        if (raftkv_event_type(event) == RAFTKV_EVENT_DELETE)
            return nullptr;
        append("library.events", value_of(raftkv_event_item(event)));
    }
    append("library.events", raftkv_watch_message(watch));
    return nullptr;
}

static void note_turn(raftkv_lock *lock)
{
    char line[48];
    uint64_t left_ms;
    snprintf(line, sizeof(line), "%" PRIu64 " library", raftkv_lock_token(lock));
    if (raftkv_lock_check(lock, &left_ms) == RAFTKV_OK && left_ms > TURN_TTL_MS / 2)
        append("turns", line);
}

/* A single call may fail while the cluster is down. */
static void take_turn(raftkv *kv)
{
    raftkv_lock *lock;
    if (raftkv_lock_acquire(kv, TEXT("turn"), nullptr, 0, TURN_TTL_MS, RAFTKV_FOREVER, &lock) !=
        RAFTKV_OK)
        return;
    raftkv_options *fence = raftkv_options_new();
    raftkv_options_fence(fence, TEXT("turn"), raftkv_lock_token(lock));
    note_turn(lock);
    raftkv_add(kv, TEXT("count"), 1, fence, nullptr);
    usleep(ITERATION_US);
    note_turn(lock);
    raftkv_options_free(fence);
    raftkv_lock_free(lock);
}

static int resume(raftkv *kv, const raftkv_watch *former, const char *origin)
{
    raftkv_watch *watch;
    raftkv_options *options = only(RAFTKV_OPT_FROM, raftkv_watch_position(former));
    raftkv_options_set_bytes(options, RAFTKV_OPT_ORIGIN, TEXT(origin));
    int status = raftkv_watch_open(kv, TEXT("count"), options, &watch);
    raftkv_watch_free(watch);
    return status;
}

void test_lasting(void)
{
    raftkv *kv = raftkv_new();
    raftkv_watch *watch;
    raftkv_lock *lock;
    pthread_t copier;
    gives(raftkv_set_endpoints(kv, variable("RAFTKV_ENDPOINTS")), OK);
    gives(raftkv_set_timeout(kv, PATIENCE_MS), OK);
    gives(raftkv_set_tls(kv, "live/ca.crt", "live/app.crt", "live/app.key"), OK);
    gives(raftkv_set_password_file(kv, "app", "live/token"), OK);
    gives(raftkv_add(kv, TEXT("count"), 1, nullptr, nullptr), UNAUTHENTICATED);
    gives(raftkv_set_token_file(kv, "live/token"), OK);
    gives(raftkv_set_token_file(kv, "live/absent"), INVALID);
    gives(raftkv_set_token_file(kv, "-"), INVALID);
    directory = open(".", O_RDONLY | O_DIRECTORY);
    must(directory >= 0 && chdir("/") == 0); /* as a daemon does */

    must(raftkv_watch_open(kv, TEXT("count"), nullptr, &watch) == RAFTKV_OK);
    must(raftkv_lock_acquire(kv, TEXT("library"), nullptr, 0, LASTING_TTL_MS, 0, &lock) ==
         RAFTKV_OK);
    must(pthread_create(&copier, nullptr, copy_events, watch) == 0);
    for (; faccessat(directory, "stop", F_OK, 0) != 0; usleep(ITERATION_US))
        take_turn(kv);
    gives(raftkv_lock_release(lock), OK);
    pthread_join(copier, nullptr);

    gives(resume(kv, watch, raftkv_watch_origin(watch)), OK);
    gives(resume(kv, watch, "0123456789abcdef0123456789abcdef"), WRONG_CLUSTER);
    gives(resume(kv, watch, "text"), INVALID);
    raftkv_lock_free(lock);
    raftkv_watch_free(watch);
    raftkv_free(kv);
    close(directory);
}
