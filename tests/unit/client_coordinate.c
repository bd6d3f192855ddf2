/* The client's rules for coordination: RaftKV-Since, fences, locks, and watches that resume. */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/client/coordinate.h"
#include "lib/client/credentials.h"
#include "lib/client/watch.h"
#include "tests/support/cases.h"
#include "tests/support/fake_node.h"
#include "tests/unit/tap.h"

#define ITEM  "{\"key\":\"k\",\"value\":\"1\",\"version\":42,\"lease\":\"9\"}"
#define EVENT "{\"version\":12,\"events\":[{\"op\":\"delete\",\"key\":\"k\"}],\"next\":13}\n"
#define ERROR(code, outcome)                                                                       \
    "{\"error\":{\"code\":\"" code "\",\"message\":\"m\",\"outcome\":\"" outcome                   \
    "\",\"oldest\":20}}"
#define STEP(act, status, index, body) {act, status, "RaftKV-Index: " #index "\r\n", body}
#define OK(index, body)                STEP(FAKE_REPLY, 200, index, body)
#define LOST                           STEP(FAKE_RESET, 0, 0, nullptr)
#define FORGOTTEN STEP(FAKE_REPLY, 409, 90, ERROR("session_unknown", "unknown"))

enum { STEPS_MAX = 6 };

static struct client *client;
static struct client_reply reply;

static int put(void)
{
    return client_put(client, slice_str("k"), slice_str("v"), CONDITION_NONE, 0, &reply, nullptr);
}

static int fenced_put(void)
{
    must(client_fence_add(client, slice_str("a,="), 3, nullptr) == 0);
    return put();
}

static int read_then_put(void)
{
    int code =
        client_txn(client, slice_str("{\"then\":[{\"op\":\"get\"}]}"), &reply, nullptr, nullptr);
    return code ? code : put();
}

static int put_while_token_changes(void)
{
    struct credentials credentials = {.secret = "old", .read_us = clock_now_us()};
    const struct client_options options = {
        .endpoints = client_endpoint(client, 0), .timeout_ms = 30000, .credentials = &credentials};
    struct client *former = client;
    FILE *file = tmpfile();
    must(file && fputs("new", file) >= 0 && fflush(file) == 0);
    snprintf(credentials.file, sizeof(credentials.file), "/proc/self/fd/%d", fileno(file));
    must(client_new(&options, &client, nullptr) == 0);
    client_free(former);
    int code = put();
    fclose(file);
    return code;
}

static int lock(void)
{
    return client_lock(client, slice_str("k"), slice_str("v"), (struct client_life){.ttl_ms = 1000},
                       60000, &reply, nullptr);
}

/* Returns the error that ends the watch, which must have reported exactly one event before. */
static int watch_from(uint64_t from)
{
    struct client_watch_options options = {.from = from, .silence_ms = 100};
    struct client_watch *w = client_watch_new(client, &options);
    struct reply_events events;
    size_t count = 0;
    int code;
    while ((code = client_watch_next(w, &reply, &events, nullptr)) == 0) {
        count += events.count;
        reply_events_release(&events);
    }
    client_watch_free(w);
    return count == 1 && reply.oldest == 20 ? code : ERR_INTERNAL;
}

static int watch_now(void)
{
    return watch_from(CLIENT_NOW);
}

static int watch_state(void)
{
    return watch_from(0);
}

static const struct script {
    const char *name;
    int (*call)(void);
    int code;
    struct fake_step steps[STEPS_MAX];
    const char *requests[STEPS_MAX]; /* text in the head of each */
    unsigned new_session;            /* the request whose session differs from the one before */
} rows[] = {
    {"since stays the same in retries",
     put,
     0,
     {OK(7, "ok"), LOST, STEP(FAKE_REPLY, 504, 8, ERROR("timeout", "unknown")), OK(9, ITEM)},
     {"GET /livez", "Since: 7\r", "Since: 7\r", "Since: 7\r"},
     0},
    {"a refused first write begins again",
     put,
     0,
     {OK(7, "ok"), FORGOTTEN, OK(91, ITEM)},
     {"GET /livez", "Since: 7\r", "Since: 90\r"},
     2},
    {"a lost first write does not",
     put,
     ERR_UNKNOWN,
     {OK(7, "ok"), LOST, FORGOTTEN},
     {"GET /livez", "Since: 7\r", "Since: 7\r"},
     0},
    {"nor is it repeated with a token that may be another user's",
     put_while_token_changes,
     ERR_UNKNOWN,
     {OK(7, "ok"), LOST, STEP(FAKE_REPLY, 401, 7, ERROR("unauthenticated", "not_applied")),
      OK(9, ITEM)},
     {"GET /livez", "Bearer", "Bearer"},
     0},
    {"a transaction that reads uses no number",
     read_then_put,
     0,
     {OK(7, "{\"succeeded\":true,\"version\":7,\"results\":[]}"), OK(8, ITEM)},
     {"POST /txn", "Seq: 1\r\nRaftKV-Since: 7\r"},
     0},
    {"a fence is sent",
     fenced_put,
     0,
     {OK(7, "ok"), OK(8, ITEM)},
     {"GET /livez", "RaftKV-If: a%2C%3D=3\r"},
     0},
    {"a wait keeps its session, unless its lock has come and gone",
     lock,
     0,
     {OK(7, "ok"), LOST, STEP(FAKE_REPLY, 404, 8, ERROR("lease_unknown", "unknown")), OK(9, ITEM)},
     {"GET /livez", "&wait=", "&wait=", "&wait="},
     3},
    {"a watch resumes after a broken and a cut line",
     watch_now,
     ERR_COMPACTED,
     {STEP(FAKE_CUT, 200, 9, "{\"next\":10,\"index\":9}\n{\"version\":12,"),
      OK(12, "{\"next\":10,\"index\":12}\n" EVENT "{\"version\":14,\n" ERROR("no_leader", "") "\n"),
      OK(30, "{\"next\":13,\"index\":30}\n" ERROR("compacted", "") "\n")},
     {"from=now&", "from=10&", "from=13&"},
     0},
    {"the changes follow the state without a gap",
     watch_state,
     ERR_COMPACTED,
     {OK(50, "{\"items\":[" ITEM "],\"next\":\"AQ\",\"index\":50}"),
      OK(55, "{\"next\":56,\"index\":55}\n"), /* shows that the keys are in one shard */
      OK(60, "{\"items\":[],\"next\":null,\"index\":50}"),
      STEP(FAKE_REPLY, 410, 70, ERROR("compacted", ""))},
     {"at=now&", "from=now&", "cursor=AQ&", "from=51&"},
     0},
};

static void check_requests(const struct script *row, struct fake_node *node)
{
    char before[256] = "", session[256];
    unsigned count = 0;
    while (count < STEPS_MAX && row->requests[count])
        count++;
    REQUIRE(fake_node_request_count(node) == count);
    for (unsigned i = 0; i < count; i++) {
        const struct fake_request *request = fake_node_request(node, i);
        CHECK(strstr(request->headers, row->requests[i]) != nullptr);
        fake_request_header(request, "RaftKV-Client", session);
        if (before[0] && session[0])
            CHECK_EQ(strcmp(before, session) != 0, i == row->new_session);
        memcpy(before, session, sizeof(before));
    }
}

static void scripts(void)
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct fake_node *node = fake_node_start(rows[i].steps, STEPS_MAX);
        struct client_options options = {.endpoints = fake_node_url(node), .timeout_ms = 20000};
        case_row("%s", rows[i].name);
        must(client_new(&options, &client, nullptr) == 0);
        client_reply_init(&reply);
        CHECK_EQ((uint64_t)-rows[i].call(), (uint64_t)-rows[i].code);
        check_requests(&rows[i], node);
        client_reply_release(&reply);
        client_free(client);
        fake_node_stop(node);
    }
}

static const struct test_case cases[] = {
    {"scripts", scripts},
};
CASES_MAIN(cases)
