/* The report of a run: which node it calls the leader, and how it describes availability. */
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/check/run/run.h"
#include "tests/support/cases.h"
#include "tests/support/http.h"
#include "tests/unit/tap.h"

/* Answers GET /node, as a leader or as a follower. */
struct stub {
    int listening;
    atomic_bool leads, stop;
};

static void *serve(void *argument)
{
    struct stub *s = argument;
    struct pollfd p = {.fd = s->listening, .events = POLLIN};
    char request[4096], body[128], reply[256];
    while (!atomic_load(&s->stop)) {
        int fd = poll(&p, 1, 20) > 0 ? http_accept(s->listening) : -1;
        if (fd < 0)
            continue;
        if (http_take_request(fd, request, sizeof(request))) {
            snprintf(body, sizeof(body),
                     "{\"name\":\"n1\",\"state\":\"%s\",\"ready\":true,\"term\":2}",
                     atomic_load(&s->leads) ? "leader" : "follower");
            snprintf(reply, sizeof(reply),
                     "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n%s",
                     strlen(body), body);
            (void)http_say(fd, reply);
        }
        close(fd);
    }
    return nullptr;
}

/* Waits until a fault would describe the first node with this text. */
static bool comes_to_be_called(struct fleet *fleet, struct observer *observer, const char *text)
{
    uint64_t until_us = clock_now_us() + HTTP_PATIENCE_MS * UINT64_C(1000);
    do {
        struct fault_run fault = {.fleet = fleet, .observer = observer};
        fault_say_members(&fault, 1);
        if (strcmp(fault.text, text) == 0)
            return true;
    } while (fleet_wait(fleet, 5) && clock_now_us() < until_us);
    return false;
}

static void a_node_is_called_leader_only_while_it_leads(void)
{
    static struct fleet fleet;
    struct stub stub = {.leads = true};
    struct observer *observer;
    pthread_t thread;
    uint16_t port;
    char url[64];
    stub.listening = http_listen(&port);
    snprintf(url, sizeof(url), "http://127.0.0.1:%u", port);
    must(fleet_init(&fleet, nullptr, nullptr, url, CLIENT_HTTP, nullptr) == 0);
    must(pthread_create(&thread, nullptr, serve, &stub) == 0);
    must(observer_new(&fleet, 0, &observer, nullptr) == 0);

    CHECK(comes_to_be_called(&fleet, observer, "endpoint1 (leader)"));
    atomic_store(&stub.leads, false);
    CHECK(comes_to_be_called(&fleet, observer, "endpoint1"));
    atomic_store(&stub.leads, true);
    CHECK(comes_to_be_called(&fleet, observer, "endpoint1 (leader)"));
    atomic_store(&stub.stop, true);
    pthread_join(thread, nullptr);
    close(stub.listening);
    CHECK(comes_to_be_called(&fleet, observer, "endpoint1"));

    observer_free(observer);
    fleet_release(&fleet);
}

static char *text_of(const struct run_report *report)
{
    char *text = nullptr;
    size_t bytes;
    FILE *memory = open_memstream(&text, &bytes);
    must(memory != nullptr);
    run_print_text(memory, &(struct run_options){}, report);
    must(fclose(memory) == 0);
    return text;
}

static void an_election_is_timed_only_if_the_fault_hit_the_leader(void)
{
    static const struct {
        bool had_leader, hit_leader;
        uint64_t after_us, leader_us;
        const char *text;
    } rows[] = {
        {true, true, 47000, 47000, "new leader   47 ms"},
        {true, true, 0, 0, "no new leader"},
        {true, false, 47000, 0, "leader changed"},
        {false, false, 47000, 0, "no leader at start"},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct run_event e = {.had_leader = rows[i].had_leader, .hit_leader = rows[i].hit_leader};
        case_row("%s", rows[i].text);
        run_event_note_leader(&e, rows[i].after_us);
        CHECK_EQ(e.leader_us, rows[i].leader_us);
        char *text = text_of(&(struct run_report){.events = &e, .event_count = 1});
        CHECK(strstr(text, rows[i].text) != nullptr);
        free(text);
    }
    case_row_done();
}

static void a_gray_fault_has_a_row_with_its_latency_and_culprit(void)
{
    struct run_event events[] = {
        {.name = "far-leader",
         .gray = true,
         .has_culprit = true,
         .gap_us = 900000,
         .before = {.answered = 1, .median_us = 2500},
         .during = {.answered = 1, .unanswered = 7, .median_us = 210000},
         .named = {"member_links_slow", 6100000}},
        {.name = "mtu-leader", .gray = true, .has_culprit = true},
        {.name = "narrow", .gray = true},
    };
    char *text = text_of(&(struct run_report){.events = events, .event_count = 3});
    CHECK(strstr(text, "900 ms         2.5 ms   210 ms           -           7  "
                       "named after 6.1 s (member_links_slow)\n  mtu-leader") != nullptr);
    CHECK(strstr(text, "not named\n  narrow") != nullptr);
    CHECK(strstr(text, "no member is at fault\n") != nullptr);
    free(text);
}

static void outages_are_listed_with_their_times(void)
{
    struct run_report report = {.measured_us = 10400000};
    stats_init(&report.stats);
    for (uint64_t slot = 0; slot < 97; slot++)
        if (slot < 9 || slot >= 20)
            stats_add(&report.stats, slot * 100000, STATS_OK, true);
    char *text = text_of(&report);
    CHECK(strstr(text, "availability   86.0 % (") != nullptr);
    CHECK(strstr(text, "no answers from 0.9 to 2.0 s, from 9.7 to 10.0 s\n") != nullptr);
    CHECK(strstr(text, "without a successful write was 1200 ms\n") != nullptr);
    free(text);
    run_report_release(&report);
}

static void a_long_list_of_outages_is_abbreviated(void)
{
    struct run_report report = {.measured_us = 10000000};
    stats_init(&report.stats);
    for (uint64_t slot = 0; slot < 100; slot += 2)
        stats_add(&report.stats, slot * 100000, STATS_OK, false);
    char *text = text_of(&report);
    CHECK(strstr(text, "from 3.9 to 4.0 s, and 30 more times\n") != nullptr);
    free(text);
    run_report_release(&report);
}

static const struct test_case cases[] = {
    {"a_node_is_called_leader_only_while_it_leads", a_node_is_called_leader_only_while_it_leads},
    {"an_election_is_timed_only_if_the_fault_hit_the_leader",
     an_election_is_timed_only_if_the_fault_hit_the_leader},
    {"a_gray_fault_has_a_row_with_its_latency_and_culprit",
     a_gray_fault_has_a_row_with_its_latency_and_culprit},
    {"outages_are_listed_with_their_times", outages_are_listed_with_their_times},
    {"a_long_list_of_outages_is_abbreviated", a_long_list_of_outages_is_abbreviated},
};

CASES_MAIN(cases)
