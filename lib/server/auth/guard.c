/*
 * Leads each call through authentication and authorization.
 *
 *     identify --> authorize --> serve --> a read is authorized again if any right has changed
 *        ^  '---------'------------'----------'
 *        |               refused
 *        '-- catch up <----'  (once)
 *
 * This node's copy of the users may be behind the leader's, in both directions. A refusal is therefore
 * confirmed after a read index, so that a new token works at once on every node. A shard may be behind
 * the others too, so it also asks the owner of the first range about a token. A right that has been
 * revoked is caught later: a write when it is applied, a read after its evaluation, and a watch when
 * this node applies the revocation. The other calls of administrators catch up before they are served.
 * No other node can check an evicted login, so its calls are served only if this node has caught up.
 * A read or a lock request that waits is given up like one whose client has gone; see guard_unwanted.
 */
#include <string.h>

#include "lib/api/watch.h"
#include "lib/base/cause.h"
#include "lib/base/clock.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/kv/txn/txn.h"
#include "lib/member/etcd/bootstrap.h"
#include "lib/member/joining.h"
#include "lib/server/auth/authorize_internal.h"
#include "lib/server/auth/passwords_internal.h"
#include "lib/server/auth/renewer.h"
#include "lib/server/server_internal.h"

enum {
    GUARD_CATCH_UP_MS = 1000,   /* after this time the node decides by what it knows */
    GUARD_LASTING_US = 1000000, /* a call of this age is checked while it waits */
};

static void attempt(struct server *s, struct api_call *call);

/* A member does not know the cluster's choice before it has applied the opening. */
bool guard_has_open_status(const struct server *s)
{
    const struct member_etcd *etcd = member_options(s->member)->etcd;
    if (!etcd || etcd->status_access != MEMBER_STATUS_AS_OPENED)
        return etcd && etcd->status_access == MEMBER_STATUS_OPEN;
    if (dropin_closed(s->member))
        return bootstrap_awaits_founders(s->member);
    return !replica_header(member_replica(s->member))->closed_status;
}

static struct authority authority_of(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return (struct authority){.auth = member_auth(s->member),
                              .open_health = s->options.open_health,
                              .replaces_etcd = server_replaces_etcd(s),
                              .restored = server_cursor_salt(s),
                              .closed = dropin_closed(s->member),
                              .joining = joining_lacks_users(s->member),
                              .has_log = replica != nullptr,
                              .open_status = guard_has_open_status(s),
                              .header = replica ? replica_header(replica) : nullptr};
}

bool guard_is_refusal(int code)
{
    return code == ERR_UNAUTHENTICATED || code == ERR_FORBIDDEN;
}

/* ---- waiting ---- */

/* The keys of a watch need to be valid only until server_submit returns. */
static void copy_keys(struct api_call *call, struct api_watch *w)
{
    struct slice *const keys[] = {&w->key, &w->prefix, &w->start, &w->end};
    uint8_t *at = mem_alloc(w->key.len + w->prefix.len + w->start.len + w->end.len + 1);
    call->guard.copies = at;
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (keys[i]->data) {
            keys[i]->data = memcpy(at, keys[i]->data, keys[i]->len);
            at += keys[i]->len;
        }
    }
}

static void caught_up(void *server, struct api_call *inner, struct api_response *response);

/* The wait outlives a watch that is cancelled meanwhile. */
static struct inner_call *wait_begin(struct server *s, struct api_call *call)
{
    struct inner_call *wait = call->guard.wait = mem_alloc(sizeof(*wait));
    inner_call_init(wait, s, call, API_ADMIT, caught_up);
    if (call->request.op == API_WATCH) {
        call->request.watch->waiting = call;
        if (!call->guard.copies)
            copy_keys(call, call->request.watch);
    }
    return wait;
}

/* Returns the call, or NULL if it has been cancelled. */
static struct api_call *wait_end(struct inner_call *wait)
{
    struct api_call *call = wait->outer;
    mem_free(wait);
    if (call)
        call->guard.wait = nullptr;
    if (call && call->request.op == API_WATCH)
        call->request.watch->waiting = nullptr;
    return call;
}

void guard_cancel(struct api_call *call)
{
    call->guard.wait->outer = nullptr;
    call->request.watch->waiting = nullptr;
    api_finish(call, &(struct api_response){});
}

/* A wait that the end of the node has cut short must not lead to the replica, which is being freed. */
static void resume(struct api_call *call, int code)
{
    if (code == ERR_SHUTTING_DOWN)
        api_refuse(call, ERR_SHUTTING_DOWN, "this node is shutting down");
    else
        attempt(call->server, call);
}

/* ---- the switch of the data format ---- */

/* A call that waits for the switch. A new cluster has a leader a moment before it serves, and its
 * first clients need not notice that. */
struct switch_wait {
    struct inner_call *wait;
    STAILQ_ENTRY(switch_wait) link;
};

static bool may_await_switch(const struct server *s, const struct api_call *call)
{
    return member_switch_expected(s->member) &&
           clock_now_us() < call->request.received_us + call->request.timeout_ms * UINT64_C(1000);
}

bool guard_await_switch(struct server *s, struct api_call *call)
{
    if (!may_await_switch(s, call))
        return false;
    struct switch_wait *w = mem_alloc(sizeof(*w));
    w->wait = wait_begin(s, call);
    STAILQ_INSERT_TAIL(&s->before_switch, w, link);
    return true;
}

void guard_iterate(struct server *s)
{
    struct switch_waits all = STAILQ_HEAD_INITIALIZER(all);
    struct switch_wait *w;
    const struct replica *replica = member_replica(s->member);
    if (replica) /* rights_changed is not called at the start or for a switch of the format. */
        logins_follow(&s->logins, member_auth(s->member), replica_header(replica));
    STAILQ_CONCAT(&all, &s->before_switch);
    while ((w = STAILQ_FIRST(&all)) != nullptr) {
        STAILQ_REMOVE_HEAD(&all, link);
        if (w->wait->outer && may_await_switch(s, w->wait->outer)) {
            STAILQ_INSERT_TAIL(&s->before_switch, w, link);
            continue;
        }
        struct api_call *call = wait_end(w->wait);
        mem_free(w);
        if (call && server_admits_call(s, call))
            guard_begin(s, call);
    }
}

/* ---- catching up with the leader ---- */

static void caught_up(void *, struct api_call *inner, struct api_response *response)
{
    int code = response->error ? response->error->code : 0;
    struct api_call *call = wait_end((struct inner_call *)inner);
    if (!call)
        return;
    call->guard.current = code == 0;
    resume(call, code);
}

/* Returns false if the call has had its turn, or if there is nobody to ask. */
static bool catch_up(struct server *s, struct api_call *call)
{
    if (call->guard.asked || !member_leader(s->member) || member_stopping(s->member) ||
        (server_access(call->request.op) & API_WHILE_PAUSED && member_paused(s->member)))
        return false;
    struct inner_call *inner = wait_begin(s, call);
    call->guard.asked = true;
    inner->call.request.redirect = false;
    if (inner->call.request.timeout_ms > GUARD_CATCH_UP_MS)
        inner->call.request.timeout_ms = GUARD_CATCH_UP_MS;
    kv_read_barrier(s, &inner->call);
    return true;
}

/* ---- asking the first shard ---- */

static void token_judged(void *, struct api_call *inner, struct api_response *response)
{
    int code = response->error ? response->error->code : 0;
    struct api_call *call = wait_end((struct inner_call *)inner);
    if (!call)
        return;
    call->guard.verdict = code;
    resume(call, code);
}

/* Returns whether the call is refused only for credentials that this shard may have missed. Those that another shard
 * has accepted certainly exist. */
static bool may_have_missed(const struct server *s, const struct api_call *call)
{
    const struct api_request *q = &call->request;
    if (q->caller.credentials.proof == API_TOKEN)
        return call->guard.verdict != ERR_NOT_FOUND &&
               shards_may_lack(s, q, q->caller.credentials.token);
    return q->caller.shard && shards_may_lack(s, q, q->caller.who.credential);
}

/* Returns false if the call has had its turn, or need not ask. */
static bool ask_first_shard(struct server *s, struct api_call *call)
{
    const struct api_credentials *c = &call->request.caller.credentials;
    if (c->proof != API_TOKEN || call->guard.verified || !shards_can_ask(s))
        return false;
    struct inner_call *inner = wait_begin(s, call);
    inner->call.finish = token_judged;
    call->guard.verified = true;
    shards_ask_for(s, &inner->call, call->request.op, c->token);
    return true;
}

/* ---- authentication ---- */

static bool is_by_etcd(const struct api_caller *caller)
{
    return caller->protocol == API_BY_ETCD_GRPC || caller->protocol == API_BY_ETCD_JSON;
}

static bool is_past_expiry(const struct auth_token *t)
{
    return t->expires_ms > 0 && t->expires_ms <= clock_wall_ms();
}

/* Returns whether the token of a running call has expired. A call of etcd's API that has begun
 * outlasts its login. */
static bool has_expired(const struct auth *auth, const struct api_request *q)
{
    const uint64_t credential = q->caller.who.credential;
    const struct auth_token *t = credential ? auth_token(auth, credential) : nullptr;
    return t && !(t->login && q->via_etcd) && is_past_expiry(t);
}

static uint64_t login_ttl_ms(const struct server *s)
{
    return s->options.login_ttl_ms > 0 ? s->options.login_ttl_ms : API_LOGIN_TTL_MS;
}

/* Returns whether the token has expired, or is a login that has outlived its TTL. etcd's API
 * ignores the expiry that is stored with a login, and has only the time that this node counts. That
 * time may lack the uses at other members or before a restart, so it must not cost a client the
 * lease that it `renews`. */
static bool is_too_old(const struct server *s, const struct api_caller *caller,
                       const struct auth_token *t, bool renews)
{
    if (!(t->login && is_by_etcd(caller)) && is_past_expiry(t))
        return true;
    if (!t->login || caller->holds_login)
        return false;
    if (renews && is_by_etcd(caller) && !s->options.login_ttl_fixed &&
        auth_token(member_auth(s->member), t->id))
        return false;
    const struct login *used =
        s->options.login_ttl_fixed ? nullptr : logins_find(&s->logins, t->id);
    const uint64_t since_ms = used ? used->used_ms : t->created_ms, now_ms = clock_wall_ms();
    return now_ms >= since_ms && now_ms - since_ms >= login_ttl_ms(s);
}

static const struct login *evicted_login(const struct server *s, const struct api_caller *caller)
{
    return caller->credentials.proof == API_TOKEN && is_by_etcd(caller)
               ? logins_evicted(&s->logins, member_auth(s->member), caller->credentials.token)
               : nullptr;
}

/* Returns NULL unless the caller's token is valid. This does not count as a use. */
static const struct auth_token *valid_token(const struct server *s, const struct api_caller *caller,
                                            bool renews, struct err *err)
{
    const struct api_credentials *c = &caller->credentials;
    const struct login *evicted = evicted_login(s, caller);
    const struct auth_token *t =
        evicted ? &evicted->token : auth_token(member_auth(s->member), c->token);
    uint8_t hash[AUTH_TOKEN_BYTES];
    memcpy(hash, c->secret, sizeof(hash));
    logins_bind(t && t->login ? s->options.login_key : nullptr, hash);
    if (!t || !secret_equal(t->hash, hash, AUTH_TOKEN_BYTES))
        err_set(err, ERR_UNAUTHENTICATED, "the token is unknown, or has been revoked");
    else if (is_too_old(s, caller, t, renews))
        err_set(err, ERR_UNAUTHENTICATED, "the token has expired");
    else
        return t;
    return nullptr;
}

static struct login *use_login(struct server *s, const struct auth_token *t)
{
    return logins_use(&s->logins, member_auth(s->member), t, login_ttl_ms(s), clock_wall_ms());
}

static int by_token(struct server *s, struct api_request *q, struct err *err)
{
    struct api_caller *caller = &q->caller;
    const struct auth_token *t = valid_token(s, caller, q->op == API_LEASE_RENEW, err);
    if (!t)
        return ERR_UNAUTHENTICATED;
    const struct login *evicted = evicted_login(s, caller);
    caller->who = (struct identity){t->user, evicted ? evicted->password : t->id};
    if (t->login)
        use_login(s, t);
    return 0;
}

static void hold_login(struct server *s, struct api_caller *caller, bool renews)
{
    if (caller->holds_login || caller->credentials.proof != API_TOKEN)
        return;
    const struct auth_token *t = valid_token(s, caller, renews, nullptr);
    caller->holds_login = t && t->login;
    if (caller->holds_login)
        use_login(s, t)->streams++;
}

void server_hold_login(struct server *s, struct api_caller *caller)
{
    hold_login(s, caller, false);
}

void renewer_hold_login(struct server *s, struct api_caller *caller)
{
    hold_login(s, caller, true);
}

void server_release_login(struct server *s, struct api_caller *caller)
{
    if (caller->holds_login)
        logins_find(&s->logins, caller->credentials.token)->streams--;
    caller->holds_login = false;
}

static void verified(void *argument, int code, const char *)
{
    struct api_call *call = wait_end(argument);
    if (!call)
        return;
    call->guard.verdict = code;
    resume(call, code);
}

/* Identifies the caller by its password. The verdict is kept for as long as the user's password is
 * the one that it was reached for. */
static int by_password(struct server *s, struct api_call *call, struct err *err)
{
    struct api_caller *caller = &call->request.caller;
    const struct auth_user *u =
        auth_user_named(member_auth(s->member), slice_str(caller->credentials.name));
    kv_version version = u ? u->password_version : 0;
    if (!call->guard.verified || call->guard.password_version != version) {
        struct inner_call *wait = wait_begin(s, call);
        call->guard.verified = true;
        call->guard.password_version = version;
        call->guard.verdict =
            passwords_verify(s->passwords, caller, version > 0 ? u : nullptr, verified, wait);
        if (call->guard.verdict != ERR_AGAIN)
            wait_end(wait);
    }
    switch (call->guard.verdict) {
    case 0: caller->who = (struct identity){u ? u->id : 0, version}; return 0;
    case ERR_AGAIN: return ERR_AGAIN;
    case ERR_OVERLOADED:
        return err_set(
            err, ERR_OVERLOADED,
            "too many logins have failed or are waiting; try again later, or use a token");
    case ERR_SHUTTING_DOWN: return err_set(err, ERR_SHUTTING_DOWN, "this node is shutting down");
    default: return err_set(err, ERR_UNAUTHENTICATED, "the user name or the password is wrong");
    }
}

/* Sets the caller's identity. Returns ERR_AGAIN if `attempt` will be called again. */
static int identify(struct server *s, struct api_call *call, struct err *err)
{
    const struct auth *auth = member_auth(s->member);
    struct api_caller *caller = &call->request.caller;
    const struct auth_user *u;
    if (caller->credentials.proof == API_ASSERTED && (caller->member || caller->shard))
        return 0;
    caller->who = (struct identity){};
    switch (caller->credentials.proof) {
    case API_TOKEN: return by_token(s, &call->request, err);
    case API_PASSWORD: return by_password(s, call, err);
    case API_MEMBER_CERTIFICATE: caller->who.user = AUTH_MEMBER; return 0;
    case API_CERTIFICATE:
        u = auth_user_named(auth, slice_str(caller->credentials.name));
        caller->who.user = u ? u->id : 0;
        return u ? 0
                 : err_caused(err, ERR_UNAUTHENTICATED, CAUSE_CERTIFICATE_WITHOUT_USER,
                              "no user has the common name of the certificate, '%s'",
                              caller->credentials.name);
    case API_NO_PROOF:
        return err_caused(err, ERR_UNAUTHENTICATED, CAUSE_NO_CREDENTIALS,
                          "authentication is enabled: give a token, a user name and password, or a "
                          "client certificate");
    case API_ASSERTED:
    case API_MALFORMED: break;
    }
    return err_set(err, ERR_UNAUTHENTICATED,
                   "the credentials are malformed; send 'Authorization: Bearer TOKEN', or Basic "
                   "authentication");
}

bool server_guarded(const struct server *s)
{
    return s->options.client_certificates || server_auth_enabled(s) || exposure_is_closed(s);
}

/* Returns whether server_gate admits the visitor without the exception for probes. */
static bool passes_gate(const struct server *s, const struct server_visitor *v)
{
    struct server_visitor strict = *v;
    strict.access = 0;
    return server_gate(s, &strict, nullptr) == 0;
}

/* Returns whether the credentials are known to be a user's or a member's. A password is not
 * examined, because the verdict would allow guesses that no limit counts. */
static bool is_known(const struct server *s, const struct api_caller *caller)
{
    const struct auth *auth = member_auth(s->member);
    switch (caller->credentials.proof) {
    case API_TOKEN: return valid_token(s, caller, false, nullptr) != nullptr;
    case API_PASSWORD: return passwords_familiar(s->passwords, caller);
    case API_CERTIFICATE:
        return auth_user_named(auth, slice_str(caller->credentials.name)) != nullptr;
    default: return caller->credentials.proof == API_MEMBER_CERTIFICATE;
    }
}

/* This function cannot tell the streams of a login apart, so if any stream holds the login, the
 * request counts as holding it too. */
bool server_stranger(const struct server *s, const struct server_visitor *v, const char *proof)
{
    struct api_caller caller = {.protocol = v->protocol};
    if (!passes_gate(s, v))
        return true;
    if (v->as_member)
        return false;
    if (!server_auth_enabled(s))
        return !server_is_insider(s, v);
    memcpy(caller.address, v->address, sizeof(caller.address));
    server_visitor_credentials(s, v, slice_str(proof ? proof : ""), true, &caller.credentials);
    const struct login *login = logins_find(&s->logins, caller.credentials.token);
    caller.holds_login = login && login->streams > 0;
    return !is_known(s, &caller);
}

static void verified_early(void *, int, const char *)
{
}

/* Verifies the caller's password, without a call that waits for the verdict. Like any guess, this
 * is subject to the limits, and is charged to them. */
static int verify_now(const struct server *s, const struct api_caller *caller)
{
    const struct auth_user *u =
        auth_user_named(member_auth(s->member), slice_str(caller->credentials.name));
    return passwords_verify(s->passwords, caller, u && u->password_version > 0 ? u : nullptr,
                            verified_early, nullptr);
}

void server_verify_early(const struct server *s, const struct server_visitor *v, const char *proof)
{
    struct api_caller caller = {};
    if (!proof || !server_auth_enabled(s) || !passes_gate(s, v))
        return;
    memcpy(caller.address, v->address, sizeof(caller.address));
    api_credentials_parse(slice_str(proof), false, &caller.credentials);
    if (caller.credentials.proof == API_PASSWORD && !passwords_familiar(s->passwords, &caller))
        verify_now(s, &caller);
}

kv_version server_password_version(const struct server *s, const struct api_caller *caller)
{
    if (caller->credentials.proof != API_PASSWORD)
        return 0;
    const struct auth_user *u =
        auth_user_named(member_auth(s->member), slice_str(caller->credentials.name));
    return u ? u->password_version : 0;
}

/* A limit on guesses is no reason to end a stream, because others can use it up. */
bool server_still_admits(const struct server *s, const struct api_caller *caller,
                         kv_version password)
{
    if (!server_auth_enabled(s))
        return !server_shuts_out(s, caller);
    if (caller->credentials.proof != API_PASSWORD)
        return is_known(s, caller);
    return password == server_password_version(s, caller) &&
           verify_now(s, caller) != ERR_UNAUTHENTICATED;
}

/* ---- the decision ---- */

static uint64_t applied_serial(const struct server *s)
{
    const struct replica *replica = member_replica(s->member);
    return s->site->applied(s->site) + (replica ? replica_header(replica)->unversioned : 0);
}

static void refuse(struct server *s, struct api_call *call, const struct err *err)
{
    const struct api_credentials *c = &call->request.caller.credentials;
    struct api_error e;
    if (guard_is_refusal(err->code) && catch_up(s, call))
        return;
    call->guard.asked = true;
    bool missed = err->code == ERR_UNAUTHENTICATED && may_have_missed(s, call);
    if (missed && ask_first_shard(s, call))
        return;
    api_error_from(&e, err, call->refused_outcome);
    if (err->code == ERR_OVERLOADED)
        e.retry_after_ms = 1000;
    if (missed) {
        /* An adoption tells a running shard from a lost one by its denial of the map. */
        api_error_set(&e, call->request.op == API_SHARDS ? ERR_UNAUTHENTICATED : ERR_MOVING,
                      call->refused_outcome,
                      "the credentials are newer than what this shard knows, and it has not been "
                      "able to fetch the latest users; try again");
        e.cause = CAUSE_CREDENTIALS_TOO_NEW;
        e.retryable = true;
    } else if (err->code == ERR_UNAUTHENTICATED && !call->guard.current && c->proof == API_TOKEN &&
               call->guard.verdict != ERR_NOT_FOUND && c->token > applied_serial(s)) {
        api_error_set(&e, ERR_NO_LEADER, call->refused_outcome,
                      "the token is newer than what this node knows, and no leader answers");
    }
    if (e.code != err->code)
        call->guard.verdict = e.code; /* so that it counts as a refusal */
    server_fail_here(s, call, &e);
}

static bool is_login(const struct api_request *q)
{
    return q->op == API_AUTH_CHANGE && q->auth_change.change.action == AUTH_LOGIN;
}

/* The calls of administrators that no entry and no read index checks. */
static bool needs_fresh_rights(const struct api_request *q)
{
    enum rule rule = operations[q->op].rule;
    bool administers = rule == RULE_ADMIN || (rule == RULE_STATED && q->needs == AUTH_ADMIN);
    return administers && q->caller.who.user != AUTH_MEMBER;
}

/* Returns whether a call shows only what this node has applied, or has asked for a state that may be old. */
static bool tolerates_lag(const struct api_call *call)
{
    const struct api_request *q = &call->request;
    const struct operation *op = &operations[q->op];
    if (q->read.consistency == API_STALE)
        return call->guard.reads || (q->op == API_TXN && txn_only_reads(q->txn.encoded));
    return call->guard.reads && op->route == ROUTE_HERE && op->shard.route == BY_NOTHING &&
           !needs_fresh_rights(q);
}

/* Returns whether the call uses an evicted login, and this node must catch up before it serves the
 * call. The log and other nodes see only the password of an evicted login, so they would miss its
 * revocation. */
static bool may_miss_revocation(const struct server *s, const struct api_call *call)
{
    return !call->guard.current && call->request.caller.who.user != 0 &&
           evicted_login(s, &call->request.caller) && !tolerates_lag(call);
}

static void confirm_login(struct server *s, struct api_call *call)
{
    struct err err;
    if (catch_up(s, call))
        return;
    err_set(&err, ERR_NO_LEADER,
            "this node cannot tell whether the login has been revoked, because it has not caught "
            "up with a leader; try again, or log in again");
    refuse(s, call, &err);
}

static bool is_shut_out(const struct server *s, const struct api_request *q)
{
    return operations[q->op].rule != RULE_OPEN && server_shuts_out(s, &q->caller);
}

/* Refuses a call because this node is closed to its caller. Authentication may have been enabled
 * meanwhile, so only a node that has caught up refuses for good. */
static void shut_out(struct server *s, struct api_call *call)
{
    struct err err;
    if (catch_up(s, call))
        return;
    call->guard.asked = true;
    exposure_refuse(s, call->guard.current && !server_users_unknown(s), &err);
    refuse(s, call, &err);
}

/* Identifies and authorizes a call, and then serves or refuses it. Credentials count even while
 * authentication is disabled, so that a client's session keeps its name when that changes. Wrong
 * ones are then ignored. */
static void attempt(struct server *s, struct api_call *call)
{
    const struct authority a = authority_of(s);
    const struct api_request *q = &call->request;
    struct err proof, err;
    if (is_shut_out(s, q)) {
        shut_out(s, call);
        return;
    }
    if (authorize_needs_users(&a, q, &err) != 0) {
        if (a.closed || !catch_up(s, call))
            refuse(s, call, &err);
        return;
    }
    bool enabled = auth_enabled(a.auth), in_use = auth_version(a.auth) > 0 || is_login(q);
    int unproven = in_use && operations[q->op].rule != RULE_OPEN ? identify(s, call, &proof) : 0;
    if (unproven == ERR_AGAIN)
        return;
    int code = authorize(&a, q, &err);
    if (unproven != 0 && (code != 0 || is_login(q))) {
        refuse(s, call, &proof);
    } else if (code != 0) {
        refuse(s, call, &err);
    } else if (enabled && may_miss_revocation(s, call)) {
        confirm_login(s, call);
    } else if (!enabled || !needs_fresh_rights(q) || !catch_up(s, call)) {
        call->guard.passed = true;
        call->routed = false;
        call->guard.changes = s->rights_changes;
        server_route(s, call);
    }
}

void guard_begin(struct server *s, struct api_call *call)
{
    call->guard.reads = !(server_access(call->request.op) & API_WRITES);
    attempt(s, call);
}

/* A node without users, such as one that has been cut off, admits a call without examining its credentials. It may not
 * have all users yet when it finds authentication enabled, so only a new call can tell whether they are valid. */
static bool was_admitted_early(const struct api_caller *caller)
{
    return caller->who.user == 0 && caller->credentials.proof != API_NO_PROOF;
}

/* Repeats the authorization of a call. Its login may have been evicted since the call began, and an
 * evicted login may have been revoked. */
static int authorize_again(const struct server *s, const struct api_request *q, struct err *err)
{
    const struct authority a = authority_of(s);
    const struct api_caller *caller = &q->caller;
    if (caller->credentials.proof != API_TOKEN || caller->who.user == 0)
        return authorize(&a, q, err);
    const struct login *evicted = evicted_login(s, caller);
    struct api_request now = *q;
    now.caller.who.credential = evicted ? evicted->password : caller->credentials.token;
    return authorize(&a, &now, err);
}

int guard_check_again(const struct server *s, const struct api_call *call, struct err *err)
{
    const struct auth *auth = member_auth(s->member);
    if (is_shut_out(s, &call->request))
        return exposure_refuse(s, !server_users_unknown(s), err);
    if (auth_enabled(auth) && has_expired(auth, &call->request))
        return err_set(err, ERR_UNAUTHENTICATED, "the token has expired");
    int code = authorize_again(s, &call->request, err);
    if (code == ERR_UNAUTHENTICATED && was_admitted_early(&call->request.caller))
        return err_set(err, ERR_NO_LEADER,
                       "this node did not know the user yet when the call began; repeat the call");
    return code;
}

/* Returns the refusal that a waiting read or lock request has earned, or 0. Other writes are left to the
 * log, because they may have revoked their own credentials. */
static int check_lasting(struct api_call *call, struct err *err)
{
    const struct server *s = call->server;
    const struct api_request *q = &call->request;
    if (!call->guard.passed || !(call->guard.reads || q->op == API_LOCK) ||
        loop_now_us(s->loop) < q->received_us + GUARD_LASTING_US)
        return 0;
    if (call->guard.changes == s->rights_changes && !has_expired(member_auth(s->member), q))
        return 0;
    int code = guard_check_again(s, call, err);
    if (code == 0)
        call->guard.changes = s->rights_changes;
    return code;
}

bool guard_unwanted(struct api_call *call)
{
    return call->responder->gone(call) || check_lasting(call, nullptr) != 0;
}

bool guard_takes_back(struct server *s, struct api_call *call, const struct api_response *response)
{
    const struct api_error *e = response->error;
    struct err err;
    if (!call->guard.passed || call->request.op == API_WATCH)
        return false;
    bool lapsed = e && e->outcome != OUTCOME_UNKNOWN && check_lasting(call, &err) != 0;
    call->guard.passed = false;
    if (lapsed) {
        api_refuse_err(call, &err);
        return true;
    }
    if (call->guard.reads && call->guard.changes != s->rights_changes &&
        guard_check_again(s, call, &err) != 0) {
        attempt(s,
                call); /* this finds the same refusal, unless the credentials have become valid */
        return true;
    }
    /* Without TLS, a member that lacks its state relays a report without the caller's identity. */
    if (e && e->code == ERR_UNAUTHENTICATED && !call->request.caller.member &&
        was_admitted_early(&call->request.caller) && member_data_format(s->member) == 0) {
        api_refuse(call, ERR_NO_LEADER,
                   "this node does not know the users before it has a state; use another node");
        return true;
    }
    /* The node that has the client tries again, and not the leader to which it has forwarded. */
    return e && guard_is_refusal(e->code) && e->outcome != OUTCOME_UNKNOWN &&
           !call->request.caller.member && catch_up(s, call);
}

void guard_admit(struct server *s, struct api_call *call)
{
    api_finish(call, &(struct api_response){.auth = member_auth(s->member)});
}
