/* Tracks the leader; see observer.h. */
#include "lib/check/run/observer.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/opt.h"
#include "lib/json/walk.h"
#include "lib/net/http/http_client.h"
#include "lib/net/loop.h"

enum { EVERY_US = 20000, TIMEOUT_MS = 400, REPLY_BYTES_MAX = 64 << 10, LEADERS_MAX = 16384 };

struct asked {
    struct observer *observer;
    unsigned place;
    bool waits;                  /* a request is in flight */
    struct observer_leader *led; /* its latest period as leader, or NULL */
};

struct observer {
    struct fleet *fleet;
    unsigned site;
    struct loop *loop;
    struct http_client *client;
    struct loop_timer *timer;
    struct loop_wake *wake;
    pthread_t thread;
    atomic_bool stop;
    struct asked asked[FLEET_NODES_MAX];
    pthread_mutex_t lock; /* protects the fields below */
    struct observer_view view;
    struct observer_leader seen[LEADERS_MAX];
    unsigned seen_count;
};

/* ---- replies ---- */

struct answer {
    uint64_t term;
    bool leads, ready;
    char name[LIMIT_NAME_BYTES + 1];
    uint64_t member, leader; /* the ids in etcd's status */
};

static uint64_t number_in(struct slice text)
{
    char digits[24] = "";
    uint64_t number;
    if (text.len < sizeof(digits))
        memcpy(digits, text.data, text.len);
    return opt_parse_uint(digits, &number) == 0 ? number : 0;
}

static bool text_is(struct slice text, const char *word)
{
    return text.len == strlen(word) && memcmp(text.data, word, text.len) == 0;
}

static int read_member(void *argument, const char *path, struct slice text)
{
    struct answer *a = argument;
    if (strcmp(path, "name") == 0 && text.len < sizeof(a->name)) {
        memcpy(a->name, text.data, text.len);
        a->name[text.len] = '\0';
    } else if (strcmp(path, "state") == 0) {
        a->leads = text_is(text, "leader");
    } else if (strcmp(path, "ready") == 0) {
        a->ready = text_is(text, "true");
    } else if (strcmp(path, "term") == 0) {
        a->term = number_in(text);
    }
    return 0;
}

static int read_etcd_member(void *argument, const char *path, struct slice text)
{
    struct answer *a = argument;
    if (strcmp(path, "header.member_id") == 0)
        a->member = number_in(text);
    else if (strcmp(path, "leader") == 0)
        a->leader = number_in(text);
    else if (strcmp(path, "raftTerm") == 0)
        a->term = number_in(text);
    a->leads = a->ready = a->leader != 0 && a->leader == a->member;
    snprintf(a->name, sizeof(a->name), "%" PRIx64, a->member);
    return 0;
}

static void note_leader(struct observer *o, unsigned place, const struct answer *a)
{
    uint64_t now = clock_now_us();
    pthread_mutex_lock(&o->lock);
    if (a->term >= o->view.term) {
        o->view.term = a->term;
        o->view.place = (int)place;
        o->view.led_us = now;
        o->view.leads = true;
        memcpy(o->view.leader, a->name, sizeof(o->view.leader));
    }
    struct observer_leader *led = o->asked[place].led;
    if (led && led->term == a->term && now - led->to_us < TIMEOUT_MS * UINT64_C(1000)) {
        led->to_us = now;
    } else if (a->ready && o->seen_count < LEADERS_MAX) {
        led = o->asked[place].led = &o->seen[o->seen_count++];
        *led = (struct observer_leader){.term = a->term, .from_us = now, .to_us = now};
        memcpy(led->name, a->name, sizeof(led->name));
    }
    pthread_mutex_unlock(&o->lock);
}

/* Called for a node that is down, does not answer, or says that it is not the leader. */
static void note_no_leader(struct observer *o, unsigned place)
{
    pthread_mutex_lock(&o->lock);
    if (o->view.place == (int)place)
        o->view.leads = false;
    pthread_mutex_unlock(&o->lock);
}

static void on_reply(void *argument, const struct http_result *result)
{
    struct asked *asked = argument;
    struct answer a = {};
    const struct fleet *c = asked->observer->fleet;
    bool foreign = fleet_is_foreign(c);
    asked->waits = false;
    const bool answered =
        result->code == 0 && result->status == 200 &&
        json_walk(result->body, foreign ? read_etcd_member : read_member, &a, nullptr) == 0;
    if (c->runs_etcd) /* its status has only an id */
        memcpy(a.name, c->members[asked->place].name, sizeof(a.name));
    if (answered && a.leads)
        note_leader(asked->observer, asked->place, &a);
    else
        note_no_leader(asked->observer, asked->place);
}

/* ---- polling ---- */

/* Writes the value of the Authorization header. Returns false if none is to be sent. */
static bool authorization(struct fleet *c, char out[CREDENTIALS_HEADER_BYTES])
{
    if (!fleet_is_foreign(c))
        return credentials_authorization(&credentials_usual, out);
    pthread_mutex_lock(&c->lock);
    snprintf(out, CREDENTIALS_HEADER_BYTES, "%s", c->etcd_token);
    pthread_mutex_unlock(&c->lock);
    return out[0] != '\0';
}

static void ask(struct observer *o, unsigned place, const char *base)
{
    char credentials[CREDENTIALS_HEADER_BYTES];
    struct http_header headers[2];
    size_t header_count = 0;
    char url[LIMIT_URL_BYTES + 32];
    struct asked *asked = &o->asked[place];
    bool foreign = fleet_is_foreign(o->fleet);
    if (foreign)
        headers[header_count++] = (struct http_header){"Content-Type", "application/json"};
    if (authorization(o->fleet, credentials))
        headers[header_count++] = (struct http_header){"Authorization", credentials};
    snprintf(url, sizeof(url), "%.*s%s", LIMIT_URL_BYTES, base,
             foreign ? "/v3/maintenance/status" : "/node");
    struct http_call call = {.method = foreign ? HTTP_POST : HTTP_GET,
                             .url = url,
                             .headers = headers,
                             .header_count = header_count,
                             .body = foreign ? "{}" : nullptr,
                             .body_len = foreign ? 2 : 0,
                             .timeout_ms = TIMEOUT_MS,
                             .reply_max = REPLY_BYTES_MAX,
                             .idempotent = true};
    asked->observer = o;
    asked->place = place;
    asked->waits = true;
    http_client_call(o->client, &call, on_reply, asked);
}

static void on_turn(void *argument)
{
    struct observer *o = argument;
    char urls[FLEET_NODES_MAX][LIMIT_URL_BYTES + 1] = {{}};
    struct fleet *c = o->fleet;
    pthread_mutex_lock(&c->lock);
    unsigned count = c->count;
    for (unsigned i = 0; i < count; i++)
        if (c->members[i].state == MEMBER_RUNS && c->members[i].site == o->site)
            memcpy(urls[i], c->members[i].url, sizeof(urls[i]));
    pthread_mutex_unlock(&c->lock);
    for (unsigned i = 0; i < count; i++) {
        if (!urls[i][0])
            note_no_leader(o, i);
        else if (!o->asked[i].waits)
            ask(o, i, urls[i]);
    }
    loop_timer_at(o->timer, loop_now_us(o->loop) + EVERY_US);
}

static void on_wake(void *argument)
{
    struct observer *o = argument;
    if (atomic_load(&o->stop))
        loop_stop(o->loop);
}

static void *run_observer(void *argument)
{
    struct observer *o = argument;
    loop_timer_at(o->timer, loop_now_us(o->loop));
    loop_run(o->loop);
    return nullptr;
}

/* ---- life cycle ---- */

static void release(struct observer *o)
{
    http_client_free(o->client);
    if (o->timer)
        loop_timer_free(o->timer);
    if (o->wake)
        loop_wake_free(o->wake);
    if (o->loop)
        loop_free(o->loop);
    pthread_mutex_destroy(&o->lock);
    mem_free(o);
}

int observer_new(struct fleet *c, unsigned site, struct observer **out, struct err *err)
{
    struct http_client_options options = {.connections_per_host = 2,
                                          .connect_timeout_ms = TIMEOUT_MS};
    struct observer *o = mem_zalloc(sizeof(*o));
    o->fleet = c;
    o->site = site;
    o->view.place = -1;
    pthread_mutex_init(&o->lock, nullptr);
    int code = loop_new(&o->loop, err);
    if (code == 0)
        code = http_client_new(o->loop, &options, &o->client, err);
    if (code == 0) {
        o->timer = loop_timer_new(o->loop, on_turn, o);
        o->wake = loop_wake_new(o->loop, on_wake, o);
        code = pthread_create(&o->thread, nullptr, run_observer, o);
        if (code != 0)
            code = err_errno(err, ERR_IO, code, "cannot start a thread");
    }
    if (code != 0) {
        release(o);
        return code;
    }
    *out = o;
    return 0;
}

void observer_free(struct observer *o)
{
    if (!o)
        return;
    atomic_store(&o->stop, true);
    loop_wake_send(o->wake);
    pthread_join(o->thread, nullptr);
    release(o);
}

void observer_view(struct observer *o, struct observer_view *view)
{
    pthread_mutex_lock(&o->lock);
    *view = o->view;
    pthread_mutex_unlock(&o->lock);
}

uint64_t observer_leader_after(struct observer *o, uint64_t term)
{
    uint64_t at = 0;
    pthread_mutex_lock(&o->lock);
    for (unsigned i = 0; i < o->seen_count && at == 0; i++)
        if (o->seen[i].term > term)
            at = o->seen[i].from_us;
    pthread_mutex_unlock(&o->lock);
    return at;
}

void observer_leaders(struct observer *o, uint64_t began_us, struct observer_leader **leaders,
                      size_t *count)
{
    pthread_mutex_lock(&o->lock);
    *leaders = mem_realloc(*leaders, (*count + o->seen_count + 1) * sizeof(**leaders));
    for (unsigned i = 0; i < o->seen_count; i++) {
        struct observer_leader led = o->seen[i];
        if (led.to_us < began_us)
            continue;
        led.from_us = led.from_us > began_us ? led.from_us - began_us : 0;
        led.to_us -= began_us;
        (*leaders)[(*count)++] = led;
    }
    pthread_mutex_unlock(&o->lock);
}
