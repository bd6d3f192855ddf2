/* The body of POST /txn, the steps that it becomes, and the leader's reply to a follower. */
#include <string.h>

#include "lib/api/command_reply.h"
#include "lib/api/steps.h"
#include "lib/json/api_txn.h"
#include "tests/support/cases.h"

static int build(const char *body, struct buf *steps, struct api_error *e)
{
    struct api_txn txn;
    struct err err;
    *steps = (struct buf){};
    int code = api_txn_decode(slice_str(body), &txn, &err);
    if (code != 0)
        api_error_from(e, &err, OUTCOME_NONE);
    else
        code = api_steps_build(
            &(struct api_request){.op = API_TXN, .txn = {.steps = txn.steps, .count = txn.count}},
            4, steps, e);
    api_txn_release(&txn);
    return code;
}

#define IF(fields)   "{\"if\":[{\"key\":\"k\"" fields "}]}"
#define THEN(fields) "{\"then\":[{\"key\":\"k\"" fields "}]}"
#define ADD(fields)  THEN(",\"op\":\"add\"" fields)

static void accepted(void)
{
    static const struct {
        const char *body;
        enum txn_kind kind;
        uint64_t number, lease, ttl_ms;
        const char *value;
    } table[] = {
        {IF(",\"version\":7"), TXN_VERSION, .number = 7},
        {IF(",\"version\":\"7\""), TXN_VERSION, .number = 7},
        {IF(",\"present\":false"), TXN_VERSION, .number = 0},
        {IF(",\"absent\":false"), TXN_PRESENT, .number = 0},
        {IF(",\"value\":\"\\u0041\\n\""), TXN_VALUE, .value = "A\n"},
        {THEN(",\"value_base64\":\"/w==\",\"op\":\"put\",\"ttl\":\"2m\""), TXN_PUT,
         .ttl_ms = 120000, .value = "\xff"},
        {ADD(",\"by\": -9223372036854775808,\"lease\":9"), TXN_ADD, UINT64_C(1) << 63, .lease = 9},
        {ADD(",\"by\":\"-1\",\"lease\":\"9\""), TXN_ADD, UINT64_MAX, .lease = 9},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct api_error e;
        struct txn_step step;
        struct buf steps;
        case_row("%s", table[i].body);
        REQUIRE(build(table[i].body, &steps, &e) == 0);
        REQUIRE(txn_step_next(&(struct slice){steps.data, steps.len}, &step));
        CHECK(step.kind == table[i].kind && step.number == table[i].number &&
              step.lease == table[i].lease && step.ttl_ms == table[i].ttl_ms);
        CHECK(slice_compare(step.value, slice_str(table[i].value ? table[i].value : "")) == 0);
        buf_release(&steps);
    }
}

static void refused(void)
{
    static const char *const table[][2] = {
        {"", "bad JSON"},
        {"{\"then\":{}}", "field 'then'"},
        {"{\"if\":[],\"if\":[]}", "'if' is given twice"},
        {"{\"then\":[{\"op\":\"get\",\"key\":\"k\"}],\"else\":[]}", "'else' needs a condition"},
        {IF(""), "if[0]: give exactly one"},
        {IF(",\"absent\":true,\"version\":1"), "if[0]: give exactly one"},
        {IF(",\"absent\":1"), "'absent' must be true or false"},
        {IF(",\"version\":-1"), "'version' must be"},
        {IF(",\"absent\":true,\"op\":\"get\""), "'op' is not allowed"},
        {IF(",\"value\":\"12345\""), "if[0]: the value is too large"},
        {IF(",\"value\":1"), "'value' must be a string"},
        {IF(",\"value_base64\":\"A\""), "'value_base64' must be base64"},
        {IF(",\"key_base64\":\"QQ==\""), "'key' is given twice"},
        {THEN(""), "then[0]: field 'op' is missing"},
        {THEN(",\"op\":\"swap\""), "'op' must be"},
        {THEN(",\"op\":\"get\",\"ttl\":\"1s\""), "'ttl' is not allowed"},
        {ADD(""), "'by' is missing"},
        {ADD(",\"by\":1.5"), "'by' must be"},
        {ADD(",\"by\":9223372036854775808"), "'by' must be"},
        {ADD(",\"by\":1,\"lease\":0"), "'lease' must be"},
        {ADD(",\"by\":1,\"times\":2"), "'times' is unknown"},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        struct api_error e = {.code = 0};
        struct buf steps;
        case_row("%s", table[i][0]);
        CHECK(build(table[i][0], &steps, &e) != 0 && strstr(e.message, table[i][1]));
        buf_release(&steps);
    }
}

static void forwarded_reply(void)
{
    const struct apply_result result = {
        .index = 5, .replayed = true, .existed = true, .version = 4, .timestamp_ms = 3};
    struct apply_result decoded;
    struct api_response response;
    struct api_error e;
    struct buf steps, results, reply;
    REQUIRE(build(THEN(",\"op\":\"delete\""), &steps, &e) == 0);
    const struct slice asked = slice_of(steps.data, steps.len);
    buf_init(&results, TXN_RESULTS_BYTES_MAX);
    buf_init(&reply, TXN_RESULTS_BYTES_MAX + 512);
    REQUIRE(txn_results(nullptr, asked, &result, &results, nullptr) == 0);
    response = (struct api_response){.written = &result, .results = {results.data, results.len}};
    REQUIRE(command_reply_encode(&response, &reply) == 0 && buf_append_byte(&reply, 0) == 0);
    for (size_t len = reply.len; len > 0; len--) {
        int code = command_reply_decode(slice_of(reply.data, len), asked, &decoded, &response);
        CHECK_EQ(code, len == reply.len - 1 ? 0 : ERR_CORRUPT);
        CHECK(code != 0 || (decoded.index == 5 && decoded.version == 4 && decoded.replayed &&
                            decoded.timestamp_ms == 3 && response.results.len == results.len));
    }
    buf_release(&reply);
    buf_release(&results);
    buf_release(&steps);
}

static const struct test_case cases[] = {
    {"each form of a condition or an operation becomes its step", accepted},
    {"a refusal names the field", refused},
    {"a follower accepts only a whole reply", forwarded_reply},
};
CASES_MAIN(cases)
