/*
 * The calls that read and change users, roles and tokens.
 *
 *     a read:     catch up --> answer from this node's copy
 *     a change:   check --+--------------------------------+--> an inner API_COMMAND --> answer
 *                         +--> hash the password ----------+
 *                         '--> catch up, ask the members --'  (to enable authentication)
 *
 * The node that has the client makes the secret, so only its hash reaches other members and the log. A
 * change has no session, because a repetition would carry another secret.
 */
#include <inttypes.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/clock.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/base/secret.h"
#include "lib/replica/writes.h"
#include "lib/server/auth/auth_call_internal.h"
#include "lib/server/auth/passwords_internal.h"
#include "lib/server/shard/shard_internal.h"

enum { CHANGE_STEPS_BYTES = 8192 };

struct change_call {
    struct inner_call inner; /* must be the first field */
    struct auth_change change;
    struct command command;
    struct buf steps;
    bool makes_token;
    struct secret_token token;
};

/* ---- refusals ---- */

static const char *limit_reached(enum auth_action action)
{
    switch (action) {
    case AUTH_USER_ADD: return "a cluster may have at most 10000 users";
    case AUTH_ROLE_ADD: return "a cluster may have at most 10000 roles";
    case AUTH_USER_GRANT: return "a user may have at most 64 roles";
    case AUTH_TOKEN_ADD: return "a user may have at most 256 tokens; revoke one first";
    case AUTH_ENABLE: return "the user 'admin' has 256 tokens or 64 roles; revoke one first";
    default: return "a role may have at most 1024 rights";
    }
}
static_assert(AUTH_USERS_MAX == 10000 && AUTH_ROLES_MAX == 10000 && AUTH_USER_ROLES_MAX == 64 &&
                  AUTH_USER_TOKENS_MAX == 256 && AUTH_ROLE_RIGHTS_MAX == 1024,
              "the messages above state these limits");

#define NAME(slice) (int)(slice).len, (const char *)(slice).data

static int explain_lockout(const struct auth_change *c, struct err *err)
{
    switch (c->action) {
    case AUTH_ENABLE: return err_set(err, ERR_CONFLICT, "not enabled: no user has the role admin");
    case AUTH_USER_REMOVE:
    case AUTH_USER_REVOKE:
        return err_set(err, ERR_CONFLICT,
                       "that would lock out the last administrator, '%.*s'; first give the role "
                       "admin to another user who has a password or a token that does not expire",
                       NAME(c->user));
    default:
        return err_set(err, ERR_CONFLICT,
                       "that would lock out the last administrator; first give an administrator "
                       "a password or another token that does not expire");
    }
}

static int explain(const struct auth_change *c, enum auth_refusal refusal, struct err *err)
{
    switch (refusal) {
    case AUTH_NO_USER: return err_set(err, ERR_NOT_FOUND, "there is no user '%.*s'", NAME(c->user));
    case AUTH_NO_ROLE: return err_set(err, ERR_NOT_FOUND, "there is no role '%.*s'", NAME(c->role));
    case AUTH_NO_TOKEN: return err_set(err, ERR_NOT_FOUND, "there is no token %" PRIu64, c->number);
    case AUTH_USER_EXISTS:
        return err_set(err, ERR_CONFLICT, "the user '%.*s' already exists", NAME(c->user));
    case AUTH_ROLE_EXISTS:
        return err_set(err, ERR_CONFLICT, "the role '%.*s' already exists", NAME(c->role));
    case AUTH_ROLE_NOT_GRANTED:
        return err_set(err, ERR_NOT_FOUND, "the user '%.*s' does not have the role '%.*s'",
                       NAME(c->user), NAME(c->role));
    case AUTH_RIGHT_NOT_GRANTED:
        return err_set(err, ERR_NOT_FOUND,
                       "the role '%.*s' has no such right; name the keys exactly as in the grant",
                       NAME(c->role));
    case AUTH_BUILT_IN:
        return err_set(err, ERR_CONFLICT,
                       "the role '%.*s' is built in, so it cannot be changed or removed",
                       NAME(c->role));
    case AUTH_NO_ADMIN: return explain_lockout(c, err);
    case AUTH_IS_ENABLED: return err_set(err, ERR_CONFLICT, "authentication is already enabled");
    case AUTH_PASSWORD_STALE:
        return err_set(err, ERR_UNAUTHENTICATED, "the password has been changed during the login");
    case AUTH_TOO_MANY: return err_set(err, ERR_CONFLICT, "%s", limit_reached(c->action));
    case AUTH_REFUSALS: break;
    }
    return err_set(
        err, ERR_CONFLICT,
        "the leader has refused the change for a reason that this release does not know");
}

/* Returns whether a login may have been evicted in a data format that cannot revoke it. */
static bool has_irrevocable_logins(const struct server *s)
{
    const struct auth *auth = member_auth(s->member);
    if (format_has(server_format(s), FEATURE_REVOKED_LOGINS))
        return false;
    for (const struct auth_user *u = nullptr; (u = auth_next_user(auth, u)) != nullptr;)
        if (u->logins > AUTH_USER_LOGINS)
            return true;
    return false;
}

static void describe(const struct api_call *call, const struct auth_change *c,
                     enum auth_refusal refusal, struct api_error *e)
{
    struct err err;
    if (refusal == AUTH_TOO_MANY && server_shards(call->server)->revision > 0)
        err_set(&err, ERR_CONFLICT,
                "%s, and the users, roles and tokens of a sharded store may take 7 MiB",
                limit_reached(c->action));
    else if (refusal == AUTH_NO_TOKEN && has_irrevocable_logins(call->server))
        err_set(&err, ERR_NOT_FOUND,
                "no token %" PRIu64 " is listed; if it is an evicted login, set the password of "
                "its user to end it",
                c->number);
    else
        explain(c, refusal, &err);
    api_error_from(e, &err, call->refused_outcome);
    e->retryable = false;
    e->auth_refusal = refusal;
}

/* Describes the revocation of a token that is not listed. The error has no outcome, because nobody
 * knows whether there was a login to end. */
static void describe_unlisted(uint64_t id, kv_version version, struct api_error *e)
{
    api_error_set(e, ERR_NOT_FOUND, OUTCOME_NONE,
                  "no token %" PRIu64 " is listed; if it was an evicted login, it has now ended",
                  id);
    e->retryable = false;
    e->auth_refusal = AUTH_NO_TOKEN;
    e->has_version = true;
    e->version = version;
}

bool auth_revoked_unlisted(const struct api_error *e)
{
    return e->auth_refusal == AUTH_NO_TOKEN && e->has_version;
}

static bool is_text(struct slice s)
{
    return s.len == 0 || utf8_valid(s.data, s.len);
}

#define TOKEN_AS_NAME "a token was given where the name of a user or role belongs"

/* Such a name is refused before a message can quote it, or the log can store it. */
static bool has_token(struct slice name)
{
    return secret_token_find(name.data, name.len) < name.len;
}

/* ---- reads ---- */

static enum auth_refusal find_subject(const struct auth *auth, const struct api_request *q)
{
    const struct slice name = q->auth_read.name;
    enum api_auth_subject subject = q->auth_read.subject;
    if (subject == API_AUTH_USER || (subject == API_AUTH_TOKENS && name.len > 0))
        return auth_user_named(auth, name) ? 0 : AUTH_NO_USER;
    return subject == API_AUTH_ROLE && !auth_role_named(auth, name) ? AUTH_NO_ROLE : 0;
}

static void read_caught_up(void *server, struct api_call *inner, struct api_response *barrier)
{
    const struct server *s = server;
    struct api_call *call = ((struct inner_call *)inner)->outer;
    const struct slice name = call->request.auth_read.name;
    struct api_response response = {
        .error = barrier->error, .index = barrier->index, .auth = member_auth(s->member)};
    enum auth_refusal refusal = barrier->error ? 0 : find_subject(response.auth, &call->request);
    struct api_error e;
    if (refusal != 0) {
        describe(call, &(struct auth_change){.user = name, .role = name}, refusal, &e);
        response.error = &e;
    }
    api_finish(call, &response);
    mem_free(inner);
}

void auth_read_serve(struct server *s, struct api_call *call)
{
    const struct slice name = call->request.auth_read.name;
    enum api_auth_subject subject = call->request.auth_read.subject;
    bool named = name.len > 0 || subject == API_AUTH_USER || subject == API_AUTH_ROLE;
    if (named && !(auth_name_valid(name) && is_text(name))) {
        api_refuse(call, ERR_BAD_REQUEST,
                   "a name must have 1 to %d bytes of UTF-8, and no control characters",
                   AUTH_NAME_BYTES);
        return;
    }
    if (has_token(name)) {
        api_refuse(call, ERR_BAD_REQUEST, TOKEN_AS_NAME);
        return;
    }
    struct inner_call *inner = mem_alloc(sizeof(*inner));
    inner_call_init(inner, s, call, API_ADMIT, read_caught_up);
    inner->call.request.redirect = false;
    kv_read_barrier(s, &inner->call);
}

/* ---- changes ---- */

bool auth_call_admits(const struct server *s, const struct command *command, struct api_error *e)
{
    struct auth_change change;
    struct err err;
    if (format_has(server_format(s), FEATURE_LOCKOUT_REFUSED) || command->op != COMMAND_TXN ||
        !auth_change_of(command->steps, &change) || !auth_may_lock_out(&change))
        return true;
    if (!replica_administrators_settled(member_replica(s->member))) {
        api_error_set(e, ERR_OVERLOADED, OUTCOME_NOT_APPLIED,
                      "earlier changes of users are not applied yet; try again later");
        e->retryable = true;
        return false;
    }
    if (!auth_locks_out(member_auth(s->member), command->who, &change, clock_wall_ms()))
        return true;
    explain_lockout(&change, &err);
    api_error_from(e, &err, OUTCOME_NOT_APPLIED);
    e->retryable = false;
    return false;
}

static void change_end(struct change_call *c, struct api_response *response)
{
    api_finish(c->inner.outer, response);
    buf_release(&c->steps);
    secret_wipe(&c->token, sizeof(c->token));
    mem_free(c);
}

/* Ends a change that has not been sent to the log. */
static void change_refuse(struct change_call *c, const struct err *err)
{
    struct api_error e;
    api_error_from(&e, err, OUTCOME_NOT_APPLIED);
    if (err->code == ERR_OVERLOADED)
        e.retry_after_ms = 1000;
    e.retryable &= err->code != ERR_CONFLICT;
    change_end(c, &(struct api_response){.error = &e});
}

static void applied(void *server, struct api_call *inner, struct api_response *outcome)
{
    struct change_call *c = (struct change_call *)inner;
    struct api_response response = {.error = outcome->error,
                                    .redirect = outcome->redirect,
                                    .timings = outcome->timings,
                                    .index = outcome->index};
    const struct apply_result *result = outcome->written;
    char token[SECRET_TOKEN_BYTES];
    struct api_error e;
    if (response.error && response.error->code == ERR_CONFLICT) {
        describe(c->inner.outer, &c->change, AUTH_NO_ADMIN, &e); /* see auth_call_admits */
        response.error = &e;
    }
    if (response.error || response.redirect) {
        change_end(c, &response);
        return;
    }
    monotonic_reads_note(server, result);
    const bool unlisted = result->status == 0 && c->change.action == AUTH_TOKEN_REVOKE &&
                          auth_refusal_of(result) == AUTH_NO_TOKEN;
    if (result->status == ERR_PRECONDITION_FAILED)
        describe(c->inner.outer, &c->change, auth_refusal_of(result), &e);
    else if (result->status != 0)
        describe_refusal(&inner->request, result, &e);
    else if (unlisted)
        describe_unlisted(c->change.number, result->version, &e);
    response.error = result->status != 0 || unlisted ? &e : nullptr;
    response.auth_change.version = result->version;
    if (result->status == 0 && c->makes_token) {
        response.auth_change.token_id = auth_id_of(result);
        secret_token_format(&c->token, response.auth_change.token_id, token);
        response.auth_change.token = token;
    }
    change_end(c, &response);
    secret_wipe(token, sizeof(token));
}

/* Proposes the change. It is admitted again first, because the node may have begun to stop while
 * the change has waited. */
static void propose(struct change_call *c)
{
    struct server *s = c->inner.call.server;
    struct api_call *call = c->inner.outer;
    struct err err;
    if (member_admit(s->member, API_WRITES, &call->request.caller, &err) != 0) {
        change_refuse(c, &err);
        return;
    }
    buf_init(&c->steps, CHANGE_STEPS_BYTES);
    int code = auth_change_append(&c->steps, &c->change);
    ASSERT(code == 0);
    c->change.secret = (struct slice){};
    c->command =
        (struct command){.op = COMMAND_TXN, .steps = slice_of(c->steps.data, c->steps.len)};
    inner_call_init(&c->inner, s, call, API_COMMAND, applied);
    c->inner.call.request.command.command = &c->command;
    c->inner.call.request.command.counted_as = API_AUTH_CHANGE;
    kv_write(s, &c->inner.call);
}

static void hashed(void *argument, int code, const char *hash)
{
    struct change_call *c = argument;
    struct err err;
    if (code == 0) {
        c->change.secret = slice_str(hash);
        propose(c);
        return;
    }
    err_set(&err, code, "%s",
            code == ERR_OVERLOADED ? "too many passwords are waiting to be hashed; try again later"
                                   : "this node is shutting down");
    change_refuse(c, &err);
}

static void members_asked(void *argument, const struct err *obstacle)
{
    if (obstacle)
        change_refuse(argument, obstacle);
    else
        propose(argument);
}

/* Returns whether there are administrators, and none has a password or a token. */
static bool administrators_need_certificates(const struct auth *auth)
{
    for (const struct auth_user *u = nullptr; (u = auth_next_user(auth, u)) != nullptr;)
        for (uint32_t i = 0; i < u->role_count; i++)
            if (u->roles[i] == AUTH_ROLE_ADMIN &&
                (u->password_version > 0 || auth_next_token(u, nullptr)))
                return false;
    return auth_has_administrator(auth);
}

/* Continues a request to enable authentication, once this node has caught up and so knows the
 * present members and users. */
static void change_caught_up(void *server, struct api_call *inner, struct api_response *barrier)
{
    const struct server *s = server;
    const struct auth *auth = member_auth(s->member);
    struct change_call *c = (struct change_call *)inner;
    struct err err;
    if (barrier->error) {
        err_caused(&err, barrier->error->code, barrier->error->cause, "%s",
                   barrier->error->message);
        change_refuse(c, &err);
    } else if (auth_enabled(auth)) {
        propose(c);
    } else if (server_replaces_etcd(s) && !s->options.certificate_users &&
               !c->inner.outer->request.auth_change.with_admin &&
               administrators_need_certificates(auth)) {
        err_set(&err, ERR_CONFLICT,
                "not enabled: nobody could log in as root, because it has no password and this "
                "member lacks --client-cert-auth");
        change_refuse(c, &err);
    } else if (shards_judge_authentication(s, &err) != 0) {
        change_refuse(c, &err);
    } else {
        member_check_tls(s->member, inner->request.timeout_ms, members_asked, c);
    }
}

/* Returns whether the name is "." or "..". Browsers and most HTTP libraries resolve these names in
 * a path, even if they are percent-encoded. */
static bool is_dot_segment(struct slice name)
{
    return slice_compare(name, slice_str(".")) == 0 || slice_compare(name, slice_str("..")) == 0;
}

static const char *request_flaw(const struct server *s, const struct api_request *q,
                                const struct auth_change *c)
{
    const struct slice password = q->auth_change.password;
    const char *flaw = auth_change_flaw(c);
    if (flaw)
        return flaw;
    if (!is_text(c->user) || !is_text(c->role))
        return "a name must be valid UTF-8";
    if (has_token(c->user) || has_token(c->role))
        return TOKEN_AS_NAME;
    const bool as_etcd = q->via_etcd && server_replaces_etcd(s);
    if (!as_etcd && ((c->action == AUTH_USER_ADD && is_dot_segment(c->user)) ||
                     (c->action == AUTH_ROLE_ADD && is_dot_segment(c->role))))
        return "a name must not be '.' or '..', because a URL could not address it";
    if (c->action == AUTH_LOGIN && q->caller.credentials.proof != API_PASSWORD && !q->caller.shard)
        return "a login needs a user name and a password";
    bool sets_password = c->action == AUTH_USER_ADD || c->action == AUTH_USER_PASSWORD;
    if (sets_password && password.data && (password.len == 0 || password.len > API_PASSWORD_BYTES))
        return "a password must have 1 to 255 bytes";
    if (sets_password && password.data && s->options.bcrypt_cost > 0 &&
        (password.len > PASSWORDS_BCRYPT_BYTES || memchr(password.data, 0, password.len)))
        return "a password must have at most 72 bytes and no NUL, because it is hashed with bcrypt";
    if (sets_password && c->secret.len > 0 && !passwords_is_bcrypt(c->secret))
        return "a hashed password must be a hash of bcrypt";
    return nullptr;
}

void auth_change_serve(struct server *s, struct api_call *call)
{
    const struct api_request *q = &call->request;
    enum auth_action action = q->auth_change.change.action;
    struct change_call *c = mem_zalloc(sizeof(*c));
    struct err err;
    inner_call_init(&c->inner, s, call, API_ADMIT, change_caught_up);
    c->inner.call.request.redirect = false;
    c->change = q->auth_change.change;
    /* Only etcd's API lets a client bring the hash of a password, which then replaces it. */
    if (!q->via_etcd || q->auth_change.password.data ||
        (action != AUTH_USER_ADD && action != AUTH_USER_PASSWORD))
        c->change.secret = (struct slice){};
    c->makes_token = action == AUTH_TOKEN_ADD || action == AUTH_LOGIN ||
                     (action == AUTH_ENABLE && q->auth_change.with_admin);
    if (c->makes_token) {
        secret_token_init(&c->token);
        c->change.secret = slice_of(c->token.hash, sizeof(c->token.hash));
    }
    if (action == AUTH_LOGIN) {
        logins_bind(s->options.login_key, c->token.hash);
        c->change.number = API_LOGIN_TTL_MS;
    }
    const char *flaw = request_flaw(s, q, &c->change);
    if (flaw) {
        err_set(&err, ERR_BAD_REQUEST, "%s", flaw);
        change_refuse(c, &err);
    } else if ((action == AUTH_USER_ADD || action == AUTH_USER_PASSWORD) &&
               q->auth_change.password.data) {
        int code = passwords_hash(s->passwords, q->auth_change.password, hashed, c);
        if (code != ERR_AGAIN)
            hashed(c, code, nullptr);
    } else if (action == AUTH_ENABLE) {
        kv_read_barrier(s, &c->inner.call);
    } else {
        propose(c);
    }
}
