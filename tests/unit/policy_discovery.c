/* The hellos of address discovery. The simulators check the rest of that module. */
#include "lib/policy/discovery.h"
#include "tests/support/replica_rig.h"

enum { QUESTIONS_MAX = 100, FORMER_ID = 9 };

struct hellos {
    struct discovery_question sent[QUESTIONS_MAX];
    size_t count;
    unsigned complaints;
};

static void note_hello(void *hellos, const struct discovery_question *q)
{
    struct hellos *h = hellos;
    if (h->count < QUESTIONS_MAX)
        h->sent[h->count++] = *q;
}

static void outdated_list_costs_one_hello(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 2});
    struct replica *replica = rig_replica(r, 1);
    struct member_address former = *replica_address(replica, 2);
    const struct discovery_options options = {.id = 1,
                                              .advertise = replica_address(replica, 1)->url};
    const struct discovery_hello answer = {
        .id = 2, .url = former.url, .members = &former, .member_count = 1};
    struct hellos hellos = {};
    struct discovery d;
    former.id = FORMER_ID;
    discovery_init(&d, &options, &(struct discovery_io){.self = &hellos, .ask = note_hello},
                   replica);
    discovery_poll(&d, r->now_us);
    for (size_t i = 0; i < hellos.count; i++)
        discovery_answered(&d, &hellos.sent[i], &answer, r->now_us);
    CHECK(hellos.count == 2);
    rig_free(r);
}

static void note_event(void *hellos, enum discovery_event event, const struct member_address *,
                       const char *)
{
    ((struct hellos *)hellos)->complaints += event == DISCOVERY_UNREACHABLE;
}

/* Both followers report for five seconds that they cannot reach the leader, while appends of this age are delivered. */
static unsigned complaints_beside(uint64_t age_us)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 3});
    struct replica *replica = rig_replica(r, 1);
    const struct discovery_options options = {
        .id = 1, .advertise = replica_address(replica, 1)->url, .election_timeout_us = 10000000};
    struct hellos hellos = {};
    struct discovery d;
    rig_elect(r, 1);
    discovery_init(&d, &options,
                   &(struct discovery_io){.self = &hellos, .ask = note_hello, .report = note_event},
                   replica);
    for (int second = 0; second < 5 && hellos.complaints == 0; second++) {
        rig_run(r, 1000000);
        hellos.count = 0;
        discovery_poll(&d, r->now_us);
        for (size_t i = 0; i < hellos.count; i++) {
            const struct discovery_question *q = &hellos.sent[i];
            const struct discovery_hello answer = {
                .id = q->to, .url = q->url, .reach = DISCOVERY_NOT_REACHED};
            replica_append_delivers(replica, q->to, age_us, r->now_us);
            discovery_answered(&d, q, &answer, r->now_us);
        }
    }
    rig_free(r);
    return hellos.complaints;
}

static void full_link_causes_no_complaint(void)
{
    CHECK(complaints_beside(1000000) == 0);
    CHECK(complaints_beside(10000) == 1);
}

static const struct test_case cases[] = {
    {"a member that lists its own former id gets one more hello, not an endless series",
     outdated_list_costs_one_hello},
    {"a leader is not taken for unreachable while its own appends fill the links",
     full_link_causes_no_complaint},
};
CASES_MAIN(cases)
