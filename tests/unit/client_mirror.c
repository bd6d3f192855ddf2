/* How the client moves between the two clusters of a mirror. */
#include <stdio.h>
#include <string.h>

#include "lib/client/client.h"
#include "tests/support/cases.h"
#include "tests/support/fake_node.h"
#include "tests/unit/tap.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define A            "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B            "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define ALONE(id)    "RaftKV-Leader: n\r\nRaftKV-Index: 7\r\nRaftKV-Cluster: " id "\r\n"
#define OF_A         ALONE(A) "RaftKV-Partner: " B "\r\n"
#define OF_B         ALONE(B) "RaftKV-Partner: " A "\r\n"
#define ERROR(code, more)                                                                          \
    "{\"error\":{\"code\":\"" code "\",\"message\":\"no\",\"outcome\":\"not_applied\"" more "}}"

#define WRITTEN(of) {FAKE_REPLY, 200, of, "{\"key\":\"k\",\"version\":42,\"timestamp\":1}"}
#define WRONG(of)   {FAKE_REPLY, 412, of, ERROR("wrong_cluster", "")}
#define MOVING(of)  {FAKE_REPLY, 503, of, ERROR("moving", ",\"retryable\":true")}
#define STANDBY(of)                                                                                \
    {FAKE_REPLY, 421, of,                                                                          \
     ERROR("standby", ",\"retryable\":true,\"primary\":[\"http://p.invalid:1\"]")}

static struct fake_node *nodes[2];
static struct client *client;
static struct client_reply reply;
static struct err err;

/* The client is bound to cluster A. */
static void begin(const struct fake_step *first, size_t firsts, const struct fake_step *second,
                  size_t seconds)
{
    char endpoints[256];
    nodes[0] = fake_node_start(first, firsts);
    nodes[1] = fake_node_start(second, seconds);
    snprintf(endpoints, sizeof(endpoints), "%s,%s", fake_node_url(nodes[0]),
             fake_node_url(nodes[1]));
    struct client_options options = {
        .endpoints = endpoints, .timeout_ms = 30000, .cluster = A, .seen = 1};
    must(client_new(&options, &client, nullptr) == 0);
    client_reply_init(&reply);
}
#define BEGIN(first, second) begin(first, COUNT(first), second, COUNT(second))

static void end(void)
{
    client_free(client);
    client_reply_release(&reply);
    fake_node_stop(nodes[0]);
    fake_node_stop(nodes[1]);
}

static int put(void)
{
    return client_put(client, slice_str("k"), slice_str("v"), CONDITION_NONE, 0, &reply, &err);
}

static bool header_is(unsigned node, unsigned request, const char *name, const char *value)
{
    char found[256];
    return request < fake_node_request_count(nodes[node]) &&
           strcmp(fake_request_header(fake_node_request(nodes[node], request), name, found),
                  value) == 0;
}

/* For a moment, both clusters are standbys. The next call needs no detour. */
static void a_write_follows_a_switch_in_its_session(void)
{
    static const struct fake_step a[] = {WRITTEN(OF_A), MOVING(OF_A), STANDBY(OF_A)};
    static const struct fake_step b[] = {WRONG(OF_B), STANDBY(OF_B), WRONG(OF_B), WRITTEN(OF_B),
                                         WRITTEN(OF_B)};
    char session[256];
    BEGIN(a, b);
    REQUIRE(put() == 0);
    CHECK_EQ(put(), 0);
    fake_request_header(fake_node_request(nodes[0], 0), "RaftKV-Client", session);
    CHECK(header_is(1, 3, "RaftKV-Client", session) && header_is(1, 3, "RaftKV-Seq", "2"));
    CHECK(strcmp(client_cluster(client), B) == 0);
    CHECK_EQ(put(), 0);
    CHECK(header_is(1, 4, "RaftKV-Cluster", B) && header_is(1, 4, "RaftKV-Seq", "3"));
    end();
}

static void a_deposed_cluster_vouches_for_its_successor(void)
{
    static const struct fake_step b[] = {WRONG(ALONE(B)), WRONG(ALONE(B)), WRITTEN(ALONE(B))};
    static const struct fake_step a[] = {STANDBY(OF_A)};
    BEGIN(b, a);
    CHECK_EQ(client_get(client, slice_str("k"), false, &reply, &err), 0);
    CHECK(header_is(0, 1, "RaftKV-Cluster", A) && header_is(0, 2, "RaftKV-Cluster", B));
    end();
}

static void a_former_partner_is_another_cluster(void)
{
    static const struct fake_step a[] = {WRITTEN(OF_A), MOVING(ALONE(A)), WRITTEN(ALONE(A))};
    static const struct fake_step b[] = {WRONG(ALONE(B))};
    BEGIN(a, b);
    CHECK_EQ(put(), 0);
    CHECK_EQ(put(), 0);
    CHECK_EQ(fake_node_request_count(nodes[1]), 1);
    end();
}

static void a_change_of_members_stays_in_its_cluster(void)
{
    static const struct fake_step b[] = {WRONG(OF_B)};
    static const struct fake_step a[] = {WRITTEN(OF_A)};
    BEGIN(b, a);
    CHECK_EQ(client_change(client, CLIENT_POST, "/members", slice_str("{}"), &reply, &err), 0);
    CHECK_EQ(fake_node_request_count(nodes[0]), 1);
    end();
}

static void one_round_of_a_standby_ends_the_call(void)
{
    static const struct fake_step a[] = {STANDBY(OF_A)};
    BEGIN(a, a);
    CHECK_EQ(client_get(client, slice_str("k"), false, &reply, &err), ERR_STANDBY);
    CHECK_EQ(reply.sends, 2);
    CHECK(strstr(err.text, "the primary is at http://p.invalid:1"));
    end();
}

static void an_unknown_attempt_stays_unknown(void)
{
    static const struct fake_step first[] = {{FAKE_CLOSE, 0, nullptr, nullptr}, STANDBY(OF_A)};
    static const struct fake_step second[] = {
        STANDBY(OF_A), {FAKE_REPLY, 409, OF_A, ERROR("session_unknown", "")}};
    BEGIN(first, second);
    CHECK_EQ(put(), ERR_UNKNOWN);
    CHECK_EQ(reply.outcome, OUTCOME_UNKNOWN);
    CHECK_EQ(reply.sends, 4);
    end();
}

static const struct test_case cases[] = {
    {"a_write_follows_a_switch_in_its_session", a_write_follows_a_switch_in_its_session},
    {"a_deposed_cluster_vouches_for_its_successor", a_deposed_cluster_vouches_for_its_successor},
    {"a_former_partner_is_another_cluster", a_former_partner_is_another_cluster},
    {"a_change_of_members_stays_in_its_cluster", a_change_of_members_stays_in_its_cluster},
    {"one_round_of_a_standby_ends_the_call", one_round_of_a_standby_ends_the_call},
    {"an_unknown_attempt_stays_unknown", an_unknown_attempt_stays_unknown},
};
CASES_MAIN(cases)
