/* Gives clients their credentials, and compares what they were allowed and denied with the model of the users. */
#include <string.h>

#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/auth/rights_internal.h"
#include "lib/check/os/interpose.h"
#include "lib/kv/mirror/mirror.h"
#include "lib/member/member.h"

enum { CATCH_UP_MS = 1000, DENIED_US = 150000, EXPIRED_WATCH_US = 2000000 };

const char *admin_authorization;
uint64_t admin_token_id;
int watching_credential = -1, watched_key;
static const struct pass *watching_pass;

static bool is_login(const struct call *call)
{
    return strstr(call->kind->name, "login") != nullptr;
}

static bool is_open_to_all(const struct call *call)
{
    const struct need *need = need_of(call->kind->name);
    if (call->pass && credentials[call->pass->credential].form == CERTIFICATE &&
        needs_only_login(call->kind->name))
        return true;
    return need && need->rule == NEEDS_NOTHING &&
           (world.plan.etcd || !has(call->request, "linearizable"));
}

static unsigned allows(const struct users *f, const struct call *call, const struct commit *applied)
{
    return needs_judge(f, credentials[call->pass->credential].user, call, applied).allowed;
}

/* The expiry of a token is judged where the request arrives. */
static bool may_allow(const struct call *call, uint64_t from, uint64_t until,
                      const struct commit *applied)
{
    const struct users f = users_during(from, until);
    int credential = call->pass->credential;
    return !credential_has_expired(credential, call->first->sent_at) &&
           (both(f.credential[credential], allows(&f, call, applied)) & YES);
}

static const char *pass_shown(const struct pass *pass)
{
    if (!pass)
        return "the administrator's token";
    const struct credential *c = &credentials[pass->credential];
    switch (c->form) {
    case TOKEN: return text("%s's token %" PRIu64, user_name(c->user), c->id);
    case CERTIFICATE: return text("%s's certificate", user_name(c->user));
    case FORGED: return pass->authorization ? "a forged token" : "no credentials";
    case PASSWORD: break;
    }
    return text("%s%s's password %s", pass->login ? "a login with " : "", user_name(c->user),
                c->secret);
}

/* ---- credentials ---- */

void rights_register(void)
{
    coverage_add("rights: forbidden", true);
    coverage_add("rights: unauthenticated", true);
    coverage_add("rights: a certificate identifies a user", true);
    coverage_add("rights: an expired token is refused", true);
    coverage_add("rights: a list leaves out a lease", true);
    coverage_add("rights: a list leaves out an index", true);
    coverage_add("rights: a user's call is answered", true);
    coverage_add("rights: a user tries to administer", true);
    coverage_add("rights: a user's watch shows a change", true);
    coverage_add("rights: a snapshot has the users", false);
    coverage_add("rights: a login of raftkv-etcd expires", false);
    audit_register();
}

static const char *basic(const struct credential *c)
{
    const char *pair = text("%s:%s", user_name(c->user), c->secret);
    char *encoded = mem_zalloc(base64_encoded_len(strlen(pair)) + 1);
    base64_encode(encoded, pair, strlen(pair));
    return text("Basic %s", encoded);
}

const struct pass *pass_of(int credential)
{
    static struct pass passes[CREDENTIALS_MAX];
    const struct credential *with = &credentials[credential];
    struct pass *pass = &passes[credential];
    pass->credential = credential;
    if (!pass->authorization && *with->secret)
        pass->authorization =
            with->form == PASSWORD ? basic(with) : text("Bearer %s", with->secret);
    return pass;
}

bool pass_is_valid(const struct users *f, int credential)
{
    return credentials[credential].secret && f->credential[credential] == YES;
}

static void log_in(struct client *c)
{
    const struct pass *pass = c->pass;
    const struct credential *with = &credentials[pass->credential];
    bool etcd = one_in(&c->prng, 3);
    json_t *request = json_pack("{s:s,s:s}", etcd ? "name" : "user", user_name(with->user),
                                "password", with->secret);
    if (etcd && pass->credential % 2 == 1)
        set_string(request, "hashedPassword", "aWdub3JlZA=="); /* it must be ignored */
    const struct call *call = call_simply(c, etcd ? "etcd login" : "login", request, true);
    if (!call_succeeded(call))
        return;
    if (users_during(call->sent_at, os_now()).credential[pass->credential] == NO)
        violated(PROMISE_RIGHTS, ALL_KEYS, "%s, although that password has ended",
                 call_shown(call));
    const struct pass login = {pass->credential, text("Bearer %s", string_of(call->reply, "token")),
                               true, call->sent_at};
    c->pass = mem_dup(&login, sizeof(login));
}

/* A simple token lasts longer at a member that it is used at, and a JWT does not. */
static bool login_may_have_expired(const struct pass *pass)
{
    return world.plan.etcd &&
           os_now() + clock_error_us(os_now()) >= pass->asked_at + ETCD_LOGIN_TTL_S * OS_S;
}

static const struct call *ask_for_self(struct client *c)
{
    const char *name = user_name(credentials[c->pass->credential].user);
    return call_simply(c, "etcd UserGet", json_pack("{s:s}", "name", name), false);
}

/* The first call counts as a use at one member, and the later ones go to any. */
void rights_outlast_login(struct prng *p)
{
    static struct client c;
    const struct users f = users_during(os_now(), os_now());
    client_init(&c, "sleeper");
    c.patient = true;
    for (int i = 0, count = 0; i < credential_count; i++)
        if (credentials[i].form == PASSWORD && pass_is_valid(&f, i) && one_in(p, (unsigned)++count))
            c.pass = pass_of(i);
    if (c.pass)
        log_in(&c);
    if (c.pass && c.pass->login && call_succeeded(ask_for_self(&c))) {
        stream_close(&c.stream);
        os_sleep(ETCD_LOGIN_TTL_S * OS_S + clock_error_us(os_now()) + OS_S);
        for (int i = 0; i < 2; i++, c.node = nullptr) {
            const struct call *call = ask_for_self(&c);
            if (call->ending == CALL_ANSWERED)
                violated(PROMISE_RIGHTS, ALL_KEYS, "%s, although %s has expired", call_shown(call),
                         pass_shown(c.pass));
        }
        reach("rights: a login of raftkv-etcd expires");
    }
    stream_close(&c.stream);
}

/* A client mostly keeps its pass, also after a revocation. A session belongs to one user, so it ends with the pass. */
void rights_choose(struct client *c)
{
    c->aims = world.plan.auth;
    if (!world.plan.auth || (world.busy > 0 && !one_in(&c->prng, c->pass && !c->denied ? 12 : 2)))
        return;
    if (c->denied)
        os_sleep(DENIED_US);
    const struct users f = users_during(os_now(), os_now());
    bool any = one_in(&c->prng, 8);
    int chosen = -1;
    for (int i = 0, count = 0; i < credential_count && world.busy > 0; i++)
        if (credentials[i].secret &&
            (any || (f.credential[i] & YES && !credential_has_expired(i, os_now()))) &&
            one_in(&c->prng, (unsigned)++count))
            chosen = i;
    c->session = nullptr;
    c->pass = nullptr;
    c->denied = false;
    if (chosen < 0 || one_in(&c->prng, 6))
        return;
    c->pass = pass_of(chosen);
    if (credentials[chosen].form == PASSWORD && one_in(&c->prng, 2))
        log_in(c);
}

bool rights_keep_session(const struct client *c)
{
    return !c->pass || credentials[c->pass->credential].form != CERTIFICATE;
}

static bool is_behind(const struct node *n)
{
    const struct commit *latest = cluster_latest(n->cluster);
    return !latest || n->applied < latest->index || n->started_at > latest->applied_at;
}

/* A cluster that owns keys has the users, and the event loop of a node learns of them soon after its state has them. */
bool node_knows_users(const struct node *n)
{
    static struct {
        unsigned start;
        uint64_t at;
    } caught_up[NODES_MAX];
    if (!admin_authorization)
        return false;
    EACH_NODE(other) {
        size_t i = (size_t)(other - world.nodes);
        if (caught_up[i].start != other->starts && !is_behind(other) &&
            cluster_latest(other->cluster)->after->owned &&
            cluster_latest(other->cluster)->applied_at >= users_settled_at) {
            caught_up[i].start = other->starts;
            caught_up[i].at = os_now();
        }
    }
    size_t i = (size_t)(n - world.nodes);
    return n->starts > 0 && caught_up[i].start == n->starts && caught_up[i].at + OS_S < os_now();
}

/* The model of the list sees only the indexes that the user may read. */
static json_t *model_filtered_indexes(struct sketch *d)
{
    const struct snapshot *whole = d->state;
    struct facts facts = *whole->facts;
    struct snapshot view = *whole;
    view.facts = &facts;
    facts.indexes = json_array();
    for (size_t i = 0; i < json_array_size(whole->facts->indexes); i++) {
        json_t *index = json_array_get(whole->facts->indexes, i);
        unsigned allowed =
            d->call->pass ? needs_see_index(rights_during(d->call), d->call, index) : YES;
        bool listed = false;
        EACH_IN(told, d->reply, "indexes")
            listed |= number_of(told, "id") == number_of(index, "id");
        if (allowed == YES || (allowed == PERHAPS && listed))
            json_array_append(facts.indexes, index);
        else
            reach("rights: a list leaves out an index");
    }
    d->state = &view;
    json_t *reply = kind_named("index list")->model(d);
    d->state = whole;
    json_decref(facts.indexes);
    return reply;
}

static const struct pass *no_credentials(void)
{
    static struct pass none;
    while (credentials[none.credential].form != FORGED)
        none.credential++;
    return &none;
}

/* Now and then a call of a user, which may follow from earlier ones, is sent by another who lacks one right. */
void rights_identify(struct client *c, struct call *call)
{
    static struct kind filtered;
    call->behind = is_behind(call->node);
    call->guarded = node_knows_users(call->node);
    call->wall_sent_ms = os_wall_ms(call->node->host, os_now());
    if (!call->pass && c->pass && (need_of(call->kind->name) || is_login(call))) {
        bool aims = c->aims && world.busy > 0 && !is_login(call) && !has(call->request, "client") &&
                    call->kind->model && one_in(&c->prng, 4);
        call->pass = aims ? rights_aim(c, call) : nullptr;
        call->pass = call->pass ? call->pass : c->pass;
    }
    if (call->pass && strcmp(call->kind->name, "index list") == 0) {
        filtered = *call->kind;
        filtered.model = model_filtered_indexes;
        call->kind = &filtered;
    }
    const struct credential *with = call->pass ? &credentials[call->pass->credential] : nullptr;
    if (with && with->form == CERTIFICATE) {
        stream_present(&c->stream, user_name(with->user));
        if (world.plan.etcd && call->protocol == API_BY_ETCD_JSON)
            call->pass = no_credentials(); /* as in etcd, the gateway ignores the common name */
    }
    c->authorization = is_login(call) ? nullptr
                       : with         ? call->pass->authorization
                                      : admin_authorization;
    needs_hear_grant(call);
    if (call->pass && tells_detail(call->keys ? call->keys : ALL_KEYS))
        tell(c->name, "presents %s", pass_shown(call->pass));
}

/* ---- checks ---- */

static uint64_t leaderless_at[NODES_MAX], clusterless_at[NODES_MAX];

WRAP(struct replica *, member_replica, const struct member *me)
{
    struct replica *replica = real_member_replica(me);
    if (!replica)
        clusterless_at[node_current() - world.nodes] = os_now();
    return replica;
}

WRAP(const struct member_address *, member_leader, const struct member *me)
{
    const struct member_address *leader = real_member_leader(me);
    if (!leader)
        leaderless_at[node_current() - world.nodes] = os_now();
    return leader;
}

/* A standby, and a shard without keys, learn of changes late. */
uint64_t rights_known_since(const struct call *call)
{
    const struct cluster *c = call->node->cluster;
    for (size_t i = c->commit_count; i > 0 && c->commits[i - 1]->after->owned; i--)
        if (c->commits[i - 1]->applied_at < call->first->sent_at)
            return call->first->sent_at;
    return 0;
}

/* A node asks its leader before it refuses, but decides by what it knows if no answer comes within a second. It also
 * ends an open watch when it applies a revocation, although the right may have been granted again long ago. */
bool rights_may_lag(const struct call *call)
{
    const struct node *n = call->node;
    uint64_t patience_ms =
        call->timeout_ms > 0 && call->timeout_ms < CATCH_UP_MS ? call->timeout_ms : CATCH_UP_MS;
    return leaderless_at[n - world.nodes] >= call->sent_at || n->stopping || !n->member ||
           (call->behind && (call->ended_at == 0 || call->streamed)) ||
           (call->ended_at > 0 && call->ended_at - call->sent_at > patience_ms * OS_MS * 3 / 4);
}

bool rights_hide_unknown_user(const struct call *call)
{
    return call->pass && credentials[call->pass->credential].form == CERTIFICATE &&
           (1U << call->protocol & BY_ETCD);
}

void rights_judge_denial(const struct call *call, const char *error)
{
    bool forbidden = strcmp(error, "forbidden") == 0;
    if (!world.plan.auth || (!forbidden && strcmp(error, "unauthenticated") != 0))
        return;
    const struct pass *pass = call->pass;
    const struct credential *c = pass ? &credentials[pass->credential] : nullptr;
    uint64_t known = rights_known_since(call), since = rights_may_lag(call) ? 0 : known;
    const struct users f = users_during(since, os_now());
    unsigned valid = c ? f.credential[pass->credential] : known > 0 ? YES : PERHAPS;
    /* Even a node that lags can tell that a token is newer than its state. */
    if (c && c->form == TOKEN && !forbidden && known > since && !truth_sharded())
        valid = users_during(c->received_at + 1, os_now()).credential[pass->credential];
    if (pass && pass->login && (world.losses > 0 || login_may_have_expired(pass)))
        valid |= NO;
    if (rights_hide_unknown_user(call) && valid != YES) /* it may stand for either refusal */
        forbidden = false;
    if (is_open_to_all(call) ||
        (forbidden ? !pass || is_login(call) || !(valid & YES) || allows(&f, call, nullptr) == YES
                   : valid == YES))
        violated(PROMISE_RIGHTS, call->keys ? call->keys : ALL_KEYS,
                 "%s; but %s cannot be refused as %s", call_shown(call), pass_shown(pass), error);
    call->client->denied |= pass == call->client->pass;
    reach(text("rights: %s", error));
    if (forbidden)
        rights_reach(call, false);
    else if (pass && credential_has_expired(pass->credential, call->sent_at))
        reach("rights: an expired token is refused");
}

/* A read that may be stale is judged by the rights from the version on that it shows. */
static uint64_t shown_since(const struct call *call)
{
    uint64_t since = OS_NEVER;
    if (!call->stale && !call->past)
        return call->first->sent_at;
    EACH_CLUSTER(c)
        for (size_t i = 0; i < c->commit_count; i++)
            if (c->commits[i]->version == call->version && c->commits[i]->applied_at < since)
                since = c->commits[i]->applied_at;
    return since == OS_NEVER ? 0 : since < call->sent_at ? since : call->sent_at;
}

/* The target of a move or a mirror has no users at first. */
static bool precedes_users(const struct commit *x)
{
    const struct state_header *h = &x->after->facts->header;
    bool awaits =
        h->shard_revision > 0 ? h->catalog_version == 0 : h->mirror_role == MIRROR_COPYING;
    return x->apart || (x->cluster->number > 0 && !x->after->owned && awaits);
}

/* A member that lags may still show its cluster as the empty store without users that it was at first, or before it joined.
 * A list of members concerns only the own cluster, so even a linearizable one shows a move's target before it has users. */
static bool shows_former_store(const struct call *call)
{
    const struct cluster *c = call->node->cluster;
    const bool own = call->stale || strcmp(call->kind->name, "etcd member list") == 0;
    for (size_t i = 0; own && i < c->commit_count && precedes_users(c->commits[i]); i++)
        if (c->commits[i]->version == call->version)
            return true;
    return call->stale && call->version == 0 && !call->kind->merges && !has(call->reply, "value") &&
           !has(call->reply, "items") && !has(call->reply, "kvs") && !has(call->reply, "count");
}

const struct users *rights_during(const struct call *call)
{
    static const struct call *cached;
    static struct users facts;
    if (call != cached) {
        uint64_t since = shown_since(call), known = rights_known_since(call);
        facts = users_during(since < known ? since : known, call->ended_at);
    }
    cached = call;
    return &facts;
}

bool rights_list_lease(const struct call *call, const struct commit *x, uint64_t id, bool listed)
{
    unsigned allowed = call->pass ? needs_see_lease(rights_during(call), call, x, id) : YES;
    if (allowed == NO)
        reach("rights: a list leaves out a lease");
    return allowed == YES || (allowed == PERHAPS && listed);
}

static void require_right(const struct call *call, uint64_t since)
{
    if (!is_open_to_all(call) && !may_allow(call, since, os_now(), nullptr))
        violated(PROMISE_RIGHTS, call->keys ? call->keys : ALL_KEYS,
                 "%s, although %s has not allowed it at any time of the call", call_shown(call),
                 pass_shown(call->pass));
    reach("rights: a user's call is answered");
    rights_reach(call, true);
    if (credentials[call->pass->credential].form == CERTIFICATE)
        reach("rights: a certificate identifies a user");
}

/* A node that enters a cluster with users serves nothing but its monitoring before it has them, and
 * its pages under /debug while they are empty. */
static bool awaits_users(const struct call *call)
{
    const struct node *n = call->node;
    const struct need *need = need_of(call->kind->name);
    if (strcmp(call->kind->name, "debug") == 0 && clusterless_at[n - world.nodes] >= call->sent_at)
        return false;
    return n->cluster->number == 0 && n->starts == 1 && n->started_at > users_settled_at &&
           (need->rule == NEEDS_ADMIN || need->rule == NEEDS_RIGHTS);
}

/* A node makes its reports by the rights that it knows, and one without users makes them for anybody. */
void rights_judge_call(struct call *call)
{
    const char *error = string_of(call->reply, "error");
    call->wall_ended_ms = os_wall_ms(call->node->host, os_now());
    needs_hear_grant(call);
    rights_judge_denial(call, error);
    if (call->ending == CALL_ANSWERED && is_one_of(call->kind->name, " administration monitoring "))
        violated(PROMISE_RIGHTS, ALL_KEYS, "%s; but %s may not %s", call_shown(call),
                 pass_shown(call->pass), call->kind->route);
    if (call->ending != CALL_ANSWERED || !call->pass || is_login(call) ||
        (*error && !is_one_of(error, " not_found precondition_failed not_a_number overflow "
                                     "lease_exists election: no leader ")))
        return;
    bool reports =
        call->kind->judge || call->kind->local || need_of(call->kind->name)->rule == NEEDS_MONITOR;
    bool guarded = call->guarded && call->node->started_at < call->sent_at;
    if (guarded || awaits_users(call) || !(reports || shows_former_store(call)))
        require_right(call, reports ? 0 : shown_since(call));
}

void rights_judge_watch(const struct call *watch, bool shows_state)
{
    if (watch->pass && watch->guarded && watch->node->started_at < watch->sent_at)
        require_right(watch, shows_state ? rights_known_since(watch) : 0);
}

/* A watch ends about a second after its token has expired, if its node runs. */
void rights_judge_event(const struct call *watch, const struct change *c)
{
    struct call part = *watch;
    if (!watch->pass)
        return;
    if (watch->kind->protocols & BY_ETCD) /* its stream has several ranges */
        part.request = json_pack("{s:s}", "key", key_name(c->key));
    uint64_t at = c->commit->applied_at;
    if (!may_allow(&part, at, os_now(), nullptr) ||
        (at > watch->node->disturbed_until + EXPIRED_WATCH_US &&
         credential_has_expired(watch->pass->credential, at - EXPIRED_WATCH_US)))
        violated(PROMISE_RIGHTS, KEY(c->key),
                 "%s shows version %" PRIu64 " of %s, although %s has not allowed it since then",
                 call_shown(watch), c->version, key_name(c->key), pass_shown(watch->pass));
    watching_credential = watch->pass->credential;
    watching_pass = watch->pass;
    watched_key = c->key;
    reach("rights: a user's watch shows a change");
}

struct node *rights_read_as_watcher(struct prng *p)
{
    static struct client reader;
    if (!reader.name[0])
        client_init(&reader, "reader");
    prng_seed(&reader.prng, prng_next(p));
    reader.pass = watching_pass;
    call_simply(&reader, "get", json_pack("{s:s}", "key", key_name(watched_key)), false);
    return reader.node;
}

/* The judge may have assigned the commit to the wrong one of several writes of unknown outcome. */
static bool may_be_anothers(const struct commit *x)
{
    bool ambiguous = x->cause->any_commit != x;
    for (size_t i = 0; ambiguous && i < call_count; i++) {
        const struct call *other = calls[i];
        if (other->ending == CALL_UNKNOWN && other->kind->model &&
            other->sent_at <= x->applied_at && (!other->keys || !(x->changed & ~other->keys)) &&
            (!other->pass || may_allow(other, x->applied_at, x->applied_at, x)))
            return true;
    }
    return false;
}

/* A right ends at one place in the log, so even a write that was admitted before must not be applied after it. */
void rights_judge_commits(void)
{
    EACH_CLUSTER(c) {
        for (size_t i = 0; i < c->commit_count; i++) {
            const struct commit *x = c->commits[i];
            if (x->cause && x->cause->pass && (x->changed || x->changes_leases) &&
                !may_allow(x->cause, x->applied_at, x->applied_at, x) && !may_be_anothers(x))
                violated_at(x->applied_at, PROMISE_RIGHTS, x->changed ? x->changed : ALL_KEYS,
                            "%s; but it was applied at version %" PRIu64
                            ", when %s did not allow it",
                            call_shown(x->cause), x->version, pass_shown(x->cause->pass));
        }
    }
    audit_judge();
}
