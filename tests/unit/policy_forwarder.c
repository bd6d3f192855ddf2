/* The forwarder's rules, with an owner that only records the callbacks. */
#include <string.h>

#include "lib/policy/forwarder.h"
#include "tests/support/cases.h"

enum { REQUESTS = 40, TIMEOUT_MS = 5000, SECOND_US = 1000000, DEADLINE_US = 4900000 };
enum { ONE_SLOT = 8, MANY_SLOTS = 4096 }; /* values of connections_max */

struct request {
    struct forward_item item;
    struct forward_attempt attempt;
    unsigned attempts, order, ends;
    bool in_flight, unsent, abandoned, relayed, timed_out;
    uint64_t until_us;
    struct replica_answer answer;
};

static struct {
    struct forwarder *forwarder;
    struct forward_view view;
    struct request requests[REQUESTS];
    unsigned count, sends;
    uint64_t wake_us;
} rig;

static void on_send(void *, struct forward_item *item, const struct forward_attempt *attempt)
{
    struct request *r = (struct request *)item;
    r->attempt = *attempt;
    r->attempts++;
    r->order = ++rig.sends;
    r->in_flight = true;
    r->until_us = UINT64_MAX;
}

static bool was_sent(void *, const struct forward_item *item)
{
    return !((const struct request *)item)->unsent;
}

static void on_shorten(void *, struct forward_item *item, uint64_t until_us)
{
    ((struct request *)item)->until_us = until_us;
}

static bool abandoned(void *, const struct forward_item *item)
{
    return ((const struct request *)item)->abandoned;
}

static void on_wake_at(void *, uint64_t at_us)
{
    rig.wake_us = at_us;
}

static void on_relay(void *, struct forward_item *item, const struct forward_result *result)
{
    struct request *r = (struct request *)item;
    CHECK(result->reply == r);
    r->relayed = true;
    r->ends++;
}

static void on_fail(void *, struct forward_item *item, const struct replica_answer *answer,
                    bool timed_out)
{
    struct request *r = (struct request *)item;
    r->answer = *answer;
    r->timed_out = timed_out;
    r->ends++;
}

static void elect(raft_id leader)
{
    rig.view.leader = leader;
    forwarder_poll(rig.forwarder, &rig.view);
}

static void begin(uint64_t connections_max)
{
    static const struct forwarder_io io = {.send = on_send,
                                           .was_sent = was_sent,
                                           .shorten = on_shorten,
                                           .abandoned = abandoned,
                                           .wake_at = on_wake_at,
                                           .relay = on_relay,
                                           .fail = on_fail};
    struct forwarder_options options = {
        .items_max = REQUESTS, .bytes_max = 1000, .connections_max = connections_max};
    memset(&rig, 0, sizeof(rig));
    rig.forwarder = forwarder_new(&options, &io);
    rig.view.members = 3;
    elect(1);
}

static struct request *submit(enum forward_kind kind)
{
    struct request *r = &rig.requests[rig.count++];
    struct forward_request request = {.kind = kind, .bytes = 10, .timeout_ms = TIMEOUT_MS};
    REQUIRE(forwarder_submit(rig.forwarder, &r->item, &request, &rig.view, nullptr) == 0);
    return r;
}

static void finish(struct request *r, struct forward_result result)
{
    REQUIRE(r->in_flight);
    r->in_flight = false;
    result.reply = r;
    forwarder_done(rig.forwarder, &r->item, &result, &rig.view);
}

#define UNSENT       {.responder = FORWARD_NO_REPLY}
#define SILENCE      {.responder = FORWARD_NO_REPLY, .sent = true}
#define FOREIGN      {.responder = FORWARD_BY_FOREIGN, .sent = true}
#define UNREAD       {.responder = FORWARD_BY_FOREIGN, .sent = true, .refused_unread = true}
#define REPLY(error) {.responder = FORWARD_BY_MEMBER, .sent = true, .code = (error)}
static const struct forward_result silence = SILENCE, success = REPLY(0);

/* Shuts down, and checks that every request has ended exactly once. */
static void end(void)
{
    rig.view.leader = 0;
    for (unsigned i = 0; i < rig.count; i++)
        if (rig.requests[i].in_flight)
            finish(&rig.requests[i], silence);
    forwarder_free(rig.forwarder, rig.view.now_us);
    for (unsigned i = 0; i < rig.count; i++)
        CHECK_EQ(rig.requests[i].ends, 1);
}

/* `told` is 0 if the reply is relayed. */
static void check_end(const struct request *r, int told)
{
    CHECK_EQ(r->ends, 1);
    CHECK_EQ(r->relayed, told == 0);
    CHECK_EQ(r->answer.code, told);
    if (told != 0) {
        CHECK_EQ(r->answer.outcome, told == ERR_TIMEOUT ? OUTCOME_UNKNOWN : OUTCOME_NOT_APPLIED);
        CHECK_EQ(r->answer.retryable, told != ERR_TIMEOUT);
    }
}

static void outcomes(void)
{
    static const struct {
        struct forward_result result;
        int told, told_in_doubt;
    } table[] = {
        {REPLY(0), 0, 0},
        {REPLY(ERR_PRECONDITION_FAILED), 0, 0},
        {REPLY(ERR_NO_LEADER), 0, ERR_TIMEOUT},
        {REPLY(ERR_WRONG_CLUSTER), 0, ERR_TIMEOUT},
        {REPLY(ERR_SESSION_UNKNOWN), 0, ERR_TIMEOUT},
        {UNSENT, ERR_NO_LEADER, ERR_TIMEOUT},
        {SILENCE, ERR_TIMEOUT, ERR_TIMEOUT},
        {FOREIGN, ERR_TIMEOUT, ERR_TIMEOUT},
        {UNREAD, ERR_OVERLOADED, ERR_TIMEOUT},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        case_row("row %zu", i);
        begin(MANY_SLOTS);
        struct request *first = submit(FORWARD_IDEMPOTENT_WRITE);
        finish(first, table[i].result);
        check_end(first, table[i].told);
        struct request *resent = submit(FORWARD_IDEMPOTENT_WRITE);
        elect(2);
        finish(resent, silence);
        finish(resent, table[i].result);
        check_end(resent, table[i].told_in_doubt);
        end();
    }
}

static void new_leader(void)
{
    static const struct {
        enum forward_kind kind;
        bool sent, resent;
    } table[] = {
        {FORWARD_WRITE, false, true},
        {FORWARD_WRITE, true, false},
        {FORWARD_IDEMPOTENT_WRITE, true, true},
        {FORWARD_QUERY, true, true},
    };
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        case_row("row %zu", i);
        begin(MANY_SLOTS);
        struct request *r = submit(table[i].kind);
        CHECK_EQ(r->attempt.transport_may_resend, table[i].kind == FORWARD_QUERY);
        r->unsent = !table[i].sent;
        rig.view.now_us = SECOND_US;
        elect(0);
        elect(1);
        CHECK_EQ(r->until_us, UINT64_MAX);
        elect(2);
        CHECK_EQ(r->until_us, table[i].resent ? SECOND_US : 2 * SECOND_US);
        finish(r, (struct forward_result){.sent = table[i].sent});
        CHECK_EQ(r->attempts, 1 + table[i].resent);
        if (table[i].resent)
            CHECK_EQ(r->attempt.leader, 2);
        else
            check_end(r, ERR_TIMEOUT);
        end();
    }
}

static void deadlines(void)
{
    begin(ONE_SLOT);
    struct request *sent = submit(FORWARD_IDEMPOTENT_WRITE), *waiting = submit(FORWARD_WRITE);
    CHECK_EQ(sent->attempt.timeout_ms, 4901);
    CHECK_EQ(sent->attempt.leader_timeout_ms, 4651);
    CHECK_EQ(rig.wake_us, DEADLINE_US);
    rig.view.now_us = SECOND_US;
    struct request *later = submit(FORWARD_WRITE);
    rig.view.now_us = DEADLINE_US;
    forwarder_expire(rig.forwarder, rig.view.now_us);
    check_end(waiting, ERR_NO_LEADER);
    CHECK(waiting->timed_out);
    CHECK_EQ(rig.wake_us, DEADLINE_US + SECOND_US);
    elect(2);
    finish(sent, silence);
    check_end(sent, ERR_TIMEOUT);
    CHECK_EQ(later->attempt.timeout_ms, 1001);
    end();
}

static void order(void)
{
    begin(ONE_SLOT);
    struct request *first = submit(FORWARD_WRITE), *gone = submit(FORWARD_WRITE);
    struct request *write = submit(FORWARD_WRITE), *queries[17];
    gone->abandoned = true;
    for (size_t i = 0; i < 17; i++)
        queries[i] = submit(FORWARD_QUERY);
    CHECK_EQ(rig.sends, 1);
    finish(first, success);
    for (size_t i = 16; i > 0; i--)
        finish(queries[i - 1], success);
    CHECK_EQ(gone->attempts, 0);
    check_end(gone, ERR_NO_LEADER);
    CHECK_EQ(write->order, 18);
    CHECK_EQ(queries[16]->attempts, 0);
    end();
}

static void limits(void)
{
    struct forward_item item;
    struct forward_request large = {.bytes = 1001, .timeout_ms = TIMEOUT_MS};
    struct forward_request empty = {.timeout_ms = TIMEOUT_MS};
    begin(64);
    rig.view.members = 5;
    CHECK_EQ(forwarder_submit(rig.forwarder, &item, &large, &rig.view, nullptr), ERR_OVERLOADED);
    while (rig.count < REQUESTS)
        submit(FORWARD_WRITE);
    CHECK_EQ(forwarder_submit(rig.forwarder, &item, &empty, &rig.view, nullptr), ERR_OVERLOADED);
    CHECK_EQ(rig.sends, 4);
    end();
    check_end(&rig.requests[0], ERR_TIMEOUT);
    check_end(&rig.requests[4], ERR_NO_LEADER);
}

static void renewals(void)
{
    struct forward_request filler = {.kind = FORWARD_WRITE, .bytes = 990, .timeout_ms = TIMEOUT_MS};
    begin(ONE_SLOT);
    submit(FORWARD_WRITE);
    struct request *waiting = &rig.requests[rig.count++];
    REQUIRE(forwarder_submit(rig.forwarder, &waiting->item, &filler, &rig.view, nullptr) == 0);
    struct request *renewal = submit(FORWARD_RENEWAL);
    CHECK(renewal->attempts == 1 && waiting->attempts == 0);
    elect(2);
    finish(renewal, silence);
    CHECK_EQ(renewal->attempts, 2);
    finish(renewal, success);
    check_end(renewal, 0);
    end();
}

static void scans(void)
{
    const struct forward_request scan = {FORWARD_WRITE, .timeout_ms = 1000, .scans = true};
    begin(ONE_SLOT);
    for (int i = 0; i < 2; i++) {
        struct request *r = &rig.requests[rig.count++];
        REQUIRE(forwarder_submit(rig.forwarder, &r->item, &scan, &rig.view, nullptr) == 0);
        CHECK_EQ(r->attempts, i == 0);
    }
    CHECK_EQ(submit(FORWARD_WRITE)->attempts, 1);
    end();
}

static void no_leader(void)
{
    begin(MANY_SLOTS);
    elect(0);
    struct request *r = submit(FORWARD_WRITE);
    CHECK_EQ(r->attempts, 0);
    elect(1);
    CHECK_EQ(r->attempts, 1);
    end();
}

static const struct test_case cases[] = {
    {"outcomes of a first attempt, and of one after a doubt", outcomes},
    {"a new leader gets only what is unsent or idempotent", new_leader},
    {"the client's deadline bounds waiting and attempts", deadlines},
    {"a few queries overtake writes, and abandoned requests are not sent", order},
    {"limits on requests, bytes and the share of connections", limits},
    {"a renewal passes a full queue and a full window, and is sent to a new leader", renewals},
    {"a write passes those that wait for a turn on the leader", scans},
    {"requests wait for a leader", no_leader},
};
CASES_MAIN(cases)
