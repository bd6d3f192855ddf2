/*
 * What peers ask: Raft messages, and who we are. Cluster, receiver and protocol version are checked
 * on every message.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/node/node_internal.h"

enum { PEER_REPLY_MAX = 64 << 10 };

void http_peer_reply(void *node, uint64_t context, const struct raft_message *reply)
{
    struct node *n = node;
    struct peer_message m = {.cluster = n->cluster_id, .message = *reply};
    struct buf body;
    struct http_header headers[2];
    struct http_reply out = {.status = 200, .content_type = "application/json", .headers = headers};
    const char *room = peer_room_name(replica_room(n->replica));
    const char *condition = peer_condition_name(replica_condition(n->replica, clock_now_us()));
    if (room)
        headers[out.header_count++] = (struct http_header){PEER_ROOM_HEADER, room};
    if (condition)
        headers[out.header_count++] = (struct http_header){PEER_CONDITION_HEADER, condition};
    if (reply->type == RAFT_HEARTBEAT_REPLY)
        m.digest = replica_digest_last(n->replica);
    buf_init(&body, PEER_REPLY_MAX);
    peer_message_encode(&m, &body);
    out.body = buf_take(&body, &out.body_len);
    out.body_take = true;
    http_reply((struct http_request *)(uintptr_t)context, &out);
}

static void refuse(struct node *n, struct http_request *r, int code, raft_index configuration_index,
                   const char *fmt, ...) __attribute__((format(printf, 5, 6)));

static void refuse(struct node *n, struct http_request *r, int code, raft_index configuration_index,
                   const char *fmt, ...)
{
    struct api_error e = {.code = code, .retryable = code == ERR_AGAIN};
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(e.message, sizeof(e.message), fmt, ap);
    va_end(ap);
    if (code == ERR_FORBIDDEN && configuration_index > 0) {
        e.has_configuration_index = true;
        e.configuration_index = configuration_index;
    }
    n->meters.peer_refused++;
    log_debug("peer refused", "code=%s what=\"%s\"", err_name(code), e.message);
    reply_error(n, r, &e);
}

/* Old members come back where a cluster was restored: by name, as they say it in User-Agent. */
static void refuse_stranger(struct node *n, struct http_request *r, const struct peer_message *m)
{
    char cluster[HEX128_BYTES], id[HEX64_BYTES], what[ERR_TEXT_BYTES];
    const char *agent = http_request_header(r, "User-Agent", NULL);
    const char *name = agent ? strchr(agent, '(') : NULL;
    int len = name ? (int)strcspn(name + 1, ")") : 0;
    hex128(m->cluster, cluster);
    snprintf(what, sizeof(what),
             "%.*s (member %s) belongs to cluster %s and is refused. One of the two clusters was "
             "probably restored, and both may take writes. Keep all data directories; raftkv-ctl "
             "doctor with the URLs of all nodes shows both clusters",
             len > 0 && len <= LIMIT_NAME_BYTES ? len : 6,
             len > 0 && len <= LIMIT_NAME_BYTES ? name + 1 : "a node", hex64(m->message.from, id),
             cluster);
    refusals_stranger(n, m->message.from, what);
    refusals_own(n, "it came from another cluster, which takes this node for one of its members; "
                    "run raftkv-ctl doctor with the URLs of all nodes");
    refuse(n, r, ERR_WRONG_CLUSTER, 0, "this is a member of cluster %s (%s), not of %s",
           n->header_cluster, n->options.name, cluster);
}

/* Is it for us, and from our cluster? A node that waits for a cluster adopts the one that knows its
 * member id. */
static bool verify(struct node *n, struct http_request *r, const struct peer_message *m)
{
    char b[HEX64_BYTES], own[HEX64_BYTES];
    if (n->replica && !digest_equal(m->cluster, n->cluster_id)) {
        refuse_stranger(n, r, m);
        return false;
    }
    if (m->message.to != n->id) {
        refuse(n, r, ERR_FORBIDDEN, 0, "this is member %s (%s), not %s", hex64(n->id, own),
               n->options.name, hex64(m->message.to, b));
        return false;
    }
    if (!n->replica) {
        if (forming_adopt(n, m->cluster))
            refuse(n, r, ERR_NO_LEADER, 0, "this node is entering the cluster");
        else
            refuse(n, r, ERR_FORBIDDEN, 0, "this node belongs to no cluster");
        return false;
    }
    return true;
}

/* Below 2^53, as all numbers of peers are; 0 without such a header. false: answered. */
static bool read_index(struct node *n, struct http_request *r, const char *header, raft_index *out)
{
    const char *text = http_request_header(r, header, NULL);
    size_t digits = text ? strspn(text, "0123456789") : 0;
    *out = digits > 0 && digits <= 16 && text[digits] == '\0' ? strtoull(text, NULL, 10) : 0;
    if (!text || (*out > 0 && *out >> 53 == 0))
        return true;
    refuse(n, r, ERR_BAD_REQUEST, 0, "%s: no log index", header);
    return false;
}

void http_peer_message(struct node *n, struct http_request *r)
{
    struct peer_message m = {0};
    struct err err = {0};
    char from[HEX64_BYTES], troubles[PEER_TROUBLES_BYTES];
    const char *header = http_request_header(r, PEER_TROUBLES_HEADER, &(unsigned){0});
    raft_id leader = 0;
    bool tells = false;
    raft_index configuration_index = 0, kept = 0;
    int code = peer_message_decode(r->body, &m, &err);
    http_request_drop_body(r); /* the reply to an append waits for the disk */
    if (code != 0) {
        refusals_own(n, err.text);
        refuse(n, r, ERR_BAD_REQUEST, 0, "%s", err.text);
        return;
    }
    if (!verify(n, r, &m) || !read_index(n, r, PEER_OWES_HEADER, &m.message.owes) ||
        !read_index(n, r, PEER_KEPT_HEADER, &kept)) {
        peer_message_release(&m);
        return;
    }
    if (m.message.type == RAFT_HEARTBEAT) {
        leader = m.message.from;
        snprintf(troubles, sizeof(troubles), "%s", header ? header : "");
        tells = header != NULL;
    }
    code = replica_peer_request(n->replica, &m, (uint64_t)(uintptr_t)r, clock_now_us(),
                                &configuration_index);
    if (code == 0) { /* taken; http_peer_reply follows, or came: the request is gone */
        if (leader != 0 && leader == raft_leader(replica_raft(n->replica))) {
            presence_told(n, tells ? troubles : NULL);
            replica_keep_log(n->replica, kept);
        }
        return;
    }
    if (code == ERR_FORBIDDEN) {
        refuse(n, r, code, configuration_index,
               "%s is not a member of this cluster (configuration %llu)",
               hex64(m.message.from, from), (unsigned long long)configuration_index);
    } else if (code == ERR_AGAIN) {
        refuse(n, r, ERR_NO_LEADER, 0,
               "a snapshot is being installed, this log lacks its end, or the disk is full or "
               "does not answer");
    } else {
        refuse(n, r, code, 0, "a %s is not a request", raft_message_name(m.message.type));
    }
    peer_message_release(&m);
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct member_address *)a)->name,
                  ((const struct member_address *)b)->name);
}

void node_hello(struct node *n, struct hello *h)
{
    memset(h, 0, sizeof(*h));
    snprintf(h->name, sizeof(h->name), "%s", n->options.name);
    snprintf(h->url, sizeof(h->url), "%s", n->options.advertise);
    h->id = n->id;
    h->has_cluster = n->has_cluster;
    h->cluster = n->cluster_id;
    if (n->replica) {
        h->count = addresses_list(n, h->list);
        qsort(h->list, h->count, sizeof(h->list[0]), compare_names);
        h->waits = replica_left_out(n->replica);
    } else {
        h->empty = true;
        forming_hello(n, h);
    }
}

void reply_hello(struct node *n, struct http_request *r, const struct http_header *extra)
{
    struct hello h;
    struct buf body;
    struct reply reply = {.status = 200, .body = &body};
    if (extra)
        reply.extra[reply.extra_count++] = *extra;
    node_hello(n, &h);
    buf_init(&body, PEER_REPLY_MAX);
    hello_encode(&h, &body);
    reply_send(n, r, &reply);
}

void http_peer_hello(struct node *n, struct http_request *r)
{
    if (!addresses_told(n, r))
        reply_hello(n, r, NULL);
}
