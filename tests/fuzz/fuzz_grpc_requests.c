/*
 * The requests of raftkv.proto. The first byte chooses the method. A request is refused with a reason,
 * or, if it writes, becomes steps that the state machine accepts.
 */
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
        FUZZ_CHECK(api_steps_check(&x->call.request, built, 64, &e) == 0);
        FUZZ_CHECK(x->only_reads == txn_only_reads(built));
    } else {
        FUZZ_CHECK((code == ERR_BAD_REQUEST || code == ERR_TOO_LARGE) && e.message[0]);
    }
    buf_release(&steps);
}

/* A change that has no flaw survives its encoding. */
static void check_change(const struct auth_change *c)
{
    struct auth_change again;
    struct buf steps;
    FUZZ_CHECK(c->action > 0 && c->action < AUTH_ACTIONS);
    buf_init(&steps, TXN_BYTES_MAX);
    if (!auth_change_flaw(c)) {
        FUZZ_CHECK(auth_change_append(&steps, c) == 0);
        FUZZ_CHECK(auth_change_of(slice_of(steps.data, steps.len), &again));
        FUZZ_CHECK(again.access == c->access && slice_compare(again.span.end, c->span.end) == 0);
    }
    buf_release(&steps);
}

#define KV   "/raftkv.v1.RaftKVService/"
#define AUTH "/raftkv.v1.AuthService/"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const names[] = {
        KV "Put",         KV "Get",         KV "Delete",    KV "Scan",       KV "Txn",
        KV "Add",         KV "DeleteRange", KV "Watch",     KV "LeaseGrant", KV "LeaseRenew",
        KV "LeaseRevoke", KV "LeaseList",   KV "LeaseShow", AUTH "Login",    AUTH "Read",
        AUTH "Change",    KV "IndexCreate", KV "IndexDrop", KV "IndexList"};
    struct grpc_exchange *x = mem_zalloc(sizeof(*x));
    struct grpc_call call = {.method = nullptr};
    struct api_watch watch = {.from = 0};
    struct err err = {};
    const char *name = names[fuzz_choose(&data, &size) % (sizeof(names) / sizeof(names[0]))];
    grpc_exchange_init(x, nullptr, &call, grpc_method_find(name));
    if (x->method->op == API_WATCH)
        x->call.request.watch = &watch;
    int code = x->method->decode(x, slice_of(data, size), &err);
    if (code != 0)
        fuzz_check_error(code, code == ERR_TOO_LARGE ? code : ERR_BAD_REQUEST, &err);
    else if (x->method->op == API_AUTH_CHANGE)
        check_change(&x->call.request.auth_change.change);
    else if (server_access(x->call.request.op) & API_WRITES)
        check_steps(x);
    grpc_exchange_free(x);
    return 0;
}
