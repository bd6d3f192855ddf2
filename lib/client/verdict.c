/* Classifies the result of an exchange; see verdict_internal.h. This file does no I/O. */
#include "lib/client/verdict_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/cause.h"
#include "lib/json/api_mirror.h"

enum { RETRY_AFTER_MAX_MS = 3600 * 1000 };

static void set_text(struct verdict *v, const char *text)
{
    snprintf(v->text, sizeof(v->text), "%s", text);
}

static void of_silence(const struct exchange *x, struct verdict *v)
{
    set_text(v, x->detail);
    v->cause = x->tls_failed ? CAUSE_TLS_FAILED : x->unresolved ? CAUSE_DNS_FAILS : CAUSE_NONE;
    switch (x->end) {
    case EXCHANGE_NOT_SENT:
        v->kind = VERDICT_UNREACHABLE;
        v->code = ERR_UNREACHABLE;
        break;
    case EXCHANGE_TIMED_OUT:
        v->kind = VERDICT_LOST;
        v->code = ERR_TIMEOUT;
        break;
    case EXCHANGE_OVER_LIMIT:
        v->kind = VERDICT_LOST;
        v->code = ERR_TOO_LARGE;
        break;
    case EXCHANGE_BROKEN:
    case EXCHANGE_REPLIED:
        v->kind = VERDICT_LOST;
        v->code = ERR_UNREACHABLE;
        break;
    }
}

/* Classifies an HTTP status that came without a RaftKV error body. It comes from the node's HTTP
 * parser, or from another program. */
static void of_bare_status(const struct exchange *x, struct verdict *v)
{
    snprintf(v->text, sizeof(v->text), "HTTP status %d without a RaftKV error in the body%s",
             x->status, x->status == 404 ? "; is this the main port of a RaftKV node?" : "");
    switch (x->status) {
    case 400:
    case 411:
        v->kind = VERDICT_REFUSED;
        v->code = ERR_BAD_REQUEST;
        break;
    case 401:
    case 403: /* a proxy demands credentials of its own */
        v->kind = VERDICT_REFUSED;
        v->code = x->status == 401 ? ERR_UNAUTHENTICATED : ERR_FORBIDDEN;
        break;
    case 413:
    case 414:
    case 431: /* the request's headers did not fit into the parser's buffer */
        v->kind = VERDICT_REFUSED;
        v->code = ERR_TOO_LARGE;
        break;
    default:
        /* This includes 404 and 412: a proxy's "not found" says nothing about the key. */
        v->kind = VERDICT_LOST;
        v->code = ERR_INTERNAL;
        break;
    }
}

/* Whether this attempt may have applied the write; the caller tracks earlier attempts. If the
 * error states no outcome, a 4xx means that the write was refused beforehand, while a 5xx may
 * have occurred after it was applied. */
static bool maybe_applied(const struct api_error *e, int status)
{
    /* For these errors, "unknown" refers to earlier uses of the sequence number. This attempt
     * was refused. */
    if (e->code == ERR_SESSION_UNKNOWN || e->code == ERR_SEQ_OLD || e->code == ERR_LEASE_UNKNOWN)
        return false;
    switch (e->outcome) {
    case OUTCOME_NOT_APPLIED: return false;
    case OUTCOME_UNKNOWN: return true;
    case OUTCOME_NONE: return status >= 500;
    }
    return true;
}

/* Whether the error is a result of the state machine. With an unknown outcome, lease_unknown means
 * that an earlier attempt took a lock, which has ended since. */
static bool is_evaluated(const struct api_error *e)
{
    return e->code == ERR_PRECONDITION_FAILED || e->code == ERR_NOT_A_NUMBER ||
           e->code == ERR_OVERFLOW || e->code == ERR_INDEX_EXISTS ||
           (e->code == ERR_LEASE_UNKNOWN && e->outcome != OUTCOME_UNKNOWN);
}

static void name_primary(struct slice body, struct verdict *v)
{
    char urls[MIRROR_URLS_BYTES];
    size_t len = strlen(v->text);
    if (api_error_primary_decode(body, urls) && !strstr(v->text, urls))
        snprintf(v->text + len, sizeof(v->text) - len, "; the primary is at %.300s", urls);
}

/* Appends the two numbers, unless the message has both already. */
static void state_limit(const struct api_error *e, struct verdict *v)
{
    char actual[24], limit[24];
    size_t len = strlen(v->text);
    snprintf(actual, sizeof(actual), "%" PRIu64, e->actual);
    snprintf(limit, sizeof(limit), "%" PRIu64, e->limit);
    if (!strstr(v->text, actual) || !strstr(v->text, limit))
        snprintf(v->text + len, sizeof(v->text) - len, " (%s bytes, limit %s)", actual, limit);
}

static void of_error(const struct exchange *x, const struct api_error *e, bool write,
                     struct verdict *v)
{
    v->answered = true;
    v->code = e->code;
    v->cause = x->cause;
    v->evaluated = is_evaluated(e);
    v->oldest = e->oldest;
    v->has_version = e->has_version;
    v->version = e->version;
    set_text(v, e->message[0] ? e->message : err_name(e->code));
    if (e->code == ERR_TOO_LARGE && e->has_limit)
        state_limit(e, v);
    if (e->code == ERR_STANDBY)
        name_primary(x->body, v);
    if (e->retry_after_ms > 0)
        v->retry_after_ms = e->retry_after_ms < RETRY_AFTER_MAX_MS ? (uint32_t)e->retry_after_ms
                                                                   : RETRY_AFTER_MAX_MS;
    else
        v->retry_after_ms = x->retry_after_s < RETRY_AFTER_MAX_MS / 1000 ? x->retry_after_s * 1000
                                                                         : RETRY_AFTER_MAX_MS;
    if (write && maybe_applied(e, x->status))
        v->kind = VERDICT_LOST;
    else
        v->kind = e->retryable ? VERDICT_RETRY : VERDICT_REFUSED;
    if (v->kind == VERDICT_REFUSED && (e->code == ERR_REMOVED || e->code == ERR_WRONG_CLUSTER)) {
        /* This node cannot answer for the cluster, but another endpoint may. */
        v->kind = VERDICT_RETRY;
        v->answered = false;
    }
}

void verdict_of(const struct exchange *x, bool write, struct verdict *v)
{
    memset(v, 0, sizeof(*v));
    if (x->end != EXCHANGE_REPLIED) {
        of_silence(x, v);
        return;
    }
    if (x->status >= 200 && x->status <= 299) {
        if (!x->from_node) {
            verdict_garbled("it has no RaftKV-Node header", v);
            return;
        }
        v->kind = VERDICT_DONE;
        v->evaluated = true;
        v->answered = true;
        return;
    }
    struct api_error e;
    bool decoded = api_error_decode(x->body, &e, nullptr) == 0;
    bool refers = decoded && e.code == ERR_WRONG_SHARD && x->status == 307;
    if (refers) /* a watch follows this by itself */
        e.retryable = false;
    if (refers || (decoded && err_http_status(e.code) == x->status))
        of_error(x, &e, write, v);
    else
        of_bare_status(x, v);
}

void verdict_garbled(const char *why, struct verdict *v)
{
    memset(v, 0, sizeof(*v));
    v->kind = VERDICT_LOST;
    v->code = ERR_INTERNAL;
    snprintf(v->text, sizeof(v->text), "the reply is not a valid RaftKV response: %s", why);
}
