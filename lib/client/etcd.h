/* The calls that only a client with CLIENT_ETCD has. They follow the rules of client.h. */
#ifndef RAFTKV_CLIENT_ETCD_H
#define RAFTKV_CLIENT_ETCD_H

#include "lib/client/client.h"
#include "lib/client/etcd_rpc.h"
#include "lib/json/client_replies.h"

/* Sends an encoded message, without a frame. After a success, the reply's body is the message of the
 * response, and its index is the revision in the header. */
int client_etcd_call(struct client *c, enum etcd_rpc method, bool writes, struct slice message,
                     struct client_reply *reply, struct err *err);
/* Reads a key, to see that the cluster serves requests, and returns the cluster's id. */
int client_etcd_ping(struct client *c, uint64_t *cluster, struct err *err);
/* The same with a key of the caller's choice, for a user who may not read every key. */
int client_etcd_ping_key(struct client *c, struct slice key, uint64_t *cluster, struct err *err);
/* Returns the header "token: ..." that the client sends at present, or NULL. With a password, the first
 * call of the client obtains it. */
const char *client_etcd_authorization(const struct client *c);

/* Decodes a framed response on a stream whose position is `next`, like reply_events_decode. */
int etcd_told_events(struct slice frame, uint64_t next, struct reply_events *events,
                     struct err *err);

#endif
