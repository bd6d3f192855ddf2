/* The search is the greedy one of E. Myers, "An O(ND) Difference Algorithm and Its Variations" (1986). */
#include "cmd/raftkv-ctl/undo/line_diff.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "cmd/raftkv-ctl/ctl.h"
#include "lib/base/mem.h"

constexpr int CONTEXT_LINES = 3;
/* Beyond these limits, all lines from the first change to the last count as changed, so the time stays linear. */
constexpr int EDITS_MAX = 1000;
constexpr int64_t MATCHES_PER_LINE = 64;

struct side {
    const uint8_t *text;
    int count;
    uint32_t *starts; /* of each line, and of the end */
    bool *changed;    /* for each line, and false for the end */
};

static bool is_text(const struct slice *value)
{
    return !value || value->len == 0 ||
           (!memchr(value->data, 0, value->len) && printable_is_text(*value));
}

static bool has_lines(const struct slice *value)
{
    return value && value->len > 1 && memchr(value->data, '\n', value->len - 1);
}

bool line_diff_suits(const struct slice *from, const struct slice *to)
{
    return (has_lines(from) || has_lines(to)) && is_text(from) && is_text(to);
}

static struct side split(const struct slice *value)
{
    const size_t len = value ? value->len : 0;
    struct side s = {.text = len > 0 ? value->data : (const uint8_t *)""};
    size_t space = 2;
    for (size_t i = 0; i < len; i++)
        space += s.text[i] == '\n';
    s.starts = mem_calloc(space, sizeof(*s.starts));
    s.changed = mem_calloc(space, sizeof(*s.changed));
    for (size_t i = 0; i < len; i++)
        if (s.text[i] == '\n' || i + 1 == len)
            s.starts[++s.count] = (uint32_t)i + 1;
    return s;
}

static struct slice line_at(const struct side *s, int i)
{
    return slice_of(s->text + s->starts[i], s->starts[i + 1] - s->starts[i]);
}

static bool is_same(const struct side *a, int x, const struct side *b, int y)
{
    return slice_compare(line_at(a, x), line_at(b, y)) == 0;
}

/* ---- the search ---- */

/* Returns where the table has the furthest line of the first side that `edits` edits reach on a diagonal. */
static int cell(int edits, int diagonal)
{
    return edits * (edits + 1) / 2 + (diagonal + edits) / 2;
}

static bool ends_with_insertion(const int *reach, int edits, int diagonal)
{
    return diagonal == -edits || (diagonal != edits && reach[cell(edits - 1, diagonal - 1)] <
                                                           reach[cell(edits - 1, diagonal + 1)]);
}

static void mark_path(struct side *a, struct side *b, const int *reach, int edits, int diagonal)
{
    for (; edits > 0; edits--) {
        const bool inserts = ends_with_insertion(reach, edits, diagonal);
        diagonal += inserts ? 1 : -1;
        const int x = reach[cell(edits - 1, diagonal)];
        if (inserts)
            b->changed[x - diagonal] = true;
        else
            a->changed[x] = true;
    }
}

/* Marks the fewest lines that differ, or returns false at a limit. */
static bool mark_fewest(struct side *a, struct side *b)
{
    const int edits_max = MIN(a->count + b->count, EDITS_MAX);
    int *reach = mem_calloc((size_t)cell(edits_max, edits_max) + 1, sizeof(*reach));
    int64_t matches_left = MATCHES_PER_LINE * (a->count + b->count + EDITS_MAX);
    bool found = false;
    for (int edits = 0; !found && edits <= edits_max; edits++) {
        for (int k = -edits; !found && matches_left > 0 && k <= edits; k += 2) {
            int x = 0;
            if (edits > 0)
                x = ends_with_insertion(reach, edits, k) ? reach[cell(edits - 1, k + 1)]
                                                         : reach[cell(edits - 1, k - 1)] + 1;
            for (; x < a->count && x - k < b->count && is_same(a, x, b, x - k); x++)
                matches_left--;
            reach[cell(edits, k)] = x;
            found = x == a->count && x - k == b->count;
            if (found)
                mark_path(a, b, reach, edits, k);
        }
    }
    mem_free(reach);
    return found;
}

static void mark_changes(struct side *a, struct side *b)
{
    int first = 0, a_end = a->count, b_end = b->count;
    if (a_end > 0 && b_end > 0 && mark_fewest(a, b))
        return;
    while (first < MIN(a_end, b_end) && is_same(a, first, b, first))
        first++;
    for (; first < MIN(a_end, b_end) && is_same(a, a_end - 1, b, b_end - 1); b_end--)
        a_end--;
    for (int x = first; x < a_end; x++)
        a->changed[x] = true;
    for (int y = first; y < b_end; y++)
        b->changed[y] = true;
}

/* ---- the output ---- */

static bool ends_line(const struct side *s)
{
    return s->count > 0 && s->text[s->starts[s->count] - 1] == '\n';
}

/* Prints one line after its sign. A missing newline is mentioned only if the other side has one,
 * because most values have none. */
static void print_line(char sign, const struct side *s, int i, const struct side *other)
{
    struct slice line = line_at(s, i);
    const bool has_newline = line.data[line.len - 1] == '\n';
    line.len -= has_newline;
    printf("  %c", sign);
    print_escaped(line);
    puts(has_newline || !ends_line(other) ? "" : "\n  \\ no newline at the end");
}

static void print_changes(const struct side *a, const struct side *b)
{
    for (int x = 0, y = 0; x < a->count || y < b->count;) {
        int same = 0;
        while (x + same < a->count && y + same < b->count && !a->changed[x + same] &&
               !b->changed[y + same])
            same++;
        const bool is_last = x + same == a->count && y + same == b->count;
        const int after = x + y > 0 ? MIN(same, CONTEXT_LINES) : 0;
        const int before = is_last ? 0 : MIN(same - after, CONTEXT_LINES);
        for (int i = 0; i < after; i++)
            print_line(' ', a, x + i, b);
        x += same;
        y += same;
        if (!is_last && after + before < same)
            printf("  @@ -%d +%d @@\n", x - before + 1, y - before + 1);
        for (int i = before; i > 0; i--)
            print_line(' ', a, x - i, b);
        for (; a->changed[x]; x++)
            print_line('-', a, x, b);
        for (; b->changed[y]; y++)
            print_line('+', b, y, a);
    }
}

void line_diff_print(const struct slice *from, const struct slice *to)
{
    if (!from && !to)
        return;
    if (!is_text(from) || !is_text(to)) {
        if (from && to)
            printf("  (binary, from %zu to %zu bytes)\n", from->len, to->len);
        else
            printf("  (binary, %zu bytes)\n", from ? from->len : to->len);
        return;
    }
    struct side a = split(from), b = split(to);
    mark_changes(&a, &b);
    print_changes(&a, &b);
    mem_free(a.starts);
    mem_free(a.changed);
    mem_free(b.starts);
    mem_free(b.changed);
}
