/*
 * The simulator: the same seed is the same run; runs keep their promises; a run that fails is made
 * smaller.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/prng.h"
#include "lib/check/sim/plan.h"
#include "lib/check/sim/sim.h"
#include "tests/support/cases.h"
#include "tests/unit/tap.h"

enum { SEEDS = 12, SAME_SEEDS = 4 };

static void add_line(void *hash, const char *line)
{
    uint64_t *h = hash;
    *h = hash64(line, strlen(line), *h);
}

static uint64_t trace_of(struct sim_setup setup, struct sim_result *result)
{
    uint64_t hash = 0;
    setup.trace = add_line;
    setup.trace_argument = &hash;
    sim_run(&setup, result);
    return hash;
}

static void same_seed_same_run(void)
{
    static struct sim_result first, second;
    uint64_t seed = test_seed();
    for (uint64_t i = 0; i < SAME_SEEDS; i++) {
        struct sim_setup setup = {.seed = seed + i};
        case_row("seed %" PRIu64, setup.seed);
        uint64_t hash = trace_of(setup, &first);
        CHECK_EQ(trace_of(setup, &second), hash);
        CHECK_EQ(first.steps, second.steps);
        CHECK_EQ(first.events, second.events);
        setup.seed += SAME_SEEDS;
        CHECK(trace_of(setup, &second) != hash);
    }
}

static void promises_are_kept(void)
{
    static struct sim_result result;
    uint64_t seed = test_seed(), writes = 0;
    for (uint64_t i = 0; i < SEEDS; i++) {
        struct sim_setup setup = {.seed = seed + i};
        case_row("seed %" PRIu64, setup.seed);
        sim_run(&setup, &result);
        if (result.violated)
            case_fail("%s", result.what);
        writes += result.writes;
    }
    CHECK(writes > 0);
}

/* The first seed with locks and watchers uses them, unless they are disabled. */
static void features(void)
{
    static struct sim_result result;
    struct sim_plan p;
    for (uint64_t shifted = 0; shifted <= 1; shifted++) {
        struct sim_setup setup = {.voters = 3, .fewer_faults = true};
        do {
            setup.seed++;
            sim_plan_make(&p, &setup);
        } while (p.lockers == 0 || p.watchers == 0 || (p.shift > 0) != shifted);
        case_row("seed %" PRIu64, setup.seed);
        sim_run(&setup, &result);
        CHECK(!result.violated && result.transactions > 0 && result.locks > 0 &&
              result.watched > 0);
        setup.without = UINT64_MAX << SIM_WITH_TRANSACTIONS;
        sim_run(&setup, &result);
        CHECK(!result.violated && result.writes > 0);
        CHECK_EQ(result.transactions + result.locks + result.watched, 0);
    }
}

/* A part of a run is that run, as far as it goes. */
static void until_a_time(void)
{
    static struct sim_result whole, part;
    struct sim_setup setup = {.seed = test_seed(), .voters = 3};
    sim_run(&setup, &whole);
    setup.until_us = 2000000;
    sim_run(&setup, &part);
    CHECK_EQ(part.virtual_us, 2000000);
    CHECK(part.steps > 0 && part.steps < whole.steps);
}

static void number_of_voters(void)
{
    static struct sim_result result;
    for (uint32_t voters = 1; voters <= SIM_VOTERS_MAX; voters++) {
        struct sim_setup setup = {.seed = test_seed() + voters, .voters = voters};
        char text[2000], want[16];
        snprintf(want, sizeof(want), "%u voters", voters);
        CHECK(sim_describe(&setup, text, sizeof(text)) < sizeof(text));
        CHECK(strncmp(text, want, strlen(want)) == 0);
        setup.until_us = 3000000;
        setup.fewer_faults = true; /* none: they could keep everybody from being elected */
        setup.without = 1u << SIM_WITH_LAGGARD;
        sim_run(&setup, &result);
        CHECK(!result.violated);
        CHECK(result.elections > 0);
    }
}

/* Clients begin when any single fault would be over. A slow state holds writes up once the
 * memtables are full. */
static void disk_that_stays_slow(void)
{
    static struct sim_result slow, quick;
    for (enum sim_file file = SIM_LOG_FILE; file <= SIM_STATE_FILE; file++) {
        struct sim_plan p;
        struct sim_setup setup = {
            .voters = 1, .fewer_faults = true, .from_us = 8000000, .until_us = 10000000};
        do {
            setup.seed++;
            sim_plan_make(&p, &setup);
        } while (p.laggard == 0 || p.lagging != file || p.lag_us < 200000 ||
                 p.lag_us > p.election_us || p.chaos_us < setup.until_us ||
                 p.write_buffer_bytes > 4000 || p.think_us > 2000);
        case_row("seed %" PRIu64, setup.seed);
        sim_run(&setup, &slow);
        setup.without = 1u << SIM_WITH_LAGGARD;
        sim_run(&setup, &quick);
        CHECK(!slow.violated && !quick.violated);
        CHECK(slow.writes > 0 && 2 * slow.writes < quick.writes);
    }
}

/* ---- smaller runs ---- */

struct plant {
    uint64_t needed; /* faults without which it does not fail */
    enum sim_trait trait;
    uint32_t runs, give_up_at;
};

static bool run_planted(void *argument, const struct sim_setup *setup, struct sim_result *result)
{
    struct plant *p = argument;
    memset(result, 0, sizeof(*result));
    result->virtual_us = 5000500;
    result->violated =
        (setup->faults_kept & p->needed) == p->needed && !(setup->without >> p->trait & 1);
    return p->give_up_at == 0 || ++p->runs < p->give_up_at;
}

/* A seed that draws many faults, and the trait. */
static struct sim_setup planted_setup(void)
{
    struct sim_setup setup = {.seed = test_seed()};
    char text[2000];
    for (;; setup.seed++) {
        sim_describe(&setup, text, sizeof(text));
        if (sim_fault_count(&setup) > 20 && strstr(text, "clocks drift"))
            return setup;
    }
}

static void smallest_run(void)
{
    static struct sim_result result = {.violated = true, .virtual_us = 5000500};
    struct plant plant = {.needed = 1u << 3 | 1u << 17, .trait = SIM_WITH_DRIFT};
    struct sim_setup setup = planted_setup();
    uint32_t runs = sim_minimise(&setup, &result, run_planted, &plant);
    CHECK(setup.fewer_faults);
    CHECK_EQ(setup.faults_kept, plant.needed);
    CHECK_EQ(setup.without >> SIM_WITH_DRIFT & 1, 0);
    CHECK(setup.clients <= 1);
    CHECK_EQ(setup.until_us, 5001000);
    CHECK(runs > 10 && runs < 200);
}

static void smallest_run_without_faults(void)
{
    static struct sim_result result = {.violated = true, .virtual_us = 1000};
    struct plant plant = {.trait = SIM_WITH_DRIFT};
    struct sim_setup setup = planted_setup();
    sim_minimise(&setup, &result, run_planted, &plant);
    CHECK(setup.fewer_faults);
    CHECK_EQ(setup.faults_kept, 0);
}

/* It takes three nodes, and five requests from second 4 on; two nodes fail in another way. */
static bool run_needy(void *, const struct sim_setup *setup, struct sim_result *result)
{
    *result = (struct sim_result){.virtual_us = 5000500,
                                  .requests = setup->requests ? setup->requests : 900};
    result->violated = setup->voters >= 2 && result->requests >= 5 && setup->from_us <= 4000000;
    snprintf(result->what, sizeof(result->what), "n%" PRIu64 " %s", setup->voters,
             setup->voters == 2 ? "hangs" : "lies");
    return true;
}

static void fewer_nodes_and_requests(void)
{
    static struct sim_result result;
    struct sim_setup setup = {.seed = test_seed(), .voters = 7};
    run_needy(nullptr, &setup, &result);
    sim_minimise(&setup, &result, run_needy, nullptr);
    CHECK_EQ(setup.voters, 3);
    CHECK_EQ(setup.requests, 8);
    CHECK(setup.from_us > 3000000 && setup.from_us <= 4000000);
    CHECK(strcmp(result.what, "n3 lies") == 0);
}

/* What cannot be run any more ends the search; what was found so far stays. */
static void search_that_is_given_up(void)
{
    static struct sim_result result = {.violated = true, .virtual_us = 5000500};
    struct plant plant = {.trait = SIM_WITH_DRIFT, .give_up_at = 3};
    struct sim_setup setup = planted_setup();
    CHECK_EQ(sim_minimise(&setup, &result, run_planted, &plant), 3);
    CHECK(result.violated);
}

static void words(void)
{
    struct sim_setup setup = planted_setup();
    char text[200];
    for (int i = 0; i < SIM_FAULT_KINDS; i++)
        CHECK(strlen(sim_fault_word((enum sim_fault_kind)i)) > 1);
    for (int i = 0; i < SIM_TRAITS; i++)
        CHECK(strlen(sim_trait_word((enum sim_trait)i)) > 1);
    sim_fault_text(&setup, 7, text, sizeof(text));
    CHECK(strncmp(text, " 7  at ", 7) == 0);
}

static void setup_as_options(void)
{
    struct prng g;
    prng_seed(&g, test_seed());
    for (int round = 0; round < 1000; round++) {
        struct sim_setup from = {.seed = prng_next(&g) | 1,
                                 .voters = prng_below(&g, SIM_VOTERS_MAX + 1),
                                 .clients = prng_below(&g, SIM_CLIENTS_MAX + 1),
                                 .requests = prng_below(&g, UINT32_MAX),
                                 .from_us = prng_below(&g, 3) * 1000,
                                 .until_us = prng_below(&g, UINT32_MAX) * 1000,
                                 .without = prng_below(&g, (uint64_t)1 << SIM_TRAITS),
                                 .fewer_faults = round % 3 > 0,
                                 .faults_kept = round % 3 > 1 ? prng_next(&g) : 0};
        struct sim_setup to = {};
        struct buf text;
        buf_init(&text, 1000); /* of a line of a scenario file */
        sim_setup_write(&from, &text);
        char *rest = (char *)text.data;
        for (const char *option; (option = strtok_r(rest, " ", &rest));)
            CHECK_EQ(sim_setup_read(&to, option, strtok_r(rest, " ", &rest), nullptr), 0);
        CHECK(memcmp(&from, &to, offsetof(struct sim_setup, fewer_faults)) == 0);
        CHECK_EQ(to.fewer_faults, from.fewer_faults);
        buf_release(&text);
    }
}

static const struct test_case cases[] = {
    {"the same seed is the same run", same_seed_same_run},
    {"a setup is read as it was written", setup_as_options},
    {"promises are kept", promises_are_kept},
    {"transactions, locks and watches, with and without a shift", features},
    {"a run until a time", until_a_time},
    {"1 to 7 voters", number_of_voters},
    {"a disk that stays slow", disk_that_stays_slow},
    {"the smallest run that fails", smallest_run},
    {"a run that fails without faults", smallest_run_without_faults},
    {"fewer nodes and requests, and the same failure", fewer_nodes_and_requests},
    {"a search that is given up", search_that_is_given_up},
    {"words and sentences", words},
};
CASES_MAIN(cases)
