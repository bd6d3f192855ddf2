/* The layout in which links are slow, and nothing else is wrong. */
#ifndef RAFTKV_NODES_NARROW_INTERNAL_H
#define RAFTKV_NODES_NARROW_INTERNAL_H

#include "lib/check/nodes/client/client_internal.h"

/* ---- narrow.c ---- */
void narrow_register(void);
void narrow_plan(struct prng *p, struct plan *plan);
void narrow_run(void); /* in place of run_seed */

/* ---- narrow_clients.c ---- */

/* Returns the status, or 0 if there is no whole response. */
int narrow_request(struct stream *s, const struct node *n, const char *method, const char *path,
                   struct slice body);

/* These write `count` values of random letters below "data/", and return when all have been answered. */
void narrow_write_in_turn(const struct node *n, unsigned count, uint64_t bytes);
void narrow_write_at_once(const struct node *n, unsigned count, uint64_t bytes);
/* Keeps that many writes open until then, and returns the number of those that have succeeded. */
uint64_t narrow_write_noisily(const struct node *n, unsigned writers, uint64_t bytes,
                              uint64_t until);

void narrow_write_flag(const struct node *n); /* a small key, which follows all the data */
bool narrow_has_flag(const struct node *n);   /* in its own state */
uint64_t narrow_metric(const struct node *n, const char *name);

/* The quiet client takes a lock, and then renews it and writes a small key in turn. Each call must succeed in time. */
void narrow_quiet_begin(const struct node *n, uint64_t call_us);
void narrow_quiet_end(void); /* it must still have its lock */

#endif
