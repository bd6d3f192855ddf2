/* The link: what it sends, its verdict on each kind of reply, and its choice among addresses. */
#include "lib/net/link.h"

#include <stdio.h>
#include <string.h>

#include "lib/net/loop.h"
#include "tests/support/cases.h"
#include "tests/support/fake_node.h"

#define OURS   "00112233445566778899aabbccddeeff"
#define THEIRS "ffeeddccbbaa99887766554433221100"

#define FROM(node, cluster) "RaftKV-Node: " node "\r\nRaftKV-Cluster: " cluster "\r\n"
#define ERROR(code, outcome)                                                                       \
    "{\"error\":{\"code\":\"" code                                                                 \
    "\",\"message\":\"m\",\"retryable\":true,\"outcome\":\"" outcome "\"}}"
/* The fake node adds no header to the reply of a stranger, so a step can name any node. */
#define SAYS(status, headers, body) FAKE_STRANGER, status, headers, body

static struct {
    struct loop *loop;
    struct link link;
    struct fake_node *node;
    struct link_call call;
    bool running; /* the loop */
    unsigned ends;
    enum link_verdict verdict;
    int code;
    enum outcome outcome; /* OUTCOME_NONE if the request was served */
} rig;

static void ended(void *argument, const struct link_reply *reply)
{
    struct api_error e;
    CHECK(argument == &rig && !rig.call.pending);
    CHECK_EQ(reply->code == 0, reply->verdict == LINK_ANSWERED);
    rig.ends++;
    rig.verdict = reply->verdict;
    rig.code = reply->code;
    rig.outcome = link_served(reply, &e) ? OUTCOME_NONE : e.outcome;
    if (rig.running)
        loop_stop(rig.loop);
}

/* Returns a request for the member "a". */
static struct link_request begin(const struct fake_step *steps, size_t count)
{
    memset(&rig, 0, sizeof(rig));
    REQUIRE(loop_new(&rig.loop, nullptr) == 0);
    REQUIRE(link_open(&rig.link, rig.loop, 1, 10000, TLS_LANE_MEMBER, nullptr) == 0);
    rig.node = fake_node_start(steps, count);
    return (struct link_request){.method = LINK_POST,
                                 .url = fake_node_url(rig.node),
                                 .path = "/p",
                                 .cluster = OURS,
                                 .member = "a",
                                 .body = slice_str("x"),
                                 .timeout_ms = 20000,
                                 .reply_max = 4096};
}

static void ask(const struct link_request *request)
{
    rig.ends = 0;
    link_send(rig.link, &rig.call, request, ended, &rig);
    rig.running = rig.call.pending != nullptr;
    if (rig.running)
        loop_run(rig.loop);
    rig.running = false;
    CHECK_EQ(rig.ends, 1);
}

static void end(void)
{
    link_close(&rig.link);
    fake_node_stop(rig.node);
    loop_free(rig.loop);
}

static bool sent_header(unsigned request, const char *name, const char *value)
{
    char got[256];
    return strcmp(fake_request_header(fake_node_request(rig.node, request), name, got), value) == 0;
}

/* ---- requests ---- */

static void a_request_names_its_cluster_and_its_sender(void)
{
    static const struct fake_step steps[] = {{SAYS(200, FROM("a", OURS), "")},
                                             {SAYS(200, FROM("a", OURS), "")}};
    struct link_request q = begin(steps, 2);
    struct buf body;
    ask(&q);
    CHECK(strcmp(fake_node_request(rig.node, 0)->target, "/p") == 0);
    CHECK(sent_header(0, "RaftKV-Cluster", OURS));
    CHECK(!strstr(fake_node_request(rig.node, 0)->headers, "RaftKV-Forwarded"));
    buf_init(&body, 16);
    buf_append_str(&body, "taken");
    q.body_take = &body;
    q.forwarded_by = 0xab;
    q.data_format = 4;
    q.headers[0] = (struct link_header){"Absent", nullptr};
    q.headers[1] = (struct link_header){"Present", "1"};
    ask(&q);
    CHECK(sent_header(1, "RaftKV-Forwarded", "00000000000000ab"));
    CHECK(sent_header(1, "RaftKV-Data-Format", "4") && sent_header(1, "Present", "1"));
    CHECK(!strstr(fake_node_request(rig.node, 1)->headers, "Absent"));
    CHECK_EQ(fake_node_request(rig.node, 1)->body_len, 5);
    CHECK_EQ(body.len, 0);
    end();
}

/* ---- verdicts ---- */

enum receiver { MEMBER_A, LEADER_A, ANY_MEMBER };

static const struct {
    enum receiver receiver;
    struct fake_step step;
    enum link_verdict verdict;
    enum outcome outcome;
    bool reconnects; /* the next request does not use the same connection */
} replies[] = {
#define SERVED      LINK_ANSWERED, OUTCOME_NONE
#define NOT_APPLIED LINK_NOT_APPLIED, OUTCOME_NOT_APPLIED
#define UNKNOWN     LINK_UNKNOWN, OUTCOME_UNKNOWN
    /* the right node */
    {MEMBER_A, {SAYS(200, FROM("a", OURS), "")}, SERVED, false},
    {ANY_MEMBER, {SAYS(200, FROM("b", OURS), "")}, SERVED, false},
    {MEMBER_A,
     {SAYS(412, FROM("a", OURS), ERROR("precondition_failed", "not_applied"))},
     LINK_ANSWERED,
     OUTCOME_NOT_APPLIED,
     false},
    {MEMBER_A,
     {SAYS(504, FROM("a", OURS), ERROR("timeout", "unknown"))},
     LINK_ANSWERED,
     OUTCOME_UNKNOWN,
     false},
    {MEMBER_A, {SAYS(500, FROM("a", OURS), "garbled")}, LINK_ANSWERED, OUTCOME_UNKNOWN, false},
    /* it has no cluster yet */
    {MEMBER_A,
     {SAYS(503, "RaftKV-Node: a\r\n", ERROR("no_leader", "not_applied"))},
     LINK_ANSWERED,
     OUTCOME_NOT_APPLIED,
     false},
    /* it refuses the user, or this node's certificate */
    {MEMBER_A,
     {SAYS(401, FROM("a", OURS) "WWW-Authenticate: Bearer\r\n",
           ERROR("unauthenticated", "not_applied"))},
     LINK_ANSWERED,
     OUTCOME_NOT_APPLIED,
     false},
    {MEMBER_A, {SAYS(401, FROM("a", OURS), "")}, NOT_APPLIED, false},
    /* another member */
    {MEMBER_A, {SAYS(200, FROM("b", OURS), "")}, UNKNOWN, true},
    {LEADER_A, {SAYS(200, FROM("b", OURS), "")}, SERVED, true},
    /* another cluster, whose node may have the same name */
    {LEADER_A,
     {SAYS(412, FROM("a", THEIRS), ERROR("wrong_cluster", "not_applied"))},
     NOT_APPLIED,
     true},
    {LEADER_A, {SAYS(200, FROM("a", THEIRS), "")}, UNKNOWN, true},
    {ANY_MEMBER, {SAYS(503, FROM("a", THEIRS), ERROR("shutting_down", "unknown"))}, UNKNOWN, true},
    /* no node */
    {LEADER_A, {SAYS(200, nullptr, "{}")}, UNKNOWN, true},
    {LEADER_A, {SAYS(401, nullptr, "")}, UNKNOWN, true},
    {LEADER_A, {SAYS(503, nullptr, "<html>")}, UNKNOWN, true},
    {LEADER_A, {SAYS(503, nullptr, "")}, UNKNOWN, true},
    {LEADER_A, {SAYS(429, nullptr, "")}, UNKNOWN, true},
    {ANY_MEMBER, {SAYS(503, nullptr, ERROR("no_leader", "not_applied"))}, UNKNOWN, true},
    {ANY_MEMBER, {SAYS(503, nullptr, "")}, UNKNOWN, true},
    /* a node without free connections */
    {ANY_MEMBER, {SAYS(429, nullptr, ERROR("overloaded", "not_applied"))}, NOT_APPLIED, true},
    /* no complete reply */
    {LEADER_A, {.act = FAKE_CLOSE}, UNKNOWN, true},
    {LEADER_A, {.act = FAKE_RESET}, UNKNOWN, true},
    {LEADER_A, {FAKE_CUT, 503, nullptr, ERROR("overloaded", "not_applied")}, UNKNOWN, true},
};

static void each_reply_has_its_verdict(void)
{
    for (size_t i = 0; i < sizeof(replies) / sizeof(replies[0]); i++) {
        const struct fake_step steps[] = {replies[i].step, {SAYS(200, FROM("a", OURS), "")}};
        struct link_request q = begin(steps, 2);
        case_row("row %zu", i);
        q.member = replies[i].receiver == ANY_MEMBER ? nullptr : q.member;
        q.to_leader = replies[i].receiver == LEADER_A;
        ask(&q);
        CHECK_EQ(rig.verdict, replies[i].verdict);
        CHECK_EQ(rig.outcome, replies[i].outcome);
        ask(&q);
        CHECK_EQ(rig.verdict, LINK_ANSWERED);
        CHECK_EQ(fake_node_request(rig.node, 1)->connection, replies[i].reconnects ? 2 : 1);
        end();
    }
}

static void a_refusal_says_nothing_of_an_earlier_transmission(void)
{
    static const struct fake_step refusals[] = {
        {SAYS(401, FROM("a", OURS), "")},
        {SAYS(412, FROM("a", THEIRS), ERROR("wrong_cluster", "not_applied"))},
        {SAYS(503, nullptr, "")},
        {SAYS(503, FROM("a", OURS), ERROR("no_leader", "not_applied"))},
    };
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++) {
        const struct fake_step steps[] = {
            {SAYS(200, FROM("a", OURS), "")}, {.act = FAKE_CLOSE}, refusals[i]};
        struct link_request q = begin(steps, 3);
        case_row("row %zu", i);
        q.idempotent = true;
        ask(&q);
        ask(&q);
        CHECK_EQ(fake_node_request_count(rig.node), 3);
        CHECK(rig.verdict != LINK_NOT_APPLIED);
        CHECK_EQ(rig.outcome, OUTCOME_UNKNOWN);
        end();
    }
}

static void what_was_never_sent_is_not_applied(void)
{
    char with_path[LIMIT_URL_BYTES + 1];
    struct link_request q = begin(nullptr, 0);
    link_send(rig.link, &rig.call, &q, ended, &rig);
    CHECK(!link_sent(&rig.call));
    link_close(&rig.link);
    CHECK(rig.ends == 1 && rig.verdict == LINK_NOT_APPLIED);
    end();

    q = begin(nullptr, 0);
    q.url = fake_refusing_url();
    ask(&q);
    CHECK(rig.verdict == LINK_NOT_APPLIED && rig.code == ERR_UNREACHABLE);
    snprintf(with_path, sizeof(with_path), "%s/other?", fake_node_url(rig.node));
    q.url = with_path;
    ask(&q);
    CHECK_EQ(rig.verdict, LINK_NOT_APPLIED);
    CHECK_EQ(fake_node_request_count(rig.node), 0);
    end();
}

static void shorten_once_sent(void *)
{
    if (rig.call.pending && link_sent(&rig.call))
        link_shorten(&rig.call, loop_now_us(rig.loop));
}

static void silence_is_unknown(void)
{
    static const struct fake_step silence = {.act = FAKE_SILENT};
    struct link_request q = begin(&silence, 1);
    loop_every_iteration(rig.loop, shorten_once_sent, nullptr);
    ask(&q);
    CHECK(rig.verdict == LINK_UNKNOWN && rig.code == ERR_TIMEOUT);
    end();
}

/* ---- addresses ---- */

#define A "http://a:1"
#define B "http://b:2"
#define C "https://c:3"

static bool chooses(struct link_choice *c, bool tls, const char *url)
{
    return strcmp(link_choose(c, slice_str(A "," B "," C), tls), url) == 0;
}

static void an_address_is_kept_until_it_fails(void)
{
    struct link_choice c = {};
    CHECK(chooses(&c, false, A) && chooses(&c, false, A));
    link_give_up(&c, A);
    link_give_up(&c, A);
    CHECK(chooses(&c, false, B));
    link_give_up(&c, A); /* a request that has timed out late */
    CHECK(chooses(&c, false, B));
    link_give_up(&c, B);
    CHECK(chooses(&c, false, C));
    link_give_up(&c, C);
    CHECK(chooses(&c, false, A));
}

static void a_named_leader_that_fails_is_not_tried_next(void)
{
    struct link_choice c = {};
    CHECK(chooses(&c, false, A));
    link_prefer(&c, slice_str(B));
    CHECK(chooses(&c, false, B));
    link_give_up(&c, B);
    CHECK(chooses(&c, false, C));
}

static void only_one_redirection_is_followed(void)
{
    struct link_choice c = {};
    CHECK(chooses(&c, false, A));
    CHECK(!link_redirect(&c, slice_str("")));
    CHECK(link_redirect(&c, slice_str(C "," A)));
    CHECK(!link_redirect(&c, slice_str(A)) && chooses(&c, false, C));
    link_give_up(&c, C);
    CHECK(chooses(&c, false, B) && link_redirect(&c, slice_str(A)));
}

static void addresses_move_to_tls_with_their_ports(void)
{
    struct link_choice c = {};
    struct buf urls;
    CHECK(chooses(&c, true, "https://a:1"));
    link_prefer(&c, slice_str(B));
    CHECK(chooses(&c, true, "https://b:2"));
    link_give_up(&c, "https://b:2");
    CHECK(chooses(&c, true, C));
    buf_init(&urls, 256);
    CHECK_EQ(link_urls_with_tls(slice_str(A ",http://d," C), &urls), 0);
    CHECK(strcmp((const char *)urls.data, "https://a:1,https://d:80," C) == 0);
    buf_release(&urls);
}

static const struct test_case cases[] = {
    {"a_request_names_its_cluster_and_its_sender", a_request_names_its_cluster_and_its_sender},
    {"each_reply_has_its_verdict", each_reply_has_its_verdict},
    {"a_refusal_says_nothing_of_an_earlier_transmission",
     a_refusal_says_nothing_of_an_earlier_transmission},
    {"what_was_never_sent_is_not_applied", what_was_never_sent_is_not_applied},
    {"silence_is_unknown", silence_is_unknown},
    {"an_address_is_kept_until_it_fails", an_address_is_kept_until_it_fails},
    {"a_named_leader_that_fails_is_not_tried_next", a_named_leader_that_fails_is_not_tried_next},
    {"only_one_redirection_is_followed", only_one_redirection_is_followed},
    {"addresses_move_to_tls_with_their_ports", addresses_move_to_tls_with_their_ports},
};

CASES_MAIN(cases)
