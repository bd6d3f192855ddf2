/* What the tests of libraftkv share. tests/e2e/library.bats runs them, and provides the cluster. */
#ifndef RAFTKV_TESTS_LIBRARY_LIBRARY_H
#define RAFTKV_TESTS_LIBRARY_LIBRARY_H

#include <stdatomic.h>
#include <string.h>

#include "lib/public/raftkv.h"
#include "tests/unit/tap.h"

#define TEXT(text)          (text), strlen(text)
#define gives(call, status) is_i64((call), RAFTKV_##status, "%s gives %s", #call, #status)

enum { PATIENCE_MS = 30000 };

/* If it is positive, each allocation of our own code lowers it, and fails when it reaches 0. */
extern atomic_int allocations_left;
/* Makes the next allocation raise SIGPIPE. */
extern atomic_bool allocation_raises;

const char *variable(const char *name);
/* A handle for ENDPOINTS, with the authority in CA and the token in TOKEN. */
raftkv *connected(void);
/* Returns options with only this number. They are valid until the next call of `only`. */
raftkv_options *only(int option, uint64_t number);
const char *value_of(const raftkv_item *item);
bool is_readable(int fd, int wait_ms);
/* Compares a follower with scans during random writes, and with failing allocations if it `starves`. */
void follow_model(raftkv *kv, bool starves);

void test_data(void);
void test_coordination(void);
void test_services(void);
void test_settings(void);
void test_replies(void);
void test_memory(void);
void test_exit(void);
void test_exit_after_openssl(void);
void test_failover(void);
void test_lasting(void);

#endif
