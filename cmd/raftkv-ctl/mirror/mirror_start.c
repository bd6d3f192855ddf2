/*
 * Starts a mirror: FOLLOW at the target, and then OFFER at the source. Both may be repeated, so the
 * command completes an interrupted run without knowing how far that came.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "cmd/raftkv-ctl/mirror/mirror.h"
#include "cmd/raftkv-ctl/shard/shard.h"
#include "lib/base/cause.h"
#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/secret.h"
#include "lib/client/credentials.h"
#include "lib/net/url.h"

enum { SETTLE_US = 3000000 }; /* the target has heard of the offer after this time */

struct start {
    struct ctl *c;
    struct site *source;
    struct client *target;
    bool own_credentials; /* the target's client has others than the source's */
    char target_id[HEX128_BYTES];
    struct api_mirror standby; /* the target's last report */
};

/* ---- the target ---- */

static int connect_target(struct start *s, struct credentials *credentials, struct err *err)
{
    const struct client_options options = {.endpoints = mirror_options.to,
                                           .timeout_ms = (uint32_t)s->c->timeout_ms,
                                           .cluster = s->target_id[0] ? s->target_id : nullptr,
                                           .credentials = credentials};
    client_free(s->target);
    s->target = nullptr;
    s->own_credentials = credentials != &credentials_usual;
    credentials_note_endpoints(credentials, mirror_options.to);
    return client_new(&options, &s->target, err);
}

static int open_target(struct start *s, struct err *err)
{
    const struct mirror_options *o = &mirror_options;
    struct credentials own = {};
    int code = 0;
    if (o->to_token_file)
        code = credentials_from_file(&own, SECRET_TOKEN, o->to_token_file, err);
    else if (o->to_login.user)
        code = auth_options_login(&o->to_login, &own, err);
    code = code ? code : connect_target(s, own.secret[0] ? &own : &credentials_usual, err);
    secret_wipe(&own, sizeof(own));
    return code ? code : topology_resolve(s->target, SCOPE_CLUSTER, &s->c->reply, err);
}

/* The copy replaces the target's users by the source's, so the source's credentials succeed its own. */
static int ask_target(struct start *s, struct err *err)
{
    struct client_reply *reply = &s->c->reply;
    int code = client_read(s->target, "/mirror", reply, err);
    if (s->own_credentials &&
        (s->target_id[0] ? client_denied(code) : code == ERR_UNAUTHENTICATED)) {
        code = connect_target(s, &credentials_usual, err);
        code = code ? code : client_read(s->target, "/mirror", reply, err);
    }
    return mirror_decode(code, reply, &s->standby, err);
}

static int target_failed(int code, struct err *err)
{
    const struct err why = *err;
    return err_reword(err, code, &why, "the standby: %s%s", why.text,
                      code == ERR_UNAUTHENTICATED
                          ? "; if it has users of its own, give --to-token-file or --to-user"
                          : "");
}

/* ---- the two steps ---- */

static int choose_source(struct start *s, struct sites *sites, struct err *err)
{
    for (struct site *site = sites->list; site < sites->list + sites->count; site++) {
        if (strcmp(site->id, s->target_id) != 0)
            continue;
        if (sites->count == 1 && sites->trouble.code != 0)
            return err_reword(err, sites->trouble.code, &sites->trouble, "the primary: %s",
                              sites->trouble.text);
        if (sites->count == 1)
            return err_set(err, ERR_USAGE, "--to and --endpoints lead to the same cluster, %s",
                           site->id);
        client_free(site->client);
        buf_release(&site->endpoints);
        *site = sites->list[--sites->count];
        break;
    }
    return sites_choose(sites, ROLE(NONE) | ROLE(SOURCE) | ROLE(SEALED) | ROLE(PROMOTED),
                        "a primary", &s->source, err);
}

/* Fails if the source is a shard or has another partner. This is checked beforehand, because a
 * target that has begun to follow cannot be used for anything else. */
static int check_source(const struct start *s, struct err *err)
{
    const struct mirror_side *side = &s->source->mirror.side;
    struct err why = {};
    struct survey *shards = survey_if_sharded(s->c, s->source->client, "linearizable", &why);
    const bool sharded = shards != nullptr;
    char id[HEX128_BYTES];
    survey_free(shards);
    if (why.code != 0)
        return err_reword(err, why.code, &why, "the primary: %s", why.text);
    if (sharded)
        return err_set(err, ERR_CONFLICT,
                       "the primary is a shard, and cannot have a standby; if it owns all keys, "
                       "first run raftkv-ctl shard disable");
    if (side->role == MIRROR_NONE ||
        (side->role != MIRROR_PROMOTED && digest_equal(side->partner, s->standby.cluster)))
        return 0;
    return err_set(err, ERR_CONFLICT,
                   "the primary still has the partner %s, and can have only one; end that mirror "
                   "with raftkv-ctl mirror stop",
                   hex128(side->partner, id));
}

/* A source forgets its changes when it stops a mirror, so its former standby can never continue. */
static int check_target(const struct start *s, struct err *err)
{
    const struct api_mirror *m = &s->standby;
    if (!digest_equal(m->side.partner, s->source->mirror.cluster))
        return 0;
    if (s->source->mirror.side.role == MIRROR_NONE && (m->side.role == MIRROR_STANDBY || m->broken))
        return err_set(err, ERR_CONFLICT,
                       "the mirror with this target has ended, and cannot be resumed; give --to "
                       "the endpoints of a new, empty cluster");
    return m->broken ? err_set(err, ERR_CONFLICT, "the mirror cannot go on: %s", m->problem) : 0;
}

/* The copy replaces the target's users, and also whether it asks for them. The source must not refuse the
 * caller after the target has begun to follow. */
static int check_newcomer(struct start *s, struct err *err)
{
    bool source = false, target = false;
    if (s->standby.side.role != MIRROR_NONE)
        return 0;
    int code = ctl_check_admin(s->c, s->target, &target, err);
    code = code ? code : ctl_check_newcomer(s->c, s->target, err);
    if (code != 0)
        return target_failed(code, err);
    code = ctl_check_admin(s->c, s->source->client, &source, err);
    if (code != 0 || source || !target)
        return code;
    return err_set(err, ERR_CONFLICT,
                   "the standby has authentication enabled, but the primary does not, so the copy "
                   "would leave the standby open to everyone; first run raftkv-ctl auth enable at "
                   "the primary, or raftkv-ctl auth disable at the standby");
}

static int complete_urls(const char *option, const char *list, struct buf *urls, struct err *err)
{
    char item[LIMIT_URL_BYTES + 2], url[LIMIT_URL_BYTES + 1];
    if (strchr(list, '@')) /* the other messages would show the password */
        return err_set(err, ERR_USAGE, "%s: a URL cannot have a user name or a password", option);
    for (size_t count = 1;; count++) {
        size_t len = strcspn(list, ",");
        snprintf(item, sizeof(item), "%.*s", (int)len, list);
        if (count > RAFT_MEMBERS_MAX)
            return err_set(err, ERR_USAGE, "%s takes at most %d URLs", option, RAFT_MEMBERS_MAX);
        if (url_complete(item, URL_PORT, url, err) != 0) {
            err_prefix(err, "%s", option);
            return err->code = ERR_USAGE;
        }
        buf_printf(urls, "%s%s", count > 1 ? "," : "", url);
        if (list[len] == '\0')
            return 0;
        list += len + 1;
    }
}

/* Appends the body that introduces a cluster to its partner. `fixed` replaces the members' URLs. */
static int introduce(struct ctl *c, struct client *cluster, const char *option, const char *fixed,
                     struct buf *body, struct err *err)
{
    struct api_status status;
    struct buf urls;
    int code = client_status(cluster, "/status", CLIENT_LEADER, &c->reply, &status, err);
    if (code != 0)
        return code;
    if (!status.leader[0])
        return err_set(err, ERR_NO_LEADER, "no leader is known (%s)", c->reply.endpoint);
    buf_init(&urls, MIRROR_URLS_BYTES);
    code = fixed ? complete_urls(option, fixed, &urls, err) : 0;
    for (uint32_t i = 0; !fixed && i < status.member_count; i++) {
        const struct api_member *m = &status.members[i];
        buf_printf(&urls, "%s%s", i ? "," : "", m->peer_url[0] ? m->peer_url : m->url);
    }
    const struct mirror_step step = {.partner = status.cluster,
                                     .urls = slice_of(urls.data, urls.len),
                                     .fixed = fixed != nullptr};
    ASSERT(code != 0 || api_mirror_partner_encode(&step, body) == 0);
    buf_release(&urls);
    return code;
}

static int post(struct ctl *c, struct client *cluster, const char *path, const struct buf *body,
                struct api_mirror *m, struct err *err)
{
    int code =
        client_change(cluster, CLIENT_POST, path, slice_of(body->data, body->len), &c->reply, err);
    return mirror_decode(code, &c->reply, m, err);
}

static int bind_both(struct start *s, struct buf *source, struct buf *standby, struct err *err)
{
    const struct mirror_options *o = &mirror_options;
    struct ctl *c = s->c;
    int code = introduce(c, s->source->client, "--source-urls", o->source_urls, source, err);
    if (code != 0)
        return code;
    code = introduce(c, s->target, "--standby-urls", o->standby_urls, standby, err);
    if (code != 0)
        return code == ERR_USAGE ? code : target_failed(code, err);
    code = check_newcomer(s, err);
    if (code != 0)
        return code;
    code = post(c, s->target, "/mirror/follow", source, &s->standby, err);
    if (code != 0)
        return target_failed(code, err);
    code = post(c, s->source->client, "/mirror/offer", standby, &s->source->mirror, err);
    if (code != 0)
        err_prefix(err, "the standby waits for the primary, so repeat this command");
    return code;
}

/* ---- the wait ---- */

/* The clusters copy by themselves, so the wait outlasts elections and outages. While the users are
 * being copied, the target may accept no credentials at all. */
static int await_copy(struct start *s, struct err *err)
{
    uint64_t wait_ms = mirror_options.wait_ms;
    uint64_t deadline_us =
        wait_ms == MIRROR_WAIT_FOREVER ? UINT64_MAX : clock_now_us() + wait_ms * 1000;
    uint64_t settled_us = clock_now_us() + SETTLE_US;
    struct waiting progress = {.command = "mirror start"};
    const struct api_mirror *m = &s->standby;
    struct err why;
    do {
        int code = ask_target(s, &why);
        if (code == 0 && (m->side.role != MIRROR_COPYING || m->broken))
            break;
        /* At first, the target's news of the source may be from before the offer. */
        bool outdated =
            m->partner_heard && m->partner_role == MIRROR_NONE && clock_now_us() < settled_us;
        waiting_explain(&progress, code != 0 ? why.text : outdated ? "" : m->problem);
        waiting_copied(&progress, m->copied);
    } while (poll_wait(deadline_us));
    waiting_clear(&progress);
    if (m->side.role != MIRROR_COPYING)
        return 0;
    if (m->broken)
        return err_set(err, ERR_CONFLICT, "the copy cannot go on: %s", m->problem);
    s->c->reply.outcome = OUTCOME_UNKNOWN;
    return err_set(err, ERR_UNKNOWN,
                   "the mirror exists, but its copy was not complete in time; the clusters "
                   "continue with it, see raftkv-ctl mirror status");
}

/* ---- the command ---- */

/* Returns whether the first member that answers shows etcd's status without a login. A member of
 * raftkv-etcd reports this only while authentication is enabled. */
static bool has_open_status(struct ctl *c, struct client *cluster)
{
    struct err ignored;
    for (size_t i = 0; i < client_endpoint_count(cluster); i++)
        if (client_text_from(cluster, i, "/readyz?verbose", &c->reply, &ignored) == 0)
            return memchr(c->reply.causes, CAUSE_OPEN_STATUS, CLIENT_CAUSES_MAX) != nullptr;
    return false;
}

/* The copy has the source's users, but not its choice of the calls that need none. */
static void warn_of_closed_status(const struct start *s)
{
    if (has_open_status(s->c, s->source->client) && !has_open_status(s->c, s->target))
        ctl_note("mirror start: warning: the primary shows its members, status and alarms without "
                 "a login, but a standby does not take that over; if clients rely on it, run the "
                 "standby's members with RAFTKV_OPEN_STATUS=on");
}

static int start(struct start *s, struct sites *sites, struct err *err)
{
    struct buf source, standby;
    int code = open_target(s, err);
    if (code != 0)
        return code;
    code = ask_target(s, err);
    if (code != 0)
        return target_failed(code, err);
    hex128(s->standby.cluster, s->target_id);
    buf_init(&source, (size_t)2 * MIRROR_URLS_BYTES);
    buf_init(&standby, (size_t)2 * MIRROR_URLS_BYTES);
    code = choose_source(s, sites, err);
    code = code ? code : check_source(s, err);
    code = code ? code : check_target(s, err);
    code = code ? code : bind_both(s, &source, &standby, err);
    buf_release(&source);
    buf_release(&standby);
    return code != 0 || mirror_options.wait_ms == 0 ? code : await_copy(s, err);
}

int mirror_start(struct ctl *c, struct sites *sites, struct err *err)
{
    struct start s = {.c = c};
    int code = start(&s, sites, err);
    if (code == 0)
        warn_of_closed_status(&s);
    client_free(s.target);
    if (code != 0)
        return code;
    if (c->output == OUTPUT_JSON)
        mirror_print_json(&s.standby);
    else if (s.standby.side.role == MIRROR_COPYING)
        printf("cluster %s is copying cluster %s\n", s.target_id, s.source->id);
    else
        printf("cluster %s is the standby of cluster %s, at version %" PRIu64 "\n", s.target_id,
               s.source->id, s.standby.side.version);
    return 0;
}
