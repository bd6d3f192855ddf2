/* The doctor command, which prints the report of lib/doctor. */
#include "lib/doctor/doctor.h"

#include <stdio.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/client/auth_options.h"
#include "lib/client/tls_options.h"

static void warn_unencrypted(const char *urls)
{
    auth_options_warn(&credentials_usual, urls);
}

static int run_doctor(struct ctl *c, int argc, const char *const *argv)
{
    const struct doctor_options options = {.endpoints = c->client,
                                           .how = {.timeout_ms = (uint32_t)c->timeout_ms},
                                           .json = c->output == OUTPUT_JSON,
                                           .has_credentials = credentials_usual.secret[0] ||
                                                              tls_options_files.cert,
                                           .members_found = warn_unencrypted};
    struct buf report;
    struct err err;
    unsigned findings;
    (void)argc;
    (void)argv;
    buf_init(&report, DOCTOR_REPORT_BYTES);
    int code = doctor_run(&options, &report, &findings, &err);
    if (code == 0)
        printf("%s%s", (const char *)report.data, options.json ? "\n" : "");
    buf_release(&report);
    if (code != 0)
        return ctl_failed(c, code, &err, NULL);
    return findings > 0 ? EXIT_UNAVAILABLE : EXIT_DONE;
}

const struct ctl_command doctor_command = {
    .command =
        {
            .name = "doctor",
            .usage = "[options]",
            .summary = "diagnose problems in the cluster, and suggest fixes",
            .footer = "The exit status is 0 if no problem is found, 6 if access is denied, and 4 "
                      "otherwise.\n",
            .operands_max = 0,
        },
    .run = run_doctor,
};
