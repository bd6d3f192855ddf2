/* The doctor command, which prints the report of lib/doctor. */
#include "lib/doctor/doctor.h"

#include <stdio.h>
#include <unistd.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "cmd/raftkv-ctl/init/init.h"
#include "lib/base/clock.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"

#define NO_WAIT UINT64_MAX
enum { PAUSE_US = 250000, WAIT_MAX_MS = 7 * 24 * 60 * 60 * 1000 };

static uint64_t wait_ms = NO_WAIT;
static bool production;

static const struct opt doctor_options[] = {
    {
        .name = "wait",
        .type = OPT_DURATION,
        .value = &wait_ms,
        .argument = "DUR",
        .help = "wait at most this long until any one member may be stopped, and succeed only then",
        .max = WAIT_MAX_MS,
    },
    {
        .name = "production",
        .type = OPT_FLAG,
        .value = &production,
        .help = "also check the steps for production, and fail while one is missing",
    },
};

static int run_doctor(struct ctl *c, int, const char *const *)
{
    struct doctor_options options = {.endpoints = c->client,
                                     .how = {.timeout_ms = (uint32_t)c->timeout_ms},
                                     .json = c->output == OUTPUT_JSON,
                                     .waits = wait_ms != NO_WAIT && !production,
                                     .production = production,
                                     .has_credentials =
                                         credentials_usual.secret[0] || tls_options_files.cert};
    const uint64_t until_us = clock_now_us() + (wait_ms == NO_WAIT ? 0 : wait_ms * 1000);
    struct doctor_verdict verdict;
    struct buf report;
    struct err err;
    int code;
    if (production && (code = init_expected_trust(tls_options_files.ca, &options.trust, &err)) != 0)
        return ctl_failed(c, code, &err, nullptr);
    buf_init(&report, DOCTOR_REPORT_BYTES);
    while ((code = doctor_run(&options, &report, &verdict, &err)) == 0 && wait_ms != NO_WAIT &&
           !doctor_passes(&options, &verdict) && clock_now_us() < until_us) {
        usleep(PAUSE_US);
        buf_clear(&report);
    }
    if (code == 0)
        printf("%s%s", (const char *)report.data, options.json ? "\n" : "");
    buf_release(&report);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    if (doctor_passes(&options, &verdict))
        return EXIT_DONE;
    if (!options.waits)
        return EXIT_UNAVAILABLE;
    fflush(stdout);
    fputs("raftkv-ctl: the time of --wait has passed, and it is not safe to stop a member\n",
          stderr);
    return EXIT_UNAVAILABLE;
}

const struct ctl_command doctor_command = {
    .command =
        {
            .name = "doctor",
            .usage = "[options]",
            .summary = "diagnose problems in the cluster, and suggest fixes",
            .options = doctor_options,
            .option_count = sizeof(doctor_options) / sizeof(doctor_options[0]),
            .footer =
                "The exit status is 0 if no problem is found, 6 if access is denied, and 4 "
                "otherwise.\nWith --wait it is 0 if any one member may be stopped, whatever "
                "else is found.\nWith --production as well, it waits until every step is done.\n",
            .operands_max = 0,
        },
    .run = run_doctor,
    .need = NEEDS_ALL_READY,
};
