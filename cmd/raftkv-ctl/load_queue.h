/*
 * Gathers the puts of a load into batches, and sends each batch in a thread while the caller prepares the next. One batch is
 * in flight at a time, so the puts are applied in their order. After a failure, nothing more is sent.
 */
#ifndef RAFTKV_CMD_CTL_LOAD_QUEUE_H
#define RAFTKV_CMD_CTL_LOAD_QUEUE_H

#include "cmd/raftkv-ctl/load_writes.h"
#include "cmd/raftkv-ctl/undo/receipt.h"

/* The target and the results of a load. The sending thread uses all fields, including the client.
 * The caller may use them only between load_queue_wait and the next load_queue_send. */
struct load_outcome {
    struct load_target target;
    struct key_progress progress;
    struct receipt receipt;
    uint64_t written;  /* the last line up to which everything is written */
    uint64_t occupied; /* the number of keys that were left out because of the target's key */
};

struct load_queue;

struct load_queue *load_queue_new(struct load_outcome *outcome);
/* Frees the queue. No batch may be in flight. */
void load_queue_free(struct load_queue *q);

/* Copies a put that stands in these lines of the input. It replaces a waiting put of the same key, because a batch may name
 * a key only once. All due batches must have been sent. */
void load_queue_add(struct load_queue *q, const struct reply_item *item, struct load_terms terms,
                    uint64_t first_line, uint64_t last_line);
/* Returns the number of puts that wait. */
uint32_t load_queue_count(const struct load_queue *q);
/* Returns the number of puts in the first full batch if a large write follows that, and otherwise 0. Undo can then recognize
 * the last batch; see series.h. */
uint32_t load_queue_due(const struct load_queue *q);

struct load_batch {
    uint32_t count;            /* of the first waiting puts; at least 1 */
    uint64_t line;             /* the number of lines whose puts have all been added */
    bool has_lines;            /* an error should name the batch's lines */
    const struct err *refusal; /* if set, the batch fails with this and is not sent */
};

/* Waits for the batch in flight, and then starts this one. Fails as load_queue_wait does, or with the refusal. */
[[nodiscard]] int load_queue_send(struct load_queue *q, struct load_batch batch, struct err *err);
/* Waits for the batch in flight, if there is one. If any batch has failed, returns its error and drops all waiting puts. */
[[nodiscard]] int load_queue_wait(struct load_queue *q, struct err *err);

#endif
