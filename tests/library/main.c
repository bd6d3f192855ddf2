/* library SUITE: runs one group of the tests of libraftkv, and prints TAP. */
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/library/library.h"

atomic_int allocations_left;
atomic_bool allocation_raises;

static bool may_allocate(void)
{
    if (atomic_exchange(&allocation_raises, false))
        raise(SIGPIPE);
    return allocations_left <= 0 || --allocations_left != 0;
}

void *__real_malloc(size_t size), *__wrap_malloc(size_t size);
void *__real_calloc(size_t n, size_t size), *__wrap_calloc(size_t n, size_t size);
void *__real_realloc(void *old, size_t size), *__wrap_realloc(void *old, size_t size);

void *__wrap_malloc(size_t size)
{
    return may_allocate() ? __real_malloc(size) : nullptr;
}

void *__wrap_calloc(size_t n, size_t size)
{
    return may_allocate() ? __real_calloc(n, size) : nullptr;
}

void *__wrap_realloc(void *old, size_t size)
{
    return may_allocate() ? __real_realloc(old, size) : nullptr;
}

const char *variable(const char *name)
{
    const char *text = getenv(name);
    must(text);
    return text;
}

raftkv *connected(void)
{
    raftkv *kv = raftkv_new();
    must(raftkv_set_endpoints(kv, variable("ENDPOINTS")) == RAFTKV_OK);
    must(raftkv_set_tls(kv, variable("CA"), nullptr, nullptr) == RAFTKV_OK);
    must(raftkv_set_token(kv, variable("TOKEN")) == RAFTKV_OK);
    must(raftkv_set_timeout(kv, PATIENCE_MS) == RAFTKV_OK);
    return kv;
}

static raftkv_options *options;

raftkv_options *only(int option, uint64_t number)
{
    raftkv_options_clear(options);
    raftkv_options_set(options, option, number);
    return options;
}

const char *value_of(const raftkv_item *item)
{
    const char *value = raftkv_item_value(item, nullptr);
    return value ? value : "(none)";
}

bool is_readable(int fd, int wait_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, wait_ms) == 1;
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } suites[] = {{"data", test_data},         {"coordination", test_coordination},
                  {"settings", test_settings}, {"replies", test_replies},
                  {"memory", test_memory},     {"failover", test_failover},
                  {"exit", test_exit},         {"exit-after-openssl", test_exit_after_openssl},
                  {"lasting", test_lasting},   {"services", test_services}};
    setvbuf(stdout, nullptr, _IOLBF, 0);
    signal(SIGPIPE, SIG_DFL);
    for (size_t i = 0; argc == 2 && i < sizeof(suites) / sizeof(suites[0]); i++) {
        if (strcmp(argv[1], suites[i].name) == 0) {
            options = raftkv_options_new();
            suites[i].run();
            raftkv_options_free(options);
            return done();
        }
    }
    fputs("usage: library SUITE\n", stderr);
    return 2;
}
