/*
 * The state machine thread drops a result that the memory limit has no room for. Otherwise such
 * results would pile up while the event loop is busy.
 */
#include <string.h>

#include "lib/base/budget.h"
#include "lib/base/mem.h"
#include "lib/server/server_internal.h"
#include "tests/support/cases.h"
#include "tests/support/kv_maker.h"

enum { NO_LIMIT = 0, EXCEEDED_LIMIT = 1000, SMALL = BUDGET_SMALL_BYTES - 1 };
enum { LARGE = BUDGET_LARGE_BYTES };

static void results_need_memory(void)
{
    static const struct {
        uint64_t limit;
        size_t value_bytes;
        bool any_role;
        int code;
    } table[] = {
        {NO_LIMIT, LARGE, false, 0},
        {EXCEEDED_LIMIT, LARGE, false, ERR_OVERLOADED},
        {EXCEEDED_LIMIT, SMALL, false, 0},
        {EXCEEDED_LIMIT, LARGE, true, 0}, /* a read of the node itself, or of another cluster */
    };
    static const struct api_row_encoder raw;
    static char value[LARGE + 1];
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        const struct read_kind get = {read_get, .keyed = true, .any_role = table[i].any_role};
        const struct state_options options = kv_rig_options();
        struct kv_rig rig;
        case_row("row %zu", i);
        memset(value, 'v', LARGE);
        value[table[i].value_bytes] = '\0';
        kv_rig_init(&rig, &options);
        kv_rig_apply(&rig, make_put("k", value));
        struct kv_read *r = mem_zalloc(sizeof(*r) + 1);
        r->kind = &get;
        r->encoder = &raw;
        r->key[r->key_len++] = 'k';
        buf_init(&r->body, LARGE);
        budget_set(table[i].limit);
        read_evaluate(&r->request.replica, rig.state);
        budget_set(NO_LIMIT);
        CHECK_EQ(r->code, table[i].code);
        if (table[i].code == 0)
            CHECK_EQ(r->body.len, table[i].value_bytes);
        else
            CHECK_EQ(r->body.cap, 0);
        buf_release(&r->body);
        mem_free(r->err);
        mem_free(r);
        kv_rig_release(&rig);
    }
}

static const struct test_case cases[] = {
    {"a client's large result is dropped at once if memory is short", results_need_memory},
};
CASES_MAIN(cases)
