/* A program that exits with open objects, and frees them in an exit handler as a destructor would. */
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tests/library/library.h"

static raftkv *kv;
static raftkv_watch *watch;
static raftkv_lock *brief, *lasting;
static int expected;

/* The plan has been printed by now, so only the exit status can report a failure. */
static void require(bool held, const char *what)
{
    if (held)
        return;
    fprintf(stderr, "at exit, it is not true that %s\n", what);
    _exit(1);
}

static void use_and_free(void)
{
    require(raftkv_put(kv, TEXT("exit/k"), nullptr, 0, nullptr, nullptr) == expected,
            "a put ends well");
    require(raftkv_lock_release(lasting) == expected, "a release ends well");
    require(is_readable(raftkv_lock_fd(brief), PATIENCE_MS), "the renewals have ended");
    raftkv_lock_free(brief);
    raftkv_lock_free(lasting);
    raftkv_watch_free(watch);
    raftkv_free(kv);
}

static void leave_open(void)
{
    const pid_t names[] = {getpid(), -getpid()};
    kv = connected();
    gives(raftkv_watch_open(kv, TEXT("exit/k"), nullptr, &watch), OK);
    gives(raftkv_lock_acquire(kv, &names[0], sizeof(pid_t), nullptr, 0, 60000, 0, &lasting), OK);
    gives(raftkv_lock_acquire(kv, &names[1], sizeof(pid_t), nullptr, 0, 1000, 0, &brief), OK);
}

void test_exit(void)
{
    must(atexit(use_and_free) == 0);
    expected = RAFTKV_OK;
    leave_open();
}

void test_exit_after_openssl(void)
{
    must(atexit(use_and_free) == 0);
    must(OPENSSL_init_ssl(0, nullptr) == 1);
    expected = RAFTKV_TLS_FAILED;
    leave_open();
}
