#include "cmd/raftkv-check/nodes_options.h"

#include <stdlib.h>
#include <string.h>

#include "cmd/raftkv-check/check.h"
#include "lib/check/nodes/nodes.h"

struct nodes_options nodes_options = {.reduce_ms = 60000};

static const char *const layouts[] = {
    "any",     "cluster", "mirror", "shards",  "quiet",  "etcd",    "conversion", "space",
    "healing", "archive", "narrow", "signals", "clones", "formats", "load",       nullptr};

static const struct opt options[] = {
    {.name = "seed",
     .type = OPT_UINT,
     .value = &nodes_options.seed,
     .argument = "N",
     .help = "run only this seed, and print its plan, its faults and the operator's commands",
     .min = 1,
     .max = UINT64_MAX - 1},
    {.name = "seeds",
     .type = OPT_STRING,
     .value = &nodes_options.seeds,
     .argument = "A..B",
     .help = "run the seeds from A to B",
     .fallback = "1..100"},
    {.name = "time",
     .type = OPT_DURATION,
     .value = &nodes_options.time_ms,
     .argument = "DUR",
     .help = "run consecutive seeds for this long",
     .min = 1,
     .max = UINT32_MAX},
    {.name = "jobs",
     .type = OPT_UINT,
     .value = &nodes_options.jobs,
     .argument = "N",
     .help = "number of parallel processes",
     .min = 1,
     .max = 256,
     .fallback = "one per processor"},
    {.name = "layout",
     .type = OPT_WORD,
     .value = &nodes_options.layout,
     .argument = "WORD",
     .help = "what to simulate: any, cluster, mirror, shards, quiet, etcd, conversion, space, "
             "healing, archive, narrow, signals, clones, formats or load",
     .words = layouts,
     .fallback = "any"},
    {.name = "only",
     .type = OPT_STRING,
     .value = &nodes_options.only,
     .argument = "ITEMS",
     .help = "with --seed: run only these items, such as 3,100,412-415, or none"},
    {.name = "reduce",
     .type = OPT_DURATION,
     .value = &nodes_options.reduce_ms,
     .argument = "DUR",
     .help = "how long to look for a smaller run with the same violation",
     .max = UINT32_MAX,
     .fallback = "1m"},
    {.name = "keep-going",
     .type = OPT_FLAG,
     .value = &nodes_options.keep_going,
     .help = "print one line for each violation, and run the remaining seeds"},
    {.name = "coverage",
     .type = OPT_FLAG,
     .value = &nodes_options.coverage,
     .help = "list situations and the number of seeds that reached each"},
    {.name = "trace",
     .type = OPT_FLAG,
     .value = &nodes_options.trace,
     .help = "with --seed: print every call, log entry and log line"},
};

struct program_command nodes_command_with(int (*run)(int, const char *const *))
{
    return (struct program_command){
        .name = "nodes",
        .usage = "[options]",
        .summary = "simulate whole nodes with their clients and operator, in virtual time",
        .options = options,
        .option_count = sizeof(options) / sizeof(options[0]),
        .footer = "A run depends only on its seed and on the build. If a guarantee is violated, a "
                  "reduced\n"
                  "timeline is printed and the exit status is 9.\n",
        .run = run};
}

static bool parse_only(const char *text, bool *skipped)
{
    memset(skipped, true, NODES_ITEMS * sizeof(*skipped));
    if (strcmp(text, "none") == 0)
        return true;
    for (char *end;; text = end + 1) {
        unsigned long first = strtoul(text, &end, 10), last = first;
        if (end > text && *end == '-')
            last = strtoul(text = end + 1, &end, 10);
        if (end == text || (*end && *end != ',') || first > last || last >= NODES_ITEMS)
            return false;
        memset(skipped + first, false, last - first + 1);
        if (!*end)
            return true;
    }
}

int nodes_options_read(const struct program_command *command, uint64_t *first, uint64_t *last,
                       bool *skipped)
{
    const struct nodes_options *o = &nodes_options;
    if (o->seed && (o->seeds || o->time_ms || o->coverage || o->keep_going))
        return command_usage(
            command, "--seed cannot be combined with --seeds, --time, --coverage or --keep-going");
    if (!o->seed && (o->only || o->trace))
        return command_usage(command, "--only and --trace need --seed");
    if (o->seeds && !seeds_parse(o->seeds, first, last))
        return command_usage(command, "--seeds: '%s' is not a range such as 1..100", o->seeds);
    if (o->only && !parse_only(o->only, skipped))
        return command_usage(command, "--only: '%s' is not a list of items such as 3,100,412-415",
                             o->only);
    return EXIT_DONE;
}
