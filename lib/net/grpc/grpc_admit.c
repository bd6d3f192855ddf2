/* Decides at its headers whether a call gets memory, and whose share it uses; see intake.h. */
#include "lib/base/limit_hit.h"
#include "lib/net/grpc/grpc_server_internal.h"

enum {
    /* Beyond this many calls of strangers, a connection gets only enough for a health check and a
     * login. */
    STRANGERS_CALLS = 2048,
    STRANGERS_OWN_CALLS = 2,
    RESERVED_CALLS = 64, /* on one connection, so that it cannot take the whole reserve */
    JUDGE_US = 10000000,
};

static enum sender sender_of(const struct grpc_stream *s)
{
    const struct grpc_server_options *o = &s->server->options;
    if (io_threads_guarded(o->threads) && o->stranger(o->self, &s->call))
        return SENDER_STRANGER;
    return s->duplex && o->vital && o->vital(s->method) ? SENDER_RENEWALS : SENDER_USER;
}

void grpc_judge(struct grpc_stream *s)
{
    struct grpc_server *server = s->server;
    enum sender now = sender_of(s);
    unsigned change = (unsigned)((now == SENDER_STRANGER) - (s->sender == SENDER_STRANGER));
    server->strangers += change;
    s->connection->strangers += change;
    server->intake.bytes[s->sender] -= s->in_counted;
    server->intake.bytes[now] += s->in_counted;
    s->sender = now;
    s->judged_us = loop_now_us(server->loop);
    intake_judged(&server->intake, s->connection->connection, now);
}

bool grpc_has_memory(struct grpc_stream *s)
{
    if (s->reserved || budget_allows(BUDGET_ORDINARY, 0))
        return true;
    s->reserved = s->connection->reserved < RESERVED_CALLS && s->server->options.vital(s->method);
    s->connection->reserved += s->reserved;
    return s->reserved;
}

void grpc_refuse_for_memory(struct grpc_stream *s)
{
    limit_hit(HIT_REQUEST_MEMORY);
    grpc_refuse(s, GRPC_UNAVAILABLE, intake_no_memory);
}

bool grpc_admit(struct grpc_stream *s)
{
    grpc_judge(s);
    if (s->sender == SENDER_STRANGER && s->server->strangers > STRANGERS_CALLS &&
        s->connection->strangers > STRANGERS_OWN_CALLS)
        grpc_refuse(s, GRPC_UNAVAILABLE, "too many calls without valid credentials are open");
    else if (!grpc_has_memory(s))
        grpc_refuse_for_memory(s);
    return !s->refused;
}

void grpc_admit_piece(struct grpc_stream *s, size_t len)
{
    if (s->sender != SENDER_STRANGER || s->in.len < BUDGET_SMALL_BYTES)
        return;
    if (s->in.len - len < BUDGET_SMALL_BYTES)
        s->server->options.verify(s->server->options.self, &s->call);
    grpc_judge(s);
}

enum grpc_status grpc_screen(struct grpc_stream *s, size_t held, size_t announced, struct err *err)
{
    const struct grpc_server_options *o = &s->server->options;
    if (!o->screen || held <= o->unscreened_max)
        return GRPC_OK;
    if (announced <= o->message_max)
        return o->screen(o->self, &s->call, announced > held ? announced : held, err);
    limit_hit(HIT_REQUEST_SIZE);
    err_set(err, ERR_TOO_LARGE, "grpc: received message larger than max (%zu vs. %zu)", announced,
            o->message_max);
    return GRPC_RESOURCE_EXHAUSTED;
}

bool grpc_judge_again(struct grpc_stream *s, uint64_t now_us)
{
    if (s->judged_us == 0 || now_us < s->judged_us + JUDGE_US)
        return true;
    grpc_judge(s);
    return s->sender != SENDER_STRANGER &&
           (!s->duplex || !s->flow || !s->flow->admitted || s->flow->admitted(&s->call));
}

bool grpc_identified(void *connection)
{
    const struct grpc_connection *c = connection;
    for (const struct grpc_stream *s = TAILQ_FIRST(&c->streams); s; s = TAILQ_NEXT(s, link))
        if (s->judged_us != 0 && sender_of(s) != SENDER_STRANGER)
            return true;
    return false;
}

void grpc_admit_leave(struct grpc_stream *s)
{
    s->connection->strangers -= s->sender == SENDER_STRANGER;
    s->connection->reserved -= s->reserved;
}
