/*
 * A queue whose items take turns by their cost. An item has a path of ids: its class, its user, its client's address, the
 * magnitude of its size, and its connection. At each of these levels, the groups that have items get equal shares of what their parent gets. Items with
 * the same path keep their order. A group that has been idle earns no credit.
 *
 * Each level is a self-clocked fair queue: a group's tag is the virtual time at which its first item would be finished, and the
 * lowest tag is served. All operations take logarithmic time.
 */
#ifndef RAFTKV_POLICY_FAIR_QUEUE_H
#define RAFTKV_POLICY_FAIR_QUEUE_H

#include <stdint.h>
#include <sys/queue.h>

enum { FAIR_CLASS, FAIR_USER, FAIR_ADDRESS, FAIR_SIZE, FAIR_CONNECTION, FAIR_LEVELS };
enum { FAIR_CLASSES = 8 }; /* a class is below this, and is one bit in a set of classes */

struct fair_group;
struct fair_queue;

/* The caller embeds this in its own record, and sets the first three fields. */
struct fair_item {
    uint64_t path[FAIR_LEVELS];
    uint64_t cost;
    uint64_t burden; /* what it takes of the queue's capacity */
    struct fair_group *group;
    TAILQ_ENTRY(fair_item) link; /* the caller may use it while the item is not in the queue */
};

struct fair_queue *fair_queue_new(void);
void fair_queue_free(struct fair_queue *q); /* it must be empty */

void fair_queue_add(struct fair_queue *q, struct fair_item *item);
/* Removes the item whose turn it is among these classes, and charges its groups. Returns NULL if they have none. */
struct fair_item *fair_queue_take(struct fair_queue *q, unsigned classes);
/* Removes an item without charge. */
void fair_queue_remove(struct fair_item *item);

unsigned fair_queue_classes(const struct fair_queue *q); /* the set of those that have items */
/* Returns the item that fair_queue_take would remove from that class, or NULL. */
struct fair_item *fair_queue_first(struct fair_queue *q, unsigned class);
/* Returns the item that should leave a queue which `newcomer` has just overfilled: the last one of the group with the
 * greatest burden, level by level. The newcomer's own group is chosen unless another is heavier by more than the newcomer. */
struct fair_item *fair_queue_heaviest(struct fair_queue *q, const struct fair_item *newcomer);

#endif
