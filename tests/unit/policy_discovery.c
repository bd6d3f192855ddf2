/* The hellos of address discovery. The simulators check the rest of that module. */
#include "lib/policy/discovery.h"
#include "tests/support/replica_rig.h"

enum { QUESTIONS_MAX = 100, FORMER_ID = 9 };

struct hellos {
    struct discovery_question sent[QUESTIONS_MAX];
    size_t count;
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
    struct hellos hellos = {0};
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

static const struct test_case cases[] = {
    {"a member that lists its own former id gets one more hello, not an endless series",
     outdated_list_costs_one_hello},
};
CASES_MAIN(cases)
