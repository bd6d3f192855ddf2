/* The connections of the HTTP server: their phases, deadlines and slots; see server_internal.h. */
#include "lib/base/limit_hit.h"
#include "lib/base/mem.h"
#include "lib/net/http/server_internal.h"

enum {
    AHEAD_MAX = 8 * LIMIT_HTTP_AHEAD_BYTES,
    BETWEEN_US = 1000000, /* a connection counts as idle after this time without a request */
    BODY_WINDOW_BYTES = 256 << 10, /* read ahead of the parser within a body, at most */
    DISCARD_WINDOW_BYTES = 64 << 10,
    KEPT_BYTES = 4096, /* of unparsed input that a client may have while memory is short */
    /* The overflow slots that each of the members' two lanes can keep. Together they are fewer than
     * half, so that health probes are still answered. */
    LANE_SHARE = 24,
};

const char http_connections_full[] = "too many connections: try again later, or use another member";

static bool is_streamed(const struct http_connection *c)
{
    return c->request && c->request->state == REQUEST_STREAMED;
}

/* ---- phases ---- */

void http_connection_phase(struct http_connection *c, enum phase phase)
{
    struct http_server *s = c->server;
    if (phase == PHASE_IDLE && c->slot == SLOT_MEMBER)
        phase = PHASE_KEPT;
    TAILQ_REMOVE(&s->phases[c->phase], c, link);
    TAILQ_INSERT_TAIL(&s->phases[phase], c, link);
    c->phase = phase;
    if (phase == PHASE_BUSY)
        return;
    c->deadline_us = loop_now_us(s->loop) + s->phase_us[phase];
    /* The timer is only ever moved to an earlier time. If it fires too early, it finds the next
     * deadline. */
    if (c->deadline_us < s->timer_us) {
        s->timer_us = c->deadline_us;
        loop_timer_at(s->timer, s->timer_us);
    }
}

void http_connection_close(struct http_connection *c, bool reset)
{
    struct http_server *s = c->server;
    struct request *r = c->request;
    TAILQ_REMOVE(&s->phases[c->phase], c, link);
    if (c->ready)
        TAILQ_REMOVE(&s->ready, c, ready_link);
    s->taken[c->slot]--;
    s->connections--;
    s->reply_bytes -= c->reply_counted;
    connection_close(c->connection, reset);
    buf_release(&c->in);
    mem_free(c);
    if (!r)
        return;
    r->connection = nullptr;
    r->pub.peer = nullptr;
    if (r->state == REQUEST_STREAMED)
        r->stream.gone(r->stream.self);
    if (r->state != REQUEST_HANDED)
        request_free(r);
}

void http_connection_ready(struct http_connection *c)
{
    if (!c->ready)
        TAILQ_INSERT_TAIL(&c->server->ready, c, ready_link);
    c->ready = true;
    loop_again(c->server->loop);
}

void http_connection_wrote(struct http_connection *c)
{
    if (connection_blocked(c->connection)) {
        if (c->phase != PHASE_REPLY) {
            c->ahead = 0;
            http_connection_phase(c, PHASE_REPLY);
        }
        return;
    }
    if (c->reply_counted > 0)
        loop_again(c->server->loop); /* let a pending shutdown check whether it can finish */
    c->server->reply_bytes -= c->reply_counted;
    c->reply_counted = 0;
    if (is_streamed(c))
        http_connection_phase(c, PHASE_BUSY);
    else if (c->closing)
        http_connection_phase(c, c->slot == SLOT_DOOR ? PHASE_LEAVING : PHASE_LINGER);
    else
        http_connection_phase(c, PHASE_IDLE);
    if (!c->parsing && (c->in.len > 0 || c->ended))
        http_connection_ready(c);
}

/* ---- input ---- */

/* While a request waits for its reply, only as much is read as the next head may need. */
static size_t window_of(const struct http_connection *c)
{
    const struct request *r = c->request;
    if (c->closing)
        return DISCARD_WINDOW_BYTES;
    if (request_is_upgraded(r) && c->phase == PHASE_REPLY) /* input could cause more output */
        return 0;
    if (r && r->state == REQUEST_BODY) {
        uint64_t left = r->head.chunked ? DISCARD_WINDOW_BYTES : r->head.length - r->body_seen;
        return LIMIT_HTTP_HEAD_BYTES + (left < BODY_WINDOW_BYTES ? left : BODY_WINDOW_BYTES);
    }
    return c->in.len < LIMIT_HTTP_HEAD_BYTES ? LIMIT_HTTP_HEAD_BYTES - c->in.len : 0;
}

/* A client that has only ended its side still gets the replies to its complete requests. The end of a
 * stream's client means that it has gone. */
static void after_end(struct http_connection *c)
{
    bool lingers = c->phase == PHASE_LINGER || c->phase == PHASE_LEAVING;
    if (lingers || is_streamed(c)) {
        http_connection_close(c, false);
    } else if (c->phase != PHASE_BUSY && c->phase != PHASE_REPLY && !c->ready) {
        if (connection_unsent(c->connection) == 0) {
            http_connection_close(c, false);
            return;
        }
        if (c->request)
            request_free(c->request);
        c->closing = true;
        connection_shut(c->connection);
        http_connection_wrote(c);
    }
}

static void on_input(void *connection, struct slice bytes)
{
    struct http_connection *c = connection;
    if (c->closing)
        c->discarded += bytes.len;
    else
        request_input(c, bytes);
    bool hoards = c->in.len > KEPT_BYTES && bytes.len > 0 && c->slot != SLOT_MEMBER &&
                  !budget_allows(BUDGET_ORDINARY, 0);
    if (c->aborted || hoards || c->discarded > LIMIT_HTTP_DRAIN_BYTES)
        http_connection_close(c, c->aborted);
    else if (c->ended)
        after_end(c);
    else
        connection_window(c->connection, window_of(c));
}

void http_connection_resume(struct http_connection *c)
{
    on_input(c, slice_str(""));
}

static void on_ended(void *connection, bool broken)
{
    struct http_connection *c = connection;
    c->ended = true;
    if (broken)
        http_connection_close(c, false);
    else
        after_end(c);
}

static void on_sent(void *connection, size_t)
{
    struct http_connection *c = connection;
    if (c->phase != PHASE_REPLY || connection_blocked(c->connection))
        return;
    http_connection_wrote(c);
    if (request_is_upgraded(c->request))
        connection_window(c->connection, window_of(c));
    if (is_streamed(c)) {
        loop_again(c->server->loop); /* for the hooks that dispatch what the callback causes */
        c->request->stream.ready(c->request->stream.self);
    }
}

/* ---- deadlines ---- */

/* Returns whether at least LIMIT_HTTP_PACE_BYTES were received or acknowledged since the last
 * call. A member's appends share one link, so each needs only its share of that. */
static bool moves_on(struct http_connection *c)
{
    const bool shares = c->phase == PHASE_BODY && c->request->sender == SENDER_MEMBER;
    uint64_t before = c->moved;
    c->moved = connection_transferred(c->connection);
    if (c->moved < before + (uint64_t)LIMIT_HTTP_PACE_BYTES / (shares ? LIMIT_PEER_APPENDS : 1U))
        return false;
    c->ahead = c->moved - before < AHEAD_MAX ? c->moved - before : AHEAD_MAX;
    return true;
}

/* Returns whether the client may still be reading buffered data. Its kernel buffers megabytes,
 * and accepts more only after much of that has been read, so a slow client can look as if it had
 * stopped. */
static bool reads_ahead(struct http_connection *c)
{
    if (c->ahead < LIMIT_HTTP_AHEAD_BYTES)
        return false;
    c->ahead -= LIMIT_HTTP_AHEAD_BYTES;
    return true;
}

/* Refuses a connection that has not sent a request. */
static void show_out(struct http_connection *c)
{
    limit_hit(budget_allows(BUDGET_CONNECTION, 0) ? HIT_CONNECTIONS : HIT_CONNECTION_MEMORY);
    request_refuse(request_new(c->server, c, 0, 0), 429, http_connections_full, 0, 0);
    http_connection_close(c, false);
}

/* Returns whether a connection in an overflow slot gets more time, which a member needs for its
 * handshake on a slow link. */
static bool may_stay(const struct http_connection *c)
{
    const struct http_server *s = c->server;
    const struct http_connection *other;
    enum tls_lane lane = connection_lane(c->connection);
    unsigned count = 0;
    if (lane == TLS_LANE_CLIENT || connection_age_us(c->connection) >= s->phase_us[PHASE_HEAD])
        return false;
    for (other = TAILQ_FIRST(&s->phases[PHASE_DOOR]); other; other = TAILQ_NEXT(other, link))
        if (connection_lane(other->connection) == lane && ++count > LANE_SHARE)
            return false;
    return true;
}

static void time_over(struct http_connection *c)
{
    enum phase phase = c->phase;
    if (phase == PHASE_DOOR && !may_stay(c)) {
        show_out(c);
    } else if (phase == PHASE_DOOR ||
               (phase == PHASE_BODY && c->request->sender != SENDER_STRANGER && moves_on(c)) ||
               (phase == PHASE_REPLY && (moves_on(c) || reads_ahead(c)))) {
        http_connection_phase(c, phase);
    } else if (phase == PHASE_BODY) {
        request_refuse(c->request, 408, "timed out waiting for the request body", 0, 0);
    } else {
        c->server->refused += phase == PHASE_HEAD || phase == PHASE_REPLY;
        /* Without a reset, an unread reply would stay in the kernel's buffers. */
        http_connection_close(c, phase == PHASE_REPLY);
    }
}

void http_connection_deadlines(void *server)
{
    struct http_server *s = server;
    uint64_t now_us = loop_now_us(s->loop), next_us = UINT64_MAX;
    struct http_connection *c;
    s->timer_us = 0; /* keeps http_connection_phase from setting the timer, which is set below */
    for (int phase = 0; phase < PHASES_TIMED; phase++)
        while ((c = TAILQ_FIRST(&s->phases[phase])) != nullptr && c->deadline_us <= now_us)
            time_over(c);
    for (int phase = 0; phase < PHASES_TIMED; phase++)
        if ((c = TAILQ_FIRST(&s->phases[phase])) != nullptr && c->deadline_us < next_us)
            next_us = c->deadline_us;
    s->timer_us = next_us;
    loop_timer_at(s->timer, next_us);
}

/* ---- slots ---- */

static void take_slot(struct http_connection *c, enum slot slot)
{
    c->server->taken[c->slot]--;
    c->server->taken[slot]++;
    c->slot = slot;
}

/* Evicts the connection that has been idle longest, to free its slot. A client that had a reply
 * very recently is spared, because it may already have sent its next request. */
static bool push_out(struct http_server *s, enum phase idle)
{
    struct http_connection *oldest = TAILQ_FIRST(&s->phases[idle]);
    if (!oldest)
        return false;
    uint64_t idle_us = loop_now_us(s->loop) + s->phase_us[idle] - oldest->deadline_us;
    if (idle == PHASE_IDLE && idle_us < BETWEEN_US)
        return false;
    http_connection_close(oldest, false);
    return true;
}

/* Frees an overflow slot if all are taken. Connections that have already been refused go first,
 * and then the one that has waited longest. Without TLS, a member sends its request at once. With
 * TLS it needs a round trip first, so it is passed over unless its lane exceeds its share. */
static void make_space_at_door(struct http_server *s)
{
    struct http_connection *c, *oldest[TLS_LANES] = {nullptr};
    unsigned count[TLS_LANES] = {};
    if (s->taken[SLOT_DOOR] < LIMIT_HTTP_DOOR)
        return;
    if (!TAILQ_EMPTY(&s->phases[PHASE_LEAVING])) {
        http_connection_close(TAILQ_FIRST(&s->phases[PHASE_LEAVING]), false);
        return;
    }
    for (c = TAILQ_FIRST(&s->phases[PHASE_DOOR]); c; c = TAILQ_NEXT(c, link)) {
        enum tls_lane lane = connection_lane(c->connection);
        struct http_connection *first = oldest[lane] ? oldest[lane] : c;
        oldest[lane] = first;
        if (lane == TLS_LANE_CLIENT || ++count[lane] > LANE_SHARE) {
            show_out(first);
            return;
        }
    }
}

static bool has_client_slot(const struct http_server *s, enum budget_level level)
{
    return intake_has_place(s->taken[SLOT_CLIENT], s->options.connections_max, level);
}

bool http_connection_admit(struct http_connection *c, bool member, enum budget_level level)
{
    struct http_server *s = c->server;
    if (member && c->slot != SLOT_MEMBER &&
        (s->taken[SLOT_MEMBER] < LIMIT_HTTP_MEMBERS ||
         (c->slot == SLOT_DOOR && push_out(s, PHASE_KEPT)))) {
        take_slot(c, SLOT_MEMBER);
        connection_bring_home(c->connection);
    }
    if (c->slot == SLOT_DOOR && (has_client_slot(s, level) || http_server_evict(s)))
        take_slot(c, SLOT_CLIENT);
    return c->slot != SLOT_DOOR;
}

bool http_server_evict(struct http_server *s)
{
    return intake_evict(&s->intake) || push_out(s, PHASE_IDLE);
}

/* ---- new connections ---- */

static uint64_t busy_since_us(const void *connection)
{
    const struct request *r = ((const struct http_connection *)connection)->request;
    return r ? r->pub.received_us : UINT64_MAX;
}

static bool identified(void *connection)
{
    const struct http_connection *c = connection;
    const struct http_server_options *o = &c->server->options;
    return c->request && !o->stranger(o->self, &c->request->pub);
}

static const struct connection_protocol protocol = {.name = "http/1.1",
                                                    .input = on_input,
                                                    .ended = on_ended,
                                                    .sent = on_sent,
                                                    .busy_since_us = busy_since_us,
                                                    .identified = identified};

/* The caller must give the result its `connection`. */
static struct http_connection *connection_begin(struct http_server *s, bool adopted)
{
    enum slot slot = SLOT_CLIENT;
    /* A shared port has made its own decision. No user has to go while a stranger is connected. */
    if (!adopted && !has_client_slot(s, BUDGET_CONNECTION) &&
        (s->intake.strangers.count > 0 ? !http_server_evict(s) : !push_out(s, PHASE_IDLE))) {
        slot = SLOT_DOOR;
        make_space_at_door(s);
    }
    struct http_connection *c = mem_zalloc(sizeof(*c));
    c->server = s;
    c->slot = slot;
    c->phase = PHASE_BUSY;
    buf_init(&c->in, 2 * LIMIT_HTTP_HEAD_BYTES + BODY_WINDOW_BYTES);
    TAILQ_INSERT_TAIL(&s->phases[PHASE_BUSY], c, link);
    s->connections++;
    s->taken[slot]++;
    http_connection_phase(c, slot == SLOT_DOOR ? PHASE_DOOR : PHASE_HEAD);
    return c;
}

void http_connection_accepted(void *server, int fd, struct port *port)
{
    struct http_server *s = server;
    struct http_connection *c = connection_begin(s, false);
    c->connection =
        connection_new(s->options.threads, fd, port ? port->tls : s->options.tls, &protocol, c);
    connection_set_port(c->connection, port);
    if (c->slot == SLOT_CLIENT)
        intake_arrived(&s->intake, c->connection);
    connection_window(c->connection, window_of(c));
}

void http_server_adopt(struct http_server *s, struct connection *connection, struct slice first)
{
    struct http_connection *c = connection_begin(s, true);
    c->connection = connection;
    connection_pass(connection, &protocol, c);
    intake_arrived(&s->intake, connection);
    on_input(c, first);
}
