/* Reads a run's history back from its file and checks it with lib/check/history; see run.h. */
#include <inttypes.h>
#include <stdio.h>

#include "lib/base/clock.h"
#include "lib/base/text_file.h"
#include "lib/check/history/check.h"
#include "lib/check/history/ledger/ledger.h"
#include "lib/check/history/parse/parse.h"
#include "lib/check/history/proof.h"
#include "lib/check/run/run_internal.h"

enum { READ_BYTES = 1 << 20, TIME_MS = 120000, MEMORY_MIB = 4096 };
static_assert((int)RUN_TEXT_BYTES >= (int)LEDGER_TEXT_BYTES, "the report holds a summary");

struct time_left {
    struct fleet *fleet; /* polled for an interruption */
    uint64_t until_us;
};

static bool time_is_up(void *argument)
{
    const struct time_left *t = argument;
    return clock_now_us() >= t->until_us || fleet_interrupted(t->fleet);
}

static int read_file(struct run *r, struct history *h, struct err *err)
{
    const char *path = r->history_path;
    struct history_parser parser;
    struct text_file file;
    struct buf bytes;
    int code = text_file_open(&file, path, err);
    if (code != 0)
        return code;
    buf_init(&bytes, HISTORY_UNIT_BYTES_MAX + READ_BYTES);
    history_parser_init(&parser, h, "history.jsonl", HISTORY_JSON);
    while (code == 0 && !file.ended && !fleet_interrupted(&r->fleet)) {
        size_t used;
        code = text_file_read(&file, READ_BYTES, &bytes, err);
        if (code == 0)
            code = history_parse(&parser, slice_of(bytes.data, bytes.len), file.ended, &used, err);
        if (code == 0)
            buf_consume(&bytes, used);
        if (code == 0 && ledger_bytes(h->ledger) > (uint64_t)MEMORY_MIB << 20)
            code = err_set(err, ERR_TOO_LARGE, "it needs more than %d MiB", MEMORY_MIB);
    }
    history_parser_release(&parser);
    buf_release(&bytes);
    text_file_close(&file);
    return code;
}

static void describe(struct run_report *report, const struct history *h,
                     const struct history_parts *parts, const struct history_report *found)
{
    char methods[HISTORY_METHODS_BYTES];
    const char *verdict = found->verdict == VERDICT_LINEARIZABLE ? "linearizable"
                          : found->verdict == VERDICT_VIOLATED   ? "not linearizable"
                                                                 : "inconclusive";
    history_methods_text(parts, found, methods);
    snprintf(report->history, sizeof(report->history), "%s: %" PRIu32 " operations%s%s", verdict,
             h->count, methods[0] ? "; " : "", methods);
}

static void judge(struct run *r, struct history *h)
{
    struct run_report *report = r->report;
    struct time_left left = {&r->fleet, clock_now_us() + (uint64_t)TIME_MS * 1000};
    struct history_limits limits = {
        .memory_bytes = (uint64_t)MEMORY_MIB << 20, .stop = time_is_up, .argument = &left};
    struct history_parts parts;
    struct history_report found;
    history_parts_init(&parts, h);
    history_judge(&parts, &limits, &found);
    describe(report, h, &parts, &found);
    report->not_linearizable = found.verdict == VERDICT_VIOLATED;
    if (report->not_linearizable)
        run_judge(report, RUN_VIOLATED, "the client history is not linearizable: %s", found.why);
    else if (found.verdict != VERDICT_LINEARIZABLE)
        run_judge(
            report, RUN_INCONCLUSIVE,
            "%" PRIu32
            " keys or key groups of the client history could not be checked within %d s and %d MiB",
            found.open, TIME_MS / 1000, MEMORY_MIB);
    history_parts_release(&parts);
    run_backups_judge(r, h);
}

static void judge_versioned(struct run *r, const struct history *h)
{
    struct run_report *report = r->report;
    struct time_left left = {&r->fleet, clock_now_us() + (uint64_t)TIME_MS * 1000};
    const struct history_limits limits = {.stop = time_is_up, .argument = &left};
    struct ledger_report found;
    ledger_judge(h, &limits, &found);
    ledger_summary(&found, report->history);
    report->not_consistent = found.verdict == VERDICT_VIOLATED;
    if (found.verdict != VERDICT_LINEARIZABLE)
        run_judge(report, report->not_consistent ? RUN_VIOLATED : RUN_INCONCLUSIVE, "%s",
                  found.why);
}

void run_judge_history(struct run *r)
{
    struct history h;
    struct err err;
    history_init(&h);
    if (read_file(r, &h, &err) != 0)
        run_judge(r->report, RUN_INCONCLUSIVE, "the client history cannot be read: %s", err.text);
    else if (h.ledger)
        judge_versioned(r, &h);
    else if (h.count > 0)
        judge(r, &h);
    history_release(&h);
}
