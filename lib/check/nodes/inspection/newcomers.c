/*
 * A node passes through a member's whole life in a settled cluster. The operator's acts may fail at any time, so only
 * here must each step succeed, and each wrong one be refused.
 */
#include "lib/check/nodes/inspection/inspection_internal.h"

enum { POLL_US = 100000 };

static void pause_after(uint64_t began, const char *why)
{
    if (os_now() > patience_from(began))
        violated(PROMISE_PROGRESS, ALL_KEYS, "long after the last fault, %s", why);
    os_sleep(POLL_US);
}

/* Each request may be repeated. It may meet an election, or the change before it. */
static void await(const struct node *n, const char *request, int status, const char *parts)
{
    const struct exchange e = {request, status, parts, .waits = true};
    uint64_t began = os_now();
    for (const char *why; (why = exchange_try(n, &e)) != nullptr;)
        pause_after(began, why);
}

static const char *addition(const struct node *newcomer, bool votes)
{
    return text("POST /members {'name':'%s','url':'%s','auto_promote':%s}", newcomer->host->name,
                newcomer->url, votes ? "true" : "false");
}

static const char *up_to_role(const struct node *n)
{
    return text("'url':'%s','zone':'%s','role':", n->url, node_zone(n));
}

static void await_role(const struct node *n, const struct node *newcomer, const char *role)
{
    await(n, "GET /status", 200, text("%s'%s'|'change':null", up_to_role(newcomer), role));
}

static void add_standby(const struct node *n, const struct node *newcomer, bool votes)
{
    await(newcomer, "GET /readyz?verbose", 503, "[-]cluster this node waits until member add");
    await(newcomer, "GET /health", 503, "'unavailable'");
    await(newcomer, "GET /node", 200, "'state':'forming'");
    await(newcomer, "PUT /kv/x/none v", 503, "no cluster yet|'not_applied'");
    await(n, addition(newcomer, votes), 200, text("'%s'", newcomer->url));
}

/* The removal of a leader begins with a transfer. A removal that has timed out leaves nothing to remove. */
static void remove_newcomer(const struct node *n, struct node *newcomer)
{
    const char *request = text("DELETE /members/%s", newcomer->host->name);
    for (uint64_t began = os_now(); newcomer->member;) {
        const char *why = exchange_try(
            n, &(struct exchange){request, 200, text("!'%s'", newcomer->url), .waits = true});
        pause_after(began, why ? why : "a removal has no effect");
    }
    await(newcomer, "GET /node", 200, "'state':'removed'");
    await(newcomer, "GET /readyz", 503, "'code':'removed'");
    await(newcomer, "GET /leader", 503, "'code':'removed'");
    await(newcomer, "GET /status", 503, "'code':'removed'");
    await(newcomer, "GET /backup?index=1", 503, "'code':'removed'");
    await(n, addition(newcomer, true), 409, "was removed|'retryable':false");
    newcomer->retired = true;
    node_stop(newcomer, 0);
}

void newcomer_passes(struct prng *p, const struct node *n)
{
    bool joins = one_in(p, 2), votes = one_in(p, 2);
    struct node *newcomer = joins ? node_new(n->cluster, text("--join=%s", n->url),
                                             votes ? nullptr : "--learner", nullptr)
                                  : node_new(n->cluster, "--waiting", nullptr, nullptr);
    const char *name = newcomer->host->name;
    if (!joins)
        add_standby(n, newcomer, votes);
    await_role(n, newcomer, votes ? "voter" : "learner");
    await(newcomer, "GET /readyz", 200, nullptr);
    if (!votes) {
        await(newcomer, "POST /v3/maintenance/status {}", 200, "'isLearner':true");
        await(n, addition(newcomer, true), 409, "as a learner|'retryable':false");
        await(n, text("POST /leader {'to':'%s'}", name), 400, "is a learner|'not_applied'");
    }
    await(n, text("POST /members/%s/promote {}", name), 200, nullptr);
    await_role(n, newcomer, "voter");
    await(n, addition(newcomer, true), 200, text("'%s'", newcomer->url));
    if (one_in(p, 2))
        await(n, text("POST /leader {'to':'%s'}", name), 200,
              text("%s'voter','state':'leader'", up_to_role(newcomer)));
    for (uint64_t began = os_now(); !newcomer->member;)
        pause_after(began, "an addition has no effect");
    remove_newcomer(n, newcomer);
}
