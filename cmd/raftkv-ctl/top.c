/* The top command, which shows who writes most. */
#include <inttypes.h>
#include <stdio.h>

#include "cmd/raftkv-ctl/ctl.h"

static const char *const measures[] = {
    [WRITER_BYTES] = "bytes", [WRITER_WRITES] = "writes", nullptr};
static int measure = WRITER_BYTES;

static const struct opt options[] = {
    {
        .name = "by",
        .type = OPT_WORD,
        .value = &measure,
        .help = "rank by the size or by the number of the writes",
        .words = measures,
        .fallback = "bytes",
    },
};

static void print_summary(const struct api_writers *w)
{
    const struct api_history *h = &w->history;
    char time[AMOUNT_BYTES], size[AMOUNT_BYTES];
    printf("cluster %s, leader %s\n", w->cluster, w->leader);
    printf("writes in the last %s: %" PRIu64 ", with %s\n", rounded_time(w->period_ms, time),
           w->totals[WRITER_WRITES], rounded_size(w->totals[WRITER_BYTES], size));
    printf("history: %s", rounded_size(h->bytes, size));
    if (h->age_ms > 0 || h->is_short)
        printf(", reaching back %s", rounded_time(h->age_ms, time));
    if (h->is_short)
        printf(" instead of %s, because --history-size is %s", rounded_time(h->age_limit_ms, time),
               rounded_size(h->bytes_limit, size));
    putchar('\n');
}

static void print_ranking(const struct api_writers *w, enum writer_measure m)
{
    static const char *const headings[] = {"KIND", "SHARE", "BYTES", "WRITES", "NAME"};
    const size_t columns = sizeof(headings) / sizeof(headings[0]);
    char size[AMOUNT_BYTES], name[SHOWN_KEY_BYTES];
    if (w->by[m].count == 0)
        return;
    struct table *t = table_new(columns);
    for (size_t i = 0; i < columns; i++)
        table_cell(t, "%s", headings[i]);
    for (size_t i = 0; i < w->by[m].count; i++) {
        const struct api_writer *row = &w->by[m].rows[i];
        table_cell(t, "%s", writer_kind_names[row->kind]);
        table_cell(t, "%u%%", writer_percent(w, row, m));
        table_cell(t, "%s", rounded_size(row->amounts[WRITER_BYTES], size));
        table_cell(t, "%" PRIu64, row->amounts[WRITER_WRITES]);
        table_cell(t, "%s", shown_bytes(writer_name(row), name));
    }
    putchar('\n');
    table_print(t);
}

static int run_top(struct ctl *c, int, const char *const *)
{
    struct api_writers w;
    struct err err;
    int code = client_read(c->client, "/writers", &c->reply, &err);
    code = writers_decode(code, &c->reply, &w, &err);
    if (code != 0)
        return ctl_failed(c, code, &err, nullptr);
    if (c->output == OUTPUT_JSON) {
        ctl_print_body(c);
        return EXIT_DONE;
    }
    print_summary(&w);
    print_ranking(&w, (enum writer_measure)measure);
    fflush(stdout);
    if (w.restricted)
        ctl_note("top: other users, and keys that you may not read, are left out");
    return EXIT_DONE;
}

const struct ctl_command top_command = {
    .command =
        {
            .name = "top",
            .usage = "[options]",
            .summary = "show the keys, users and clients that write most",
            .options = options,
            .option_count = sizeof(options) / sizeof(options[0]),
            .operands_max = 0,
        },
    .run = run_top,
};
