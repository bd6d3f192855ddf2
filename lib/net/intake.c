/* The shares of users and of strangers; see intake.h. */
#include "lib/net/intake.h"

#include "lib/base/clock.h"
#include "lib/base/limit_hit.h"
#include "lib/base/limits.h"
#include "lib/net/connection_internal.h"

enum {
    RESERVED_CONNECTIONS = 128, /* these are accepted however short the memory is */
    GUESTS = 64,
    UNKNOWN_GUESTS = 16, /* while fewer lack an identity, a new guest may displace a user's */
    RENEWALS_PART = 4,
    STRANGERS_PART = 16, /* strangers get this fraction of the users' bytes */
    /* One request of a stranger may have a value of the greatest size in JSON, but not a long transaction. */
    STRANGER_REQUEST_BYTES = 2 * LIMIT_VALUE_BYTES_CEILING + (1 << 20),
    SILENT_US = 1000000, /* a new connection is spared for this long */
    LOGIN_US = 10000000, /* the same while there is room, so that all clients can log in at once */

    /* Strangers are slowed down through their windows. Their time, multiplied by TIME_PART, is a debt
     * that must have passed before the next window is renewed. A window is granted in advance, so
     * an occasional health check seldom waits. */
    WINDOW_BYTES = 4096,
    TIME_PART = 40,
    WINDOW_US = 10, /* charged for the system calls that a window causes */
    CREDIT_US = 250000,
    DEBT_US = 250000, /* no more is kept, because the thread may merely have been preempted */
};

const char intake_too_much[] = "this node is receiving too much request data; try again later",
           intake_no_memory[] =
               "this node is near its memory limit; try again later, or use another member";

void intake_init(struct intake *in, uint64_t bytes_max)
{
    uint64_t most = bytes_max ? bytes_max : budget_scaled(LIMIT_HTTP_BODIES_BYTES);
    *in = (struct intake){.bytes_max = {[SENDER_USER] = most,
                                        [SENDER_MEMBER] = most,
                                        [SENDER_RENEWALS] = most / RENEWALS_PART,
                                        [SENDER_STRANGER] = most / STRANGERS_PART}};
    TAILQ_INIT(&in->silent.list);
    TAILQ_INIT(&in->strangers.list);
}

/* One request always fits its share, since a stranger may be a user whose password is not verified yet. */
bool intake_fits(const struct intake *in, enum sender who, uint64_t counted, uint64_t size)
{
    uint64_t others = in->bytes[who] - counted;
    if (size < BUDGET_SMALL_BYTES || size <= counted)
        return true;
    if (who == SENDER_RENEWALS) /* grpc_backlog.c keeps them within their share */
        return true;
    if (who == SENDER_STRANGER && size > STRANGER_REQUEST_BYTES)
        return false;
    if (others >= BUDGET_LARGE_BYTES && others + size > in->bytes_max[who])
        return false;
    if (who == SENDER_MEMBER || budget_allows_message(size, size - counted))
        return true;
    limit_hit(HIT_REQUEST_MEMORY);
    return false;
}

/* ---- the time of strangers ---- */

static void add_debt(struct io_threads *t, uint64_t now_us, uint64_t spent_us)
{
    if (t->repaid_us + CREDIT_US < now_us)
        t->repaid_us = now_us - CREDIT_US;
    t->repaid_us += spent_us * TIME_PART;
    if (t->repaid_us > now_us + DEBT_US)
        t->repaid_us = now_us + DEBT_US;
}

void intake_charge(struct connection *c, uint64_t began_us)
{
    if (c->visit.lobby) {
        uint64_t now_us = clock_now_us();
        add_debt(c->threads, now_us, now_us - began_us);
    }
}

static void stop_waiting(struct connection *c)
{
    if (c->visit.waits)
        TAILQ_REMOVE(&c->threads->throttled, c, visit.throttled_link);
    c->visit.waits = false;
}

/* The cost of a window is known only later, so each iteration renews no more than one. */
void intake_renew(void *threads)
{
    struct io_threads *t = threads;
    struct connection *c = TAILQ_FIRST(&t->throttled);
    uint64_t now_us = clock_now_us();
    if (c && t->repaid_us <= now_us) {
        stop_waiting(c);
        add_debt(t, now_us, WINDOW_US);
        connection_grant(c, c->visit.wanted);
    }
    if (!TAILQ_EMPTY(&t->throttled))
        loop_timer_at(t->throttle_timer, t->repaid_us > now_us ? t->repaid_us : now_us + WINDOW_US);
}

void intake_window(struct connection *c, size_t bytes)
{
    struct visit *v = &c->visit;
    v->wanted = bytes < WINDOW_BYTES ? bytes : WINDOW_BYTES;
    if (!v->welcomed) {
        v->welcomed = true;
        connection_grant(c, v->wanted);
    } else if (!v->waits && v->wanted > 0 && c->window <= v->wanted / 2) {
        v->waits = true;
        TAILQ_INSERT_TAIL(&c->threads->throttled, c, visit.throttled_link);
        if (c == TAILQ_FIRST(&c->threads->throttled))
            intake_renew(c->threads);
    }
}

/* ---- connections ---- */

static void move_to(struct connection *c, struct lobby *to)
{
    if (c->visit.lobby) {
        TAILQ_REMOVE(&c->visit.lobby->list, c, visit.link);
        c->visit.lobby->count--;
    }
    if (to) {
        TAILQ_INSERT_TAIL(&to->list, c, visit.link);
        to->count++;
    }
    c->visit.lobby = to;
}

static void forget_guest(struct connection *c)
{
    TAILQ_REMOVE(&c->threads->guests.list, c, visit.guest_link);
    c->threads->guests.count--;
    c->visit.guest = false;
}

void intake_leave(struct connection *c)
{
    stop_waiting(c);
    move_to(c, nullptr);
    if (c->visit.guest)
        forget_guest(c);
}

static void displace(struct connection *c)
{
    intake_leave(c);
    c->protocol->ended(c->self, true);
}

/* Returns NULL if none may be displaced yet. */
static struct connection *guest_to_displace(const struct io_threads *t)
{
    struct connection *oldest = TAILQ_FIRST(&t->guests.list);
    unsigned unknown = 0;
    for (struct connection *c = oldest; c; c = TAILQ_NEXT(c, visit.guest_link)) {
        if (!c->visit.known && connection_age_us(c) >= SILENT_US)
            return c;
        unknown += !c->visit.known;
    }
    return unknown < UNKNOWN_GUESTS && connection_age_us(oldest) >= SILENT_US ? oldest : nullptr;
}

void intake_settle_guests(const struct io_threads *t)
{
    while (t->guests.count > 0 && budget_allows(BUDGET_CONNECTION, 0))
        forget_guest(TAILQ_FIRST(&t->guests.list));
}

bool intake_make_guest_place(const struct io_threads *t)
{
    struct connection *c = t->guests.count == GUESTS ? guest_to_displace(t) : nullptr;
    if (c)
        displace(c);
    return t->guests.count < GUESTS && budget_allows(BUDGET_VITAL, 0);
}

void intake_guest(struct connection *c)
{
    TAILQ_INSERT_TAIL(&c->threads->guests.list, c, visit.guest_link);
    c->threads->guests.count++;
    c->visit.guest = true;
}

bool intake_has_place(unsigned open, unsigned most, enum budget_level level)
{
    return open < most && (open < RESERVED_CONNECTIONS || budget_allows(level, 0));
}

void intake_arrived(struct intake *in, struct connection *c)
{
    if (c->threads->guarded) {
        move_to(c, &in->silent);
        intake_trim(in);
    }
}

bool intake_knows(const struct connection *c)
{
    return c->visit.known;
}

static void recognise(struct connection *c)
{
    if (c->visit.waits)
        connection_grant(c, c->visit.wanted);
    c->visit.known = true;
    stop_waiting(c);
    move_to(c, nullptr);
}

/* Returns false if the connection has turned out to be a user's. */
static bool dismiss(struct connection *c)
{
    if (c->protocol->identified(c->self)) {
        recognise(c);
        return false;
    }
    displace(c);
    return true;
}

static void trim(const struct lobby *l, uint64_t spared_us)
{
    while (l->count > budget_scaled(INTAKE_STRANGERS) &&
           connection_age_us(TAILQ_FIRST(&l->list)) >= spared_us)
        dismiss(TAILQ_FIRST(&l->list));
}

void intake_trim(const struct intake *in)
{
    bool has_room = budget_allows(BUDGET_STRANGER, 0);
    trim(&in->silent, has_room ? LOGIN_US : SILENT_US);
    trim(&in->strangers, has_room ? LOGIN_US : 0);
}

void intake_judged(struct intake *in, struct connection *c, enum sender who)
{
    if (c->visit.known)
        return;
    if (who != SENDER_STRANGER) {
        recognise(c);
    } else if (c->visit.lobby != &in->strangers) {
        move_to(c, &in->strangers);
        intake_trim(in);
    }
}

bool intake_evict(struct intake *in)
{
    struct connection *c;
    do {
        c = TAILQ_FIRST(&in->silent.list);
        if (!c || connection_age_us(c) < SILENT_US)
            c = TAILQ_FIRST(&in->strangers.list);
    } while (c && !dismiss(c));
    return c != nullptr;
}
