/* The writes of a bundle reach the leader as they were sent, and each gets its own result back. */
#include <string.h>

#include "lib/server/forward/bundle_codec.h"
#include "lib/server/server_internal.h"
#include "tests/support/command_text.h"
#include "tests/support/kv_maker.h"
#include "tests/unit/tap.h"

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static void test_writes(void)
{
    const struct command_write pair[] = {{COMMAND_PUT, slice_str("a"), slice_str("1")},
                                         {COMMAND_DELETE, slice_str("b"), slice_str("")}};
    struct buf space, sent, again;
    struct command_text t;
    buf_init(&space, BUNDLE_WRITE_BYTES);
    const struct command batch = make_batch(&space, pair, 2);
    command_text_parse(&t, "renew lease=4");
    const struct api_request writes[] = {
        {API_PUT, .key = slice_str("k"), .value = slice_str("v"), .caller.who = {7, 8},
         .condition = {CONDITION_ABSENT, 0}},
        {API_DELETE, .key = slice_str("k"), .session = {"client", 1, true, 33},
         .condition = {CONDITION_VERSION, 9}},
        {API_BATCH, .session = {.client = "c", .seq = 5}, .batch = {batch.writes, 2}},
        {API_COMMAND, .via_etcd = true, .command = {&t.command, API_LEASE_RENEW}},
    };
    buf_init(&sent, BUNDLE_BYTES);
    buf_init(&again, BUNDLE_BYTES);
    for (size_t i = 0; i < sizeof(writes) / sizeof(writes[0]); i++)
        bundle_write_append(&writes[i], &sent);
    struct slice rest = contents(&sent);
    struct api_request q;
    struct command storage;
    for (size_t i = 0; i < sizeof(writes) / sizeof(writes[0]); i++) {
        const struct api_request *w = &writes[i];
        must(bundle_write_next(&rest, &q, &storage));
        ok(q.op == w->op && q.via_etcd == w->via_etcd && q.caller.who.user == w->caller.who.user &&
               q.caller.who.credential == w->caller.who.credential &&
               strcmp(q.session.client, w->session.client) == 0 &&
               q.session.seq == w->session.seq && q.session.since == w->session.since,
           "a %s keeps its user, session and limits", server_operation_name(w->op));
        bundle_write_append(&q, &again);
    }
    is_mem(again.data, again.len, sent.data, sent.len, "and its arguments");
    is_u64(q.command.counted_as, API_LEASE_RENEW, "a renewal is counted as one");
    rest = slice_of(sent.data, sent.len - 1);
    while (bundle_write_next(&rest, &q, &storage))
        continue;
    ok(rest.len > 0, "a bundle that is cut short is malformed");
    sent.data[5 + 1] = COMMAND_UPGRADE;
    rest = contents(&sent);
    ok(!bundle_write_next(&rest, &q, &storage), "so is one with another command than a write");
    command_text_release(&t);
    buf_release(&space);
    buf_release(&sent);
    buf_release(&again);
}

static void test_results(void)
{
    const struct api_request put = {.op = API_PUT};
    const struct apply_result written = {.version = 12, .timestamp_ms = 34, .replayed = true};
    const struct api_error refusal = {ERR_PRECONDITION_FAILED, "no", OUTCOME_NOT_APPLIED,
                                      .has_version = true, .version = 5};
    struct slice results[BUNDLE_WRITES];
    struct decoded_response d;
    const struct api_response *r = &d.response;
    struct buf reply;
    buf_init(&reply, BUNDLE_BYTES);
    must(bundle_result_append(2, &(struct api_response){&refusal, .index = 13}, &reply));
    must(bundle_result_append(0, &(struct api_response){.index = 12, .written = &written}, &reply));
    size_t len = reply.len;
    reply.max = len + 10;
    ok(!bundle_result_append(1, &(struct api_response){.written = &written}, &reply) &&
           reply.len == len,
       "a result that does not fit leaves no trace");
    bundle_results_split(contents(&reply), results);
    ok(bundle_result_decode(&put, results[0], &d) && !r->error && r->index == 12 && r->replayed &&
           r->written->version == 12 && r->written->timestamp_ms == 34,
       "a write gets its result, in whichever order they have ended");
    ok(!bundle_result_decode(&put, results[1], &d), "a missing result is no success");
    ok(bundle_result_decode(&put, results[2], &d) && r->index == 13 && r->error &&
           r->error->code == refusal.code && r->error->outcome == refusal.outcome &&
           r->error->version == 5,
       "an error keeps its outcome and version");
    shard_response_release(&d);
    bundle_results_split(slice_of(reply.data, reply.len - 1), results);
    ok(results[0].len == 0 && results[2].len > 0,
       "a reply that is cut short lacks its last result");
    buf_release(&reply);
}

static void test_large_results(void)
{
    static const struct {
        const char *steps;
        bool admitted, held, excluded;
    } cases[] = {
        {"put a 1; put b 2", true, true, false},
        {"put a 1; get b", false, true, false},
        {"if present a; put a 1; else get a", true, true, false},
        {"if present a; put a 1; else get a", true, false, true},
        {"if present a; get a; else put a 1", true, true, true},
        {"put a 1; {else get b}", false, true, false},
        {"if present a; {put a 1}; else {get a}", true, false, true},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct command_text t;
        command_text_parse(&t, cases[i].steps);
        const struct command c = t.command;
        const struct apply_result written = {.existed = cases[i].held};
        const struct api_response large = {.written = &written,
                                           .results.len = BUNDLE_RESULTS_BYTES + 1};
        ok(bundle_admits(&c) == cases[i].admitted &&
               (!cases[i].admitted || bundle_excludes(&c, &large) == cases[i].excluded),
           "large results of: %s", cases[i].steps);
        command_text_release(&t);
    }
}

int main(void)
{
    test_large_results();
    test_writes();
    test_results();
    return done();
}
