#include "cmd/raftkv-check/sim_story.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "cmd/raftkv-check/sim_jobs.h"

enum { STORY_LAST_LINES = 25, STORY_COLUMNS = 96 };

/* A run that dies leaves its last decision after. */
void sim_story_trace(void *file, const char *line)
{
    fprintf(file, "%s\n", line);
    fflush(file);
}

static void write_comment(FILE *out, const char *text)
{
    while (*text != '\0') {
        size_t len = strcspn(text, "\n");
        const char *blank = len > STORY_COLUMNS ? memrchr(text, ' ', STORY_COLUMNS) : NULL;
        len = blank ? (size_t)(blank - text) : len;
        fprintf(out, "# %.*s\n", (int)len, text);
        text += len + (text[len] != '\0');
    }
    fputs("#\n", out);
}

/* What was done to the cluster and who led it; of decisions and answers only the last ones. */
static void write_events(FILE *out, FILE *trace)
{
    char line[SIM_TEXT_BYTES + 1];
    uint64_t left = 0;
    fseek(trace, 0, SEEK_SET);
    while (fgets(line, sizeof(line), trace))
        left++;
    fseek(trace, 0, SEEK_SET);
    for (; fgets(line, sizeof(line), trace); left--) {
        if (left == STORY_LAST_LINES)
            fputs("#\n# In the end, step by step:\n", out);
        if (left <= STORY_LAST_LINES || !(strstr(line, ": term ") || strstr(line, ": client ")))
            fprintf(out, "# %s", line);
    }
}

static void write_command(FILE *out, const struct sim_setup *s)
{
    const struct {
        const char *name, *unit;
        uint64_t value;
    } numbers[] = {
        {"seed", "", s->seed},
        {"nodes", "", s->voters},
        {"clients", "", s->clients},
        {"requests", "", s->requests},
        {"from", "ms", s->from_us / 1000},
        {"until", "ms", s->until_us / 1000},
    };
    fputs("raftkv-check sim", out);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        if (numbers[i].value > 0)
            fprintf(out, " --%s %" PRIu64 "%s", numbers[i].name, numbers[i].value, numbers[i].unit);
    if (s->fewer_faults && s->faults_kept == 0)
        fputs(" --faults none", out);
    for (uint64_t left = s->faults_kept; left != 0; left &= left - 1)
        fprintf(out, "%s%d", left == s->faults_kept ? " --faults " : ",", __builtin_ctzll(left));
    for (uint64_t left = s->without; left != 0; left &= left - 1)
        fprintf(out, "%s%s", left == s->without ? " --without " : ",",
                sim_trait_word((enum sim_trait)__builtin_ctzll(left)));
    fputs(" --trace -\n", out);
}

int sim_story_write(FILE *out, const struct sim_setup *setup, struct err *err)
{
    static struct sim_result result;
    char description[SIM_DESCRIPTION_BYTES];
    struct sim_setup traced = *setup;
    FILE *trace = tmpfile();
    if (!trace)
        return err_errno(err, ERR_IO, errno, "a temporary file for the trace");
    traced.trace = sim_story_trace;
    traced.trace_argument = trace;
    if (!sim_jobs_alone(NULL, &traced, &result)) {
        fclose(trace);
        *err = *sim_jobs_error();
        return ERR_IO;
    }
    sim_describe(setup, description, sizeof(description));
    fputs("#!/bin/sh\n", out);
    write_comment(out, description);
    write_events(out, trace);
    fprintf(out, "# %s\n#\n# To see it again, with every decision:\n",
            result.violated ? result.what : "No promise is broken.");
    write_command(out, setup);
    fclose(trace);
    return 0;
}
