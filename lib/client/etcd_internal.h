/*
 * etcd's API as a transport for the client. Like grpc_internal.h, it encodes a call as a message, and
 * converts the reply to its HTTP equivalent. A revision becomes a version, and items have no timestamp.
 */
#ifndef RAFTKV_CLIENT_ETCD_INTERNAL_H
#define RAFTKV_CLIENT_ETCD_INTERNAL_H

#include "lib/client/call_internal.h"
#include "lib/client/etcd.h"
#include "lib/client/watch.h"
#include "lib/client/wire_internal.h"

/* Writes the framed request into `body`, and returns the method. */
enum etcd_rpc etcd_ask(const struct call *call, bool serializable, struct buf *body);
/* Converts `reply`, and stores its new body in `json`. A reply from another cluster than `cluster`,
 * unless that is 0, counts as no reply. */
void etcd_told(const struct call *call, uint64_t cluster, struct wire_reply *reply,
               struct buf *json);

/* ---- etcd_watch.c ---- */

/* Writes the message that creates the watch. */
void etcd_ask_watch(const struct client_watch_options *options, uint64_t from, struct buf *message);

#endif
