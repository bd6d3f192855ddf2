/* The model of comparisons and range reads. It uses key numbers, which have the order of the keys. */
#include "lib/check/sim/sim_internal.h"

uint32_t sim_span_keys(const struct sim_step *step)
{
    if (!sim_step_has_span(step) || step->end == SIM_NO_KEY)
        return 1u << step->key;
    uint32_t end = step->end == 0 ? SIM_KEYS_MAX : step->end;
    return end > step->key ? (1u << end) - (1u << step->key) : 0;
}

struct sim_version sim_view_find(const struct sim *s, struct sim_view view, uint32_t key)
{
    struct sim_version v = sim_model_version(s, key, view.at + (view.own >> key & 1));
    if (v.value.record == 0)
        v = (struct sim_version){};
    return v;
}

struct sim_rows sim_view_rows(const struct sim *s, struct sim_view view, uint32_t keys)
{
    struct sim_rows rows = {.view = view};
    for (uint32_t key = 0; key < SIM_KEYS_MAX; key++)
        if (keys >> key & 1 && sim_view_find(s, view, key).version > 0)
            rows.keys[rows.count++] = (uint8_t)key;
    return rows;
}

/* Returns the sign of the difference in a field other than the key. */
static int difference(const struct sim *s, const struct sim_version *a, const struct sim_version *b,
                      enum row_field field)
{
    uint8_t texts[2][SIM_VALUE_BYTES];
    const uint64_t x[ROW_FIELDS] = {0, a->writes, a->created, a->version, 0, a->lease};
    const uint64_t y[ROW_FIELDS] = {0, b->writes, b->created, b->version, 0, b->lease};
    if (field == FIELD_VALUE)
        return slice_compare(sim_value_text(s, a->value, texts[0]),
                             sim_value_text(s, b->value, texts[1]));
    return ((int64_t)x[field] > (int64_t)y[field]) - ((int64_t)x[field] < (int64_t)y[field]);
}

static bool relates(const struct sim *s, struct sim_version row, const struct sim_step *step)
{
    const uint64_t n = step->number;
    const struct sim_version operand = {
        .version = n, .created = n, .writes = n, .lease = n, .value = step->value};
    int sign = difference(s, &row, &operand, step->field);
    const bool holds[TXN_RELATIONS] = {[TXN_EQUAL] = sign == 0,
                                       [TXN_GREATER] = sign > 0,
                                       [TXN_LESS] = sign < 0,
                                       [TXN_UNEQUAL] = sign != 0};
    return holds[step->relation];
}

bool sim_rows_compare(const struct sim *s, const struct sim_rows *rows, const struct sim_step *step)
{
    if (rows->count == 0)
        return step->field != FIELD_VALUE && relates(s, (struct sim_version){}, step);
    for (uint32_t i = 0; i < rows->count; i++)
        if (!relates(s, sim_view_find(s, rows->view, rows->keys[i]), step))
            return false;
    return true;
}

static bool is_within(uint64_t number, int64_t least, int64_t most)
{
    return (least == 0 || (int64_t)number >= least) && (most == 0 || (int64_t)number <= most);
}

static bool goes_before(const struct sim *s, struct sim_view view, uint32_t a, uint32_t b,
                        const struct range_query *q)
{
    const struct sim_version x = sim_view_find(s, view, a), y = sim_view_find(s, view, b);
    int sign = q->order == FIELD_KEY ? (int)a - (int)b : difference(s, &x, &y, q->order);
    return q->descending ? sign > 0 : sign < 0;
}

/* An insertion sort leaves equal rows in the order of their keys. */
bool sim_rows_select(const struct sim *s, struct sim_rows *rows, const struct range_query *q)
{
    const struct sim_rows all = *rows;
    rows->count = 0;
    for (uint32_t i = 0; i < all.count && !q->count_only; i++) {
        const struct sim_version v = sim_view_find(s, all.view, all.keys[i]);
        if (!is_within(v.version, q->min_version, q->max_version) ||
            !is_within(v.created, q->min_created, q->max_created))
            continue;
        uint32_t at = rows->count++;
        for (; at > 0 && goes_before(s, all.view, all.keys[i], rows->keys[at - 1], q); at--)
            rows->keys[at] = rows->keys[at - 1];
        rows->keys[at] = all.keys[i];
    }
    if (q->limit == 0 || rows->count <= q->limit)
        return false;
    if (q->order != FIELD_KEY)
        MARK(SORTED_AND_CUT);
    rows->count = (uint8_t)q->limit;
    return true;
}
