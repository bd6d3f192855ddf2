/* Identifies the nodes, and compares their digests at one index. replicas_rows.c compares rows. */
#include "lib/verify/replicas.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>
#include <time.h>

#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/verify/replicas_internal.h"

enum {
    CALL_MS_MAX = 5000,
    PAUSE_MS = 20,
    LEAD_FIRST = 16,    /* how many entries ahead the index is chosen after the first miss */
    LEAD_MAX = 1 << 20, /* the limit for that lead, which doubles whenever a node is past it */
    REACH_US = 2000000, /* how long to wait for any node to reach the index */
    SPARE_US = 300000,  /* how long to wait for digests that are not essential */
};

/* ---- asking ---- */

void replicas_tell(const struct replicas *r, enum finding kind, const char *fmt, ...)
{
    struct err line;
    va_list ap;
    va_start(ap, fmt);
    err_vset(&line, ERR_CORRUPT, fmt, ap);
    va_end(ap);
    r->sink->tell(r->sink->self, kind, line.text);
}

bool replicas_time_left(const struct replicas *r)
{
    const struct replicas_options *o = r->options;
    return clock_now_us() < r->deadline_us && !(o->stop && o->stop(o->argument));
}

void replicas_pause(void)
{
    const struct timespec pause = {.tv_nsec = PAUSE_MS * 1000000L};
    nanosleep(&pause, nullptr);
}

/* ---- identifying the nodes ---- */

static int identify(struct replicas *r, struct queried_node *x)
{
    int code = replicas_ask(r, x, 0);
    if (code == 0)
        code = replicas_get(r, x, "/status", &r->why);
    if (code == 0)
        code =
            api_status_decode(slice_of(r->reply.body.data, r->reply.body.len), &x->status, &r->why);
    if (code == 0 && !x->status.has_cluster)
        code = err_set(&r->why, ERR_NO_LEADER, "%s: this node is not in a cluster yet", x->url);
    x->known = code == 0;
    return code;
}

/* Returns false, after reporting it, if a node could not be identified in time. */
static bool identify_all(struct replicas *r)
{
    for (size_t i = 0; i < r->count; i++) {
        while (identify(r, &r->all[i]) != 0) {
            if (r->reply.shut_out || !replicas_time_left(r)) {
                replicas_tell(r, FINDING_UNKNOWN, "%s", r->why.text);
                return false;
            }
            replicas_pause();
        }
    }
    return true;
}

/* Detects nodes that run on copies of one restored directory. They have the same id but
 * different names, since a name is assigned at the first startup. Returns false after reporting
 * such a pair. */
static bool no_clones(const struct replicas *r)
{
    char id[HEX64_BYTES];
    for (size_t i = 0; i < r->count; i++) {
        for (size_t j = i + 1; j < r->count; j++) {
            const struct queried_node *a = &r->all[i], *b = &r->all[j];
            if (a->node.id != b->node.id || strcmp(a->node.name, b->node.name) == 0)
                continue;
            replicas_tell(r, FINDING_WRONG,
                          "%s (%s) and %s (%s) have the same member id, %s: they run on copies of "
                          "one data directory, and each may accept writes of its own",
                          a->url, a->node.name, b->url, b->node.name, hex64(a->node.id, id));
            return false;
        }
    }
    return true;
}

static int all_different(const struct replicas *r, struct err *err)
{
    for (size_t i = 0; i < r->count; i++)
        for (size_t j = i + 1; j < r->count; j++)
            if (r->all[i].node.id == r->all[j].node.id)
                return err_set(err, ERR_USAGE, "%s and %s are the same node, %s", r->all[i].url,
                               r->all[j].url, r->all[i].node.name);
    return 0;
}

static bool one_cluster(const struct replicas *r)
{
    char x[HEX128_BYTES], y[HEX128_BYTES];
    for (size_t i = 1; i < r->count; i++) {
        const struct queried_node *a = &r->all[0], *b = &r->all[i];
        if (digest_equal(a->status.cluster, b->status.cluster))
            continue;
        replicas_tell(r, FINDING_WRONG, "%s and %s belong to different clusters, %s and %s", a->url,
                      b->url, hex128(a->status.cluster, x), hex128(b->status.cluster, y));
        return false;
    }
    return true;
}

/* Reports the members that are not among the endpoints. */
static void tell_others(const struct replicas *r)
{
    const struct api_status *s = &r->all[0].status;
    for (uint32_t i = 0; i < s->member_count; i++) {
        bool asked = false;
        for (size_t j = 0; j < r->count; j++)
            asked = asked || r->all[j].node.id == s->members[i].id;
        if (!asked)
            replicas_tell(r, FINDING_NOTE,
                          "%s (member %s) is not among the endpoints, so it was not checked",
                          s->members[i].url, s->members[i].name);
    }
}

/* ---- digests at one index ---- */

enum round {
    ROUND_DONE,
    ROUND_PASSED,  /* a node was past the index */
    ROUND_TOO_FAR, /* no node reaches the index, because there are few writes or none */
    ROUND_FAILED,  /* a node does not answer */
    ROUND_ENDED,   /* another round would be pointless */
};

/* Asks a node for its digest. Returns false if the node did not answer and its answer is
 * required. */
static bool ask_or_spare(struct replicas *r, struct queried_node *x, uint64_t digest_at)
{
    if (x->silent || replicas_ask(r, x, digest_at) == 0)
        return true;
    x->silent = r->suffice != nullptr;
    return x->silent;
}

static bool highest_applied(struct replicas *r, uint64_t *index)
{
    *index = r->least;
    for (size_t i = 0; i < r->count; i++) {
        if (!ask_or_spare(r, &r->all[i], 0))
            return false;
        if (r->all[i].node.applied > *index)
            *index = r->all[i].node.applied;
    }
    return true;
}

/* If any node has reached the index, it was not chosen too far ahead, and the others are
 * lagging. */
static bool is_reached(const struct replicas *r, uint64_t index)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->all[i].node.applied >= index)
            return true;
    return false;
}

/* Asks the nodes that have not reported their digest yet. */
static enum round ask_digests(struct replicas *r, uint64_t index, uint64_t since_us, bool first)
{
    uint64_t waited_us = clock_now_us() - since_us;
    enum round round = ROUND_DONE;
    if (r->suffice && waited_us > SPARE_US && r->suffice(r->self))
        return round;
    for (size_t i = 0; i < r->count; i++) {
        struct queried_node *x = &r->all[i];
        if (x->has_digest)
            continue;
        if (!ask_or_spare(r, x, index))
            return ROUND_FAILED;
        if (x->silent)
            continue;
        if (x->node.digest_index == index) {
            x->digest = x->node.digest;
            x->sessions = x->node.sessions_digest;
            x->has_digest = true;
            continue;
        }
        round = ROUND_FAILED; /* at least one digest is still missing */
        /* Only the first round judges by the applied index. After that, the node's flushes show
         * whether it got the request in time, and choosing a later index would be no faster. */
        if (x->node.digest_index > index || (first && x->node.applied > index))
            return ROUND_PASSED;
        if (x->node.applied < index && waited_us > REACH_US && !is_reached(r, index))
            return ROUND_TOO_FAR;
        err_set(&r->why, ERR_TIMEOUT,
                "%s: no digest for log index %" PRIu64
                " arrived in time; the node has applied up to %" PRIu64,
                x->url, index, x->node.applied);
    }
    return round;
}

/* Calls `chosen` in every round, because a member releases a backup copy that is not polled. */
static enum round tell_chosen(struct replicas *r, uint64_t index, enum round round)
{
    int code = r->chosen && round != ROUND_PASSED ? r->chosen(r->self, index, &r->why) : 0;
    r->refused = code != 0 && code != ERR_CONFLICT;
    if (code == 0)
        return round;
    return code == ERR_CONFLICT ? ROUND_PASSED : ROUND_ENDED;
}

static enum round digests_at(struct replicas *r, uint64_t index)
{
    uint64_t since_us = clock_now_us();
    for (size_t i = 0; i < r->count; i++)
        r->all[i].has_digest = false;
    /* A digest request costs every member a flush, so after a refusal, ask `chosen` first
     * whether the attempt can succeed. */
    enum round round = r->refused ? tell_chosen(r, index, ROUND_FAILED) : ROUND_FAILED;
    if (round == ROUND_FAILED)
        round = tell_chosen(r, index, ask_digests(r, index, since_us, true));
    while (round == ROUND_FAILED && replicas_time_left(r)) {
        replicas_pause();
        round = tell_chosen(r, index, ask_digests(r, index, since_us, false));
    }
    return round;
}

uint64_t replicas_digests(struct replicas *r)
{
    uint64_t lead = 0, index = 0;
    while (replicas_time_left(r)) {
        if (!highest_applied(r, &index)) {
            replicas_pause();
            continue;
        }
        switch (digests_at(r, index + lead)) {
        case ROUND_DONE: return index + lead;
        case ROUND_PASSED:
            lead = lead == 0 ? LEAD_FIRST : lead < LEAD_MAX ? lead * 2 : LEAD_MAX;
            break;
        case ROUND_TOO_FAR: lead /= 4; break;
        case ROUND_FAILED: break;
        case ROUND_ENDED: return 0;
        }
    }
    return 0;
}

const struct queried_node *replicas_agree(const struct replicas *r, size_t *count)
{
    const struct queried_node *best = &r->all[0];
    *count = 0;
    for (size_t i = 0; i < r->count; i++) {
        size_t same = 0;
        for (size_t j = 0; j < r->count; j++)
            same += r->all[i].has_digest && r->all[j].has_digest &&
                    digest_equal(r->all[i].digest, r->all[j].digest) &&
                    digest_equal(r->all[i].sessions, r->all[j].sessions);
        if (same > *count) {
            best = &r->all[i];
            *count = same;
        }
    }
    return best;
}

static void digest_tell(const struct replicas *r, const struct queried_node *x,
                        const struct queried_node *y, uint64_t index)
{
    char a[HEX128_BYTES], b[HEX128_BYTES];
    if (digest_equal(x->digest, y->digest))
        replicas_tell(r, FINDING_FACT, "%s, %s: digest at %" PRIu64 " is %s", x->url, x->node.name,
                      index, hex128(x->digest, a));
    else
        replicas_tell(r, FINDING_WRONG,
                      "%s, %s: digest at %" PRIu64 " is %s, but that of %s (%s) is %s", x->url,
                      x->node.name, index, hex128(x->digest, a), y->url, y->node.name,
                      hex128(y->digest, b));
    if (!digest_equal(x->sessions, y->sessions))
        replicas_tell(
            r, FINDING_WRONG,
            "%s, %s: digest of the sessions at %" PRIu64
            " is %s, but that of %s (%s) is %s: one of them may apply a retried write twice",
            x->url, x->node.name, index, hex128(x->sessions, a), y->url, y->node.name,
            hex128(y->sessions, b));
}

/* ---- the whole comparison ---- */

static void compare(struct replicas *r)
{
    uint64_t index = replicas_digests(r);
    if (index == 0) {
        replicas_tell(r, FINDING_UNKNOWN, "%s", r->why.text);
        return;
    }
    size_t same_count;
    const struct queried_node *agreed = replicas_agree(r, &same_count);
    if (r->options->agreement)
        *r->options->agreement =
            (struct replicas_agreement){.index = index, .digest = agreed->digest};
    if (same_count <= r->count / 2)
        replicas_tell(r, FINDING_NOTE,
                      "no majority of these nodes agrees, so any of them may be the wrong one; the "
                      "others are compared with %s only because it comes first",
                      agreed->node.name);
    for (size_t i = 0; i < r->count; i++)
        digest_tell(r, &r->all[i], agreed, index);
    for (size_t i = 0; i < r->count; i++) {
        const struct queried_node *x = &r->all[i];
        bool same = digest_equal(x->digest, agreed->digest);
        if (x == agreed || (same && !r->options->rows))
            continue;
        if (replicas_rows(r, agreed, x) == 0 && !same)
            replicas_tell(r, FINDING_NOTE,
                          "%s, %s: its rows equal those of %s (%s), so either its leases, lock "
                          "queues or history differ, or only its stored digest differs (see "
                          "raftkv-check data)",
                          x->url, x->node.name, agreed->url, agreed->node.name);
    }
}

int verify_replicas(const struct replicas_options *options, const struct finding_sink *sink,
                    struct err *err)
{
    struct client_options how = {
        .endpoints = options->endpoints,
        .timeout_ms = options->timeout_ms < CALL_MS_MAX ? options->timeout_ms : CALL_MS_MAX,
        .follows_progress = true,
        .stop = options->stop,
        .argument = options->argument,
    };
    struct replicas r = {.options = options,
                         .sink = sink,
                         .deadline_us = clock_now_us() + (uint64_t)options->timeout_ms * 1000};
    int code = client_new(&how, &r.client, err);
    if (code)
        return code;
    client_reply_init(&r.reply);
    r.count = client_endpoint_count(r.client);
    r.all = mem_calloc(r.count, sizeof(r.all[0]));
    for (size_t i = 0; i < r.count; i++) {
        r.all[i].endpoint = i;
        r.all[i].url = client_endpoint(r.client, i);
    }
    if (r.count < 2)
        code = err_set(err, ERR_USAGE,
                       "only one endpoint was given, %s; name at least two nodes to compare",
                       r.all[0].url);
    if (code == 0 && identify_all(&r) && no_clones(&r)) {
        code = all_different(&r, err);
        if (code == 0 && one_cluster(&r)) {
            tell_others(&r);
            compare(&r);
        }
    }
    client_reply_release(&r.reply);
    mem_free(r.all);
    client_free(r.client);
    return code;
}
