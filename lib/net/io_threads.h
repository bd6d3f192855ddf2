/*
 * The threads that read and write the sockets of a node's servers, and encrypt their traffic. They
 * move only bytes: requests are parsed and answered on the loop that owns the threads, which is
 * called the home loop. With no threads, the home loop does the I/O itself.
 */
#ifndef RAFTKV_NET_IO_THREADS_H
#define RAFTKV_NET_IO_THREADS_H

#include "lib/net/loop.h"

enum { IO_THREADS_MAX = 64 };

/* Returns a suitable number of threads for the cores that this process may use. */
unsigned io_threads_usual(bool tls);

struct io_threads;
int io_threads_new(struct loop *home, unsigned count, struct io_threads **out, struct err *err);
/* Says whether clients need an identity, so that the servers tell strangers from users (intake.h). */
void io_threads_guard(struct io_threads *t, bool guarded);
bool io_threads_guarded(const struct io_threads *t);
/* Returns the number of connections that were closed, but whose descriptors are still open. */
unsigned io_threads_closing(const struct io_threads *t);
/* Returns the bytes that the servers have given to the kernel so far, without those that still wait for a slow reader. */
uint64_t io_threads_sent(const struct io_threads *t);
/* Sends what the sockets accept without blocking, and ends the threads. The servers that use them
 * must have been stopped. `t` may be NULL. */
void io_threads_free(struct io_threads *t);

#endif
