/*
 * The messages between the leaders of a mirror. Each of them sends requests, and both a request and its reply carry
 * their sender's side, so a step or a warning gets through if either direction works. Only a reply has a page.
 */
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/member/states.h"
#include "lib/net/transfer.h"
#include "lib/net/url.h"
#include "lib/server/mirror/mirror_internal.h"

enum {
    /* The time between two requests. A standby that is behind does not pause. */
    PAUSE_STANDBY_US = 100000,
    PAUSE_SWITCH_US = 5000,
    PAUSE_FAILED_US = 100000,
    PAUSE_US = 1000000,
};

static bool follows(enum mirror_role role)
{
    return role == MIRROR_COPYING || role == MIRROR_STANDBY;
}

/* Fills in all but the side and the position. A member that does not lead names the leader first. */
static void introduce(const struct mover *m, struct mirror_message *out,
                      char urls[MIRROR_URLS_BYTES])
{
    const struct member *member = m->server->member;
    const struct membership *all = replica_membership(member_replica(member));
    const struct member_address *leader = m->term > 0 ? nullptr : member_leader(member);
    size_t len = leader ? (size_t)snprintf(urls, MIRROR_URLS_BYTES, "%s", leader->url) : 0;
    for (uint32_t i = 0; i < all->configuration.count && !leader; i++) {
        const struct member_address *one = member_address_of(member, all->addresses[i].id);
        len += (size_t)snprintf(urls + len, MIRROR_URLS_BYTES - len, "%s%s", i > 0 ? "," : "",
                                (one ? one : &all->addresses[i])->url);
    }
    *out = (struct mirror_message){
        .cluster = member_cluster(member),
        .urls = slice_of(urls, len),
        .leads = m->term > 0,
        .lag_ms =
            m->watch.caught_us > 0 ? (int64_t)(clock_now_us() - m->watch.caught_us) / 1000 : -1};
}

/* ---- what the partner says ---- */

static bool all_use_tls(struct slice urls)
{
    return !memmem(urls.data, urls.len, URL_PREFIX, strlen(URL_PREFIX));
}

/* Notes whether both clusters have only https addresses, so that the link can change to TLS before
 * either cluster requires it. */
static void note_schemes(struct mover *m, const struct mirror_message *theirs)
{
    char urls[MIRROR_URLS_BYTES];
    struct mirror_message mine;
    introduce(m, &mine, urls);
    m->both_use_tls = all_use_tls(mine.urls) && all_use_tls(theirs->urls);
    if (mover_secure_fixed_urls(m, &m->record))
        m->partner = (struct link_choice){};
}

static void hear(struct mover *m, const struct mirror_message *message)
{
    const struct mirror_side *mine = &m->record.side, *theirs = &message->side;
    const struct digest me = member_cluster(m->server->member);
    struct mover_watch *w = &m->watch;
    if (m->term == 0 || !message->leads || mine->role == MIRROR_NONE ||
        !digest_equal(message->cluster, mine->partner) ||
        (w->heard_us > 0 && theirs->revision < w->theirs.revision))
        return;
    if (follows(mine->role) && (w->heard_us == 0 || theirs->role != w->theirs.role))
        m->ask_us = 0;
    w->heard_us = clock_now_us();
    w->theirs = *theirs;
    note_schemes(m, message);
    if (message->lag_ms >= 0) {
        w->their_lag_ms = (uint64_t)message->lag_ms;
        w->their_lag_us = w->heard_us;
    }
    mover_wake(m, 0);
    bool bound = mirror_bound(me, mine, message->cluster, theirs);
    if (bound && mirror_feeds(mine, theirs) &&
        (theirs->role == MIRROR_STANDBY || message->position.cursor_len > 0))
        replica_standby_has(member_replica(m->server->member), theirs->version);
    struct mirror_step step = mirror_next(me, mine, message->cluster, theirs);
    if (step.kind == MIRROR_NO_STEP && bound && !m->record.fixed &&
        slice_compare(message->urls, slice_str(m->record.urls)) != 0)
        step = (struct mirror_step){MIRROR_ADDRESS, mine->revision, .urls = message->urls};
    if (step.kind != MIRROR_NO_STEP && m->steps == 0 && mover_is_current(m))
        mover_step(m, &step, nullptr, 0);
}

/* ---- answering ---- */

/* The read may outlive its call, so it has copies of all that it needs. */
struct exchange {
    struct mirror_message request, reply;
    char their_urls[MIRROR_URLS_BYTES], urls[MIRROR_URLS_BYTES];
    struct mirror record;
    struct mirror_page_limits limits;
    bool fed; /* the partner was due a page */
};

/* The page is the end of the message, so it is made in place. */
static int evaluate(struct kv_read *r, struct state *state, struct err *err)
{
    struct exchange *x = r->query;
    const struct mirror_side *mine = &x->record.side, *theirs = &x->request.side;
    int code = state_mirror(state, &x->record, err);
    if (code != 0)
        return code;
    x->reply.side = *mine;
    x->reply.position = x->record.position;
    x->reply.refusal = 0;
    x->fed = mirror_bound(x->reply.cluster, mine, x->request.cluster, theirs) &&
             mirror_feeds(mine, theirs);
    mirror_message_append(&r->body, &x->reply);
    if (x->fed)
        code = state_export(state, theirs, &x->request.position, &x->limits, &r->body, err);
    if (code != ERR_COMPACTED && code != ERR_FUTURE_VERSION)
        return code;
    x->reply.refusal = code;
    buf_clear(&r->body);
    return mirror_message_append(&r->body, &x->reply);
}

static void respond(struct kv_read *r, struct api_response *response)
{
    const struct exchange *x = r->query;
    struct mover *m = r->request.server->mover;
    mover_take_record(m, &x->record);
    if (x->fed && x->request.side.revision >= m->watch.theirs.revision)
        m->watch.refusal = x->reply.refusal;
    hear(m, &x->request);
    response->page = &r->body;
}

/* The read is linearizable, so that a page which reaches this node's present proves the standby's lag. */
void mirror_exchange_serve(struct server *s, struct api_call *call)
{
    static const struct read_kind kind = {evaluate, respond, mem_free, .any_role = true};
    struct exchange *x = mem_alloc(sizeof(*x));
    struct buf body;
    if (!mirror_message_decode(call->request.value, &x->request) || x->request.page.len > 0) {
        api_refuse(call, ERR_BAD_REQUEST, "the body is not a request of a mirror");
        mem_free(x);
        return;
    }
    x->request.urls.data = memcpy(x->their_urls, x->request.urls.data, x->request.urls.len);
    x->limits = mirror_page_limits_default;
    x->limits.with_gaps = format_has(call->request.partner_format, FEATURE_GAPS);
    introduce(s->mover, &x->reply, x->urls);
    if (x->reply.leads) {
        call->request.read.consistency = API_LINEARIZABLE;
        kv_read_submit(s, call, &kind, x);
        return;
    }
    buf_init(&body, MIRROR_MESSAGE_BYTES_MAX);
    mirror_message_append(&body, &x->reply);
    api_finish(call, &(struct api_response){.page = &body});
    buf_release(&body);
    mem_free(x);
}

/* ---- asking ---- */

static void failed(struct mover *m, const char *why)
{
    snprintf(m->watch.trouble, sizeof(m->watch.trouble), "%s: %.240s", m->partner.url, why);
    m->watch.trouble_is_space = false;
    link_give_up(&m->partner, m->partner.url);
    m->ask_us = clock_now_us() + PAUSE_FAILED_US;
}

static bool has_space(const struct replica *replica)
{
    return !replica || replica_space(replica) == PEER_SPACE;
}

/* `asked_us` is 0 unless the page was current. */
static void imported(struct mover *m, int code, const struct api_error *e, uint64_t asked_us)
{
    if (code == 0 && asked_us >= m->watch.since_us)
        m->watch.caught_us = asked_us;
    if (code == ERR_DISK_FULL || code == 0)
        m->watch.lacks_space =
            code != 0 || (m->watch.lacks_space && !has_space(member_replica(m->server->member)));
    if (code == ERR_BAD_REQUEST)
        m->watch.refusal = code;
    if (e) {
        snprintf(m->watch.trouble, sizeof(m->watch.trouble), "a page could not be stored: %.400s",
                 e->message);
        m->watch.trouble_is_space = e->code == ERR_DISK_FULL;
    }
    if (code != 0 && code != ERR_CONFLICT)
        m->ask_us = clock_now_us() + (code == ERR_OVERLOADED ? PAUSE_FAILED_US : PAUSE_US);
}

static void take_page(struct mover *m, const struct mirror_message *reply)
{
    struct mirror_page_facts facts;
    if (m->asked_revision != m->record.side.revision || !follows(m->record.side.role))
        return;
    m->watch.refusal = reply->refusal;
    if (reply->side.role == MIRROR_SEALED)
        m->ask_us = m->asked_us + PAUSE_SWITCH_US;
    if (!mirror_page_check(reply->page, &facts))
        return;
    if (!facts.current)
        m->ask_us = 0;
    if (facts.news)
        mover_step(m, &(struct mirror_step){MIRROR_IMPORT, m->asked_revision, .page = reply->page},
                   imported, facts.current ? m->asked_us : 0);
    else
        imported(m, 0, nullptr, facts.current ? m->asked_us : 0);
}

static void answered(void *mover, const struct link_reply *answer)
{
    struct mover *m = mover;
    struct mirror_message reply;
    struct api_error e;
    m->asking = false;
    if (m->term == 0 || !member_has_replica(m->server->member))
        return;
    mover_wake(m, 0);
    /* A partner whose own requests arrive is not dead, so it may need long to read a page. */
    if (answer->code == ERR_TIMEOUT)
        m->slow_pages = m->watch.heard_us > m->asked_us;
    if (!link_served(answer, &e)) {
        failed(m, e.message);
    } else if (!mirror_message_decode(answer->body, &reply)) {
        failed(m, "the reply is not a message of a mirror");
    } else if (!digest_equal(reply.cluster, m->record.side.partner)) {
        failed(m, "the node there belongs to another cluster than the partner");
    } else if (reply.leads) {
        m->watch.trouble[0] = '\0';
        m->partner.redirected = false;
        m->slow_pages &= clock_now_us() - m->asked_us > TRANSFER_SILENCE_MS * 1000 / 2;
        take_page(m, &reply);
        hear(m, &reply);
    } else if (m->record.fixed || !link_redirect(&m->partner, reply.urls)) {
        failed(m, "the node there is not the leader of its cluster");
    } else {
        m->ask_us = 0;
    }
}

static void send_request(struct mover *m)
{
    const struct member *me = m->server->member;
    char urls[MIRROR_URLS_BYTES], partner[HEX128_BYTES];
    struct mirror_message request;
    struct buf body;
    introduce(m, &request, urls);
    request.side = m->record.side;
    request.position = m->record.position;
    if (mirror_takes_writes(request.side.role))
        request.side.version = m->server->site->applied(m->server->site);
    buf_init(&body, MIRROR_MESSAGE_BYTES_MAX);
    mirror_message_append(&body, &request);
    m->asking = true;
    const struct link_request message = {
        .method = LINK_POST,
        .url = link_choose(&m->partner, slice_str(m->record.urls), !member_tls_flaw(me)),
        .path = "/raft/mirror",
        .cluster = hex128(m->record.side.partner, partner),
        .data_format = member_data_format(me),
        .content_type = LINK_BINARY,
        .body_take = &body,
        .silence_ms = m->slow_pages ? TRANSFER_DISK_SILENCE_MS : TRANSFER_SILENCE_MS,
        .reply_max = MIRROR_MESSAGE_BYTES_MAX,
        .idempotent = true};
    link_send(member_link(me), &m->call, &message, answered, m);
}

void mover_ask(struct mover *m, uint64_t now_us)
{
    enum mirror_role role = m->record.side.role;
    if (m->asking || m->steps > 0 || role == MIRROR_DEPOSED)
        return;
    if (now_us >= m->ask_us) {
        m->asked_us = now_us;
        m->asked_revision = m->record.side.revision;
        m->ask_us = now_us + (follows(role) && m->watch.refusal == 0 ? PAUSE_STANDBY_US : PAUSE_US);
        send_request(m);
    }
    mover_wake(m, m->ask_us);
}
