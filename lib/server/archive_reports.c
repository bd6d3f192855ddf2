/* Reports on the archives. Doctor shows what follows the first semicolon of a sentence as its advice. */
#include <inttypes.h>

#include "lib/api/archives.h"
#include "lib/api/problems.h"
#include "lib/member/archives.h"
#include "lib/server/archive_reports_internal.h"

#define THE_ARCHIVE "the archive %016" PRIx64 " "

static void put_time(struct buf *out, uint64_t ms)
{
    const uint64_t s = ms / 1000;
    if (s < 120)
        buf_printf(out, "%" PRIu64 " s", s);
    else if (s < 7200)
        buf_printf(out, "%" PRIu64 " min", s / 60);
    else
        buf_printf(out, "%" PRIu64 " h", s / 3600);
}

static uint64_t silent_ms(const struct archive_record *r, uint64_t now_ms)
{
    return now_ms > r->heard_ms ? now_ms - r->heard_ms : 0;
}

static void describe_age(const struct archive_record *r, uint64_t now_ms, struct buf *out)
{
    buf_printf(out, THE_ARCHIVE "%s ", r->id,
               r->archived_ms > 0 ? "is behind by" : "has nothing to restore after");
    put_time(out, archive_age_ms(r, now_ms));
    buf_append_str(out, ", and its archiver was last heard ");
    put_time(out, silent_ms(r, now_ms));
    buf_printf(out,
               " ago; see whether raftkv-ctl archive run is running, and read its log, or withdraw "
               "an abandoned archive with: raftkv-ctl archive withdraw %016" PRIx64,
               r->id);
}

static void add_trouble(const struct archive_record *r, struct problems *problems)
{
    const char *text = "needs attention; see the archiver's log";
    int cause = CAUSE_ARCHIVE_TROUBLE;
    if (r->trouble == ARCHIVE_UNVERIFIED) {
        text = "may not restore all of its period; run: raftkv-ctl archive status";
        cause = CAUSE_ARCHIVE_UNVERIFIED;
    } else if (r->trouble == ARCHIVE_BASE_FAILS) {
        text = "gets no new base, because none can be taken; see the archiver's log";
        cause = CAUSE_ARCHIVE_BASE_FAILS;
    }
    problems_add(problems, PROBLEM_WARNING, cause, nullptr, THE_ARCHIVE "%s", r->id, text);
}

bool archive_reports_health(const struct server *s, struct problems *problems)
{
    const struct archives_view v = archives_view(s->member);
    const bool overdue = archive_table_overdue(&v.table, v.expectation);
    for (size_t i = 0; i < v.table.count; i++) {
        const struct archive_record *r = &v.table.list[i];
        if (overdue || archive_is_stale(r, v.expectation)) {
            struct buf text;
            buf_init(&text, API_REPORT_BYTES);
            describe_age(r, v.expectation.now_ms, &text);
            problems_add(problems, overdue ? PROBLEM_FAILURE : PROBLEM_WARNING,
                         CAUSE_ARCHIVE_BEHIND, nullptr, "%s", (const char *)text.data);
            buf_release(&text);
        }
        if (r->trouble != ARCHIVE_WELL)
            add_trouble(r, problems);
    }
    if (overdue && v.table.count == 0)
        problems_add(problems, PROBLEM_FAILURE, CAUSE_ARCHIVE_MISSING, nullptr,
                     "the archive that this node expects is missing; start raftkv-ctl archive run, "
                     "or read its log");
    return overdue;
}

void archive_reports_list(struct server *s, struct api_call *call)
{
    const struct archives_view v = archives_view(s->member);
    const uint64_t now_ms = v.expectation.now_ms;
    struct api_archive list[ARCHIVES_MAX];
    for (size_t i = 0; i < v.table.count; i++) {
        const struct archive_record *r = &v.table.list[i];
        list[i] = (struct api_archive){r->id, archive_age_ms(r, now_ms), silent_ms(r, now_ms),
                                       r->trouble};
    }
    const struct api_archives archives = {list, v.table.count};
    api_finish(call, &(struct api_response){.archives = &archives});
}

void archive_reports_metrics(const struct server *s, struct samples *out)
{
    const struct archives_view v = archives_view(s->member);
    uint64_t oldest_ms = 0;
    unsigned stale = 0, unverified = 0, failing = 0;
    for (size_t i = 0; i < v.table.count; i++) {
        const struct archive_record *r = &v.table.list[i];
        const uint64_t age_ms = archive_age_ms(r, v.expectation.now_ms);
        oldest_ms = age_ms > oldest_ms ? age_ms : oldest_ms;
        stale += archive_is_stale(r, v.expectation);
        unverified += r->trouble == ARCHIVE_UNVERIFIED;
        failing += r->trouble == ARCHIVE_BASE_FAILS;
    }
    const struct metric table[] = {
        {"raftkv_archives", "gauge", "archives that were reported, and not withdrawn",
         (double)v.table.count},
        {"raftkv_archives_stale", "gauge",
         "archives that are older than expected, or than 15 minutes if no age is expected", stale},
        {"raftkv_archives_unverified", "gauge", "archives that may not restore all of their period",
         unverified},
        {"raftkv_archives_base_failing", "gauge", "archives for which no base can be taken",
         failing},
        {"raftkv_archive_age_seconds", "gauge", "age of the archive that is furthest behind",
         (double)oldest_ms / 1000},
        {"raftkv_archive_overdue", "gauge", "1 while no archive is as recent as expected",
         archive_table_overdue(&v.table, v.expectation)},
        {"raftkv_archive_held_bytes", "gauge",
         "approximate size of the log that is held for archives", (double)v.held_bytes},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}
