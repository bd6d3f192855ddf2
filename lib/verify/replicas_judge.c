/*
 * Decides whether two nodes disagree about a key, when their responses may come from different
 * indexes. An index is a version here (RaftKV-Index), not a log index.
 *
 * The state at a given index is the same on every node, and a row of version v in the state at
 * index a is in every state from v to a. The other node must therefore have that row if its own
 * index lies in this range. Outside the range a difference proves nothing, and one node must be
 * asked again.
 */
#include "lib/verify/replicas_internal.h"

/* Judges the case that `x` has the row and `y` does not. */
static enum replicas_verdict one_has(const struct replicas_view *x, const struct replicas_view *y,
                                     enum replicas_verdict ask_x, enum replicas_verdict ask_y,
                                     kv_version *min_index)
{
    if (x->row.version > y->index) { /* `y` has not applied the write yet */
        *min_index = x->row.version;
        return ask_y;
    }
    if (x->index >= y->index)
        return REPLICAS_DIFFER;
    *min_index = y->index; /* the key may have been deleted since */
    return ask_x;
}

/* Judges the case that both have the row, and `newer` has the higher version. */
static enum replicas_verdict newer_has(const struct replicas_view *newer,
                                       const struct replicas_view *older, enum replicas_verdict ask,
                                       kv_version *min_index)
{
    if (newer->row.version <= older->index)
        return REPLICAS_DIFFER;
    *min_index = newer->row.version;
    return ask;
}

const char *replicas_difference(const struct row *a, const struct row *b)
{
    if (slice_compare(a->value, b->value) != 0)
        return "the values";
    if (a->timestamp_ms != b->timestamp_ms)
        return "the timestamps";
    if (a->created != b->created)
        return "the versions that created it";
    if (a->writes != b->writes)
        return "the numbers of writes";
    return a->lease != b->lease ? "the leases" : nullptr;
}

enum replicas_verdict replicas_judge(const struct replicas_view *a, const struct replicas_view *b,
                                     kv_version *min_index)
{
    *min_index = 0;
    if (!a->there && !b->there)
        return REPLICAS_SAME;
    /* A row whose version is higher than the index of its own state is always wrong. */
    if ((a->there && a->row.version > a->index) || (b->there && b->row.version > b->index))
        return REPLICAS_DIFFER;
    if (!b->there)
        return one_has(a, b, REPLICAS_ASK_A, REPLICAS_ASK_B, min_index);
    if (!a->there)
        return one_has(b, a, REPLICAS_ASK_B, REPLICAS_ASK_A, min_index);
    if (a->row.version > b->row.version)
        return newer_has(a, b, REPLICAS_ASK_B, min_index);
    if (a->row.version < b->row.version)
        return newer_has(b, a, REPLICAS_ASK_A, min_index);
    return replicas_difference(&a->row, &b->row) ? REPLICAS_DIFFER : REPLICAS_SAME;
}
