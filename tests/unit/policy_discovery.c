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
    const struct discovery_options options = {
        .id = 1, .copies = &(struct copy_table){}, .advertise = replica_address(replica, 1)->url};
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

static void uncommitted_removal_is_asked_about(void)
{
    struct rig *r = rig_new((struct rig_plan){});
    struct raft_change removal = {.kind = RAFT_REMOVE, .id = 3};
    const struct discovery_options options = {
        .id = 3, .copies = &(struct copy_table){}, .advertise = "https://n3"};
    struct hellos hellos = {};
    struct discovery d;
    rig_elect(r, 1);
    r->held[1][2] = true;
    REQUIRE(replica_change(rig_replica(r, 1), &removal, nullptr, r->now_us, nullptr) == 0);
    rig_settle(r);
    rig_deliver(r, rig_find(r, RAFT_APPEND, 1, 2)); /* only the joint configuration is committed */
    rig_settle(r);
    REQUIRE(!raft_configuration_find(raft_configuration_latest(rig_core(r, 3)), 3));
    discovery_init(&d, &options, &(struct discovery_io){.self = &hellos, .ask = note_hello},
                   rig_replica(r, 3));
    discovery_poll(&d, r->now_us);
    CHECK(hellos.count == 0);
    rig_cut(r, 3, true);
    r->held[1][2] = false;
    rig_run(r, 3 * RIG_ELECTION);
    REQUIRE(!replica_removed(rig_replica(r, 3)));
    discovery_poll(&d, r->now_us);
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
    const struct discovery_options options = {.id = 1,
                                              .advertise = replica_address(replica, 1)->url,
                                              .copies = &(struct copy_table){},
                                              .election_timeout_us = 10000000};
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

static void note_reach(void *, void *request, enum discovery_reach reach)
{
    *(enum discovery_reach *)request = reach;
}

/* A node claims member 2 at its known address, where the run 7 answers. */
static enum discovery_reach claim_beside_owner(struct discovery *d, struct hellos *hellos,
                                               uint64_t run)
{
    enum discovery_reach reach = DISCOVERY_REACHES;
    const char *url = discovery_address(d, 2)->url;
    const struct discovery_hello owner = {.id = 2, .url = url, .incarnation = {.run = 7}};
    CHECK(discovery_claimed(d, 2, url, &(struct incarnation){.run = run}, &reach, 1));
    discovery_answered(d, &hellos->sent[hellos->count - 1], &owner, 1);
    return reach;
}

static void only_the_owner_is_heard(void)
{
    struct rig *r = rig_new((struct rig_plan){.voters = 3});
    struct replica *replica = rig_replica(r, 1);
    const struct discovery_options options = {
        .id = 1, .advertise = replica_address(replica, 1)->url, .copies = &(struct copy_table){}};
    struct hellos hellos = {};
    struct discovery d;
    discovery_init(&d, &options,
                   &(struct discovery_io){.self = &hellos, .ask = note_hello, .reply = note_reach},
                   replica);
    CHECK(!discovery_admits(&d, 2, 7) && hellos.count == 1);
    CHECK(claim_beside_owner(&d, &hellos, 7) == DISCOVERY_REACHED_THERE);
    CHECK(claim_beside_owner(&d, &hellos, 8) == DISCOVERY_COPY);
    CHECK(discovery_admits(&d, 2, 7));
    CHECK(!discovery_admits(&d, 2, 8) && !discovery_admits(&d, 2, 0));
    /* The member must first be told of a move. */
    options.copies->own.counted[0] = (struct move){.id = 3, .moves = 1};
    CHECK(!discovery_admits(&d, 2, 7));
    rig_free(r);
}

static void former_directory_hears_nobody_who_knows()
{
    struct rig *r = rig_new((struct rig_plan){.voters = 3});
    struct replica *replica = rig_replica(r, 1);
    const char *home = replica_address(replica, 1)->url, *url = replica_address(replica, 2)->url;
    const struct discovery_options options = {
        .id = 1, .advertise = home, .copies = &(struct copy_table){.arrived_at = copy_place(home)}};
    const struct discovery_hello knowing = {
        .id = 2,
        .url = url,
        .incarnation = {.run = 7, .counted = {{1, .moves = 1, .place = copy_place("http://b")}}}};
    enum discovery_reach reach;
    struct hellos hellos = {};
    struct discovery d;
    discovery_init(&d, &options,
                   &(struct discovery_io){.self = &hellos, .ask = note_hello, .reply = note_reach},
                   replica);
    REQUIRE(discovery_claimed(&d, 2, url, &knowing.incarnation, &reach, 1));
    discovery_answered(&d, &hellos.sent[0], &knowing, 1);
    CHECK(!discovery_admits(&d, 2, incarnation_token(&knowing.incarnation)));
    CHECK(hellos.count == 2 && !hellos.sent[1].request); /* its answer calls this node a copy */
    rig_free(r);
}

static void former_address_is_not_called()
{
    struct rig *r = rig_new((struct rig_plan){.voters = 2});
    struct replica *replica = rig_replica(r, 1);
    const struct discovery_options options = {
        .id = 1, .advertise = replica_address(replica, 1)->url, .copies = &(struct copy_table){}};
    const char *logged = replica_address(replica, 2)->url;
    const struct {
        struct discovery_hello answer;
        bool is_called;
    } nodes[] = {
        {{.id = 2, .url = logged, .incarnation = {.run = 7}}, false},
        {{.id = 2, .url = logged}, replica_header(replica)->format < STATE_FORMAT_7}, /* 0.5.0 */
        {{.id = 2, .url = "http://b", .incarnation = {.run = 8, .moves = 1}}, true},
    };
    struct hellos hellos = {};
    struct discovery d;
    discovery_init(&d, &options, &(struct discovery_io){.self = &hellos, .ask = note_hello},
                   replica);
    CHECK(discovery_may_call(&d, 2));
    options.copies->own.counted[0] = (struct move){2, .moves = 1, .place = copy_place("http://b")};
    CHECK(!discovery_may_call(&d, 2));
    for (size_t i = 0; i < sizeof(nodes) / sizeof(nodes[0]); i++) {
        discovery_poll(&d, r->now_us);
        REQUIRE(hellos.count == i + 1);
        discovery_answered(&d, &hellos.sent[i], &nodes[i].answer, r->now_us);
        CHECK(discovery_may_call(&d, 2) == nodes[i].is_called);
    }
    rig_free(r);
}

static void table_outlasts_a_restart(void)
{
    static struct copy_table stored, t;
    const struct digest cluster = {1, 2};
    const struct incarnation whole = {.run = 8, .arrived = 50};
    struct buf text;
    stored.own.code = 3;
    stored.home_is_stale = true;
    copy_table_note_owner(&stored, 2, "http://a", &(struct incarnation){.run = 7, .committed = 50});
    copy_table_note_copy(&stored, 2, "http://b", &whole, "http://a");
    buf_init(&text, COPY_TABLE_BYTES);
    copy_table_encode(&stored, cluster, 1, &text);
    copy_table_decode((const char *)text.data, cluster, 1, &t);
    CHECK(t.own.code == 3 && t.home_is_stale);
    CHECK(copy_table_excludes(&t, 2, "http://b", &whole, "http://a"));
    CHECK(!copy_table_excludes(&t, 2, "http://c", &whole, "http://a"));
    CHECK(copy_table_excludes(&t, 2, "http://c", &(struct incarnation){8, .arrived = 49},
                              "http://a"));
    CHECK(!copy_table_excludes(&t, 2, "http://b", &(struct incarnation){8, .decided_ms = 1},
                               "http://a"));
    CHECK(copy_table_decode((const char *)text.data, cluster, FORMER_ID, &t));
    CHECK(t.own.code == 0);
    text.data[text.len / 2] ^= 1;
    CHECK(!copy_table_decode((const char *)text.data, cluster, 1, &t));
    CHECK(t.own.code == 0);
    buf_release(&text);
}

static const struct raft_configuration three = {.count = 3,
                                                .members = {{.id = 1}, {.id = 2}, {.id = 3}}};

/* Member 3 learns through the header and its file what a leader counts of member 2 at `url`. */
static void learn(struct copy_table *t, const char *url, struct incarnation owner)
{
    static struct copy_table leader;
    char header[INCARNATION_BYTES];
    struct buf text;
    leader = (struct copy_table){};
    copy_table_note_owner(&leader, 2, url, &owner);
    CHECK(incarnation_token(&leader.own) == 0);
    copy_table_count_move(&leader, 2, nullptr);
    CHECK(incarnation_token(&leader.own) != 0);
    const struct incarnation heard = incarnation_decode(incarnation_encode(&leader.own, header));
    copy_table_learn_moves(t, &heard, 3, &three);
    buf_init(&text, COPY_TABLE_BYTES);
    copy_table_encode(t, (struct digest){1, 2}, 3, &text);
    copy_table_decode((const char *)text.data, (struct digest){1, 2}, 3, t);
    buf_release(&text);
}

static bool refuses(const struct copy_table *t, const char *url, struct incarnation i)
{
    i.run = 9;
    return copy_table_excludes(t, 2, url, &i, "http://a");
}

static void a_move_is_learned_from_others(void)
{
    static struct copy_table t;
    CHECK(!refuses(&t, "http://a", (struct incarnation){}));
    learn(&t, "http://b", (struct incarnation){.moves = 1});
    CHECK(refuses(&t, "http://a", (struct incarnation){}));
    CHECK(refuses(&t, "http://c", (struct incarnation){.moves = 1}));
    CHECK(!refuses(&t, "http://b", (struct incarnation){.moves = 1}));
    CHECK(!refuses(&t, "http://a", (struct incarnation){.moves = 2}));
    /* A node that is only seen does not undo that. */
    copy_table_note_owner(&t, 2, "http://c", &(struct incarnation){.run = 8, .moves = 2});
    CHECK(refuses(&t, "http://a", (struct incarnation){}));
    learn(&t, "http://a", (struct incarnation){.decided_ms = 5});
    learn(&t, "http://b", (struct incarnation){.moves = 1});
    CHECK(refuses(&t, "http://b", (struct incarnation){.moves = 1}));
    CHECK(!refuses(&t, "http://a", (struct incarnation){.decided_ms = 5}));
    learn(&t, "http://c", (struct incarnation){.decided_ms = 5, .moves = 1});
    CHECK(refuses(&t, "http://a", (struct incarnation){.decided_ms = 5}));
}

static void members_agree_on_one_of_two_copies(void)
{
    static struct copy_table t, other;
    learn(&t, "http://b", (struct incarnation){.moves = 1});
    learn(&t, "http://c", (struct incarnation){.moves = 1});
    learn(&other, "http://c", (struct incarnation){.moves = 1});
    learn(&other, "http://b", (struct incarnation){.moves = 1});
    CHECK(incarnation_token(&t.own) == incarnation_token(&other.own));
}

static void nothing_is_learned_from_a_cluster_of_copies(void)
{
    static struct copy_table t = {.arrived_at = 7};
    struct incarnation other = {.counted = {{2, 0, 1, 5}, {3, 0, 1, 6}}};
    copy_table_learn_moves(&t, &other, 3, &three);
    CHECK(incarnation_moves_hash(&t.own) == 0);
    other.counted[1].place = t.arrived_at;
    copy_table_learn_moves(&t, &other, 3, &three);
    CHECK(incarnation_moves_hash(&t.own) == incarnation_moves_hash(&other) && t.own.moves == 1);
}

static const struct test_case cases[] = {
    {"a member that does not reach a new address learns of the move",
     a_move_is_learned_from_others},
    {"members that have counted different copies agree on one", members_agree_on_one_of_two_copies},
    {"a node learns no move from one that has it elsewhere",
     nothing_is_learned_from_a_cluster_of_copies},
    {"of two nodes with one id, only that at the known address is heard by Raft",
     only_the_owner_is_heard},
    {"a former directory refuses the messages of a member that counts the move",
     former_directory_hears_nobody_who_knows},
    {"the former address of a moved member is called only if the member answers there",
     former_address_is_not_called},
    {"the table of copies is read back, unless it is damaged or another member's",
     table_outlasts_a_restart},
    {"a member that lists its own former id gets one more hello, not an endless series",
     outdated_list_costs_one_hello},
    {"a member that misses the commit of its removal asks the others",
     uncommitted_removal_is_asked_about},
    {"a leader is not taken for unreachable while its own appends fill the links",
     full_link_causes_no_complaint},
};
CASES_MAIN(cases)
