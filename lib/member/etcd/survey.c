/* A round of hellos. The answer of a node of raftkv-etcd has a header with its struct statement. */
#include <stdio.h>
#include <string.h>

#include "lib/base/hash.h"
#include "lib/member/etcd/dropin_internal.h"
#include "lib/member/peer_urls.h"
#include "lib/net/url_groups.h"

#define STATEMENT_HEADER "RaftKV-Origin"

enum { SURVEY_ASK_MS = 1000, STATEMENT_NUMBERS = 5 };

/* ---- statements: numbers of 16 hexadecimal digits, each followed by a full stop ---- */

void dropin_hello_header(const struct member *me, struct reply *reply)
{
    struct dropin *d = me->dropin;
    const struct digest cluster = member_knows_cluster(me) ? me->cluster_id : d->cluster;
    bool leads = member_has_replica(me) && raft_leader_ready(replica_raft(me->replica));
    const uint64_t numbers[STATEMENT_NUMBERS] = {cluster.hi, cluster.lo, d->origin.tip.term,
                                                 d->origin.tip.index, leads};
    static_assert(STATEMENT_NUMBERS * HEX64_BYTES < sizeof(d->statement), "the text fits");
    for (size_t i = 0; i < STATEMENT_NUMBERS; i++)
        hex64(numbers[i], d->statement + i * HEX64_BYTES)[HEX64_BYTES - 1] = '.';
    reply_header(reply, STATEMENT_HEADER, d->statement);
}

static bool statement_parse(const char *text, struct statement *out)
{
    uint64_t n[STATEMENT_NUMBERS];
    if (!text || strlen(text) < (size_t)STATEMENT_NUMBERS * HEX64_BYTES)
        return false;
    for (size_t i = 0; i < STATEMENT_NUMBERS; i++)
        if (hex64_parse(text + i * HEX64_BYTES, HEX64_BYTES - 1, &n[i]) != 0)
            return false;
    *out = (struct statement){
        .cluster = {.hi = n[0], .lo = n[1]}, .tip = {n[2], n[3]}, .leads = n[4] != 0};
    return true;
}

/* ---- rounds ---- */

/* Returns the address at which a founder is asked next. A node without a cluster has no discovery,
 * so it asks a member that has not answered at its next URL. */
static struct member_address founder_address(const struct surveyed *s,
                                             const struct member_address *a)
{
    struct member_address next = *a;
    const char *urls = peer_urls_of(s->dropin->member, a->url);
    if (s->asked.id != a->id)
        return next;
    if (s->answered)
        return s->asked;
    while (url_group_next(&urls, next.url))
        if (strcmp(next.url, s->asked.url) > 0 && url_valid(next.url, nullptr))
            return next;
    return *a;
}

/* An address of a private network can lead to another member from here, even to this one, whose word must not
 * count twice. */
static bool is_other_founder(const struct surveyed *s)
{
    const struct member *me = s->dropin->member;
    const struct member_address *a = membership_by_id(&s->dropin->founders, s->asked.id);
    return !member_has_replica(me) && a && strcmp(a->url, s->asked.url) != 0 &&
           s->hello.id != a->id && !url_group_has(peer_urls_of(me, a->url), s->hello.url);
}

static void take_answer(struct surveyed *s, const struct http_result *result)
{
    struct api_error said;
    s->answered = result->code == 0 && result->status == 200 &&
                  hello_decode(result->body, &s->hello, nullptr) == 0 &&
                  statement_parse(http_result_header(result, STATEMENT_HEADER), &s->says);
    s->format = upgrade_known_format(result);
    if (s->answered && is_other_founder(s)) {
        s->answered = false;
        snprintf(s->why, sizeof(s->why), "leads to another member");
    } else if (result->code != 0)
        snprintf(s->why, sizeof(s->why), "does not answer (%.150s)", result->detail);
    else if (result->status != 200 && api_error_decode(result->body, &said, nullptr) == 0)
        snprintf(s->why, sizeof(s->why), "refuses this node (%.150s)", said.message);
    else
        snprintf(s->why, sizeof(s->why), "does not run raftkv-etcd");
}

static void answered(void *surveyed, const struct http_result *result)
{
    struct surveyed *s = surveyed;
    struct dropin *d = s->dropin;
    take_answer(s, result);
    if (--d->unanswered == 0 && !d->stopped && !member_is_ending(d->member))
        dropin_surveyed(d);
}

void survey_begin(struct dropin *d, const struct membership *members,
                  bool (*wanted)(const struct member_address *a))
{
    struct member *me = d->member;
    if (d->unanswered > 0)
        return;
    d->surveyed_count = 0;
    for (uint32_t i = 0; i < members->configuration.count; i++) {
        const struct member_address *a = &members->addresses[i];
        if (a->id == (member_has_replica(me) ? me->id : d->id) || (wanted && !wanted(a)))
            continue;
        struct surveyed *s = &d->surveyed[d->surveyed_count++];
        s->dropin = d;
        s->asked = member_has_replica(me) ? *member_address_of(me, a->id) : founder_address(s, a);
        d->unanswered++;
        peers_send_hello(me, s->asked.url, nullptr, SURVEY_ASK_MS, answered, s);
    }
    if (d->surveyed_count == 0)
        dropin_surveyed(d);
}

bool survey_is_member(const struct surveyed *s)
{
    return s->answered && s->hello.has_cluster && s->hello.id == s->asked.id &&
           digest_equal(s->hello.cluster, s->dropin->member->cluster_id);
}
