/*
 * The parts of the event loop that only lib/net uses: watching file descriptors, hooks in
 * stages, and iterations that do not block. Only loop.c includes libuv.
 */
#ifndef RAFTKV_NET_NET_INTERNAL_H
#define RAFTKV_NET_NET_INTERNAL_H

#include "lib/net/loop.h"

enum { POLL_READ = 1, POLL_WRITE = 2, POLL_ERROR = 4 };

/* Watches a descriptor, level-triggered. Free the watch before closing the descriptor.
 * POLL_ERROR may be reported without being requested, and the callback must then find the error
 * itself. Setting the same events again costs nothing; a change costs two epoll_ctl calls. */
struct loop_poll;
int loop_poll_new(struct loop *l, int fd, void (*fn)(void *, int), void *argument,
                  struct loop_poll **out, struct err *err);
void loop_poll_set(struct loop_poll *p, int events); /* 0: none */
int loop_poll_events(const struct loop_poll *p);
void loop_poll_free(struct loop_poll *p);

/* A loop iteration ends with four stages of hooks. LOOP_FIRST delivers the results of I/O,
 * LOOP_ITERATE (loop_every_iteration) dispatches the work that they produced, LOOP_LAST sends the resulting
 * requests to other nodes, and LOOP_SEND the responses. */
enum loop_stage { LOOP_FIRST, LOOP_ITERATE, LOOP_LAST, LOOP_SEND, LOOP_STAGES };
void loop_hook_add(struct loop *l, enum loop_stage stage, void (*fn)(void *), void *argument);
void loop_hook_remove(struct loop *l, enum loop_stage stage, void (*fn)(void *), void *argument);

/* Makes the next wait return at once, because there is work that no descriptor will signal. */
void loop_again(struct loop *l);
/* Ensures that the stage runs before the loop blocks. Calls loop_again if it has already begun. */
void loop_reach(struct loop *l, enum loop_stage stage);

#endif
