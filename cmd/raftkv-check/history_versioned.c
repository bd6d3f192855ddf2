/* The reports of raftkv-check history for versioned records. */
#include "cmd/raftkv-check/history_versioned.h"

#include <inttypes.h>

#include "lib/base/json_writer.h"

enum { TEXT_BYTES = 1 << 16 };

void versioned_print(const char *path, const struct history *h, const struct ledger_report *r)
{
    char summary[LEDGER_TEXT_BYTES];
    struct buf text;
    ledger_summary(r, summary);
    printf("%s: %s\n", path, summary);
    if (r->verdict != VERDICT_LINEARIZABLE)
        printf("%s\n", r->why);
    else if (!r->complete)
        printf("The file is not declared complete, so changes that no recorded write made were "
               "accepted.\n");
    buf_init(&text, TEXT_BYTES);
    for (uint32_t i = 0; i < r->proof_count; i++) {
        buf_clear(&text);
        int code = ledger_record_text(h, r->proof[i], &text);
        printf("    line %-7" PRIu32 " %s%s\n", ledger_line(h, r->proof[i]),
               (const char *)text.data, code == 0 ? "" : "…");
    }
    buf_release(&text);
}

void versioned_write_json(FILE *out, const char *path, const struct history *h,
                          const struct ledger_report *r)
{
    struct json_writer *w = JSON_TO(out);
    json_begin(w, "file", path, "format", "versioned", "result", ledger_verdict_text(r), "complete",
               r->complete, "records", r->records, "transactions", r->transactions, "locks",
               r->locks, "expiries", r->expiries, "streams", r->streams, "events", r->events,
               "unknown", r->unknown, "unknown_applied", r->unknown_applied);
    if (r->verdict != VERDICT_LINEARIZABLE) {
        json_fields(w, "why", r->why, "lines", JSON_OPEN_ARRAY);
        for (uint32_t i = 0; i < r->proof_count; i++)
            json_write(w, ledger_line(h, r->proof[i]));
        json_end(w);
        json_fields(w, "ended_by", JSON_IF(r->stopped, "--time"));
    }
    json_end_line(w);
}
