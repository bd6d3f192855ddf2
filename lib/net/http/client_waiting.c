/*
 * Calls that have not been given to libcurl yet, because their host name is being resolved or an
 * injected fault holds them back. This file also enforces the deadlines of all calls.
 *
 * Deadlines are not left to libcurl, because version 7.88 forgets a timeout that is due less
 * than a millisecond after another event of the same transfer, such as the connect timeout. The
 * call would then never end.
 *
 * A call's connection is examined for progress only when its deadline is reached, so a quick call costs no system call.
 */
#include <sys/param.h>

#include "lib/net/http/client_internal.h"
#include "lib/net/net_internal.h"

/* ---- names ---- */

static struct name *name_of(const struct http_pending *call)
{
    const char *node = call->request.node_text;
    return node ? names_find(call->client->names, node) : nullptr;
}

/* Gives the handle the host's current addresses. Returns false if none is known yet. */
static bool tell_addresses(struct http_pending *call)
{
    struct name *name = name_of(call);
    if (!name)
        return true;
    if (!name_addresses(name)) {
        name_look_up(name);
        return false;
    }
    if (call->names_version != name_version(name))
        curl_request_addresses(&call->request, name_addresses(name));
    call->names_version = name_version(name);
    return true;
}

void http_client_look_up(struct http_client *c, const char *url)
{
    struct name *name = names_find(c->names, url);
    if (name && !name_addresses(name))
        name_look_up(name);
}

static void look_up_ended(void *client)
{
    struct http_client *c = client;
    c->handing = true; /* handled in the first stage of this iteration */
}

static void start(struct http_pending *call)
{
    struct http_client *c = call->client;
    if (tell_addresses(call)) {
        call_send(call);
        return;
    }
    call->nameless = c->handing = true;
    c->nameless++;
    loop_again(c->loop);
}

/* ---- deadlines ---- */

static void watch_end(struct http_client *c, uint64_t until_us)
{
    if (until_us >= c->end_us)
        return;
    c->end_us = until_us;
    loop_timer_at(c->end_timer, until_us);
}

static void end_due(void *client)
{
    struct http_client *c = client;
    c->handing = true; /* handled in the first stage of this iteration */
}

static void start_nameless(struct http_client *c)
{
    for (struct http_pending *call = c->running, *next; call && c->nameless > 0; call = next) {
        next = call->next;
        struct name *name = call->nameless ? name_of(call) : nullptr;
        if (!name || (!name_addresses(name) && name_looked_up(name)))
            continue;
        if (!name_addresses(name)) {
            call_finish(call, CURLE_COULDNT_RESOLVE_HOST);
            continue;
        }
        call->nameless = false;
        c->nameless--;
        start(call);
    }
}

void http_client_until(struct http_pending *call, uint64_t until_us)
{
    call->limit_us = MIN(call->limit_us, until_us);
    call->until_us = MIN(call->until_us, until_us);
    watch_end(call->client, call->until_us);
}

void http_client_prolong(struct http_pending *call, uint64_t until_us)
{
    if (!call->held)
        call->until_us = MAX(call->until_us, MIN(until_us, call->limit_us));
}

static struct transfer_sample sample_of(const struct http_pending *call)
{
    return transfer_sample_of(call->direct ? direct_socket(call) : call->fd);
}

uint64_t http_client_round_trip_us(const struct http_pending *call)
{
    return sample_of(call).round_trip_us;
}

size_t http_client_received(const struct http_pending *call)
{
    return call->reply.len;
}

bool http_client_delivers(struct http_pending *call, uint64_t *deadline_us)
{
    const struct transfer_sample sample = sample_of(call);
    const bool moved = call->sendings > 0 &&
                       transfer_note(&call->transfer, &sample, loop_now_us(call->client->loop));
    http_client_prolong(call, *deadline_us = call->transfer.deadline_us);
    return moved && sample.sending;
}

bool http_client_sent(const struct http_pending *call)
{
    return call->sendings > 0 || call->held;
}

void waiting_overdue(struct http_client *c)
{
    uint64_t now_us = loop_now_us(c->loop);
    if (now_us < c->end_us)
        return;
    c->end_us = UINT64_MAX;
    for (struct http_pending *call = c->running, *next; call; call = next) {
        uint64_t deadline_us;
        next = call->next;
        if (call->until_us <= now_us && now_us < call->limit_us)
            http_client_delivers(call, &deadline_us);
        if (call->until_us > now_us) {
            watch_end(c, call->until_us);
            continue;
        }
        call->sendings += call->held; /* the caller must assume that a held call was sent */
        call_finish(call, CURLE_OPERATION_TIMEDOUT);
    }
}

/* ---- injected delays and losses ---- */

static void watch_held(struct http_client *c)
{
    uint64_t first_us = UINT64_MAX;
    for (struct http_pending *call = c->running; call; call = call->next)
        if (call->held && call->due_us < first_us)
            first_us = call->due_us;
    loop_timer_at(c->held_timer, first_us);
}

static void held_due(void *client)
{
    struct http_client *c = client;
    c->handing = true; /* handled in the first stage of this iteration */
}

/* Holds the call back if a fault applies to it. Returns false if it can be sent at once. */
static bool hold(struct http_pending *call, const char *url)
{
    struct http_client *c = call->client;
    struct http_fate fate = c->fate_of(c->fate_argument, url);
    if (!fate.lost && fate.delay_ms == 0)
        return false;
    uint64_t now_us = loop_now_us(c->loop);
    call->held = true;
    call->lost = fate.lost || now_us + fate.delay_ms * 1000 >= call->until_us;
    call->due_us = call->lost ? call->until_us : now_us + fate.delay_ms * 1000;
    c->held++;
    watch_held(c);
    return true;
}

static struct http_pending *first_due(const struct http_client *c, uint64_t now_us)
{
    struct http_pending *due = nullptr;
    for (struct http_pending *call = c->running; call; call = call->next)
        if (call->held && call->due_us <= now_us && (!due || call->due_us < due->due_us))
            due = call;
    return due;
}

static void release_held(struct http_client *c)
{
    uint64_t now_us = loop_now_us(c->loop);
    for (struct http_pending *call; c->held > 0 && (call = first_due(c, now_us)) != nullptr;) {
        call->held = false;
        c->held--;
        if (call->lost || call->until_us <= now_us) {
            call->sendings = 1; /* the caller must assume that it was sent */
            call_finish(call, CURLE_OPERATION_TIMEDOUT);
        } else {
            start(call);
        }
    }
    watch_held(c);
}

void http_client_fates(struct http_client *c, http_fate_of *fate_of, void *argument)
{
    c->fate_of = fate_of;
    c->fate_argument = argument;
}

/* ---- interface to http_client.c ---- */

void waiting_begin(struct http_pending *call, const struct http_call *wanted)
{
    const uint64_t now_us = loop_now_us(call->client->loop);
    call->transfer = transfer_begin(wanted->silence_ms, now_us);
    call->limit_us = wanted->timeout_ms ? now_us + (uint64_t)wanted->timeout_ms * 1000 : UINT64_MAX;
    call->until_us =
        wanted->silence_ms ? MIN(call->transfer.deadline_us, call->limit_us) : call->limit_us;
    watch_end(call->client, call->until_us);
    if (!call->client->fate_of || !hold(call, wanted->url))
        start(call);
}

void waiting_poll(struct http_client *c)
{
    if (c->held > 0)
        release_held(c);
    if (c->nameless > 0)
        start_nameless(c);
}

void waiting_look_up(struct http_pending *call)
{
    struct name *name = name_of(call);
    if (name)
        name_look_up(name);
}

void waiting_init(struct http_client *c)
{
    c->held_timer = loop_timer_new(c->loop, held_due, c);
    c->end_timer = loop_timer_new(c->loop, end_due, c);
    c->end_us = UINT64_MAX;
    c->names = names_new(c->loop, look_up_ended, c);
}

void waiting_release(struct http_client *c)
{
    names_free(c->names);
    loop_timer_free(c->held_timer);
    loop_timer_free(c->end_timer);
}
