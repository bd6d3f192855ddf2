/* The search for a culprit in /health; see culprit.h. */
#include "lib/check/run/culprit.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/json/walk.h"

enum { ASK_MS = 2000, PAUSE_MS = 250, ETCD_ROUNDS = 3 };

/* ---- reading RaftKV's /health ---- */

struct reading {
    const struct culprit *culprit;
    const struct fleet *fleet;
    /* The fields so far of the array element that is being read. */
    char element[JSON_WALK_PATH_BYTES];
    int cause;
    uint32_t members;
    bool down;
    /* What the elements have shown. */
    int named;
    bool reports_link, marks_link;
};

static bool text_is(struct slice text, const char *word)
{
    return slice_compare(text, slice_str(word)) == 0;
}

static bool begins_with(const char *path, const char *prefix)
{
    return strncmp(path, prefix, strlen(prefix)) == 0;
}

static uint32_t member_bit(const struct fleet *c, struct slice name)
{
    for (unsigned i = 0; i < c->count; i++)
        if (text_is(name, c->members[i].name))
            return 1U << i;
    return 0;
}

static int fitting_cause(const struct culprit *culprit, struct slice name)
{
    for (size_t i = 0; i < sizeof(culprit->causes) / sizeof(culprit->causes[0]); i++)
        if (text_is(name, cause_name(culprit->causes[i])))
            return culprit->causes[i];
    return CAUSE_NONE;
}

static int read_field(void *reading, const char *path, struct slice text)
{
    struct reading *r = reading;
    const bool is_link = begins_with(path, "timings.links[");
    if (!is_link && !begins_with(path, "causes[") && !begins_with(path, "warning_causes["))
        return 0;
    const size_t len = strcspn(path, "]") + 1;
    if (strncmp(path, r->element, len) != 0) {
        snprintf(r->element, sizeof(r->element), "%.*s", (int)len, path);
        r->cause = CAUSE_NONE;
        r->members = 0;
        r->down = false;
    }
    const char *field = path + len;
    if (strcmp(field, ".cause") == 0)
        r->cause = fitting_cause(r->culprit, text);
    else if (strcmp(field, ".member") == 0 || begins_with(field, ".between["))
        r->members |= member_bit(r->fleet, text);
    else if (strcmp(field, ".state") == 0)
        r->down = text_is(text, "down");
    if (r->cause != CAUSE_NONE && r->members & r->culprit->members)
        r->named = r->cause;
    r->reports_link |= r->cause == CAUSE_LINK_DOWN;
    r->marks_link |= is_link && r->down && r->members == r->culprit->members;
    return 0;
}

/* The cause of a single broken link has no member, so the table of links must show its ends. */
int culprit_named_in(const struct culprit *culprit, const struct fleet *c, struct slice health)
{
    struct reading r = {.culprit = culprit, .fleet = c};
    if (json_walk(health, read_field, &r, nullptr) != 0)
        return CAUSE_NONE;
    return r.reports_link && r.marks_link ? CAUSE_LINK_DOWN : r.named;
}

/* ---- asking ---- */

struct culprit_search {
    struct culprit culprit;
    struct fleet *fleet;
    uint32_t asked; /* the nodes */
    uint64_t began_us;
    unsigned rounds_alone; /* in a row, in which only the culprit failed */
    pthread_t thread;
    atomic_bool stop;
    struct culprit_finding finding;
};

static bool stopped(void *search)
{
    struct culprit_search *s = search;
    return s->stop;
}

static void ask(struct culprit_search *s, unsigned place, struct client_reply *reply)
{
    const struct client_options options = {.endpoints = s->fleet->members[place].url,
                                           .timeout_ms = ASK_MS,
                                           .stop = stopped,
                                           .argument = s};
    struct client *client;
    ASSERT(client_new(&options, &client, nullptr) == 0);
    client_read_from(client, 0, "/health", reply, nullptr);
    client_free(client);
}

/* Asks each node once, and returns the cause or NULL. */
static const char *ask_all(struct culprit_search *s)
{
    uint32_t failing = 0;
    int cause = CAUSE_NONE;
    for (uint32_t left = s->asked; left && cause == CAUSE_NONE; left &= left - 1) {
        const unsigned place = (unsigned)__builtin_ctz(left);
        struct client_reply reply;
        client_reply_init(&reply);
        ask(s, place, &reply);
        failing |= reply.status == 200 ? 0 : 1U << place;
        pthread_mutex_lock(&s->fleet->lock);
        if (reply.body.len > 0)
            cause =
                culprit_named_in(&s->culprit, s->fleet, slice_of(reply.body.data, reply.body.len));
        pthread_mutex_unlock(&s->fleet->lock);
        client_reply_release(&reply);
    }
    if (cause != CAUSE_NONE)
        return cause_name(cause);
    const bool alone = __builtin_popcount(failing) == 1 && failing & s->culprit.members;
    s->rounds_alone = s->fleet->runs_etcd && alone && !s->stop ? s->rounds_alone + 1 : 0;
    return s->rounds_alone == ETCD_ROUNDS ? "unhealthy" : nullptr;
}

static void *run_search(void *search)
{
    const struct timespec pause = {.tv_nsec = PAUSE_MS * 1000000L};
    struct culprit_search *s = search;
    while (!s->stop && (s->finding.cause = ask_all(s)) == nullptr)
        nanosleep(&pause, nullptr);
    s->finding.after_us = clock_now_us() - s->began_us;
    return nullptr;
}

struct culprit_search *culprit_search_start(const struct culprit *culprit, struct fleet *c)
{
    if (culprit->members == 0)
        return nullptr;
    struct culprit_search *s = mem_zalloc(sizeof(*s));
    s->culprit = *culprit;
    s->fleet = c;
    s->asked = fleet_site_members(c, 0);
    s->began_us = clock_now_us();
    if (pthread_create(&s->thread, nullptr, run_search, s) == 0)
        return s;
    fleet_fail(c, "cannot start the thread that asks for /health");
    mem_free(s);
    return nullptr;
}

struct culprit_finding culprit_search_stop(struct culprit_search *s)
{
    if (!s)
        return (struct culprit_finding){};
    s->stop = true;
    pthread_join(s->thread, nullptr);
    const struct culprit_finding finding = s->finding;
    mem_free(s);
    return finding;
}
