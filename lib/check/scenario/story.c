/*
 * Scenario files: the command `simulate`, which describes a run of the simulator, and stories,
 * which are files that consist of that one command.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/mem.h"
#include "lib/check/scenario/scenario_internal.h"
#include "lib/check/scenario/sentences.h"
#include "lib/check/sim/subprocess.h"

enum {
    FIRST_LINES = 1500, /* this many lines and the last steps fit in a file, even at full length */
    LAST_STEPS = 25,
    TRACE_BYTES = 256 << 20,
    COMMENT_COLUMNS = 96,
};

int scenario_parse_simulate(struct scenario_parser *p, struct scenario_command *c, uint32_t first)
{
    struct err err;
    for (uint32_t at = first; at < c->word_count; at += 2) {
        bool has_value = at + 1 < c->word_count;
        if (sim_setup_read(&c->setup, c->words[at], has_value ? c->words[at + 1] : "", &err) != 0)
            return scenario_unfit(p, at, "%s", err.text);
        if (!has_value)
            return scenario_unfit(p, at, "an argument is missing");
    }
    return c->setup.seed > 0 ? 0 : scenario_unfit(p, first, "the option --seed is required");
}

/* If the trace grows too large, as in a run that never ends, its beginning is discarded. */
static void trace_line(void *file, const char *line)
{
    if (ftell(file) > TRACE_BYTES && ftruncate(fileno(file), 0) == 0) {
        fseek(file, 0, SEEK_SET);
        sim_trace_to_file(file, "the beginning is left out: the run is too long");
    }
    sim_trace_to_file(file, line);
}

/* A tab separates a decision's line from its plain sentence, which the viewer gets instead. */
static void tell_line(struct scenario *s, const char *line)
{
    char terse[SIM_TEXT_BYTES + 1], plain[SIM_TEXT_BYTES + 1];
    struct slice text = scenario_trim(slice_str(line));
    if (text.len == 0)
        return;
    snprintf(terse, sizeof(terse), "%.*s", (int)text.len, (const char *)text.data);
    char *tab = s->said ? strchr(terse, '\t') : nullptr;
    if (tab) {
        *tab = '\0';
        int time_len = (int)strcspn(terse, " ");
        snprintf(plain, sizeof(plain), "%.*s %s", time_len, terse, tab + 1);
    }
    scenario_put_both(s, terse, tab ? plain : terse);
    scenario_put(s, "\n");
}

/* Reports all faults and leader changes, but only the last of the decisions and client
 * responses. */
static void tell(struct scenario *s, FILE *trace)
{
    char line[SIM_TEXT_BYTES + 1];
    uint64_t left = 0, told = 0;
    fseek(trace, 0, SEEK_SET);
    while (fgets(line, sizeof(line), trace))
        left++;
    fseek(trace, 0, SEEK_SET);
    for (; left > LAST_STEPS && fgets(line, sizeof(line), trace); left--)
        if (!strstr(line, ": term ") && !strstr(line, ": client ") && ++told <= FIRST_LINES)
            tell_line(s, line);
    if (told > FIRST_LINES)
        scenario_say(s, "%" PRIu64 " more such lines", told - FIRST_LINES);
    scenario_say(s, "in the end, step by step:");
    while (fgets(line, sizeof(line), trace))
        tell_line(s, line);
}

static void tell_verdict(struct scenario *s, struct sim_result *result)
{
    for (char *at = result->what; (at = strchr(at, '\n'));)
        *at = ' ';
    struct slice what = scenario_trim(slice_str(result->what));
    memmove(result->what, what.data, what.len);
    result->what[what.len] = '\0';
    if (result->violated)
        scenario_breach(s, result->what);
    else
        scenario_say(s, "no promise is broken");
}

void scenario_simulate(struct scenario *s, const struct scenario_command *c)
{
    struct sim_setup setup = c->setup;
    FILE *trace = tmpfile();
    if (!trace) {
        err_errno(&s->failure, ERR_IO, errno, "cannot create a temporary file for the trace");
        return;
    }
    struct sim_result *result = mem_alloc(sizeof(*result));
    setup.trace = trace_line;
    setup.trace_argument = trace;
    setup.explain = s->said ? scenario_sentence : nullptr;
    if (sim_run_in_subprocess(&setup, result, &s->failure) == 0) {
        tell(s, trace);
        tell_verdict(s, result);
    }
    mem_free(result);
    fclose(trace);
}

static void put_comment(struct buf *out, const char *text)
{
    while (*text != '\0') {
        size_t len = strcspn(text, "\n");
        const char *blank = len > COMMENT_COLUMNS ? memrchr(text, ' ', COMMENT_COLUMNS) : nullptr;
        len = blank ? (size_t)(blank - text) : len;
        buf_printf(out, "# %.*s\n", (int)len, text);
        text += len + (text[len] != '\0');
    }
}

int scenario_story(const struct sim_setup *setup, struct scenario_result *result, struct err *err)
{
    char description[SIM_DESCRIPTION_BYTES];
    struct buf script;
    sim_describe(setup, description, sizeof(description));
    buf_init(&script, SCENARIO_FILE_BYTES);
    buf_append_str(&script, "# A run of the simulator\n#\n");
    put_comment(&script, description);
    buf_append_str(&script,
                   "#\n# `raftkv-check scenario FILE` repeats this run. To see every decision, "
                   "pass the options below\n# to `raftkv-check sim --trace -`.\n\nsimulate");
    sim_setup_write(setup, &script);
    buf_append_byte(&script, '\n');
    int code = scenario_run("story", slice_of(script.data, script.len), result, err);
    buf_release(&script);
    return code;
}
