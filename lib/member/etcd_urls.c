/*
 * The URLs of the members' etcd ports. They are not in the log, because a member of an earlier release
 * could not read them there. Instead, each answer to a hello lists in a header the URLs that the node
 * knows, and a node that has an etcd port asks the others.
 *
 * What a member says of itself always counts, and is kept while that member is down. What it says of
 * another one counts only until that one has answered, which helps a node that starts in its absence. So do
 * the node's own file (members_file.h) and, in a conversion, etcd's database.
 *
 * The log lacks the name of a member that has so far only run as etcd, so the list has names too. They are items that
 * are no URLs, which earlier releases skip. So is a name that the log cannot hold; see given_name.h.
 */
#include "lib/member/etcd_urls.h"

#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/etcd/given_name.h"
#include "lib/member/member_internal.h"
#include "lib/member/members_file.h"
#include "lib/member/peer_urls.h"
#include "lib/net/url_list.h"

#define ETCD_HEADER    "RaftKV-Etcd"
#define ETCD_URLS_FILE "raft.members"

enum {
    ETCD_URLS_ASK_MS = 2000,
    ETCD_URLS_URLS_BYTES = 4 * (LIMIT_URL_BYTES + 1),
    ETCD_URLS_LIST_BYTES = RAFT_MEMBERS_MAX * 7 * URL_LIST_ITEM_BYTES,
    ETCD_URLS_REFRESH_US = 5000000,
    ETCD_URLS_PATIENCE_US = 250000, /* a call waits for a question only while that is this young */
    ETCD_URLS_CALLS_MAX = 256,      /* any further call is answered without waiting */
};

struct etcd_urls_entry {
    raft_id id;
    char name[LIMIT_NAME_BYTES + 1];       /* in etcd's files; "": none */
    char given_name[GIVEN_NAME_BYTES + 1]; /* "": it is the same as in the log, or unknown */
    /* Empty if there is no URL. raftkv-etcd may have several, separated by commas. */
    char url[ETCD_URLS_URLS_BYTES];
    struct hist *round_trips; /* only in raftkv-etcd */
    uint64_t asked_us;        /* when the question in flight was sent; 0: there is none */
    uint64_t heard_us;        /* when the member last answered; 0: never */
};

struct etcd_urls {
    struct etcd_urls_entry entries[RAFT_MEMBERS_MAX];
    struct api_call *calls[ETCD_URLS_CALLS_MAX];
    size_t call_count;
    struct loop_timer *patience; /* runs while calls wait */
    struct members_file *file;
    bool stopped;
};

struct etcd_urls_question {
    struct member *member;
    raft_id id;
};

/* ---- entries ---- */

static const struct raft_configuration *members(const struct member *me)
{
    return raft_configuration_latest(replica_raft(me->replica));
}

/* Returns the entry of a member. A new member takes a free entry, or else that of a former member.
 * Returns NULL if there is neither. */
static struct etcd_urls_entry *entry_for(const struct member *me, raft_id id)
{
    struct etcd_urls_entry *unused = nullptr;
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++) {
        struct etcd_urls_entry *e = &me->etcd_urls->entries[i];
        if (e->id == id)
            return e;
        if (e->id == 0 ||
            (!unused && member_has_replica(me) && !raft_configuration_find(members(me), e->id)))
            unused = e;
    }
    if (unused) {
        mem_free(unused->round_trips);
        *unused = (struct etcd_urls_entry){.id = id};
    }
    return unused;
}

/* Returns NULL unless `id` is another member. Before the node has a membership, any id may be one. */
static struct etcd_urls_entry *entry_of(const struct member *me, raft_id id)
{
    bool listed = !member_has_replica(me) || raft_configuration_find(members(me), id);
    return id != 0 && id != me->id && listed ? entry_for(me, id) : nullptr;
}

/* Copies the first URL of a list, and returns the rest. */
static const char *next_url(const char *urls, char url[LIMIT_URL_BYTES + 1])
{
    size_t len = strcspn(urls, ",");
    snprintf(url, LIMIT_URL_BYTES + 1, "%.*s", (int)len, urls);
    return urls + len + (urls[len] == ',');
}

/* A member with several URLs has several items in a row. */
static void append_urls(struct buf *text, raft_id id, const char *urls)
{
    char url[LIMIT_URL_BYTES + 1];
    while (urls && *urls) {
        urls = next_url(urls, url);
        url_list_append(text, id, url);
    }
}

/* Returns the entry with the next higher id, or NULL. The order of the entries is arbitrary, and a
 * restart would reverse it. The ids of the list therefore ascend. */
static const struct etcd_urls_entry *entry_after(const struct etcd_urls *r, raft_id id)
{
    const struct etcd_urls_entry *next = nullptr;
    for (const struct etcd_urls_entry *e = r->entries; e < r->entries + RAFT_MEMBERS_MAX; e++)
        if (e->id > id && (!next || e->id < next->id))
            next = e;
    return next;
}

static void append_others(const struct etcd_urls *r, struct buf *text)
{
    for (const struct etcd_urls_entry *e = entry_after(r, 0); e; e = entry_after(r, e->id)) {
        append_urls(text, e->id, e->url);
        if (e->name[0])
            url_list_append(text, e->id, e->name);
    }
    for (const struct etcd_urls_entry *e = entry_after(r, 0); e; e = entry_after(r, e->id))
        given_name_append(text, e->id, e->given_name);
}

/* Returns NULL unless the log has another name for this member than it was given. */
static const char *own_given_name(const struct member *me)
{
    const struct member_address *listed =
        member_has_replica(me) ? replica_address(me->replica, me->id) : nullptr;
    const char *given = me->options.etcd ? me->options.etcd->name : nullptr;
    const char *logged = listed && !membership_unclaimed(listed) ? listed->name : me->options.name;
    return given && given_name_valid(given) && strcmp(given, logged) != 0 ? given : nullptr;
}

void etcd_urls_hello_header(const struct member *me, struct reply *reply, struct buf *text)
{
    buf_init(text, (size_t)(RAFT_MEMBERS_MAX + 1) * URL_LIST_ITEM_BYTES);
    append_urls(text, me->id, me->options.etcd_url);
    if (own_given_name(me))
        given_name_append(text, me->id, own_given_name(me));
    append_others(me->etcd_urls, text);
    if (text->len > 0)
        reply_header(reply, ETCD_HEADER, (const char *)text->data);
}

/* Returns NULL if the member has spoken for itself, and the list is not its own. */
static struct etcd_urls_entry *entry_open_to(const struct member *me, raft_id id,
                                             const struct etcd_urls_entry *from)
{
    struct etcd_urls_entry *e = entry_of(me, id);
    return e && (e == from || e->heard_us == 0) ? e : nullptr;
}

/* `from` is NULL if the list comes from a file. */
static void take_list(const struct member *me, const struct etcd_urls_entry *from, const char *list)
{
    char item[LIMIT_URL_BYTES + 1], given[GIVEN_NAME_BYTES + 1];
    const char *urls = list, *names = list;
    raft_id id;
    for (raft_id before = 0; url_list_next(&urls, &id, item); before = id) {
        struct etcd_urls_entry *e = entry_open_to(me, id, from);
        size_t len = e && id == before ? strlen(e->url) : 0;
        if (e && len + 1 + strlen(item) < sizeof(e->url))
            snprintf(e->url + len, sizeof(e->url) - len, "%s%s", len > 0 ? "," : "", item);
    }
    while (url_list_next_text(&names, &id, item)) {
        struct etcd_urls_entry *e = entry_open_to(me, id, from);
        if (e && member_name_valid(item, strlen(item)))
            snprintf(e->name, sizeof(e->name), "%.*s", LIMIT_NAME_BYTES, item);
    }
    while (given_name_next(&list, &id, given)) {
        struct etcd_urls_entry *e = entry_open_to(me, id, from);
        if (e)
            snprintf(e->given_name, sizeof(e->given_name), "%s", given);
    }
}

/* `list` is NULL if the member knows no URL, or runs an earlier release. */
static void take_answer(const struct member *me, struct etcd_urls_entry *from, const char *list)
{
    from->heard_us = clock_now_us();
    from->url[0] = from->given_name[0] = '\0';
    take_list(me, from, list ? list : "");
}

/* ---- the file ---- */

static void store(const struct member *me)
{
    struct buf text;
    if (!me->options.etcd_url || me->etcd_urls->stopped)
        return;
    buf_init(&text, ETCD_URLS_LIST_BYTES);
    append_others(me->etcd_urls, &text);
    members_file_write(me->etcd_urls->file, text.len > 0 ? (const char *)text.data : "");
    buf_release(&text);
}

void etcd_urls_recall(struct member *me)
{
    if (me->options.etcd_url)
        take_list(me, nullptr, members_file_read(me->etcd_urls->file));
}

void etcd_urls_inherit(struct member *me, raft_id id, const char *name, const char *urls)
{
    char plain[LIMIT_NAME_BYTES + 1] = "";
    struct buf list;
    for (size_t i = 0; i < LIMIT_NAME_BYTES && name[i]; i++)
        plain[i] = (char)(member_name_valid(name + i, 1) ? name[i] : '_');
    buf_init(&list, ETCD_URLS_LIST_BYTES);
    append_urls(&list, id, urls);
    url_list_append(&list, id, plain);
    if (strcmp(name, plain) != 0)
        given_name_append(&list, id, name);
    take_list(me, nullptr, (const char *)list.data);
    buf_release(&list);
    store(me);
}

/* ---- reports ---- */

static bool is_local(const char *url)
{
    char host[LIMIT_URL_BYTES + 1];
    return url_host(url, host) && (strncmp(host, "127.", 4) == 0 ||
                                   strcmp(host, "localhost") == 0 || strcmp(host, "::1") == 0);
}

/* Copies a client URL of the member, preferring one that is not local. Members often advertise a
 * loopback address beside the one that is of use to others. */
void etcd_urls_url_for_clients(const struct member *me, raft_id id, char url[LIMIT_URL_BYTES + 1])
{
    const struct etcd_urls_entry *e = me->options.etcd ? entry_of(me, id) : nullptr;
    const char *urls = e                                  ? e->url
                       : id == me->id && me->options.etcd ? me->options.etcd_url
                                                          : nullptr;
    char next[LIMIT_URL_BYTES + 1];
    for (bool found = false; urls && *urls && (!found || is_local(url));) {
        urls = next_url(urls, next);
        if (!url_valid(next, nullptr)) /* a Unix socket, or port 0 */
            continue;
        snprintf(url, LIMIT_URL_BYTES + 1, "%s", next);
        found = true;
    }
}

void etcd_urls_traffic(const struct member *me, struct etcd_urls_traffic *out)
{
    const struct http_traffic bytes = peer_transport_traffic(me->transport);
    *out = (struct etcd_urls_traffic){.sent_bytes = bytes.sent, .received_bytes = bytes.received};
    out->late_heartbeats =
        peer_transport_late_heartbeats(me->transport, 2 * me->options.heartbeat_interval_ms * 1000);
    for (uint32_t i = 0; member_has_replica(me) && i < members(me)->count; i++) {
        const struct etcd_urls_entry *e = entry_of(me, members(me)->members[i].id);
        if (!e)
            continue;
        out->peers[out->count].id = e->id;
        out->peers[out->count].failures = peer_transport_failures(me->transport, e->id);
        out->peers[out->count++].round_trips = e->round_trips;
    }
}

/* ---- calls ---- */

static void report(struct member *me, struct api_call *call)
{
    struct api_status status;
    member_status(me, &status);
    for (uint32_t i = 0; i < status.member_count; i++) {
        struct api_member *m = &status.members[i];
        const struct etcd_urls_entry *e = entry_of(me, m->id);
        if (m->id == me->id)
            m->etcd_url = me->options.etcd_url;
        else if (e && e->url[0])
            m->etcd_url = e->url;
        if (m->id == me->id)
            m->etcd_name = own_given_name(me);
        else if (e && e->given_name[0])
            m->etcd_name = e->given_name;
        if (m->unclaimed && e && e->name[0]) {
            memcpy(m->name, e->name, sizeof(m->name));
            m->unclaimed = false;
        }
    }
    api_finish(call, &(struct api_response){.status = &status});
}

static void report_all(void *member)
{
    struct member *me = member;
    struct etcd_urls *r = me->etcd_urls;
    loop_timer_at(r->patience, UINT64_MAX);
    while (r->call_count > 0)
        report(me, r->calls[--r->call_count]);
}

static bool answers_expected(const struct etcd_urls *r, uint64_t now_us)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        if (r->entries[i].asked_us != 0 && now_us < r->entries[i].asked_us + ETCD_URLS_PATIENCE_US)
            return true;
    return false;
}

/* A call also waits for the file, so that a restart does not forget what a client has seen. */
static bool is_settled(const struct etcd_urls *r, uint64_t now_us)
{
    return !answers_expected(r, now_us) && !members_file_busy(r->file);
}

static void report_if_settled(struct member *me)
{
    if (is_settled(me->etcd_urls, clock_now_us()))
        report_all(me);
}

static void written(struct member *me, bool succeeded)
{
    if (succeeded) /* more may have been learnt meanwhile; after a failure, the next poll tries again */
        store(me);
    report_if_settled(me);
}

/* ---- questions ---- */

static void answered(void *argument, const struct http_result *result)
{
    struct etcd_urls_question *q = argument;
    struct member *me = q->member;
    struct etcd_urls_entry *e = me->etcd_urls->stopped ? nullptr : entry_of(me, q->id);
    struct hello h;
    mem_free(q);
    if (!e)
        return;
    if (me->options.etcd && result->code == 0 && e->asked_us != 0) {
        e->round_trips = e->round_trips ? e->round_trips : mem_zalloc(sizeof(*e->round_trips));
        hist_record(e->round_trips, clock_now_us() - e->asked_us);
    }
    e->asked_us = 0;
    if (result->code == 0 && result->status == 200 &&
        hello_decode(result->body, &h, nullptr) == 0 && h.id == e->id) {
        take_answer(me, e, http_result_header(result, ETCD_HEADER));
        peer_urls_heard(me, &h, result);
    }
    store(me);
    report_if_settled(me);
}

/* Asks the members that have not answered within `age_us`. */
static void ask(struct member *me, uint64_t age_us, uint64_t now_us)
{
    if (!me->options.etcd_url || !member_has_replica(me) || me->etcd_urls->stopped ||
        replica_removed(me->replica))
        return;
    for (uint32_t i = 0; i < members(me)->count; i++) {
        raft_id id = members(me)->members[i].id;
        const struct member_address *address = member_address_of(me, id);
        struct etcd_urls_entry *e = entry_of(me, id);
        if (!e || !address || e->asked_us != 0 ||
            (e->heard_us != 0 && now_us < e->heard_us + age_us))
            continue;
        struct etcd_urls_question *q = mem_alloc(sizeof(*q));
        *q = (struct etcd_urls_question){me, id};
        e->asked_us = now_us;
        peers_send_hello(me, address->url, nullptr, ETCD_URLS_ASK_MS, answered, q);
    }
}

void etcd_urls_poll(struct member *me, uint64_t now_us)
{
    ask(me, ETCD_URLS_REFRESH_US, now_us);
    store(me);
}

/* Clients replace their endpoints by this list, so each call asks the members again. */
void member_report_etcd_urls(struct member *me, struct api_call *call)
{
    struct etcd_urls *r = me->etcd_urls;
    uint64_t now_us = clock_now_us();
    if (replica_removed(me->replica)) {
        api_refuse(call, ERR_REMOVED, "this node was removed from the cluster");
        return;
    }
    ask(me, 0, now_us);
    if (r->stopped || r->call_count == ETCD_URLS_CALLS_MAX || is_settled(r, now_us)) {
        report(me, call);
        return;
    }
    if (r->call_count == 0)
        loop_timer_at(r->patience, now_us + ETCD_URLS_PATIENCE_US);
    r->calls[r->call_count++] = call;
}

/* ---- life cycle ---- */

struct etcd_urls *etcd_urls_new(struct member *me)
{
    struct etcd_urls *r = mem_zalloc(sizeof(*r));
    r->patience = loop_timer_new(me->loop, report_all, me);
    r->file = members_file_new(me, ETCD_URLS_FILE, written);
    return r;
}

void etcd_urls_stop(struct member *me)
{
    me->etcd_urls->stopped = true;
    report_all(me);
}

void etcd_urls_close(struct member *me)
{
    members_file_close(me->etcd_urls->file);
}

void etcd_urls_free(struct etcd_urls *r)
{
    for (size_t i = 0; i < RAFT_MEMBERS_MAX; i++)
        mem_free(r->entries[i].round_trips);
    loop_timer_free(r->patience);
    members_file_free(r->file);
    mem_free(r);
}
