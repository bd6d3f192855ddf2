/* doctor recognizes these sentences by their first two words, and takes what follows the semicolon as its advice. */
#include <inttypes.h>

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

static void describe_age(const struct archive_record *r, uint64_t now_ms, struct buf *out)
{
    buf_printf(out, THE_ARCHIVE "%s ", r->id,
               r->archived_ms > 0 ? "is behind by" : "has nothing to restore after");
    put_time(out, archive_age_ms(r, now_ms));
    buf_append_str(out, ", and its archiver was last heard ");
    put_time(out, now_ms > r->heard_ms ? now_ms - r->heard_ms : 0);
    buf_printf(out,
               " ago; see whether raftkv-ctl archive run is running, and read its log, or withdraw "
               "an abandoned archive with the request GET /log?archive=%016" PRIx64 "&trouble=%d",
               r->id, ARCHIVE_WITHDRAWN);
}

static const char *trouble_text(uint64_t trouble)
{
    switch (trouble) {
    case ARCHIVE_UNVERIFIED:
        return "has failed a verification; read the archiver's log, and run: raftkv-ctl archive "
               "verify";
    case ARCHIVE_BASE_FAILS:
        return "gets no new base, because none can be taken; see the archiver's log";
    default: return "needs attention; see the archiver's log";
    }
}

bool archive_reports_health(const struct server *s, struct buf *problems, struct buf *warnings)
{
    static const char missing[] = "the archive that this node expects is missing; start raftkv-ctl "
                                  "archive run, or read its log";
    const struct archives_view v = archives_view(s->member);
    const bool overdue = archive_table_overdue(&v.table, v.expectation);
    for (size_t i = 0; i < v.table.count; i++) {
        const struct archive_record *r = &v.table.list[i];
        if (overdue || archive_is_stale(r, v.expectation)) {
            struct buf *out = overdue ? problems : warnings;
            describe_age(r, v.expectation.now_ms, out);
            buf_append_byte(out, overdue ? '\0' : '\n');
        }
        if (r->trouble != ARCHIVE_WELL)
            buf_printf(warnings, THE_ARCHIVE "%s\n", r->id, trouble_text(r->trouble));
    }
    if (overdue && v.table.count == 0)
        buf_append(problems, missing, sizeof(missing));
    return overdue;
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
        {"raftkv_archives", "gauge", "archives that were reported within a day, and not withdrawn",
         (double)v.table.count},
        {"raftkv_archives_stale", "gauge",
         "archives that are older than --expect-archive, or than 15 minutes without it", stale},
        {"raftkv_archives_unverified", "gauge", "archives that have failed a verification",
         unverified},
        {"raftkv_archives_base_failing", "gauge", "archives for which no base can be taken",
         failing},
        {"raftkv_archive_age_seconds", "gauge", "age of the archive that is furthest behind",
         (double)oldest_ms / 1000},
        {"raftkv_archive_overdue", "gauge",
         "1 while no archive is as recent as --expect-archive asks",
         archive_table_overdue(&v.table, v.expectation)},
        {"raftkv_archive_held_bytes", "gauge",
         "approximate size of the log that is held for archives", (double)v.held_bytes},
    };
    metrics_add(out, table, sizeof(table) / sizeof(table[0]));
}
