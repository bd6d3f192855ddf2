/*
 * raftkv-check sim: runs the simulator for many seeds. After a violation it prints the smallest
 * failing run as a scenario file that reproduces it.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/sim_jobs.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/check/scenario/scenario.h"
#include "lib/check/sim/subprocess.h"

enum { SEEDS_DEFAULT = 100 };

static const char *seed_text, *seeds_text, *faults_text, *without_text, *trace_file, *json_file,
    *story_file;
static uint64_t time_ms, nodes, clients, requests, jobs, from_ms, until_ms;
static bool coverage;

static const struct opt options[] = {
    {
        .name = "seed",
        .type = OPT_STRING,
        .value = &seed_text,
        .argument = "N",
        .help = "run only this seed, and print its settings and faults",
    },
    {
        .name = "seeds",
        .type = OPT_STRING,
        .value = &seeds_text,
        .argument = "A..B",
        .help = "run the seeds from A to B",
        .fallback = "1..100",
    },
    {
        .name = "time",
        .type = OPT_DURATION,
        .value = &time_ms,
        .argument = "DUR",
        .help = "run consecutive seeds for this long",
        .min = 1,
        .max = UINT32_MAX,
    },
    {
        .name = "nodes",
        .type = OPT_UINT,
        .value = &nodes,
        .argument = "N",
        .help = "number of initial voters (default: chosen by the seed)",
        .min = 1,
        .max = SIM_VOTERS_MAX,
    },
    {
        .name = "jobs",
        .type = OPT_UINT,
        .value = &jobs,
        .argument = "N",
        .help = "number of parallel processes (default: one per processor)",
        .min = 1,
        .max = SIM_JOBS_MAX,
    },
    {
        .name = "clients",
        .type = OPT_UINT,
        .value = &clients,
        .argument = "N",
        .help = "use at most N clients",
        .min = 1,
        .max = SIM_CLIENTS_MAX,
    },
    {
        .name = "requests",
        .type = OPT_UINT,
        .value = &requests,
        .argument = "N",
        .help = "send at most N requests during the fault phase",
        .min = 1,
        .max = UINT32_MAX,
    },
    {
        .name = "from",
        .type = OPT_DURATION,
        .value = &from_ms,
        .argument = "DUR",
        .help = "start the clients at this virtual time",
        .min = 1,
        .max = UINT32_MAX,
    },
    {
        .name = "faults",
        .type = OPT_STRING,
        .value = &faults_text,
        .argument = "N,N,…",
        .help = "inject only the seed's faults with these numbers, or none",
    },
    {
        .name = "without",
        .type = OPT_STRING,
        .value = &without_text,
        .argument = "WORD,…",
        .help = "disable these background conditions: loss, duplication, slow-links, …",
    },
    {
        .name = "until",
        .type = OPT_DURATION,
        .value = &until_ms,
        .argument = "DUR",
        .help = "end the run at this virtual time, skipping the final phases",
        .min = 1,
        .max = UINT32_MAX,
    },
    {
        .name = "coverage",
        .type = OPT_FLAG,
        .value = &coverage,
        .help = "list rare situations and the number of seeds that reached each",
    },
    {
        .name = "trace",
        .type = OPT_STRING,
        .value = &trace_file,
        .argument = "FILE",
        .help = "write every decision made in the run; - means standard output",
    },
    {
        .name = "story",
        .type = OPT_STRING,
        .value = &story_file,
        .argument = "FILE",
        .help = "write the smallest failing run as a scenario file",
    },
    {
        .name = "json",
        .type = OPT_STRING,
        .value = &json_file,
        .argument = "FILE",
        .help = "write the statistics of all runs as JSON",
    },
};

/* ---- options ---- */

static int parse_setup(struct sim_setup *s, uint64_t *first, uint64_t *last)
{
    struct err err;
    *s = (struct sim_setup){.voters = nodes,
                            .clients = clients,
                            .requests = requests,
                            .from_us = from_ms * 1000,
                            .until_us = until_ms * 1000};
    *first = 1;
    *last = time_ms > 0 ? UINT64_MAX - 1 : SEEDS_DEFAULT;
    if (seed_text && seeds_text)
        return command_usage(&sim_command, "use either --seed or --seeds, not both");
    if (seed_text) {
        if (opt_parse_uint(seed_text, first) != 0 || *first == 0)
            return command_usage(&sim_command, "--seed: '%s' is not a positive number", seed_text);
        *last = *first;
    }
    if (seeds_text && !seeds_parse(seeds_text, first, last))
        return command_usage(&sim_command, "--seeds: '%s' is not a range like 1..100", seeds_text);
    if (!seed_text && (trace_file || faults_text))
        return command_usage(&sim_command,
                             "--trace and --faults apply to a single seed; add --seed N");
    if (seed_text && (time_ms > 0 || json_file || coverage))
        return command_usage(&sim_command, "--time, --json and --coverage apply to a range of "
                                           "seeds and cannot be used with --seed");
    if ((faults_text && sim_setup_read(s, "--faults", faults_text, &err) != 0) ||
        (without_text && sim_setup_read(s, "--without", without_text, &err) != 0))
        return command_usage(&sim_command, "%s", err.text);
    return 0;
}

/* ---- reports ---- */

static void print_stats(const struct sim_totals *t, double seconds)
{
    printf("%" PRIu64 " seeds, %" PRIu64 " Raft steps, %" PRIu64
           " events, %.1f virtual hours in %.1f s: %.0f steps/s, %.0f times real time\n",
           t->seeds, t->steps, t->events, (double)t->virtual_us / 3.6e9, seconds,
           (double)t->steps / seconds, (double)t->virtual_us / 1e6 / seconds);
    printf("%" PRIu64 " elections, %" PRIu64 " snapshots installed, %" PRIu64
           " configurations, %" PRIu64 " transfers\n",
           t->elections, t->installs, t->changes, t->transfers);
    printf("%" PRIu64 " writes (%" PRIu64 " retries answered from the session), %" PRIu64
           " reads, %" PRIu64 " scans, %" PRIu64 " unknown, %" PRIu64 " refused\n",
           t->writes, t->replayed, t->reads, t->scans, t->unknown, t->refused);
    printf("%" PRIu64 " transactions, %" PRIu64 " locks granted, %" PRIu64 " events watched\n",
           t->transactions, t->locks, t->watched);
    printf("faults:");
    for (int i = 0; i < SIM_FAULT_KINDS; i++)
        printf("%s %s %" PRIu64, i ? "," : "", sim_fault_word((enum sim_fault_kind)i),
               t->faults[i]);
    printf("\n");
}

/* Returns EXIT_INCONCLUSIVE if some situation was never reached, and so was not tested. */
static int print_coverage(const struct sim_totals *t)
{
    uint32_t missing = 0;
    for (int i = 0; i < SIM_MARKS; i++) {
        missing += t->marks[i] == 0;
        printf("%9" PRIu64 "  %s\n", t->marks[i], mark_sentence((enum mark)i));
    }
    if (missing > 0)
        printf("%u of %d situations were never reached\n", missing, SIM_MARKS);
    return missing > 0 ? EXIT_INCONCLUSIVE : EXIT_DONE;
}

static void print_faults(const struct sim_setup *s)
{
    uint32_t count = sim_fault_count(s);
    char text[SIM_TEXT_BYTES];
    for (uint32_t i = 0; i < count; i++) {
        if (s->fewer_faults && !(s->faults_kept >> i & 1))
            continue;
        sim_fault_text(s, i, text, sizeof(text));
        printf("  %s\n", text);
    }
}

static int write_story(const struct sim_setup *s, FILE *out, struct err *err)
{
    struct scenario_result story;
    scenario_result_init(&story);
    int code = scenario_story(s, &story, err);
    if (code == 0)
        fwrite(story.text.data, 1, story.text.len, out);
    scenario_result_release(&story);
    return code;
}

static int save_story(const struct sim_setup *s)
{
    struct err err;
    if (!story_file)
        return EXIT_DONE;
    FILE *f = fopen(story_file, "w");
    int code = f ? write_story(s, f, &err) : 0;
    bool lost = !f || ferror(f);
    if ((f && fclose(f) != 0) || lost)
        code = err_errno(&err, ERR_IO, errno, "%s", story_file);
    return code == 0 ? EXIT_DONE : command_failed(&sim_command, &err);
}

static bool try_run(void *err, const struct sim_setup *s, struct sim_result *r)
{
    return sim_run_in_subprocess(s, r, err) == 0;
}

static void explain(struct sim_setup *s, struct sim_result *r)
{
    struct err err = {};
    printf("VIOLATED, seed %" PRIu64 ": %s\n%s", s->seed, r->what, r->last);
    uint32_t runs = sim_minimise(s, r, try_run, &err);
    if (err.code != 0)
        printf("\nThe search for a smaller failing run was abandoned: %s\n", err.text);
    printf("\nThe smallest failing run that was found (%u were tried):\n\n", runs);
    if (write_story(s, stdout, &err) != 0)
        command_failed(&sim_command, &err);
}

static int write_json(const struct sim_setup *s, uint64_t first, const struct sim_totals *t,
                      double seconds, bool violated)
{
    FILE *f = fopen(json_file, "w");
    struct err err;
    if (!f)
        return command_failed(&sim_command,
                              (err_errno(&err, ERR_IO, errno, "%s", json_file), &err));
    json_write_line(JSON_TO(f, .spaced = true),
                    JSON_OBJECT_OF("first_seed", first, "seeds", t->seeds, "nodes", s->voters,
                                   "steps", t->steps, "events", t->events, "virtual_seconds",
                                   t->virtual_us / 1000000, "seconds", json_fixed(seconds, 1),
                                   "result", violated ? "violated" : "ok"));
    if (fclose(f) == 0)
        return EXIT_DONE;
    return command_failed(&sim_command, (err_errno(&err, ERR_IO, errno, "%s", json_file), &err));
}

/* ---- the command ---- */

static int run_seed(struct sim_setup *s)
{
    static struct sim_result result;
    char description[SIM_DESCRIPTION_BYTES];
    struct sim_totals t = {};
    struct err err;
    bool to_stdout = trace_file && strcmp(trace_file, "-") == 0;
    FILE *trace = to_stdout ? stdout : nullptr;
    uint64_t began_us = clock_now_us();
    sim_describe(s, description, sizeof(description));
    printf("seed %" PRIu64 ": %s", s->seed, description);
    if (!trace_file)
        print_faults(s);
    if (trace_file && !to_stdout && !(trace = fopen(trace_file, "w")))
        return command_failed(&sim_command,
                              (err_errno(&err, ERR_IO, errno, "%s", trace_file), &err));
    s->trace = trace ? sim_trace_to_file : nullptr;
    s->trace_argument = trace;
    int code = sim_run_in_subprocess(s, &result, &err);
    s->trace = nullptr;
    if (trace && !to_stdout)
        fclose(trace); /* the child process that wrote the trace has already flushed it */
    if (code != 0)
        return command_failed(&sim_command, &err);
    sim_totals_add(&t, &result);
    print_stats(&t, (double)(clock_now_us() - began_us + 1) / 1e6);
    if (!result.violated)
        return save_story(s);
    if (trace_file)
        printf("VIOLATED, seed %" PRIu64 ": %s\n", s->seed, result.what);
    else
        explain(s, &result);
    save_story(s);
    return EXIT_VIOLATED;
}

static int run_seeds(struct sim_setup *s, uint64_t first, uint64_t last)
{
    static struct sim_result result;
    long processors = sysconf(_SC_NPROCESSORS_ONLN);
    uint64_t job_count = jobs ? jobs : processors > 0 ? (uint64_t)processors : 1;
    uint64_t began_ms = clock_now_us() / 1000;
    struct sim_jobs all = {.first = first,
                           .last = last,
                           .time_ms = time_ms,
                           .count = job_count < SIM_JOBS_MAX ? job_count : SIM_JOBS_MAX};
    struct err err;
    if (sim_jobs_many(s, &all, &s->seed, &err) != 0 && s->seed == 0)
        return command_failed(&sim_command, &err);
    uint64_t took_ms = clock_now_us() / 1000 - began_ms + 1;
    double seconds = (double)took_ms / 1000;
    struct sim_totals t = sim_jobs_totals();
    print_stats(&t, seconds);
    int status = json_file ? write_json(s, first, &t, seconds, s->seed > 0) : EXIT_DONE;
    if (s->seed == 0) {
        int covered = coverage ? print_coverage(&t) : EXIT_DONE;
        printf("no violation\n");
        return status ? status : covered;
    }
    if (sim_run_in_subprocess(s, &result, &err) != 0)
        return command_failed(&sim_command, &err);
    if (result.violated)
        explain(s, &result);
    else
        printf("VIOLATED, seed %" PRIu64
               ", but the violation did not recur when the seed was run alone\n",
               s->seed);
    save_story(s);
    return EXIT_VIOLATED;
}

static int run_sim(int, const char *const *)
{
    struct sim_setup setup;
    uint64_t first, last;
    int status = parse_setup(&setup, &first, &last);
    if (status != 0)
        return status;
    setup.seed = first;
    return seed_text ? run_seed(&setup) : run_seeds(&setup, first, last);
}

const struct program_command sim_command = {
    .name = "sim",
    .usage = "[options]",
    .summary = "simulate whole clusters under faults, in virtual time",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "Each run depends only on its seed, and is the same on every machine. If a guarantee is\n"
        "violated, the smallest failing run is printed and the exit status is 9.\n",
    .run = run_sim,
};
