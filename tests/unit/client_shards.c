/* How the client finds the owner of a key in a sharded store. */
#include <stdio.h>
#include <string.h>

#include "lib/client/coordinate.h"
#include "tests/support/cases.h"
#include "tests/support/fake_node.h"
#include "tests/unit/tap.h"

#define COUNT(array)  (sizeof(array) / sizeof((array)[0]))
#define A             "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
#define B             "bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
#define OF(id, index) "RaftKV-Leader: n\r\nRaftKV-Index: " index "\r\nRaftKV-Cluster: " id "\r\n"
#define ITEM          "{\"key\":\"k\",\"version\":42,\"timestamp\":1}"
#define REFUSAL(id, epoch, url)                                                                    \
    "{\"error\":{\"code\":\"wrong_shard\",\"message\":\"no\",\"outcome\":\"not_applied\","         \
    "\"retryable\":true,\"owner\":{\"start\":\"m\",\"cluster\":\"" id "\",\"epoch\":" epoch        \
    ",\"urls\":[\"" url "\"]}}}"
#define NO_SESSION "{\"error\":{\"code\":\"session_unknown\",\"message\":\"no\"}}"

static char to_b[512]; /* A's refusal, which says that B owns the keys from "m" on */
static const struct fake_step a_writes = {FAKE_REPLY, 200, OF(A, "7"), ITEM},
                              b_writes = {FAKE_REPLY, 200, OF(B, "90"), ITEM},
                              b_lives = {FAKE_REPLY, 200, OF(B, "80"), "{}"},
                              a_refuses = {FAKE_REPLY, 421, OF(A, "7"), to_b},
                              silence = {.act = FAKE_CLOSE};

static struct fake_node *a, *b;
static struct client *client;
static struct client_reply reply;
static struct err err;

/* Without steps, B cannot be reached. `more` is appended to the endpoints. */
static void begin(const struct fake_step *of_a, size_t a_count, const struct fake_step *of_b,
                  size_t b_count, const char *more)
{
    char endpoints[256];
    b = fake_node_start(of_b ? of_b : &silence, b_count);
    snprintf(to_b, sizeof(to_b), REFUSAL(B, "50", "%s"),
             of_b ? fake_node_url(b) : fake_refusing_url());
    a = fake_node_start(of_a, a_count);
    snprintf(endpoints, sizeof(endpoints), "%s%s", fake_node_url(a), more);
    struct client_options options = {.endpoints = endpoints, .timeout_ms = 30000, .seen = 7};
    must(client_new(&options, &client, nullptr) == 0);
    client_reply_init(&reply);
}
#define BEGIN(of_a, of_b) begin(of_a, COUNT(of_a), of_b, COUNT(of_b), "")

static void end(void)
{
    client_free(client);
    client_reply_release(&reply);
    fake_node_stop(a);
    fake_node_stop(b);
}

static int put(const char *key)
{
    return client_put(client, slice_str(key), slice_str("v"), CONDITION_NONE, 0, &reply, &err);
}

static bool sent(struct fake_node *n, unsigned request, const char *name, const char *value)
{
    char found[256];
    return request < fake_node_request_count(n) &&
           strcmp(fake_request_header(fake_node_request(n, request), name, found), value) == 0;
}

static bool same_session(struct fake_node *n, unsigned i, struct fake_node *m, unsigned k)
{
    char id[256];
    return i < fake_node_request_count(n) &&
           sent(m, k, "RaftKV-Client",
                fake_request_header(fake_node_request(n, i), "RaftKV-Client", id));
}

static void each_shard_has_its_id_and_its_session(void)
{
    const struct fake_step of_a[] = {a_refuses, a_writes, a_writes};
    const struct fake_step of_b[] = {
        b_lives,
        b_writes,
        b_writes,
        {FAKE_REPLY, 200, OF(B, "91"), "{\"lease\":\"9\",\"ttl_ms\":1000}"}};
    BEGIN(of_a, of_b);
    CHECK(put("x") == 0 && put("c") == 0 && put("m") == 0 && put("d") == 0);
    CHECK(strcmp(client_cluster(client), A) == 0);
    CHECK(sent(a, 0, "RaftKV-Direct", "1") && sent(b, 1, "RaftKV-Direct", "1"));
    CHECK(sent(b, 1, "RaftKV-Cluster", B) && sent(b, 1, "RaftKV-Since", "80"));
    CHECK(sent(a, 1, "RaftKV-Cluster", A) && sent(a, 1, "RaftKV-Since", "7"));
    CHECK(same_session(b, 1, b, 2) && sent(b, 2, "RaftKV-Seq", "2"));
    CHECK(same_session(a, 1, a, 2) && !same_session(a, 1, b, 1));
    CHECK_EQ(client_lease_grant_for(client, slice_str("y"), 1000, &reply, &err), 0);
    CHECK_EQ(fake_node_request_count(b), 4);
    end();
}

static void an_unknown_write_keeps_its_session_and_stays_unknown(void)
{
    const struct fake_step of_a[] = {a_writes, silence, a_refuses};
    const struct fake_step of_b[] = {{FAKE_REPLY, 409, OF(B, "90"), NO_SESSION}};
    BEGIN(of_a, of_b);
    CHECK_EQ(put("x"), 0);
    CHECK_EQ(put("x"), ERR_UNKNOWN);
    CHECK(same_session(a, 0, b, 0) && sent(b, 0, "RaftKV-Seq", "2"));
    CHECK_EQ(fake_node_request_count(b), 1);
    end();
}

static void an_older_epoch_means_waiting_for_the_owner(void)
{
    const struct fake_step of_a[] = {a_refuses};
    const struct fake_step of_b[] = {
        b_lives, {FAKE_REPLY, 421, OF(B, "80"), REFUSAL(A, "1", "http://127.0.0.1:1")}, b_writes};
    BEGIN(of_a, of_b);
    CHECK_EQ(put("x"), 0);
    CHECK_EQ(fake_node_request_count(a), 1);
    end();
}

static void the_endpoints_forward_to_an_unreachable_owner(void)
{
    const struct fake_step of_a[] = {a_refuses, a_writes, a_writes, a_writes};
    begin(of_a, COUNT(of_a), nullptr, 0, "");
    CHECK(put("x") == 0 && put("y") == 0 && put("c") == 0);
    CHECK(sent(a, 1, "RaftKV-Direct", "") && sent(a, 2, "RaftKV-Direct", ""));
    CHECK(sent(a, 3, "RaftKV-Direct", "1"));
    end();
}

static void a_client_with_tls_contacts_no_plain_url(void)
{
    const struct fake_step of_a[] = {a_refuses, a_writes}, of_b[] = {b_writes};
    char more[64];
    snprintf(more, sizeof(more), ",https%s", fake_refusing_url() + strlen("http"));
    begin(of_a, COUNT(of_a), of_b, COUNT(of_b), more);
    CHECK_EQ(put("x"), 0);
    CHECK_EQ(fake_node_request_count(b), 0);
    end();
}

/* The call passes through two shards, and the version of one does not suit the other. */
static void a_forwarded_write_opens_a_session_in_the_other_shard(void)
{
    const struct fake_step of_a[] = {
        {FAKE_REPLY, 409, OF(A, "8"), NO_SESSION},
        {FAKE_REPLY, 409, OF(A, "9"), NO_SESSION},
        silence,
        {FAKE_REPLY, 200, OF(A, "9"), "{\"deleted\":1,\"more\":false,\"version\":90}"}};
    begin(of_a, COUNT(of_a), nullptr, 0, "");
    CHECK_EQ(client_lease_revoke(client, 5, &reply, &err), 0);
    CHECK(sent(a, 0, "RaftKV-Direct", "") && sent(a, 2, "RaftKV-Since", ""));
    CHECK(same_session(a, 2, a, 3) && sent(a, 3, "RaftKV-Since", "1"));
    end();
}

static const struct test_case cases[] = {
    {"each_shard_has_its_id_and_its_session", each_shard_has_its_id_and_its_session},
    {"an_unknown_write_keeps_its_session_and_stays_unknown",
     an_unknown_write_keeps_its_session_and_stays_unknown},
    {"an_older_epoch_means_waiting_for_the_owner", an_older_epoch_means_waiting_for_the_owner},
    {"the_endpoints_forward_to_an_unreachable_owner",
     the_endpoints_forward_to_an_unreachable_owner},
    {"a_client_with_tls_contacts_no_plain_url", a_client_with_tls_contacts_no_plain_url},
    {"a_forwarded_write_opens_a_session_in_the_other_shard",
     a_forwarded_write_opens_a_session_in_the_other_shard},
};
CASES_MAIN(cases)
