/*
 * Asks the nodes of --join, in turn, to add this node to their cluster. The request is repeated
 * until it succeeds, and again if the addition turns out not to have been committed.
 *
 * A leader of the first release contacts a new node as soon as it has appended the addition,
 * which makes the node enter the cluster. If that leader then loses its quorum, the next one may
 * lack the entry, and the node belongs to a cluster in which no member knows it. Such a node can
 * be added again with the data that it has. It asks for that itself if its own request has not
 * succeeded yet. Otherwise it may have been removed before it learned that it was a member, and
 * only an operator knows whether it is still wanted.
 */
#include "lib/member/joining.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/member/member_internal.h"
#include "lib/member/tls_names.h"

enum { JOINING_TIMEOUT_MS = 10000, JOINING_PATIENCE = 2 /* election timeouts without a leader */ };

/* ---- asking ---- */

static const char *asked_last(const struct member *me)
{
    return me->options.join[(me->joining.next - 1) % me->options.join_count];
}

static bool still_waits(const struct member *me)
{
    return !member_has_replica(me) && !member_stopping(me) && forming_waits(me);
}

static bool decode_hello(const struct http_result *result, struct hello *h)
{
    return result->code == 0 && result->status == 200 &&
           hello_decode(result->body, h, nullptr) == 0;
}

/* Learns the members' hosts from the answer to a hello. The hello must have used TLS, because only
 * TLS shows that the answer is from the member in --join. */
static void hosts_came(void *member, const struct http_result *result)
{
    struct member *me = member;
    struct hello h;
    if (!still_waits(me) || result->code != 0)
        return;
    if (decode_hello(result, &h) && h.has_cluster)
        tls_names_heard(me, &h);
    tls_names_report_list(me, http_result_header(result, MEMBER_HOSTS_HEADER));
}

/* Returns whether the answer to the hello still matters. */
static bool take_answer(struct member *me, const struct http_result *result)
{
    me->joining.asked = false;
    if (url_is_tls(asked_last(me)))
        hosts_came(me, result);
    return still_waits(me);
}

static void hosts_came_again(void *member, const struct http_result *result)
{
    take_answer(member, result);
}

static void note_result(struct joining *j, enum log_level level, const char *why)
{
    char quoted[2 * sizeof(j->why)];
    if (strcmp(why, j->why) != 0)
        log_write(level, "join", "what=%s", log_quote(why, quoted, sizeof(quoted)));
    snprintf(j->why, sizeof(j->why), "%s", why);
}

/* Handles the hello that follows a refusal for lack of rights. It shows whether the certificate itself is at fault. */
static void denial_explained(void *member, const struct http_result *result)
{
    struct member *me = member;
    const struct member_options *o = &me->options;
    char why[sizeof(me->joining.why)];
    struct api_error e;
    if (!take_answer(me, result) || result->code != 0)
        return;
    if (!http_result_header(result, MEMBER_HOSTS_HEADER) && link_error_decode(result, &e))
        snprintf(why, sizeof(why), "the members refuse this node's certificate: %s", e.message);
    else
        snprintf(why, sizeof(why),
                 "only an administrator can add a node on this host. Run: raftkv-ctl member add "
                 "%s%s %s; or to put it in the place of the member OLD: raftkv-ctl member replace "
                 "OLD %s %s",
                 o->learner ? "--learner " : "", o->name, o->advertise, o->name, o->advertise);
    note_result(&me->joining, LOG_WARN, why);
}

/* Handles the hello that follows a permanent refusal. If the cluster has a member with this
 * node's name or address, the node becomes a waiting node. Otherwise it exits. */
static void judged(void *member, const struct http_result *result)
{
    struct member *me = member;
    struct hello h;
    struct err err = {};
    if (!take_answer(me, result) || !decode_hello(result, &h) ||
        forming_stand_by(me, asked_last(me), &h))
        return;
    err_set(&err, ERR_LOCKED, "this node was %s", me->joining.why);
    member_give_up(me, &err);
}

static void ask_hello(struct member *me, http_done *done)
{
    me->joining.asked = true;
    peers_send_hello(me, asked_last(me), nullptr, JOINING_TIMEOUT_MS, done, me);
}

/* Returns the text that reports a refusal. Two messages are replaced: a node without a cluster may
 * quote this node's last reason in its own, and a node cannot follow the advice for clients, which
 * is to give a token. */
static const char *reason_of(const struct api_error *e, bool by_member)
{
    if (e->code == ERR_NO_LEADER && !by_member)
        return "no cluster yet at the node of --join; its /readyz says why";
    if (e->cause != CAUSE_NO_CREDENTIALS)
        return e->message;
    return "authentication is enabled, so this node and the members need members' certificates "
           "(--tls-cert, --tls-key, --tls-ca) and https:// addresses";
}

static void answered(void *member, const struct http_result *result)
{
    struct member *me = member;
    struct joining *j = &me->joining;
    struct api_error e = {};
    char why[sizeof(j->why)];
    j->asked = false;
    if (!member_has_replica(me) &&
        !forming_waits(me)) /* the node is entering a cluster, or stopping */
        return;
    const bool by_member = result->code == 0 && http_result_header(result, "RaftKV-Cluster");
    j->unanswered = by_member ? 0 : j->unanswered + 1;
    bool tls_failed = result->code != 0 && result->trouble == HTTP_TLS;
    if (tls_failed) {
        snprintf(why, sizeof(why), "TLS failed: %.200s", result->detail);
    } else if (result->code != 0) {
        snprintf(why, sizeof(why), "no answer (%.150s)", result->detail);
    } else if (result->status == 200) {
        j->added = true;
        snprintf(why, sizeof(why), "added; waiting for the leader's first message");
    } else if (link_error_decode(result, &e)) {
        if ((e.code == ERR_UNAUTHENTICATED || e.code == ERR_FORBIDDEN) && !member_has_replica(me) &&
            me->options.tls_members && url_is_tls(asked_last(me))) {
            ask_hello(me, denial_explained);
            return;
        }
        snprintf(why, sizeof(why), "refused: %.200s", reason_of(&e, by_member));
        if (e.cause == CAUSE_DISPLACED && !member_has_replica(me))
            forming_displaced(me);
        else if (e.code == ERR_BAD_REQUEST && !member_has_replica(me))
            ask_hello(me, judged);
        else if (e.code == ERR_CONFLICT && !member_has_replica(me) && me->options.tls_members)
            ask_hello(me,
                      hosts_came_again); /* this node may have refused the leader's certificate */
    } else {
        snprintf(why, sizeof(why), "the server at the --join URL is not a raftkv-node (status %d)",
                 result->status);
    }
    note_result(j, tls_failed ? LOG_WARN : LOG_INFO, why);
}

/* Asks the nodes of --join for the members' hosts. All are asked at once, because a node that is
 * down must not delay an operator's command. */
static void ask_for_hosts(struct member *me)
{
    for (uint32_t i = 0; i < me->options.join_count; i++)
        if (me->options.tls_members && url_is_tls(me->options.join[i]))
            peers_send_hello(me, me->options.join[i], nullptr, JOINING_TIMEOUT_MS, hosts_came, me);
}

void joining_ask(struct member *me)
{
    static const struct http_header json[] = {{"Content-Type", "application/json"}};
    struct joining *j = &me->joining;
    struct api_member_request q = {.auto_promote = !me->options.learner};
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
    if (j->next == 0)
        ask_for_hosts(me);
    snprintf(q.name, sizeof(q.name), "%s", me->options.name);
    snprintf(q.url, sizeof(q.url), "%s", me->options.advertise);
    snprintf(url, sizeof(url), "%s/members", me->options.join[j->next++ % me->options.join_count]);
    buf_init(&body, 4096);
    api_member_request_encode(&q, true, &body);
    call.body = body.data;
    call.body_len = body.len;
    j->asked = true;
    http_client_call(me->client, &call, answered, me);
    buf_release(&body);
}

/* A real member soon hears from its leader, which tells it what is committed. The node waits
 * before it concludes otherwise, because it may have started before an election. */
void joining_poll(struct member *me, uint64_t now_us)
{
    struct joining *j = &me->joining;
    uint64_t patience_us = JOINING_PATIENCE * me->options.election_timeout_ms * 1000;
    if (!member_is_active(me))
        return;
    if (raft_leader(replica_raft(me->replica)) != 0 || !replica_not_yet_member(me->replica)) {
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
                 asks ? "this node is in no committed configuration, because its addition did not "
                        "take effect; it is asking to join again"
                      : "this node is in no committed configuration: its addition did not take "
                        "effect, or it was removed. To add it again with its present data, run "
                        "raftkv-ctl member add");
        j->told = true;
    }
    if (asks)
        joining_ask(me);
}

/* ---- the entry that has made this node a member ---- */

/* raftkv-etcd may list a member long before a node claims it. The founders of a cluster have missed nothing. */
void joining_note_membership(struct member *me, const struct membership *m)
{
    struct joining *j = &me->joining;
    const struct member_address *self = membership_by_id(m, me->id);
    raft_index index = m->configuration.index > 1 ? m->configuration.index : 0;
    if (self && !(me->dropin && membership_unclaimed(self)))
        j->listed = index < j->listed ? index : j->listed;
    else if (m->configuration.index < j->listed) /* that entry has been truncated */
        j->listed = UINT64_MAX;
}

void joining_start(struct member *me, const struct replica_start *start)
{
    me->joining.listed = UINT64_MAX;
    joining_note_membership(me, &start->snapshot.membership);
    for (uint32_t i = 0; i < start->membership_count; i++)
        joining_note_membership(me, &start->memberships[i]);
}

/* Returns whether this node may not have its cluster's users yet. A cluster of raftkv-node that has
 * authentication adds no node without TLS. The log of a removed member may no longer have the
 * entries that list it. */
bool joining_lacks_users(const struct member *me)
{
    if (!me->options.tls && !me->options.etcd)
        return false;
    if (member_service(me) <= SERVICE_NO_CLUSTER)
        return me->forming != nullptr || heal_refuses_clients(me);
    raft_index applied = replica_applied_index(me->replica),
               removed = raft_removed_index(replica_raft(me->replica));
    return applied < me->joining.listed && (removed == 0 || applied < removed);
}
