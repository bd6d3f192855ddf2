/*
 * Calls that need format 3. A node of this release refuses them with upgrade_pending while the
 * cluster is in format 2. A node of an earlier release does not know their paths and parameters,
 * and would ignore a fence.
 */
#include "lib/base/clock.h"
#include "lib/client/retry_internal.h"
#include "lib/json/client_auth.h"
#include "lib/json/client_replies.h"
#include "lib/kv/formats.h"
#include "lib/net/url.h"

static int earlier_release(const char *url, struct err *err)
{
    return err_set(err, ERR_UPGRADE_PENDING,
                   "this needs data format 3, but %s runs an earlier release; install this release "
                   "on every member, and then run raftkv-ctl upgrade",
                   url);
}

static int accept_format(const struct call *call, struct client_reply *reply, struct err *err)
{
    return reply_format_decode(reply_body(reply), call->result, err);
}

static int accept_enabled(const struct call *call, struct client_reply *reply, struct err *err)
{
    struct reply_auth caller;
    int code = reply_auth_decode(reply_body(reply), REPLY_CALLER, &caller, err);
    if (code != 0)
        return code;
    *(uint64_t *)call->result = caller.subjects->enabled ? 3 : 0;
    reply_auth_release(&caller);
    return 0;
}

/* With authentication, /status needs the role monitor. But every user can see that authentication is
 * enabled, and that implies format 3. With TLS, the client's certificate may be its credential. */
static int ask_format(struct client *c, bool pinned, uint64_t start_us, uint64_t *format,
                      struct client_reply *reply, struct err *err)
{
    struct call call = {.kind = CALL_READ,
                        .method = "GET",
                        .target = "/auth",
                        .pinned = pinned,
                        .accept = accept_enabled,
                        .result = format};
    *format = 0;
    if (c->authorization[0] || url_is_tls(c->endpoints[c->at].url)) {
        int code = client_retry(c, &call, start_us, reply, err);
        if (*format > 0 || (code != 0 && code != ERR_NOT_FOUND && code != ERR_UPGRADE_PENDING))
            return code;
    }
    call.target = "/status";
    call.accept = accept_format;
    return client_retry(c, &call, start_us, reply, err);
}

/* If the node that refused a request runs an earlier release, replaces the error by one that says
 * so. */
static int explain_release(struct client *c, const char *url, int code, struct err *err)
{
    uint64_t format = 0;
    struct client_reply reply;
    if (c->format3 ||
        (code != ERR_BAD_REQUEST && code != ERR_NOT_FOUND && code != ERR_METHOD_NOT_ALLOWED))
        return code;
    client_reply_init(&reply);
    /* The refusal has left the client at that endpoint. */
    if (ask_format(c, true, clock_now_us(), &format, &reply, nullptr) == 0 && format == 0)
        code = earlier_release(url, err);
    c->format3 = format_has(format, FEATURE_SYSTEM_TABLE);
    client_reply_release(&reply);
    return code;
}

/* Only format 3 guarantees that every member checks fences. A node that has no cluster yet, or lags
 * behind, reports format 2, so the other nodes are asked too. */
static int require_format3(struct client *c, uint64_t start_us, struct client_reply *reply,
                           struct err *err)
{
    uint64_t format = 0;
    for (size_t asked = 1;; asked++) {
        int code = ask_format(c, false, start_us, &format, reply, err);
        if (code != 0)
            return code;
        c->format3 = format_has(format, FEATURE_SYSTEM_TABLE);
        if (c->format3)
            return 0;
        if (format == 0)
            return earlier_release(reply->endpoint, err);
        if (asked >= client_node_count(c))
            return err_set(err, ERR_UPGRADE_PENDING,
                           "a fence needs data format 3; run raftkv-ctl upgrade (%s)",
                           reply->endpoint);
        client_turn(c);
    }
}

int client_call(struct client *c, const struct call *call, struct client_reply *reply,
                struct err *err)
{
    uint64_t start_us = clock_now_us();
    if (c->protocol == CLIENT_ETCD)
        return client_call_etcd(c, call, start_us, reply, err);
    if (c->fences.len > 0 && call_is_fenced(call) && !c->format3) {
        int code = require_format3(c, start_us, reply, err);
        if (code != 0) {
            reply->outcome = OUTCOME_NOT_APPLIED;
            reply->sends = 0;
            return code;
        }
    }
    int code = client_retry(c, call, start_us, reply, err);
    if (!call->format3)
        return code;
    if (code == 0)
        c->format3 = true;
    bool key_missing = code == ERR_NOT_FOUND && call->key.data;
    return key_missing ? code : explain_release(c, reply->endpoint, code, err);
}
