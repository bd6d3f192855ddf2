/* The hierarchical fair queue; see fair_queue.h. */
#include "lib/policy/fair_queue.h"

#include <bsd/sys/tree.h>
#include <stddef.h>

#include "lib/base/check.h"
#include "lib/base/mem.h"

RB_HEAD(fair_ids, fair_group);
RB_HEAD(fair_tags, fair_group);
RB_HEAD(fair_burdens, fair_group);

/* A group exists only while it has items. One of the last level has the items, and the others have children. */
struct fair_group {
    struct fair_group *parent;
    uint64_t id;
    uint64_t start, tag; /* in the parent's virtual time */
    uint64_t time;       /* the virtual time of its children */
    uint64_t arrival;    /* decides between equal tags */
    uint64_t arrivals;
    uint64_t burden; /* the sum of its items' burdens */
    struct fair_ids by_id;
    struct fair_tags by_tag;
    struct fair_burdens by_burden;
    TAILQ_HEAD(fair_items, fair_item) items;
    RB_ENTRY(fair_group) id_link, tag_link, burden_link;
};

struct fair_queue {
    struct fair_group root;
};

static int compare_ids(const struct fair_group *a, const struct fair_group *b)
{
    return a->id < b->id ? -1 : a->id > b->id;
}

static int compare_tags(const struct fair_group *a, const struct fair_group *b)
{
    if (a->tag != b->tag)
        return a->tag < b->tag ? -1 : 1;
    return a->arrival < b->arrival ? -1 : a->arrival > b->arrival;
}

static int compare_burdens(const struct fair_group *a, const struct fair_group *b)
{
    if (a->burden != b->burden)
        return a->burden < b->burden ? -1 : 1;
    return compare_ids(a, b);
}

RB_PROTOTYPE(fair_burdens, fair_group, burden_link, compare_burdens)
RB_GENERATE(fair_burdens, fair_group, burden_link, compare_burdens)
RB_PROTOTYPE(fair_ids, fair_group, id_link, compare_ids)
RB_PROTOTYPE(fair_tags, fair_group, tag_link, compare_tags)
RB_GENERATE(fair_ids, fair_group, id_link, compare_ids)
RB_GENERATE(fair_tags, fair_group, tag_link, compare_tags)

static struct fair_group *child_of(struct fair_group *g, uint64_t id)
{
    struct fair_group key = {.id = id};
    return RB_FIND(fair_ids, &g->by_id, &key);
}

/* Returns NULL if the group has become empty. */
static struct fair_item *first_item(struct fair_group *g)
{
    while (!RB_EMPTY(&g->by_tag))
        g = RB_MIN(fair_tags, &g->by_tag);
    return TAILQ_FIRST(&g->items);
}

/* Gives a group and its ancestors the tags of their first items, after an item has come or gone. `served` is the cost of an item
 * that has had its turn, or 0. A group that has been passed over for its class does not catch up afterwards. */
static void update_tags(struct fair_group *g, uint64_t served)
{
    for (struct fair_group *parent; (parent = g->parent) != nullptr; g = parent) {
        const struct fair_item *first = first_item(g);
        RB_REMOVE(fair_tags, &parent->by_tag, g);
        if (served > 0) {
            g->start = g->start + served > parent->time ? g->start + served : parent->time;
            parent->time = g->start;
            g->arrival = ++parent->arrivals;
        }
        if (first) {
            g->tag = g->start + first->cost;
            RB_INSERT(fair_tags, &parent->by_tag, g);
        } else {
            RB_REMOVE(fair_ids, &parent->by_id, g);
            RB_REMOVE(fair_burdens, &parent->by_burden, g);
            mem_free(g);
        }
    }
}

static void update_burdens(struct fair_group *g, uint64_t added, uint64_t removed)
{
    for (; g->parent; g = g->parent) {
        RB_REMOVE(fair_burdens, &g->parent->by_burden, g);
        g->burden = g->burden + added - removed;
        RB_INSERT(fair_burdens, &g->parent->by_burden, g);
    }
}

static struct fair_group *group_new(struct fair_group *parent, uint64_t id)
{
    struct fair_group *g = mem_alloc(sizeof(*g));
    *g = (struct fair_group){
        .parent = parent, .id = id, .start = parent->time, .arrival = ++parent->arrivals};
    TAILQ_INIT(&g->items);
    RB_INSERT(fair_ids, &parent->by_id, g);
    RB_INSERT(fair_burdens, &parent->by_burden, g);
    RB_INSERT(fair_tags, &parent->by_tag, g);
    return g;
}

void fair_queue_add(struct fair_queue *q, struct fair_item *item)
{
    struct fair_group *g = &q->root;
    ASSERT(item->cost > 0 && item->path[FAIR_CLASS] < FAIR_CLASSES);
    for (unsigned level = 0; level < FAIR_LEVELS; level++) {
        struct fair_group *child = child_of(g, item->path[level]);
        g = child ? child : group_new(g, item->path[level]);
    }
    item->group = g;
    TAILQ_INSERT_TAIL(&g->items, item, link);
    update_burdens(g, item->burden, 0);
    update_tags(g, 0);
}

static void unlink_item(struct fair_item *item, uint64_t served)
{
    TAILQ_REMOVE(&item->group->items, item, link);
    update_burdens(item->group, 0, item->burden);
    update_tags(item->group, served);
    item->group = nullptr;
}

struct fair_item *fair_queue_take(struct fair_queue *q, unsigned classes)
{
    struct fair_group *g = RB_MIN(fair_tags, &q->root.by_tag);
    while (g && !(classes >> g->id & 1))
        g = RB_NEXT(fair_tags, &q->root.by_tag, g);
    struct fair_item *item = g ? first_item(g) : nullptr;
    if (item)
        unlink_item(item, item->cost);
    return item;
}

void fair_queue_remove(struct fair_item *item)
{
    unlink_item(item, 0);
}

unsigned fair_queue_classes(const struct fair_queue *q)
{
    struct fair_ids classes = q->root.by_id;
    struct fair_group *g;
    unsigned set = 0;
    RB_FOREACH(g, fair_ids, &classes)
    {
        set |= 1U << g->id;
    }
    return set;
}

struct fair_item *fair_queue_first(struct fair_queue *q, unsigned class)
{
    struct fair_group *g = child_of(&q->root, class);
    return g ? first_item(g) : nullptr;
}

struct fair_item *fair_queue_heaviest(struct fair_queue *q, const struct fair_item *newcomer)
{
    struct fair_group *g = &q->root;
    bool is_own = true;
    for (unsigned level = 0; level < FAIR_LEVELS; level++) {
        struct fair_group *heaviest = RB_MAX(fair_burdens, &g->by_burden);
        struct fair_group *own = is_own ? child_of(g, newcomer->path[level]) : nullptr;
        is_own = own && own->burden + newcomer->burden >= heaviest->burden;
        g = is_own ? own : heaviest;
    }
    return TAILQ_LAST(&g->items, fair_items);
}

struct fair_queue *fair_queue_new(void)
{
    struct fair_queue *q = mem_zalloc(sizeof(*q));
    TAILQ_INIT(&q->root.items);
    return q;
}

void fair_queue_free(struct fair_queue *q)
{
    ASSERT(RB_EMPTY(&q->root.by_id));
    mem_free(q);
}
