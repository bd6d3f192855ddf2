/*
 * Asking to be added to a running cluster, over the nodes of --join: until it is done, and again
 * when it came to nothing.
 *
 * A leader of the first release that appends an addition speaks to the new node at once, and so
 * brings it into the cluster. If it loses its quorum then, the next leader may not have that entry:
 * the new node belongs to a cluster in which nobody knows it. It is as good as new, and may be
 * added as it is. It asks for that itself if its own request to be added is not answered yet. Else
 * it may have been removed before it heard that it was a member, and only people know whether it is
 * wanted.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/node/node_internal.h"

enum { JOINING_TIMEOUT_MS = 10000, JOINING_PATIENCE = 2 /* election timeouts without a leader */ };

/* ---- asking ---- */

static const char *asked_last(const struct node *n)
{
    return n->options.join[(n->joining.next - 1) % n->options.join_count];
}

/* Whoever refuses this node for good says whether that is for a member of its name or address. */
static void judged(void *node, const struct http_result *result)
{
    struct node *n = node;
    struct hello h;
    struct err err = {0};
    n->joining.asked = false;
    if (n->replica || n->phase == NODE_STOPPING || !forming_waits(n) || result->code != 0 ||
        result->status != 200 || hello_decode(result->body, &h, NULL) != 0 ||
        forming_stand_by(n, asked_last(n), &h))
        return;
    err_set(&err, ERR_LOCKED, "this node was %s", n->joining.why);
    node_give_up(n, &err);
}

static void ask_why(struct node *n)
{
    char url[LIMIT_URL_BYTES + 32];
    struct http_call call = {.method = HTTP_GET,
                             .url = url,
                             .timeout_ms = JOINING_TIMEOUT_MS,
                             .reply_max = LIMIT_PEER_HELLO_BYTES,
                             .idempotent = true};
    snprintf(url, sizeof(url), "%s/raft/hello", asked_last(n));
    n->joining.asked = true;
    http_client_call(n->client, &call, judged, n);
}

static void answered(void *node, const struct http_result *result)
{
    struct node *n = node;
    struct joining *j = &n->joining;
    struct api_error e = {0};
    char why[sizeof(j->why)];
    j->asked = false;
    if (!n->replica && !forming_waits(n)) /* the leader has spoken, or this node stops */
        return;
    if (result->code != 0) {
        snprintf(why, sizeof(why), "no answer (%.150s)", result->detail);
    } else if (result->status == 200) {
        j->added = true;
        snprintf(why, sizeof(why), "added; waiting for the leader's first message");
    } else if (api_error_decode(result->body, &e, NULL) == 0) {
        snprintf(why, sizeof(why), "refused: %.200s", e.message);
        if (e.code == ERR_BAD_REQUEST && !n->replica)
            ask_why(n);
    } else {
        snprintf(why, sizeof(why), "no raftkv-node answers there (status %d)", result->status);
    }
    if (strcmp(why, j->why) != 0)
        log_info("join", "what=\"%s\"", why);
    snprintf(j->why, sizeof(j->why), "%s", why);
}

void joining_ask(struct node *n)
{
    static const struct http_header json[] = {{"Content-Type", "application/json"}};
    struct joining *j = &n->joining;
    struct api_member_request q = {.auto_promote = true};
    char url[LIMIT_URL_BYTES + 32];
    struct buf body;
    struct http_call call = {.method = HTTP_POST,
                             .url = url,
                             .headers = json,
                             .header_count = 1,
                             .timeout_ms = JOINING_TIMEOUT_MS,
                             .reply_max = 1 << 20,
                             .idempotent = true};
    if (j->asked || j->added)
        return;
    snprintf(q.name, sizeof(q.name), "%s", n->options.name);
    snprintf(q.url, sizeof(q.url), "%s", n->options.advertise);
    snprintf(url, sizeof(url), "%s/members", n->options.join[j->next++ % n->options.join_count]);
    buf_init(&body, 4096);
    api_member_request_encode(&q, true, &body);
    call.body = body.data;
    call.body_len = body.len;
    j->asked = true;
    http_client_call(n->client, &call, answered, n);
    buf_release(&body);
}

/* Who is a member hears its leader, which then says what is committed; a start may come before an
 * election. */
void joining_look(struct node *n, uint64_t now_us)
{
    struct joining *j = &n->joining;
    uint64_t patience_us = JOINING_PATIENCE * n->options.election_timeout_ms * 1000;
    if (!n->replica || n->phase == NODE_STOPPING)
        return;
    if (raft_leader(replica_raft(n->replica)) != 0 || !replica_left_out(n->replica)) {
        j->alone_us = 0;
        return;
    }
    if (j->alone_us == 0) {
        j->alone_us = now_us;
        j->told = false;
    }
    if (now_us - j->alone_us < patience_us)
        return;
    bool asks = j->next > 0 && !j->added;
    if (!j->told) {
        log_warn("not added", "what=\"%s\"",
                 asks ? "this node is in no configuration that was committed: its addition came to "
                        "nothing; it asks again"
                      : "this node is in no configuration that was committed: its addition came to "
                        "nothing, or it was removed; member add takes it as it is");
        j->told = true;
    }
    if (asks)
        joining_ask(n);
}
