/*
 * raftkv-check replicas: checks that the nodes of a running cluster have the same state (see
 * lib/verify/replicas.h).
 */
#include <stdio.h>
#include <stdlib.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/findings.h"
#include "lib/client/auth_options.h"
#include "lib/client/context.h"
#include "lib/client/tls_options.h"
#include "lib/verify/replicas.h"

static const char *endpoints;
static uint64_t timeout_ms = 30000;
static bool rows;

static const struct opt options[] = {
    {
        .name = "endpoints",
        .type = OPT_STRING,
        .value = &endpoints,
        .argument = "URL,URL,…",
        .help = "the nodes to compare (default: RAFTKV_ENDPOINTS, or the current context)",
    },
    CONTEXT_OPTION,
    {
        .name = "timeout",
        .type = OPT_DURATION,
        .value = &timeout_ms,
        .argument = "DUR",
        .help = "time limit for the whole comparison",
        .min = 100,
        .max = UINT64_C(24) * 3600 * 1000,
        .fallback = "30s",
    },
    {
        .name = "rows",
        .type = OPT_FLAG,
        .value = &rows,
        .help = "compare all rows, even if the digests are equal",
    },
    TLS_OPTIONS,
    AUTH_OPTIONS,
};

static int run(int, const char *const *)
{
    struct findings findings;
    struct err err = {};
    if (context_apply(&endpoints, nullptr, &err) != 0)
        return command_usage(&replicas_command, "%s", err.text);
    if (!endpoints || !*endpoints)
        return command_usage(&replicas_command,
                             "--endpoints URL,URL,… is missing; give it or set RAFTKV_ENDPOINTS");
    if (tls_options_start(endpoints, &err) != 0 || auth_options_start(endpoints, &err) != 0)
        return command_usage(&replicas_command, "%s", err.text);
    struct replicas_options how = {
        .endpoints = endpoints, .timeout_ms = (uint32_t)timeout_ms, .rows = rows};
    findings_init(&findings);
    setvbuf(stdout, nullptr, _IOLBF, 0);
    if (verify_replicas(&how, &findings.sink, &err) != 0)
        return command_usage(&replicas_command, "%s", err.text);
    return findings_result(&findings);
}

const struct program_command replicas_command = {
    .name = "replicas",
    .usage = "[options]",
    .summary = "compare the data of running nodes",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .footer =
        "Exit codes: 0 the nodes have the same data, 2 usage, 9 their data differs, 10 a node\n"
        "could not be reached, or the comparison did not finish within --timeout.\n",
    .run = run,
};
