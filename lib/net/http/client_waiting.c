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
#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "lib/base/mem.h"
#include "lib/net/http/client_internal.h"
#include "lib/net/net_internal.h"
#include "lib/net/url.h"

enum { LOOK_UP_GAP_US = 500000 }; /* the shortest interval between two lookups of one name */

/* ---- names ---- */

/* Copies the URL's host if it needs a lookup. libcurl resolves localhost by itself, which no injected fault could reach. */
static bool host_name_of(const char *url, char host[LIMIT_URL_BYTES + 1])
{
    struct in_addr address;
    return url && url_host(url, host) && !strchr(host, ':') &&
           inet_pton(AF_INET, host, &address) != 1 &&
           (resolver_has_faults() || !url_host_is_loopback(host) || host[strlen(host) - 1] == '.');
}

static struct name addresses_of(const char *host)
{
    return (struct name){RESOLVER_ADDRESSES, host};
}

static void tell_addresses(struct http_pending *call, const char *host, const char *addresses)
{
    const char *url = call->request.node_text, *port = url + url_scheme_bytes(url) + strlen(host);
    struct buf line;
    buf_init(&line, strlen(host) + strlen(addresses) + 32);
    buf_printf(&line, "%s:%lu:%s", host,
               *port == ':' ? strtoul(port + 1, nullptr, 10) : url_scheme_port(url), addresses);
    curl_request_addresses(&call->request, (const char *)line.data);
    buf_release(&line);
}

enum readiness { NAME_KNOWN, NAME_PENDING, NAME_UNKNOWN };

/* Gives the handle its host's addresses after each lookup. The addresses are used even if the name
 * has been withdrawn, because every reply names its sender. */
static enum readiness update_addresses(struct http_pending *call)
{
    char host[LIMIT_URL_BYTES + 1];
    if (!host_name_of(call->request.node_text, host))
        return NAME_KNOWN;
    const struct names_answer answer = names_get(addresses_of(host));
    if (!answer.items)
        return answer.pending ? NAME_PENDING : NAME_UNKNOWN;
    if (call->names_version != answer.version)
        tell_addresses(call, host, answer.items);
    call->names_version = answer.version;
    mem_free(answer.items);
    return NAME_KNOWN;
}

void http_client_look_up(const char *url, bool relies)
{
    char host[LIMIT_URL_BYTES + 1];
    if (!host_name_of(url, host))
        return;
    if (relies)
        names_rely_on(addresses_of(host));
    names_look_up(addresses_of(host), UINT64_MAX); /* names_refresh repeats it */
}

void waiting_look_up(struct http_pending *call)
{
    char host[LIMIT_URL_BYTES + 1];
    if (!host_name_of(call->request.node_text, host))
        return;
    if (call->failed)
        names_try_next(addresses_of(host), call->names_version);
    names_look_up(addresses_of(host), LOOK_UP_GAP_US);
}

static bool wake_loop(void *client)
{
    const struct http_client *c = client;
    loop_wake_send(c->names_wake);
    return true;
}

static void look_up_ended(void *client)
{
    struct http_client *c = client;
    c->handing = true; /* handled in the first stage of this iteration */
}

static void start(struct http_pending *call)
{
    struct http_client *c = call->client;
    if (update_addresses(call) == NAME_KNOWN) {
        call_send(call);
        return;
    }
    if (!c->names_watcher.changed) {
        c->names_watcher = (struct names_watcher){.changed = wake_loop, .argument = c};
        names_watch(&c->names_watcher);
    }
    waiting_look_up(call);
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
        const enum readiness name = call->nameless ? update_addresses(call) : NAME_PENDING;
        if (name == NAME_UNKNOWN) {
            call_finish(call, CURLE_COULDNT_RESOLVE_HOST);
        } else if (name == NAME_KNOWN) {
            call->nameless = false;
            c->nameless--;
            call_send(call);
        }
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

void waiting_init(struct http_client *c)
{
    c->held_timer = loop_timer_new(c->loop, held_due, c);
    c->end_timer = loop_timer_new(c->loop, end_due, c);
    c->end_us = UINT64_MAX;
    c->names_wake = loop_wake_new(c->loop, look_up_ended, c);
}

void waiting_release(struct http_client *c)
{
    names_unwatch(&c->names_watcher);
    loop_wake_free(c->names_wake);
    loop_timer_free(c->held_timer);
    loop_timer_free(c->end_timer);
}
