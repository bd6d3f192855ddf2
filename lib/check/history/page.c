/*
 * Renders a history as an HTML page. A violation comes first, as one sentence and the few
 * operations that show it, followed by the operations that led up to it.
 *
 * Each process has a row, and each operation a bar from its call to its return. Bars are
 * positioned by the order of events, not by time: each event is a grid line, and the browser
 * spaces the lines so that every bar fits its text.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/html.h"
#include "lib/base/mem.h"
#include "lib/check/history/check_internal.h"
#include "lib/check/history/proof.h"

static const unsigned char history_css[] = {
#embed "page.css" suffix(, )
    0};

enum { BARS_MAX = 2000, LISTED_MAX = 10000, ROWS_IN_SIGHT = 6, TEXT_BYTES = 1 << 16 };

struct page {
    FILE *out;
    const struct history_part *part;
    const struct history_report *report;
    const struct history_proof *proof; /* NULL without a violation */
    /* the operation that breaks linearizability, or NULL */
    const struct history_operation *impossible;
    uint32_t until; /* the position where the page ends */
    struct buf text;
};

struct grid {
    uint64_t positions[2 * BARS_MAX], processes[BARS_MAX]; /* sorted */
    uint32_t position_count, process_count;
    uint32_t top; /* index of the process in the first row */
};

static const struct history_operation *operation(const struct page *g, uint32_t op)
{
    return &g->part->history->operations[op];
}

static bool in_proof(const struct page *g, uint32_t op)
{
    uint32_t low = 0, high = g->proof ? g->proof->count : 0;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (g->proof->ops[middle] < op)
            low = middle + 1;
        else
            high = middle;
    }
    return g->proof && low < g->proof->count && g->proof->ops[low] == op;
}

/* The result is valid until the next call. */
static const char *text_of(struct page *g, const struct history_operation *op)
{
    buf_clear(&g->text);
    /* long strings are abbreviated, so it fits */
    (void)history_operation_text(g->part->history, op, &g->text);
    return (const char *)g->text.data;
}

static const char *part_text(struct page *g)
{
    buf_clear(&g->text);
    (void)history_part_text(g->part, &g->text);
    return (const char *)g->text.data;
}

static void put_operation(struct page *g, const struct history_operation *op)
{
    html_between(g->out, "<code>", text_of(g, op), "</code>");
}

/* Prints an operation without its version and index, and without its key if the part has only
 * one. */
static void put_briefly(struct page *g, const struct history_operation *op)
{
    static const char no_key[] = " \"\"";
    struct history_operation brief = *op;
    bool keyless = g->part->key_count == 1 && op->kind != HISTORY_BATCH;
    brief.version = brief.index = 0;
    brief.key = keyless ? 0 : op->key;
    const char *text = text_of(g, &brief), *key = keyless ? strstr(text, no_key) : nullptr;
    fputs("<code>", g->out);
    if (key)
        html_put_slice(g->out, slice_of(text, (size_t)(key - text)));
    html_between(g->out, "", key ? key + strlen(no_key) : text, "</code>");
}

/* ---- the explanation ---- */

/* The possible origin of the value that the impossible operation saw. */
struct source {
    uint32_t value;
    bool exists;   /* a write of it was called in time, or it is the absent value */
    uint32_t over; /* the position by which all these writes had returned */
};

static uint32_t value_after(const struct history_operation *op)
{
    return op->kind == HISTORY_DELETE ? 0 : op->value;
}

static bool replaces_value(const struct history_operation *op)
{
    return op->kind == HISTORY_PUT || op->kind == HISTORY_CAS || op->kind == HISTORY_DELETE;
}

/* Returns false if the operation did not see a single value, or if appends or batches may also
 * have produced values. */
static bool find_source(const struct page *g, struct source *s)
{
    const struct history_operation *bad = g->impossible;
    *s = (struct source){.value = bad->kind == HISTORY_CAS ? bad->expect : bad->value};
    s->exists = s->value == 0;
    for (uint32_t i = 0; i < g->part->count; i++) {
        const struct history_operation *op = operation(g, g->part->ops[i]);
        if (op == bad || op->call > bad->ret || history_is_read(op))
            continue;
        if (!replaces_value(op))
            return false;
        if (op->key == bad->key && value_after(op) == s->value) {
            s->exists = true;
            s->over = op->ret > s->over ? op->ret : s->over;
        }
    }
    return bad->kind == HISTORY_GET || bad->kind == HISTORY_CAS;
}

/* Finds an operation that wrote or read a later value, and returned before the impossible one
 * was called. */
static const struct history_operation *find_witness(const struct page *g, const struct source *s)
{
    const struct history_operation *bad = g->impossible;
    bool versions = g->report->method == METHOD_INDEX && bad->kind == HISTORY_GET && bad->version;
    for (uint32_t i = g->proof->count; i-- > 0;) {
        const struct history_operation *op = operation(g, g->proof->ops[i]);
        bool later = op->call >= s->over || (versions && op->version > bad->version);
        if ((replaces_value(op) || op->kind == HISTORY_GET) && op->key == bad->key &&
            value_after(op) != s->value && later && op->ret < bad->call)
            return op;
    }
    return nullptr;
}

/* Finds an append that is missing from a get's result, although it had returned and no write can
 * have replaced it since. */
static const struct history_operation *find_missed(const struct page *g)
{
    const struct history_operation *bad = g->impossible;
    const struct intern *values = &g->part->history->values;
    uint32_t replaced = 0;
    if (bad->kind != HISTORY_GET)
        return nullptr;
    for (uint32_t i = 0; i < g->part->count; i++) {
        const struct history_operation *op = operation(g, g->part->ops[i]);
        if (op->call < bad->ret && !history_is_read(op) && op->kind != HISTORY_APPEND)
            replaced = op->ret > replaced ? op->ret : replaced;
    }
    struct slice read = bad->value ? intern_get(values, bad->value) : slice_str("");
    for (uint32_t i = g->proof->count; i-- > 0;) {
        const struct history_operation *op = operation(g, g->proof->ops[i]);
        if (op->kind != HISTORY_APPEND || op->key != bad->key || op->value == 0 ||
            op->call < replaced || op->ret > bad->call)
            continue;
        struct slice added = intern_get(values, op->value);
        if (!memmem(read.data, read.len, added.data, added.len))
            return op;
    }
    return nullptr;
}

/* Describes what went wrong with the impossible operation. Sets *witness to the operation that
 * proves it, if one is found. */
static const char *diagnose(const struct page *g, const struct history_operation **witness)
{
    static const char otherwise[] = "got an answer that no order of the operations explains";
    struct source source;
    if (!find_source(g, &source)) {
        *witness = find_missed(g);
        return *witness ? "missed an append" : otherwise;
    }
    if (!source.exists)
        return "saw a value that no operation had written by then";
    *witness = find_witness(g, &source);
    return *witness ? "saw a state that had already been overwritten" : otherwise;
}

static void put_sentence(struct page *g)
{
    const struct history_operation *witness = nullptr;
    if (!g->impossible) {
        fputs("No order of these operations explains all their answers", g->out);
        return;
    }
    fprintf(g->out, "Process %" PRIu32 " %s: ", g->impossible->process, diagnose(g, &witness));
    put_briefly(g, g->impossible);
    if (!witness)
        return;
    fprintf(g->out, " began after process %" PRIu32 " had finished ", witness->process);
    put_briefly(g, witness);
}

/* ---- bars ---- */

static uint32_t sort_unique(uint64_t *numbers, uint32_t count)
{
    uint64_t *spare = mem_alloc((count + UINT64_C(1)) * sizeof(*spare));
    uint32_t n = 0;
    sort_numbers(numbers, spare, count);
    for (uint32_t i = 0; i < count; i++)
        if (n == 0 || numbers[n - 1] != numbers[i])
            numbers[n++] = numbers[i];
    mem_free(spare);
    return n;
}

/* Returns how many of the sorted numbers are smaller than `n`. */
static uint32_t rank_of(const uint64_t *numbers, uint32_t count, uint64_t n)
{
    uint32_t low = 0, high = count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (numbers[middle] < n)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void lay_out(const struct page *g, const uint32_t *ops, uint32_t count, struct grid *grid)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct history_operation *op = operation(g, ops[i]);
        grid->positions[grid->position_count++] = op->call;
        if (op->ret < g->until)
            grid->positions[grid->position_count++] = op->ret;
        grid->processes[i] = op->process;
    }
    grid->position_count = sort_unique(grid->positions, grid->position_count);
    grid->process_count = sort_unique(grid->processes, count);
    if (g->impossible && grid->process_count > ROWS_IN_SIGHT)
        grid->top = rank_of(grid->processes, grid->process_count, g->impossible->process);
}

/* Grid lines are numbered from 1, and the first column holds the process names. */
static uint32_t column_of(const struct grid *grid, uint32_t position)
{
    return 2 + rank_of(grid->positions, grid->position_count, position);
}

static uint32_t row_of(const struct grid *grid, uint64_t process)
{
    uint32_t place = rank_of(grid->processes, grid->process_count, process);
    return 1 + (place < grid->top ? place + grid->process_count : place) - grid->top;
}

static void put_details(struct page *g, const struct history_operation *op)
{
    fputs("<span>", g->out);
    put_operation(g, op);
    fprintf(g->out, "\nprocess %" PRIu32 ", called in line %" PRIu32, op->process, op->call_line);
    if (op->call_ns)
        fprintf(g->out, " at %" PRIu64 " ns", op->call_ns);
    if (op->outcome == HISTORY_UNKNOWN)
        fputs("\nnever returned, or returned an unknown outcome", g->out);
    else
        fprintf(g->out, "\nreturned in line %" PRIu32, op->return_line);
    if (op->outcome != HISTORY_UNKNOWN && op->return_ns)
        fprintf(g->out, " at %" PRIu64 " ns", op->return_ns);
    fputs("</span>", g->out);
}

/* Draws the bar of ops[0]. The bar of an operation that never returned ends at its process's
 * next call. */
static void put_bar(struct page *g, const struct grid *grid, const uint32_t *ops, uint32_t count)
{
    const struct history_operation *op = operation(g, ops[0]);
    bool open = op->ret >= g->until;
    bool judged = g->impossible || g->report->verdict == VERDICT_LINEARIZABLE;
    uint32_t end = op->ret;
    for (uint32_t i = 1; i < count && end == HISTORY_NEVER; i++)
        if (operation(g, ops[i])->process == op->process)
            end = operation(g, ops[i])->call;
    fprintf(g->out,
            "<div class=\"op%s%s%s\" tabindex=\"0\" data-line=\"%" PRIu32
            "\" style=\"grid-area:%" PRIu32 "/%" PRIu32 "/auto/%" PRIu32 "\">",
            op->ret == HISTORY_NEVER ? " unknown" : "", in_proof(g, ops[0]) ? " shows" : "",
            op == g->impossible ? " impossible"
            : open              ? " open"
            : judged            ? " fits"
                                : "",
            op->call_line, row_of(grid, op->process), column_of(grid, op->call),
            column_of(grid, end));
    put_briefly(g, op);
    put_details(g, op);
    fputs("</div>\n", g->out);
}

static void put_bars(struct page *g, const char *name, const uint32_t *ops, uint32_t count)
{
    struct grid *grid = mem_zalloc(sizeof(*grid));
    lay_out(g, ops, count, grid);
    fprintf(g->out,
            "<div class=\"scroll%s\"><div class=\"time %s\" style=\"grid-template-columns:"
            "var(--names) repeat(%" PRIu32 ",auto)%s\">\n",
            g->proof ? " from-end" : "", name, grid->position_count - (g->impossible != nullptr),
            g->impossible ? " 1rem" : "");
    for (uint32_t i = 0; i < grid->process_count; i++)
        fprintf(g->out,
                "<div class=\"row\" style=\"grid-row:%" PRIu32 "\"><b>%" PRIu64 "</b></div>\n",
                row_of(grid, grid->processes[i]), grid->processes[i]);
    for (uint32_t i = 0; i < count; i++)
        put_bar(g, grid, ops + i, count - i);
    if (g->impossible)
        fprintf(g->out, "<div class=\"end\" style=\"grid-area:1/-2/%" PRIu32 "\"></div>\n",
                grid->process_count + 1);
    fputs("</div></div>\n", g->out);
    mem_free(grid);
}

/* Draws the last operations before the end of the page, and always includes the impossible one.
 * Returns the number drawn. */
static uint32_t put_last(struct page *g, const char *name, const uint32_t *ops, uint32_t count)
{
    uint32_t chosen[BARS_MAX], first = BARS_MAX;
    uint32_t space = BARS_MAX - (g->impossible != nullptr);
    for (uint32_t i = count; i-- > 0;) {
        const struct history_operation *op = operation(g, ops[i]);
        if (op == g->impossible || (space > 0 && op->call < g->until)) {
            chosen[--first] = ops[i];
            space -= op != g->impossible;
        }
    }
    put_bars(g, name, chosen + first, BARS_MAX - first);
    return BARS_MAX - first;
}

/* ---- sections ---- */

static void put_violation(struct page *g)
{
    const struct history_proof *proof = g->proof;
    fputs("<section><p class=\"lead\" id=\"why\">", g->out);
    put_sentence(g);
    fputs(".</p>\n", g->out);
    put_last(g, "proof", proof->ops, proof->count);
    fprintf(
        g->out,
        "<p class=\"dim\">Time runs to the right. Each operation must appear to take effect at one "
        "moment within its bar%s. For these operations, no choice of moments explains the answers.",
        g->report->method == METHOD_INDEX ? ", in the order of the log" : "");
    if (g->impossible)
        html_between(g->out, " Up to the dashed line the client history of ", part_text(g),
                     " is linearizable. Other keys may have earlier violations.");
    fprintf(
        g->out,
        "</p>\n<details%s><summary>%s that shows the violation: %" PRIu32 " operation%s</summary>\n"
        "<table><tr><th>line<th>process<th>operation</tr>\n",
        proof->count <= ROWS_IN_SIGHT ? " open" : "",
        proof->smallest ? "The smallest set" : "A set", proof->count, proof->count == 1 ? "" : "s");
    for (uint32_t i = 0; i < proof->count && i < LISTED_MAX; i++) {
        const struct history_operation *op = operation(g, proof->ops[i]);
        fprintf(g->out, "<tr><td>%" PRIu32 "<td>%" PRIu32 "<td class=\"long%s", op->call_line,
                op->process, op == g->impossible ? " bad\">✗ " : "\">");
        put_operation(g, op);
        fputs("</tr>\n", g->out);
    }
    fprintf(g->out,
            "</table>%s<p class=\"dim\">In the whole client history, the method “%s” found this "
            "violation",
            proof->count > LISTED_MAX ? "<p>… The output of --json lists the rest.</p>" : "",
            history_method_name(g->report->method));
    html_between(g->out, ": ", g->report->why, ".</p></details></section>\n");
}

static void put_part(struct page *g)
{
    html_between(g->out, "<section><h2>What happened to ", part_text(g),
                 g->impossible ? " until then</h2>\n" : "</h2>\n");
    fputs("<p class=\"legend\"><span class=\"op fits\">linearizable so far</span>", g->out);
    if (g->proof)
        fputs("<span class=\"op shows\">shows the violation</span>"
              "<span class=\"op impossible\">impossible</span>"
              "<span class=\"op open\">still in flight</span>",
              g->out);
    fputs("<span class=\"op open unknown\">outcome unknown</span></p>\n", g->out);
    uint32_t shown = put_last(g, "all", g->part->ops, g->part->count);
    fprintf(g->out,
            "<p class=\"dim\">%" PRIu32 " of %" PRIu32 " operations are shown%s. "
            "Point at a bar or tap it for details.</p></section>\n",
            shown, g->part->count,
            g->proof ? "" : ", for the key or key group with the most operations");
}

int history_page(const struct history_part *p, const struct history_report *report,
                 const struct history_proof *proof, const char *title, struct buf *out)
{
    static const struct html_page heads[] = {
        [VERDICT_LINEARIZABLE] = {.verdict = "linearizable", .tone = HTML_GOOD},
        [VERDICT_VIOLATED] = {.verdict = "not linearizable", .tone = HTML_BAD},
        [VERDICT_OPEN] = {.verdict = "inconclusive", .tone = HTML_UNSURE},
        [VERDICT_UNFIT] = {.verdict = "inconclusive", .tone = HTML_UNSURE},
    };
    struct html_page head = heads[report->verdict];
    struct html_draft draft;
    struct page g = {.part = p, .report = report, .proof = proof, .until = HISTORY_NEVER};
    if (proof && proof->breaks != HISTORY_NO_ID) {
        g.impossible = operation(&g, proof->breaks);
        g.until = proof->until;
    }
    g.out = html_draft_open(&draft);
    buf_init(&g.text, TEXT_BYTES);
    head.title = basename(title);
    head.style = (const char *)history_css;
    html_begin(g.out, &head);
    if (proof)
        put_violation(&g);
    if (!p || p->count == 0)
        fputs("<section class=\"lead\">No operation was checked.</section>\n", g.out);
    else if (!proof || proof->count < p->count)
        put_part(&g);
    html_end(g.out);
    buf_release(&g.text);
    return html_draft_append(&draft, out);
}
