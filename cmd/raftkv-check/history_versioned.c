/* The reports of raftkv-check history for versioned records. */
#include "cmd/raftkv-check/history_versioned.h"

#include <inttypes.h>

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

void history_json_string(FILE *out, const char *s)
{
    fputc('"', out);
    for (; *s; s++) {
        uint8_t c = (uint8_t)*s;
        if (c == '"' || c == '\\')
            fprintf(out, "\\%c", c);
        else if (c < 0x20)
            fprintf(out, "\\u%04x", c);
        else
            fputc(c, out);
    }
    fputc('"', out);
}

void versioned_write_json(FILE *out, const struct history *h, const struct ledger_report *r)
{
    fprintf(out,
            ",\"format\":\"versioned\",\"result\":\"%s\",\"complete\":%s,\"records\":%" PRIu32
            ",\"transactions\":%" PRIu32 ",\"locks\":%" PRIu32 ",\"expiries\":%" PRIu32
            ",\"streams\":%" PRIu32 ",\"events\":%" PRIu32 ",\"unknown\":%" PRIu32
            ",\"unknown_applied\":%" PRIu32,
            ledger_verdict_text(r), r->complete ? "true" : "false", r->records, r->transactions,
            r->locks, r->expiries, r->streams, r->events, r->unknown, r->unknown_applied);
    if (r->verdict == VERDICT_LINEARIZABLE)
        return;
    fprintf(out, ",\"why\":");
    history_json_string(out, r->why);
    fprintf(out, ",\"lines\":[");
    for (uint32_t i = 0; i < r->proof_count; i++)
        fprintf(out, "%s%" PRIu32, i > 0 ? "," : "", ledger_line(h, r->proof[i]));
    fprintf(out, "]%s", r->stopped ? ",\"ended_by\":\"--time\"" : "");
}
