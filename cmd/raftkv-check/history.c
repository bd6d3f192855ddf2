/*
 * raftkv-check history: checks whether recorded histories are linearizable (see
 * lib/check/history/check.h) or, if they have versioned records, consistent (lib/check/history/ledger/ledger.h).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "cmd/raftkv-check/check.h"
#include "cmd/raftkv-check/history_versioned.h"
#include "lib/base/buf.h"
#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/base/mem.h"
#include "lib/base/text_file.h"
#include "lib/check/history/initial.h"
#include "lib/check/history/parse/parse.h"
#include "lib/check/history/proof.h"

enum { READ_BYTES = 1 << 20, PAGE_BYTES = 64 << 20, TEXT_BYTES = 1 << 16, SHOWN_MAX = 40 };

static const char *const format_words[] = {"auto", "json", "jepsen", "edn", nullptr};
static const char *const method_words[] = {"auto", "index", "zones", "search", nullptr};

static int format_word, method_word;
static uint64_t time_ms, shorten_ms = 10000, memory_bytes = UINT64_C(2) << 30;
static const char *page_path, *json_path, *initial;

static const struct opt options[] = {
    {
        .name = "format",
        .type = OPT_WORD,
        .value = &format_word,
        .argument = "auto|json|jepsen|edn",
        .help = "format of the files",
        .words = format_words,
        .fallback = "auto",
    },
    {
        .name = "method",
        .type = OPT_WORD,
        .value = &method_word,
        .argument = "auto|index|zones|search",
        .help = "checking method; auto picks the fastest applicable one for each key",
        .words = method_words,
        .fallback = "auto",
    },
    {
        .name = "initial",
        .type = OPT_STRING,
        .value = &initial,
        .argument = "VALUE",
        .help = "value that every key has before the first operation",
        .fallback = "absent",
    },
    {
        .name = "time",
        .type = OPT_DURATION,
        .value = &time_ms,
        .argument = "DUR",
        .help = "time limit for each file; 0 means no limit",
        .max = UINT64_MAX / 2,
        .fallback = "0",
    },
    {
        .name = "shorten",
        .type = OPT_DURATION,
        .value = &shorten_ms,
        .argument = "DUR",
        .help = "time limit for minimizing a violation; 0 means no limit",
        .max = UINT64_MAX / 2,
        .fallback = "10s",
    },
    {
        .name = "memory",
        .type = OPT_BYTES,
        .value = &memory_bytes,
        .argument = "SIZE",
        .help = "memory limit for each file",
        .min = UINT64_C(1) << 20,
        .max = UINT64_C(1) << 40,
        .fallback = "2GiB",
    },
    {
        .name = "html",
        .type = OPT_STRING,
        .value = &page_path,
        .argument = "FILE",
        .help = "write an HTML page with a timeline of the operations",
    },
    {
        .name = "json",
        .type = OPT_STRING,
        .value = &json_path,
        .argument = "FILE",
        .help = "write one line of JSON for each file; - means standard output",
    },
};

static int run_history(int count, const char *const *paths);

const struct program_command history_command = {
    .name = "history",
    .usage = "[options] FILE…",
    .summary = "check client histories of operations, watch streams and locks",
    .options = options,
    .option_count = sizeof(options) / sizeof(options[0]),
    .operands_min = 1,
    .operands_max = -1,
    .footer =
        "Exit codes: 0 linearizable or consistent, 2 a file is not a client history, or --method "
        "cannot\n"
        "check it, 9 a violation, 10 inconclusive because --time or --memory was reached, or\n"
        "because versioned records do not show enough.\n",
    .run = run_history,
};

/* ---- limits ---- */

static uint64_t deadline_us;

static uint64_t deadline_after(uint64_t ms)
{
    return ms > 0 && ms < UINT64_MAX / 2000 ? clock_now_us() + ms * 1000 : UINT64_MAX;
}

static bool time_is_up(void *)
{
    return clock_now_us() >= deadline_us;
}

/* ---- reading ---- */

enum read_end { READ_WHOLE, READ_TIME, READ_MEMORY, READ_FAILED };

struct reading {
    struct text_file file;
    struct buf bytes;
    struct history_parser parser;
    bool peeks; /* stop as soon as an operation has been read */
};

/* Parses the complete units in the buffer, and keeps an incomplete one for the next call. */
static int parse_some(struct reading *r, bool last, struct err *err)
{
    size_t used;
    int code = history_parse(&r->parser, slice_of(r->bytes.data, r->bytes.len), last, &used, err);
    if (code == 0)
        buf_consume(&r->bytes, used);
    return code;
}

/* Reserves memory for all operations. Their number is extrapolated from the size of the file and
 * the operations found in its first `bytes_seen` bytes. */
static void expect_operations(const struct reading *r, uint64_t bytes_seen)
{
    struct history *h = r->parser.history;
    struct stat st;
    if (fstat(r->file.fd, &st) != 0 || !S_ISREG(st.st_mode))
        return;
    double expected = 1.02 * (double)h->count * (double)st.st_size / (double)bytes_seen;
    if (expected * (sizeof(*h->operations) + sizeof(*h->returns)) < (double)memory_bytes / 2 &&
        expected < HISTORY_EVENTS_MAX)
        history_reserve(h, (uint32_t)expected);
}

static enum read_end read_on(struct reading *r, struct err *err)
{
    for (bool first = true;; first = false) {
        int code = text_file_read(&r->file, READ_BYTES, &r->bytes, err);
        if (code == ERR_TOO_LARGE)
            err_set(err, ERR_BAD_REQUEST,
                    "%.200s:%" PRIu32 ": a line or map is longer than the limit of %d bytes",
                    r->file.name, r->parser.line, HISTORY_UNIT_BYTES_MAX);
        size_t seen = r->bytes.len;
        if (code != 0 || parse_some(r, r->file.ended, err) != 0)
            return READ_FAILED;
        if (r->file.ended || (r->peeks && r->parser.history->event_count > 0))
            return READ_WHOLE;
        if (first && seen > 0)
            expect_operations(r, seen);
        if (!r->peeks && history_bytes(r->parser.history) + r->bytes.cap > memory_bytes)
            return READ_MEMORY;
        if (time_is_up(nullptr))
            return READ_TIME;
    }
}

/* If `*format` is HISTORY_AUTO, it is replaced by the detected format. */
static enum read_end read_history(const char *path, bool peeks, struct history *h,
                                  enum history_format *format, struct err *err)
{
    struct reading r = {.peeks = peeks};
    if (text_file_open(&r.file, path, err) != 0)
        return READ_FAILED;
    buf_init(&r.bytes, HISTORY_UNIT_BYTES_MAX + READ_BYTES);
    history_parser_init(&r.parser, h, path, *format);
    enum read_end end = read_on(&r, err);
    if (end == READ_WHOLE && h->event_count == 0) {
        err_set(err, ERR_USAGE, "%s: the file contains no operations", path);
        end = READ_FAILED;
    }
    *format = r.parser.format;
    history_parser_release(&r.parser);
    buf_release(&r.bytes);
    text_file_close(&r.file);
    return end;
}

/* ---- the text report ---- */

struct checked { /* the check of one file */
    const char *path;
    enum history_format format;
    struct history history;
    struct history_parts parts;
    struct history_limits limits;
    struct history_report report;
    struct history_proof proof;
    const char *ended_by; /* the option whose limit was reached, such as "--time" */
    const char *shortening_ended_by;
    uint32_t unknown;
    uint32_t initial_puts; /* the first operations stand for --initial, and are not in the file */
};

static FILE *json_file;

static const char *verdict_text(const struct checked *c)
{
    switch (c->report.verdict) {
    case VERDICT_LINEARIZABLE: return "linearizable";
    case VERDICT_VIOLATED: return "not linearizable";
    default: return "inconclusive";
    }
}

/* Prints how many keys each method checked, and the number of search steps. */
static void print_methods(const struct checked *c)
{
    char methods[HISTORY_METHODS_BYTES];
    history_methods_text(&c->parts, &c->report, methods);
    if (methods[0])
        printf("; %s", methods);
    if (c->report.steps > 0)
        printf(", %" PRIu64 " search steps", c->report.steps);
}

static bool anything_matters(const struct history *h, uint32_t first)
{
    for (uint32_t i = first; i < h->count; i++)
        if (history_matters(&h->operations[i]))
            return true;
    return false;
}

static void print_counts(const struct checked *c)
{
    const struct history *h = &c->history;
    uint32_t processes = history_process_count(h), count = h->count - c->initial_puts;
    printf("%s: %s: %" PRIu32 " operation%s by %" PRIu32 " process%s, %" PRIu32
           " with an unknown outcome",
           c->path, verdict_text(c), count, count == 1 ? "" : "s", processes,
           processes == 1 ? "" : "es", c->unknown);
    print_methods(c);
    if (c->report.verdict == VERDICT_LINEARIZABLE && !anything_matters(h, c->initial_puts))
        printf("; none succeeded, so nothing was checked");
    printf("\n");
}

static void print_operation(const struct checked *c, uint32_t which, struct buf *text)
{
    const struct history_operation *op = &c->history.operations[which];
    buf_clear(text);
    if (history_operation_text(&c->history, op, text) != 0)
        (void)buf_append_str(text, "…");
    if (which < c->initial_puts) {
        printf("    %-32s %s\n", "--initial", (const char *)text->data);
        return;
    }
    char lines[32];
    if (op->return_line)
        snprintf(lines, sizeof(lines), "%" PRIu32 "-%" PRIu32, op->call_line, op->return_line);
    else
        snprintf(lines, sizeof(lines), "%" PRIu32 "-", op->call_line);
    printf("  %c process %-4" PRIu32 " lines %-13s %s\n", which == c->proof.breaks ? '*' : ' ',
           op->process, lines, (const char *)text->data);
}

static void print_violation(const struct checked *c)
{
    const struct history_part *p = &c->parts.parts[c->report.violated];
    struct buf text;
    buf_init(&text, TEXT_BYTES);
    (void)history_part_text(p, &text);
    printf("%s (method %s): %s\n", (const char *)text.data, history_method_name(c->report.method),
           c->report.why);
    buf_release(&text);
}

static void print_proof(const struct checked *c)
{
    const struct history_part *p = &c->parts.parts[c->report.violated];
    struct buf text;
    buf_init(&text, TEXT_BYTES);
    printf("These %" PRIu32 " of its %" PRIu32 " operations cannot be put in any valid order:\n",
           c->proof.count, p->count);
    uint32_t left_out = c->proof.count > SHOWN_MAX ? c->proof.count - SHOWN_MAX : 0;
    if (left_out > 0)
        printf("    … %" PRIu32
               " earlier operations are omitted; --html and --json list all of them\n",
               left_out);
    for (uint32_t i = left_out; i < c->proof.count; i++)
        print_operation(c, c->proof.ops[i], &text);
    if (c->proof.breaks != HISTORY_NO_ID)
        printf("They are linearizable until the operation marked * returns, in line %" PRIu32 ".\n",
               c->history.operations[c->proof.breaks].return_line);
    else
        printf("The %s limit was reached before the first operation that breaks linearizability "
               "was found.\n",
               c->shortening_ended_by);
    if (!c->proof.smallest)
        printf("The %s limit was reached while minimizing, so fewer operations may be enough to "
               "show the violation.\n",
               c->shortening_ended_by);
    buf_release(&text);
}

static void suggest_initial(const struct checked *c)
{
    const struct history_operation *op =
        history_initial_witness(&c->parts.parts[c->report.violated]);
    if (!op)
        return;
    fflush(stdout);
    fprintf(stderr,
            "Keys are assumed to be absent at the start, but the %s of line %" PRIu32
            " finds a value that\n"
            "nothing has written yet. If the keys began with that value, give it with --initial.\n",
            history_kind_name(op->kind), op->call_line);
}

/* ---- the HTML and JSON reports ---- */

static int write_page(const struct checked *c, struct err *err)
{
    struct buf page;
    buf_init(&page, PAGE_BYTES);
    bool violated = c->report.verdict == VERDICT_VIOLATED;
    uint32_t shown = violated ? c->report.violated : 0;
    for (uint32_t i = 1; !violated && i < c->parts.count; i++)
        if (c->parts.parts[i].count > c->parts.parts[shown].count)
            shown = i;
    int code = history_page(c->parts.count > 0 ? &c->parts.parts[shown] : nullptr, &c->report,
                            violated ? &c->proof : nullptr, c->path, &page);
    if (code != 0) {
        err_set(err, code, "cannot write the page: it would be larger than %d bytes", PAGE_BYTES);
    } else {
        FILE *f = fopen(page_path, "we");
        bool good = f && fwrite(page.data, 1, page.len, f) == page.len;
        int why = errno;
        if (f && fclose(f) != 0 && good) {
            good = false;
            why = errno;
        }
        if (!good)
            code = err_errno(err, ERR_IO, why, "cannot write %s", page_path);
    }
    buf_release(&page);
    return code;
}

static void write_json_proof(struct json_writer *w, const struct checked *c)
{
    json_fields(w, "method", history_method_name(c->report.method), "why", c->report.why);
    if (c->proof.breaks != HISTORY_NO_ID)
        json_fields(w, "breaks_at_line", c->history.operations[c->proof.breaks].return_line);
    json_fields(w, "smallest", c->proof.smallest, "lines", JSON_OPEN_ARRAY);
    for (uint32_t i = 0; i < c->proof.count; i++)
        json_write(w, c->history.operations[c->proof.ops[i]].call_line);
    json_end(w);
    json_fields(w, "shortening_ended_by", JSON_IF(c->shortening_ended_by, c->shortening_ended_by));
}

static void write_json(const struct checked *c)
{
    struct json_writer *w = JSON_TO(json_file);
    json_begin(w, "file", c->path, "format", history_format_name(c->format), "result",
               verdict_text(c), "operations", c->history.count - c->initial_puts, "processes",
               history_process_count(&c->history), "unknown", c->unknown);
    for (int m = 0; m < METHOD_COUNT; m++)
        json_fields(w, JSON_FORMAT("by_%s", history_method_name((enum history_method)m)),
                    c->report.parts[m]);
    json_fields(w, "steps", c->report.steps);
    if (c->report.verdict == VERDICT_VIOLATED)
        write_json_proof(w, c);
    json_fields(w, "ended_by", JSON_IF(c->ended_by, c->ended_by));
    json_end_line(w);
}

/* ---- one file ---- */

static void judge(struct checked *c)
{
    c->limits = (struct history_limits){.forced = method_word > 0,
                                        .method = (enum history_method)(method_word - 1),
                                        .memory_bytes = memory_bytes,
                                        .stop = time_is_up};
    for (uint32_t i = 0; i < c->history.count; i++)
        c->unknown += c->history.operations[i].outcome == HISTORY_UNKNOWN;
    if (initial &&
        (c->format == HISTORY_JSON || strcmp(initial, "nil") != 0)) /* Jepsen's absent value */
        c->initial_puts = history_initial_set(&c->history, slice_str(initial));
    history_parts_init(&c->parts, &c->history);
    history_judge(&c->parts, &c->limits, &c->report);
    if (c->report.verdict == VERDICT_OPEN)
        c->ended_by = c->report.out_of_memory ? "--memory" : "--time";
}

/* Minimizes the violation. The verdict is flushed first, because this can take long. */
static void shorten(struct checked *c)
{
    uint64_t own_us = deadline_after(shorten_ms);
    const char *time_limit = own_us < deadline_us ? "--shorten" : "--time";
    deadline_us = own_us < deadline_us ? own_us : deadline_us;
    fflush(stdout);
    history_prove(&c->parts.parts[c->report.violated], c->report.method, &c->limits, &c->proof);
    if (!c->proof.smallest || c->proof.breaks == HISTORY_NO_ID)
        c->shortening_ended_by = time_is_up(nullptr) ? time_limit : "--memory";
    if (json_file != stdout)
        print_proof(c);
    fflush(stdout);
}

static int exit_status(enum history_verdict verdict)
{
    switch (verdict) {
    case VERDICT_LINEARIZABLE: return EXIT_DONE;
    case VERDICT_VIOLATED: return EXIT_VIOLATED;
    default: return EXIT_INCONCLUSIVE;
    }
}

static int say(struct checked *c)
{
    struct err err;
    if (c->report.verdict == VERDICT_UNFIT)
        return command_usage(&history_command,
                             "%s: --method %s cannot check this client history: %s", c->path,
                             history_method_name(c->report.method), c->report.why);
    if (json_file != stdout) {
        print_counts(c);
        if (c->report.verdict == VERDICT_VIOLATED)
            print_violation(c);
        if (c->ended_by)
            printf("inconclusive: the %s limit was reached; no violation was found before that\n",
                   c->ended_by);
    }
    if (c->report.verdict == VERDICT_VIOLATED)
        shorten(c);
    if (c->report.verdict == VERDICT_VIOLATED && !initial && json_file != stdout)
        suggest_initial(c);
    if (json_file)
        write_json(c);
    if (page_path && write_page(c, &err) != 0)
        return command_failed(&history_command, &err);
    return exit_status(c->report.verdict);
}

static int check_versioned(const struct checked *c)
{
    const struct history_limits limits = {.stop = time_is_up};
    struct ledger_report report;
    if (page_path || initial || method_word > 0)
        return command_usage(&history_command, "%s: %s does not apply to versioned records",
                             c->path,
                             page_path ? "--html"
                             : initial ? "--initial"
                                       : "--method");
    ledger_judge(&c->history, &limits, &report);
    if (json_file != stdout)
        versioned_print(c->path, &c->history, &report);
    if (json_file)
        versioned_write_json(json_file, c->path, &c->history, &report);
    return exit_status(report.verdict);
}

static int check_file(const char *path)
{
    struct checked c = {.path = path, .format = (enum history_format)format_word};
    struct err err;
    int status;
    deadline_us = deadline_after(time_ms);
    history_init(&c.history);
    enum read_end end = read_history(path, false, &c.history, &c.format, &err);
    if (end == READ_FAILED) {
        status = command_failed(&history_command, &err);
    } else if (end == READ_WHOLE && c.history.ledger) {
        status = check_versioned(&c);
    } else {
        c.report.verdict = VERDICT_OPEN;
        c.ended_by = end == READ_TIME ? "--time" : "--memory";
        if (end == READ_WHOLE) {
            c.ended_by = nullptr;
            judge(&c);
        }
        status = say(&c);
    }
    history_proof_release(&c.proof);
    history_parts_release(&c.parts);
    history_release(&c.history);
    return status;
}

/* Combines two exit statuses. An error takes precedence over a violation, and a violation over
 * an inconclusive result. */
static int worse(int a, int b)
{
    static const int order[] = {EXIT_INTERNAL, EXIT_USAGE, EXIT_VIOLATED, EXIT_INCONCLUSIVE};
    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++)
        if (a == order[i] || b == order[i])
            return order[i];
    return a ? a : b;
}

static int open_json(void)
{
    struct err err;
    json_file = strcmp(json_path, "-") == 0 ? stdout : fopen(json_path, "we");
    if (json_file)
        return EXIT_DONE;
    err_errno(&err, ERR_USAGE, errno, "cannot write %s", json_path);
    return command_failed(&history_command, &err);
}

static int close_json(void)
{
    struct err err;
    bool bad = ferror(json_file);
    if (json_file == stdout)
        return EXIT_DONE; /* program_main checks stdout for errors */
    if (fclose(json_file) == 0 && !bad)
        return EXIT_DONE;
    err_errno(&err, ERR_IO, errno, "cannot write %s", json_path);
    return command_failed(&history_command, &err);
}

static bool has_operations(const char *path, enum history_format format)
{
    struct history h;
    struct err ignored;
    deadline_us = UINT64_MAX;
    history_init(&h);
    (void)read_history(path, true, &h, &format, &ignored);
    bool any = h.event_count > 0;
    history_release(&h);
    return any;
}

/* Returns true if `path` is one of `paths`, or contains operations in any format. This protects
 * the first file in `--json *.json`, which the shell turns into the option's value. */
static bool is_history(const char *path, int count, const char *const *paths)
{
    for (int i = 0; i < count; i++)
        if (text_file_same(path, paths[i]))
            return true;
    for (int format = HISTORY_JSON; format_words[format] && text_file_filled(path); format++)
        if (has_operations(path, (enum history_format)format))
            return true;
    return false;
}

static int run_history(int count, const char *const *paths)
{
    if (page_path && count > 1)
        return command_usage(&history_command,
                             "--html accepts only one client history, but %d were given", count);
    if (page_path && is_history(page_path, count, paths))
        return command_usage(&history_command, "--html would overwrite the client history %s",
                             page_path);
    if (json_path && strcmp(json_path, "-") != 0 && is_history(json_path, count, paths))
        return command_usage(&history_command, "--json would overwrite the client history %s",
                             json_path);
    int status = json_path ? open_json() : EXIT_DONE;
    if (status != EXIT_DONE)
        return status;
    if (page_path && json_file && json_file != stdout && text_file_same(page_path, json_path))
        return worse(command_usage(&history_command, "--html would overwrite the file of --json"),
                     close_json());
    for (int i = 0; i < count; i++)
        status = worse(status, check_file(paths[i]));
    return json_file ? worse(status, close_json()) : status;
}
