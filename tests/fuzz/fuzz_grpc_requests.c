/*
 * The requests of raftkv.proto. The first byte chooses the method. A request is refused with a reason,
 * or, if it writes, becomes steps that the state machine accepts.
 */
#include <stdio.h>

#include "lib/api/steps.h"
#include "lib/api_grpc/methods.h"
#include "lib/base/mem.h"
#include "tests/fuzz/fuzz.h"

static void check_steps(const struct grpc_exchange *x)
{
    struct api_error e;
    struct buf steps;
    int code = api_steps_build(&x->call.request, 64, &steps, &e);
    const struct slice built = slice_of(steps.data, steps.len);
    if (code == 0) {
        FUZZ_CHECK(api_steps_check(built, 64, &e) == 0);
        FUZZ_CHECK(x->only_reads == txn_only_reads(built));
    } else {
        FUZZ_CHECK((code == ERR_BAD_REQUEST || code == ERR_TOO_LARGE) && e.message[0]);
    }
    buf_release(&steps);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const names[] = {
        "Put",   "Get",        "Delete",     "Scan",        "Txn",       "Add",      "DeleteRange",
        "Watch", "LeaseGrant", "LeaseRenew", "LeaseRevoke", "LeaseList", "LeaseShow"};
    struct grpc_exchange *x = mem_zalloc(sizeof(*x));
    struct grpc_call call = {.method = NULL};
    struct api_watch watch = {.from = 0};
    struct err err = {0};
    char name[64];
    snprintf(name, sizeof(name), "/raftkv.v1.RaftKVService/%s",
             names[fuzz_choose(&data, &size) % (sizeof(names) / sizeof(names[0]))]);
    grpc_exchange_init(x, NULL, &call, grpc_method_find(name));
    if (x->method->op == API_WATCH)
        x->call.request.watch = &watch;
    int code = x->method->decode(x, slice_of(data, size), &err);
    if (code != 0)
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_BAD_REQUEST, &err);
    else if (server_access(x->call.request.op) & API_WRITES)
        check_steps(x);
    grpc_exchange_free(x);
    return 0;
}
