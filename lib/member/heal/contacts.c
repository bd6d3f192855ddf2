/*
 * The nodes that a member asks during a repair. It begins with those in its own files and options, and adds the
 * members that these name, because the cluster may have changed since.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/kv/auth/auth.h"
#include "lib/member/heal/heal_internal.h"
#include "lib/member/peer_urls.h"
#include "lib/member/tls_names.h"

enum { CONTACT_HELLO_US = 2000000, CONTACT_SILENT_US = 250000 };

static void add_url(struct healing *h, const char *given)
{
    const struct member *me = h->member;
    struct link_choice choice = {};
    const char *url = link_choose(&choice, slice_str(given), member_tls_only(me));
    if (h->contact_count == HEAL_CONTACTS_MAX || strcmp(url, me->options.advertise) == 0 ||
        !url_valid(url, nullptr))
        return;
    for (uint32_t i = 0; i < h->contact_count; i++)
        if (strcmp(h->contacts[i].url, url) == 0)
            return;
    struct contact *c = &h->contacts[h->contact_count++];
    c->healing = h;
    snprintf(c->url, sizeof(c->url), "%s", url);
}

/* Adds the URLs of a member as contacts. The member's certificate must be recognized too. */
static void add_member(struct healing *h, const struct member_address *a)
{
    struct member *me = h->member;
    const struct slice urls = slice_str(peer_urls_of(me, a->url));
    char url[LIMIT_URL_BYTES + 1];
    const uint32_t before = h->contact_count;
    for (uint32_t i = 0; a->id != me->id && i < link_url_count(urls); i++)
        add_url(h, link_url_at(urls, i, url));
    if (h->contact_count > before)
        tls_names_report(me, a);
}

static void add_members(struct healing *h, const struct membership *m)
{
    for (uint32_t i = 0; i < m->configuration.count; i++)
        add_member(h, &m->addresses[i]);
}

void contacts_begin(struct healing *h, const struct membership *m)
{
    const struct member_options *o = &h->member->options;
    bool in_use = h->source.call.pending || h->transfer.call.pending;
    for (uint32_t i = 0; i < h->contact_count; i++)
        in_use |= h->contacts[i].asked;
    if (!in_use) { /* by a request of an earlier repair */
        mem_free(h->contacts);
        h->contacts = mem_calloc(HEAL_CONTACTS_MAX, sizeof(*h->contacts));
        h->contact_count = 0;
    }
    add_members(h, m);
    for (uint32_t i = 0; i < o->cluster_count; i++)
        add_url(h, o->cluster[i].url);
    for (uint32_t i = 0; i < o->join_count; i++)
        add_url(h, o->join[i]);
}

void heal_called_from(struct member *me, const char *url)
{
    if (me->healing->contacts && member_knows_cluster(me) && strlen(url) <= LIMIT_URL_BYTES)
        add_url(me->healing, url);
}

void contact_answered(struct contact *c, bool usefully)
{
    c->asked = false;
    c->ask_us = usefully ? 0 : clock_now_us() + CONTACT_SILENT_US;
}

static void hello_came(void *contact, const struct http_result *result)
{
    struct contact *c = contact;
    const struct member *me = c->healing->member;
    struct hello h;
    contact_answered(c, true);
    if (c->healing->stopped || result->code != 0 || result->status != 200 ||
        hello_decode(result->body, &h, nullptr) != 0 || !h.has_cluster ||
        (member_knows_cluster(me) && !digest_equal(h.cluster, me->cluster_id))) {
        c->listed_count = 0;
        return;
    }
    struct term_history theirs;
    term_history_decode(http_result_header(result, PEER_TERMS_HEADER), h.id, &theirs);
    c->conflicts = term_history_conflicts(&c->healing->terms, &theirs);
    c->listed_count = h.count;
    for (uint32_t i = 0; i < h.count; i++) {
        c->listed[i] = h.list[i].id;
        add_member(c->healing, &h.list[i]);
    }
}

void contacts_poll(struct healing *h, uint64_t now_us, void (*ask)(struct contact *c))
{
    if (member_has_replica(h->member))
        add_members(h, replica_membership(h->member->replica));
    for (struct contact *c = h->contacts; c < h->contacts + h->contact_count; c++) {
        if (c->asked || now_us < c->ask_us)
            continue;
        c->asked = true;
        if (now_us >= c->hello_us) {
            c->hello_us = UINT64_MAX;
            peers_send_hello(h->member, c->url, nullptr, HEAL_ASK_TIMEOUT_MS, hello_came, c);
            continue;
        }
        if (c->hello_us == UINT64_MAX) /* a node that is slow to answer is still asked both */
            c->hello_us = now_us + (c->listed_count > 0 ? CONTACT_HELLO_US : CONTACT_SILENT_US);
        ask(c);
    }
}

bool contact_lists(const struct contact *c, raft_id id)
{
    for (uint32_t i = 0; i < c->listed_count; i++)
        if (c->listed[i] == id)
            return true;
    return false;
}

void contact_send(struct contact *c, struct link_call *call, struct link_request request,
                  link_ended *ended, void *argument)
{
    const struct member *me = c->healing->member;
    char url[LIMIT_URL_BYTES + 96], user[ROUTE_USER_BYTES];
    snprintf(url, sizeof(url), "%s%s", c->url, request.path);
    request.url = url;
    request.path = nullptr;
    request.cluster = me->site.cluster;
    request.forwarded_by = me->id;
    request.headers[0] = (struct link_header){
        "RaftKV-User", route_user((struct identity){.user = AUTH_MEMBER}, user)};
    if (request.timeout_ms == 0 && request.silence_ms == 0)
        request.timeout_ms = HEAL_ASK_TIMEOUT_MS;
    request.reply_max = request.reply_max ? request.reply_max : HEAL_REPLY_BYTES;
    request.idempotent = true;
    link_send(member_link(me), call, &request, ended, argument);
}
