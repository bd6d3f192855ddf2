/*
 * Samples of the calls between shards, and what must hold for any bytes that claim to be one. The fuzzer, its seeds
 * and the unit test of the codec share them. A sample sets every field that travels, and no two alike.
 */
#ifndef RAFTKV_TESTS_FUZZ_SHARD_CALLS_H
#define RAFTKV_TESTS_FUZZ_SHARD_CALLS_H

#include "lib/server/shard/shard_codec.h"
#include "tests/fuzz/fuzz.h"

#define BYTES(text) {(const uint8_t *)(text), sizeof(text) - 1}

/* ---- requests ---- */

static const struct api_request sample_condition = {.condition = {CONDITION_VERSION, 20}},
                                sample_txn = {.txn.encoded = BYTES("steps")},
                                sample_version = {.version = 21}, sample_plain = {};
static const struct api_request sample_scan = {
    .scan = {BYTES("prefix"), BYTES(""), BYTES("end"), BYTES("cursor"), API_YES, API_NO, 22, 23,
             true, .allow_diverged = true, .index = BYTES("index"),
             .bounds = {BYTES("eq"), BYTES("gt"), BYTES("gte"), BYTES("lt"), BYTES("lte")}}};
static const struct api_request sample_range = {
    .range = {
        {BYTES("from"), BYTES("to")}, 24, 25, -26, 27, 28, 29, FIELD_LEASE, true, true, true, 0}};
static const struct api_request sample_index = {
    .index = {BYTES("name"), BYTES("doc/"), BYTES("/path"), INDEX_NUMBER}};
static const struct api_request sample_auth = {
    .auth_change = {{AUTH_USER_GRANT, BYTES("user"), BYTES("role"),
                     .span = {BYTES("low"), BYTES("high")}, 3, 30},
                    BYTES("password"),
                    true}};
static const struct api_request sample_step = {.shard_change = {SHARD_CANCEL,
                                                                MOVE_CANCELLED,
                                                                true,
                                                                31,
                                                                .self = {32, 33},
                                                                {34, 35},
                                                                {36, 37},
                                                                .urls = BYTES("http://b"),
                                                                BYTES("m"),
                                                                BYTES("t"),
                                                                BYTES("map")}};

/* ---- responses ---- */

static const struct apply_result sample_result = {
    .status = ERR_PRECONDITION_FAILED,
    true,
    true,
    40,
    41,
    .batch_existed = {42, [BATCH_EXISTED_BYTES - 1] = 43}};
static const struct txn_result sample_first = {
    TXN_ELSE, TXN_KINDS - 1,   true,
    44,       BYTES("former"), {BYTES("first"), BYTES("sum"), 45, 46, 47, 48, 49}};
static const struct api_found sample_found[] = {{BYTES("a"), 50, true, false},
                                                {BYTES("b"), 51, false, true}};
static const struct api_owner sample_owner = {
    BYTES("g"), BYTES("p"), {52, 53}, 54, BYTES("http://c,http://d")};
static const struct api_error sample_error = {ERR_WRONG_SHARD,
                                              "message",
                                              OUTCOME_UNKNOWN,
                                              true,
                                              true,
                                              55,
                                              true,
                                              56,
                                              57,
                                              58,
                                              .has_oldest = true,
                                              59,
                                              sample_found,
                                              2,
                                              true,
                                              .owner = &sample_owner,
                                              AUTH_REFUSALS - 1};
static const struct api_lease sample_lease_list[] = {{60, 61, 62}, {63, 64, 65}};
static const struct api_lease_key sample_lease_keys[] = {{BYTES("lock"), 66}};
static const struct api_leases sample_lease_page = {sample_lease_list, 2, sample_lease_keys, 1,
                                                    "next"};
static const struct index sample_index_list[] = {
    {67, {BYTES("age"), BYTES("p/"), BYTES("/age"), INDEX_NUMBER}, INDEX_DROPPING, .done = 68, 69}};
static struct shard_map sample_map; /* it is too large to be a constant */
static const struct api_shards sample_side = {&sample_map, 70,   71,        72,
                                              73,          true, "trouble", ADOPTION_UNRECORDED};
static uint8_t sample_row_bytes[] = "rows";
static struct buf sample_rows = {.data = sample_row_bytes, .len = sizeof(sample_row_bytes)};

static const struct api_response sample_written = {
    .results = BYTES("results"), &sample_first, .results_gone = true, .written = &sample_result};
static const struct api_response sample_item = {.item = {74, 75, 76, 77, 78, &sample_rows}},
                                 sample_page = {.page = &sample_rows}, sample_count = {.count = 79},
                                 sample_ranged = {.range = {&sample_rows, 80, true}},
                                 sample_leases = {.leases = &sample_lease_page},
                                 sample_indexes = {.indexes = {sample_index_list, 1}},
                                 sample_token = {.auth_change = {81, 81, "token"}},
                                 sample_shards = {.shards = &sample_side}, sample_empty = {};

/* ---- calls ---- */

/* These are all operations that travel. */
static const struct sample_call {
    enum api_op op;
    const struct api_request *arguments;
    const struct api_response *result;
} sample_calls[] = {
    {API_GET, &sample_plain, &sample_item},
    {API_PUT, &sample_condition, &sample_written},
    {API_DELETE, &sample_condition, &sample_written},
    {API_SCAN, &sample_scan, &sample_page},
    {API_BATCH, &sample_plain, &sample_written},
    {API_COUNT, &sample_scan, &sample_count},
    {API_RANGE, &sample_range, &sample_ranged},
    {API_TXN, &sample_txn, &sample_written},
    {API_ADD, &sample_condition, &sample_written},
    {API_DELETE_RANGE, &sample_scan, &sample_written},
    {API_LOCK, &sample_condition, &sample_written},
    {API_COMPACT, &sample_version, &sample_written},
    {API_ADVANCE, &sample_version, &sample_written},
    {API_LEASE_GRANT, &sample_plain, &sample_written},
    {API_LEASE_RENEW, &sample_plain, &sample_written},
    {API_LEASE_REVOKE, &sample_plain, &sample_written},
    {API_LEASE_LIST, &sample_scan, &sample_leases},
    {API_LEASE_SHOW, &sample_scan, &sample_leases},
    {API_INDEX_CREATE, &sample_index, &sample_written},
    {API_INDEX_DROP, &sample_index, &sample_written},
    {API_INDEX_LIST, &sample_index, &sample_indexes},
    {API_AUTH_CHANGE, &sample_auth, &sample_token},
    {API_SHARD_CHANGE, &sample_step, &sample_shards},
    {API_SHARD_SYNC, &sample_version, &sample_empty},
    {API_LEASE_FIND, &sample_plain, &sample_page},
    {API_LEASE_FIND, &sample_plain, &sample_empty},
};

struct shard_sample {
    struct api_request request;
    struct api_response response;
    uint8_t writes[64]; /* of a batch */
};

static inline void sample_batch(struct shard_sample *s)
{
    const struct command_write w = {.op = COMMAND_PUT, .key = BYTES("k"), .value = BYTES("v")};
    struct buf writes;
    buf_init(&writes, sizeof(s->writes));
    FUZZ_CHECK(command_write_append(&writes, &w) == 0);
    s->request.batch.writes = slice_of(memcpy(s->writes, writes.data, writes.len), writes.len);
    s->request.batch.count = 1;
    buf_release(&writes);
}

static inline void sample_common_arguments(struct api_request *q)
{
    static const struct api_session session = {"client", 1, true, 2};
    static const struct api_read_options read = {
        .consistency = API_STALE, .min_index = 3, .max_stale_ms = 4, .has_at = true, .at = 5};
    static const struct api_fence fences[] = {{BYTES("f"), 6}, {BYTES("g"), 7}};
    q->timeout_ms = 8;
    q->caller.who = (struct identity){9, 10};
    q->via_etcd = q->segment.given = true;
    memcpy(&q->session, &session, sizeof(session));
    memcpy(&q->read, &read, sizeof(read));
    q->segment.start = slice_str("segment");
    q->key = slice_str("key");
    q->value = slice_str("value");
    q->fences = fences;
    q->fence_count = 2;
    q->lease = 11;
    q->ttl_ms = 12;
    q->wait_ms = 13;
    q->addend = -14;
}

/* Returns false after the last sample. Each call comes twice, and fails the second time. Padding is zero. */
static inline bool shard_sample_make(size_t number, struct shard_sample *s)
{
    const struct shard_step offer = {SHARD_OFFER, .self = {2, 2}, .partner = {1, 1},
                                     .own_urls = BYTES("v"), .urls = BYTES("u")};
    kv_version version = 1;
    if (number / 2 >= sizeof(sample_calls) / sizeof(sample_calls[0]))
        return false;
    const struct sample_call *call = &sample_calls[number / 2];
    bool fails = number % 2 == 1;
    FUZZ_CHECK(sample_map.revision > 0 ||
               shard_take(&sample_map, &offer, 0, &version) == SHARD_TAKEN);
    memcpy(&s->request, call->arguments, sizeof(s->request));
    s->request.op = call->op;
    sample_common_arguments(&s->request);
    if (call->op == API_BATCH)
        sample_batch(s);
    memcpy(&s->response, fails && call->result != &sample_written ? &sample_empty : call->result,
           sizeof(s->response));
    s->response.error = fails ? &sample_error : nullptr;
    s->response.index = 15;
    s->response.replayed = true;
    s->response.segment_end = slice_str("border");
    return true;
}

/* ---- any bytes ---- */

/* Decodes a response to the operation `choice`, or a request if there is no such operation, and encodes it again. */
static inline bool shard_call_recode(uint8_t choice, struct slice in, struct buf *out)
{
    const struct api_request q = {.op = choice < API_OPS ? (enum api_op)choice : API_GET};
    struct decoded_request request;
    struct decoded_response response = {};
    bool valid = choice < API_OPS ? shard_response_decode(&q, in, &response)
                                  : shard_request_decode(in, &request);
    if (valid)
        FUZZ_CHECK(choice < API_OPS
                       ? shard_response_encode(&q, &response.response, response.leader, out)
                       : shard_request_encode(&request.request, out));
    shard_response_release(&response);
    return valid;
}

/* What is accepted can be sent on, and does not change any more on its way. Returns whether it was accepted. */
static inline bool shard_call_check(uint8_t choice, struct slice in)
{
    struct buf once, twice;
    buf_init(&once, SHARD_CALL_BYTES_MAX);
    buf_init(&twice, SHARD_CALL_BYTES_MAX);
    bool valid = shard_call_recode(choice, in, &once);
    FUZZ_CHECK(!valid || shard_call_recode(choice, slice_of(once.data, once.len), &twice));
    fuzz_check_same(&once, &twice);
    buf_release(&once);
    buf_release(&twice);
    return valid;
}

#endif
