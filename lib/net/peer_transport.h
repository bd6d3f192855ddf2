/*
 * Sends Raft messages to peers and delivers their replies, using the HTTP client and
 * json/peer.h.
 *
 * Each request is a POST to URL/raft/message, and the body of the HTTP reply is the reply
 * message. Appends use several connections and may arrive out of order, so they carry stream and
 * sequence numbers. Heartbeats and votes have their own connections, so that they never wait
 * behind an append.
 *
 * At most LIMIT_PEER_INFLIGHT messages are in flight to one peer, of which LIMIT_PEER_APPENDS
 * may be appends. A message over the limit is reported as failed, with ERR_OVERLOADED, in the
 * next loop iteration. Every such append is reported, provided that the caller has at most
 * LIMIT_PEER_APPENDS unreported appends for each peer. Of the other messages, up to
 * LIMIT_PEER_REFUSED are reported.
 *
 * Use it only on the loop's thread. No callback runs inside peer_transport_send or
 * peer_transport_free.
 */
#ifndef RAFTKV_NET_PEER_TRANSPORT_H
#define RAFTKV_NET_PEER_TRANSPORT_H

#include "lib/json/peer.h"
#include "lib/net/http/http_client.h"

/* In the reply to a heartbeat, this says that parts of an append are arriving. The sender cannot see that if a proxy has taken them. */
#define PEER_ARRIVING_HEADER "RaftKV-Arriving"
/* In a heartbeat, this has the milliseconds by which the next one may be late. It is absent unless the link has a long queue. */
#define PEER_DELAY_HEADER "RaftKV-Delay"
/* In the reply to an append, this header has the milliseconds since the whole append arrived. It is
 * absent if they are fewer than one. */
#define PEER_HELD_HEADER "RaftKV-Held"
/* In each request, this names the run of its sender; see lib/policy/copy_table.h. */
#define PEER_RUN_HEADER "RaftKV-Run"

struct peer_transport;

struct peer_transport_events {
    void *self;
    /* Delivers a reply whose cluster, sender, receiver and version match the request. It has no
     * entries. */
    void (*reply)(void *self, const struct peer_request_info *asked,
                  const struct peer_message *reply);
    /* Reports that a request got no reply; `code` says why. If the peer does not regard this
     * node as a member, `code` is ERR_FORBIDDEN and `refusal` has the details. */
    void (*failed)(void *self, const struct peer_request_info *asked, int code,
                   const struct peer_refusal *refusal);
    /* Reports that the peer has received more of an append that is so old, or has answered a heartbeat over a link that may pause for so long. May be NULL. */
    void (*delivering)(void *self, raft_id peer, uint64_t age_us);
    /* Delivers the PEER_ARCHIVES_HEADER of a reply that has one. May be NULL. */
    void (*archives)(void *self, const char *text);
};

/* `timeout_ms` limits a small message as a whole, and the silence of an append (transfer.h). */
int peer_transport_new(struct loop *l, const struct peer_transport_events *events,
                       uint32_t timeout_ms, struct peer_transport **out, struct err *err);
/* Sets the election timeout, from which the wait for a vote and the longest gap between heartbeats follow. */
void peer_transport_election_timeout(struct peer_transport *t, uint32_t timeout_ms);
/* Reports that so many bytes have been on their way to the peer for so long. Heartbeats would take much of a narrow link, so
 * they are sent less often for a while if that is slow. */
void peer_transport_note_transfer(struct peer_transport *t, raft_id peer, uint64_t bytes,
                                  uint64_t took_us);
/* Reports the delay that the leader's heartbeat announces; see heartbeat_pace.h. */
void peer_transport_leader_is_delayed(struct peer_transport *t, raft_id leader, uint64_t delay_us);
/* Returns how much longer than usual a small call to the peer may take, because its link has a long queue. */
uint32_t peer_transport_delay_ms(struct peer_transport *t, raft_id peer);
void peer_transport_free(struct peer_transport *t);
void peer_transport_identity(struct peer_transport *t, struct digest cluster, raft_id self);
void peer_transport_set_run(struct peer_transport *t, uint64_t run);
const char *peer_transport_run(const struct peer_transport *t); /* as in PEER_RUN_HEADER */
/* Sets the name in the User-Agent header of each request: "raftkv-node/0.1.0 (NAME)". Nodes
 * ignore it. It is meant for tools that capture or disrupt the traffic between nodes. */
void peer_transport_name(struct peer_transport *t, const char *name);
/* Adds or updates a peer's address, or forgets the peer if `url` is NULL. Beyond twice
 * RAFT_MEMBERS_MAX peers, the one that was updated least recently is forgotten, so pass the
 * addresses of all members after each configuration change. Messages in flight to a forgotten
 * peer are not reported. */
void peer_transport_address(struct peer_transport *t, raft_id peer, const char *url);
/* Resolves the host names of all peers, and refreshes the process's names. Call it once a second, so
 * that the addresses of peers which are contacted only after a failure are known in advance. */
void peer_transport_look_up(struct peer_transport *t);
/* Sends a hello with this header over a connection for Raft's messages. Returns false, and never calls `done`, if the peer has no
 * address. Only one may be in flight to each peer. */
bool peer_transport_probe_link(struct peer_transport *t, raft_id peer, struct http_header header,
                               http_done *done, void *argument);
/* The same for a piece of a rate test, which takes a connection for large appends. */
bool peer_transport_test_rate(struct peer_transport *t, raft_id peer, size_t bytes, http_done *done,
                              void *argument);
/* Returns the longest time for which a large append has been seen crossing the link, since the last call. */
uint64_t peer_transport_take_append_us(struct peer_transport *t, raft_id peer);
/* Returns when bytes of an entry or a snapshot were last seen to reach a peer, or 0. */
uint64_t peer_transport_moved_us(const struct peer_transport *t);
/* Sets the value of the RaftKV-Troubles header of later heartbeats, or "" for none. It is
 * copied. */
void peer_transport_troubles(struct peer_transport *t, const char *text);
/* The same for the RaftKV-Zones header. */
void peer_transport_zones(struct peer_transport *t, const char *text);
/* The same for this header, whose text is described in lib/policy/archive_table.h. */
#define PEER_ARCHIVES_HEADER "RaftKV-Archives"
enum { PEER_ARCHIVES_BYTES = 1024 };
void peer_transport_archives(struct peer_transport *t, const char *text);
/* The same for PEER_TERMS_HEADER. */
enum { PEER_TERMS_BYTES = 256 };
void peer_transport_terms(struct peer_transport *t, const char *text);
/* Returns how the last exchange with a peer ended, or HTTP_NO_TROUBLE if there was none. */
enum http_trouble peer_transport_trouble(struct peer_transport *t, raft_id peer);
/* Sends a request. `m` is encoded before this returns, so it is only borrowed. */
void peer_transport_send(struct peer_transport *t, const struct peer_message *m);
/* Reports a request as failed, without sending it. */
void peer_transport_withhold(struct peer_transport *t, const struct peer_message *m);
uint64_t peer_transport_bytes_sent(const struct peer_transport *t);
/* Returns the traffic of all of the transport's HTTP clients. */
struct http_traffic peer_transport_traffic(const struct peer_transport *t);
uint64_t peer_transport_failures(struct peer_transport *t,
                                 raft_id peer); /* messages without a reply */
/* Returns the HTTP client for forwarded requests and snapshots. */
struct http_client *peer_transport_client(struct peer_transport *t);
/* Injects faults into all traffic of all its HTTP clients; see http_client_fates. */
void peer_transport_fates(struct peer_transport *t, http_fate_of *fate_of, void *argument);

/* Counts the heartbeats that have followed the one before, to the same peer and in the same term, after more than this. */
uint64_t peer_transport_late_heartbeats(const struct peer_transport *t, uint64_t gap_us);

#endif
