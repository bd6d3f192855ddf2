/*
 * The shared feeds, as an interval tree: a treap that is ordered by the lower bounds, in which each
 * node knows the highest upper bound below it. The priorities are random, so clients cannot choose
 * ranges that make it deep.
 */
#include <string.h>

#include "lib/server/watch/watch_feed_internal.h"

static bool below(struct slice key, struct slice high)
{
    return high.len == 0 || slice_compare(key, high) < 0;
}

bool watch_selects(const struct watch_selection *s, struct slice key)
{
    return slice_compare(key, s->low) >= 0 && below(key, s->high);
}

/* Only one key lies between K and K followed by a zero byte. */
bool watch_selects_one_key(const struct watch_selection *s)
{
    return s->high.len == s->low.len + 1 && s->high.data[s->low.len] == 0 &&
           memcmp(s->low.data, s->high.data, s->low.len) == 0 && s->low.len > 0 &&
           s->low.len <= LIMIT_KEY_BYTES;
}

static int compare_numbers(uintptr_t a, uintptr_t b)
{
    return (a > b) - (a < b);
}

static int compare(const struct watch_selection *a, const struct watch_selection *b)
{
    int order = slice_compare(a->low, b->low);
    order = order ? order : slice_compare(a->high, b->high);
    order = order ? order : compare_numbers(a->parts, b->parts);
    return order ? order : compare_numbers((uintptr_t)a->encoder, (uintptr_t)b->encoder);
}

static void extend(struct watch_feed *f, const struct watch_feed *child)
{
    if (child && f->reach.len > 0 && below(f->reach, child->reach))
        f->reach = child->reach;
}

static struct watch_feed *updated(struct watch_feed *f)
{
    f->reach = f->selection.high;
    extend(f, f->left);
    extend(f, f->right);
    return f;
}

/* Divides a tree into the feeds before `at` and those after it. */
static void split(struct watch_feed *tree, const struct watch_selection *at,
                  struct watch_feed **before, struct watch_feed **after)
{
    if (!tree) {
        *before = *after = nullptr;
    } else if (compare(&tree->selection, at) < 0) {
        split(tree->right, at, &tree->right, after);
        *before = updated(tree);
    } else {
        split(tree->left, at, before, &tree->left);
        *after = updated(tree);
    }
}

static struct watch_feed *join(struct watch_feed *before, struct watch_feed *after)
{
    if (!before || !after)
        return before ? before : after;
    if (before->priority > after->priority) {
        before->right = join(before->right, after);
        return updated(before);
    }
    after->left = join(before, after->left);
    return updated(after);
}

struct watch_feed *watch_index_find(struct watch_feed *tree, const struct watch_selection *s)
{
    int order;
    while (tree && (order = compare(s, &tree->selection)) != 0)
        tree = order < 0 ? tree->left : tree->right;
    return tree;
}

struct watch_feed *watch_index_insert(struct watch_feed *tree, struct watch_feed *f)
{
    struct watch_feed *before, *after;
    split(tree, &f->selection, &before, &after);
    f->left = f->right = nullptr;
    return join(join(before, updated(f)), after);
}

struct watch_feed *watch_index_remove(struct watch_feed *tree, const struct watch_feed *f)
{
    if (tree == f)
        return join(f->left, f->right);
    if (compare(&f->selection, &tree->selection) < 0)
        tree->left = watch_index_remove(tree->left, f);
    else
        tree->right = watch_index_remove(tree->right, f);
    return updated(tree);
}

void watch_index_visit(struct watch_feed *tree, struct slice key,
                       void (*each)(void *, struct watch_feed *), void *argument)
{
    for (; tree && below(key, tree->reach); tree = tree->right) {
        watch_index_visit(tree->left, key, each, argument);
        if (slice_compare(key, tree->selection.low) < 0)
            return;
        if (below(key, tree->selection.high))
            each(argument, tree);
    }
}
