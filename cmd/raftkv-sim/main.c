/* raftkv-sim simulates whole nodes for raftkv-check nodes. It only reads the options and prints the results. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/nodes_options.h"
#include "lib/base/clock.h"
#include "lib/check/nodes/nodes.h"

enum { SEEDS_DEFAULT = 100, FOCUS_S = 10 };

/* sim.mk renames these functions, and processes.ld defines the bounds. */
int node_main(int argc, char **argv);
int ctl_main(int argc, char **argv);
int etcd_main(int argc, char **argv);
extern char node_data[], ctl_data[], etcd_data[], library_data[], library_data_end[];

/* The simulator frees nothing of its own, so LeakSanitizer would fail every run. */
int leaks_are_ignored(void) __asm__("__lsan_is_turned_off");
int leaks_are_ignored(void)
{
    return 1;
}

static struct program_command command;
static struct nodes_setup setup;
static struct nodes_result result;
static uint64_t violations;

/* ---- items ---- */

static size_t count_items(void)
{
    size_t count = 0;
    for (size_t i = 0; i < NODES_ITEMS; i++)
        count += result.used[i];
    return count;
}

static void print_items(void)
{
    const char *separator = " --only ";
    for (size_t i = 0, first; i < NODES_ITEMS; i++) {
        if (!result.used[i])
            continue;
        for (first = i; i + 1 < NODES_ITEMS && result.used[i + 1];)
            i++;
        printf(first == i ? "%s%zu" : "%s%zu-%zu", separator, first, i);
        separator = ",";
    }
    puts(*separator == ',' ? "" : " --only none");
}

/* ---- results ---- */

static void print_violation(uint64_t seed, const struct nodes_result *r)
{
    printf("VIOLATED, seed %" PRIu64 ": %s: %s\n", seed, promise_names[r->broken], r->text);
    violations++;
}

static int explain(struct err *err)
{
    static const char *const layouts[LAYOUTS] = {"",
                                                 " --layout cluster",
                                                 " --layout mirror",
                                                 " --layout shards",
                                                 " --layout quiet",
                                                 " --layout etcd",
                                                 " --layout conversion",
                                                 " --layout space",
                                                 " --layout healing",
                                                 " --layout archive",
                                                 " --layout narrow",
                                                 " --layout signals",
                                                 " --layout clones",
                                                 " --layout formats",
                                                 " --layout load"};
    static struct nodes_result told;
    if (nodes_options.reduce_ms > 0)
        printf("seed %" PRIu64 " breaks the promise of %s; looking for a smaller run\n", setup.seed,
               promise_names[result.broken]);
    setup.telling = TELL_NOTHING;
    size_t items = count_items();
    uint64_t until_us = clock_now_us() + nodes_options.reduce_ms * 1000;
    int code = nodes_reduce(&setup, &result, nodes_options.reduce_ms, err);
    if (nodes_options.reduce_ms > 0)
        printf("%zu of %zu items remain%s\n", count_items(), items,
               clock_now_us() < until_us ? "" : "; a longer --reduce may leave fewer");
    setup.verdict = result.text;
    setup.telling = TELL_STORY;
    setup.focus = result.keys;
    setup.focus_from = result.at > FOCUS_S * OS_S ? result.at - FOCUS_S * OS_S : 0;
    setup.focus_until = result.at > 0 ? result.at : OS_NEVER;
    printf("\n%10s  %-8s  what\n", "seconds", "who");
    code = code ? code : nodes_run(&setup, &told, err);
    putchar('\n');
    print_violation(setup.seed, &result);
    printf("To repeat it in full detail: raftkv-check nodes --trace --seed %" PRIu64 "%s",
           setup.seed, layouts[setup.layout]);
    print_items();
    return code;
}

static int print_coverage(const struct nodes_totals *t)
{
    unsigned missed = 0;
    bool required;
    const char *name;
    for (size_t i = 0; (name = nodes_situation(i, setup.layout, &required)) != nullptr; i++) {
        if (required || t->situations[i] > 0)
            printf("%8" PRIu64 "  %s\n", t->situations[i], name);
        missed += required && t->situations[i] == 0;
    }
    if (missed > 0)
        printf("%u situations were never reached\n", missed);
    return missed > 0 ? EXIT_INCONCLUSIVE : EXIT_DONE;
}

static void print_totals(const struct nodes_totals *t)
{
    printf("%" PRIu64 " seeds, %" PRIu64 " calls, %" PRIu64 " entries, %" PRIu64 " events, %" PRIu64
           " faults, %" PRIu64 " acts\n",
           t->seeds, t->calls, t->commits, t->events, t->faults, t->acts);
    printf("%.0f virtual seconds in %.1f CPU seconds, %.1f times as fast\n",
           (double)t->virtual_us / OS_S, (double)t->cpu_us / OS_S,
           (double)t->virtual_us / (double)(t->cpu_us + 1));
}

/* ---- running ---- */

static int run_one(struct err *err)
{
    setup.seed = nodes_options.seed;
    setup.telling = nodes_options.trace ? TELL_ALL : TELL_STORY;
    int code = nodes_run(&setup, &result, err);
    if (code == 0)
        printf("%" PRIu64 " calls, %" PRIu64 " entries, trace %016" PRIx64 "\n", result.calls,
               result.commits, result.trace);
    if (code == 0 && result.broken && nodes_options.trace)
        print_violation(setup.seed, &result);
    return code == 0 && result.broken && !nodes_options.trace ? explain(err) : code;
}

static int run_many(struct nodes_series *series, int *status, struct err *err)
{
    static struct nodes_totals totals;
    long processors = sysconf(_SC_NPROCESSORS_ONLN);
    series->time_ms = nodes_options.time_ms;
    series->jobs = nodes_options.jobs ? nodes_options.jobs
                   : processors > 0   ? (uint64_t)processors
                                      : 1;
    series->goes_on = nodes_options.keep_going ? print_violation : nullptr;
    int code = nodes_run_series(series, &setup, &result, &totals, err);
    if (code != 0)
        return code;
    print_totals(&totals);
    if (nodes_options.coverage && !result.broken)
        *status = print_coverage(&totals);
    return result.broken ? explain(err) : 0;
}

static struct nodes_programs programs = {
    .node = {.main = node_main, .data = node_data, .data_end = ctl_data},
    .ctl = {.main = ctl_main, .data = ctl_data, .data_end = etcd_data},
    .etcd = {.main = etcd_main, .data = etcd_data, .data_end = library_data},
    .libraries = {.data = library_data, .data_end = library_data_end}};

static int run(int, const char *const *)
{
    const struct nodes_options *o = &nodes_options;
    struct nodes_series series = {.first = 1, .last = o->time_ms ? UINT64_MAX - 1 : SEEDS_DEFAULT};
    struct err err;
    int status = nodes_options_read(&command, &series.first, &series.last, setup.skipped);
    if (status != EXIT_DONE)
        return status;
    setup.layout = (enum layout)o->layout;
    if (nodes_init(&programs, &err) != 0)
        return command_failed(&command, &err);
    int code = o->seed ? run_one(&err) : run_many(&series, &status, &err);
    nodes_release();
    if (code != 0)
        return command_failed(&command, &err);
    if (violations == 0)
        puts("no violation");
    return violations > 0 ? EXIT_VIOLATED : status;
}

int main(int argc, char **argv)
{
    static const struct program_command *const none[] = {nullptr};
    static const struct program program = {
        .name = "raftkv-sim",
        .summary = "Simulates whole nodes; raftkv-check nodes starts it.",
        .commands = none,
        .otherwise = &command};
    os_program_init(&programs.node);
    os_program_init(&programs.ctl);
    os_program_init(&programs.etcd);
    os_program_init(&programs.libraries);
    command = nodes_command_with(run);
    return program_main(&program, argc, argv);
}
