/*
 * Gathers the writes that a follower forwards in one loop iteration into bundles (bundle_codec.h).
 *
 * A bundle is answered when its last write has ended, and is abandoned as a whole. Writes therefore share one only if
 * they have the same kind, need, class and leader and nearly the same deadline, and a write that scans is sent alone.
 */
#ifndef RAFTKV_SERVER_BUNDLES_INTERNAL_H
#define RAFTKV_SERVER_BUNDLES_INTERNAL_H

#include "lib/policy/forwarder.h"
#include "lib/server/server_internal.h"

struct bundles *bundles_new(struct server *s);
void bundles_stop(struct bundles *all); /* ends the attempts that have not been sent */
void bundles_free(struct bundles *all);

/* Returns NULL if the write must be sent alone. Otherwise attempt->ended is called later, and until then the result is
 * the call that carries the write. That call is not in flight before the end of the iteration. */
struct link_call *bundles_add(struct bundles *all, const struct forward_item *item,
                              struct server_attempt *attempt);

/* The leader's side: the writes of received bundles, which wait for their turn to be submitted. */
struct bundle_turns *bundles_turns(const struct bundles *all);
struct bundle_turns *bundle_turns_new(struct server *s);
void bundle_turns_stop(struct bundle_turns *t); /* no write waits from now on */
void bundle_turns_free(struct bundle_turns *t);

#endif
