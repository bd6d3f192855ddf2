/*
 * Decides which calls the audit log records, describes their callers, and counts refusals.
 *
 * The node that has the client writes the line, because only it knows the client's address and
 * credentials, and sees one outcome however often the request was forwarded. A backup is the exception:
 * a relay does not decode it, so the node that serves it writes the line.
 */
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/json_writer.h"
#include "lib/server/audit/audit_internal.h"
#include "lib/server/auth/auth_call_internal.h"
#include "lib/server/server_internal.h"

enum { READER_QUIET_US = 600000000 };

/* ---- the caller ---- */

static void put_origin(struct buf *line, enum api_protocol protocol, const uint8_t address[16])
{
    static const char *const protocols[API_PROTOCOLS] = {[API_BY_HTTP] = "http",
                                                         [API_BY_GRPC] = "grpc",
                                                         [API_BY_ETCD_GRPC] = "etcd",
                                                         [API_BY_ETCD_JSON] = "etcd_json"};
    char text[API_ADDRESS_BYTES];
    audit_word(line, "address", api_address_text(address, text));
    audit_word(line, "protocol", protocols[protocol]);
}

void audit_keep_name(const struct server *s, struct api_caller *caller)
{
    const struct auth_user *u = auth_user(member_auth(s->member), caller->who.user);
    if (u)
        memcpy(caller->credentials.name, u->name, sizeof(u->name));
}

/* Records which user the credentials claim to belong to. A name that no user has is left out,
 * because it may be a password that was typed in its place. */
static void put_claim(const struct auth *auth, struct buf *line, const struct api_credentials *c)
{
    const struct auth_token *t = c->proof == API_TOKEN ? auth_token(auth, c->token) : nullptr;
    const struct auth_user *u = t ? auth_user(auth, t->user) : nullptr;
    if (c->proof == API_PASSWORD)
        u = auth_user_named(auth, slice_str(c->name));
    if (u)
        audit_text(line, "claimed_user", slice_str(u->name));
}

static void put_caller(const struct server *s, struct buf *line, const struct api_caller *caller,
                       bool served)
{
    static const char *const proofs[] = {[API_NO_PROOF] = "none",
                                         [API_TOKEN] = "token",
                                         [API_PASSWORD] = "password",
                                         [API_CERTIFICATE] = "certificate",
                                         [API_MEMBER_CERTIFICATE] = "member_certificate",
                                         [API_ASSERTED] = "relayed",
                                         [API_MALFORMED] = "malformed"};
    const struct auth *auth = member_auth(s->member);
    const struct api_credentials *c = &caller->credentials;
    const struct auth_user *u = auth_user(auth, caller->who.user);
    bool known = caller->who.user > AUTH_MEMBER;
    bool by_tls = c->proof == API_CERTIFICATE || c->proof == API_MEMBER_CERTIFICATE;
    /* While authentication is disabled, wrong credentials are ignored. */
    enum api_proof proof = served && caller->who.user == 0 && !by_tls ? API_NO_PROOF : c->proof;
    if (u || (known && served))
        audit_text(line, "user", slice_str(u ? u->name : c->name));
    else
        json_append(line, "user", nullptr);
    audit_word(line, "auth", proofs[proof]);
    if (proof == API_TOKEN)
        audit_id(line, "token", c->token);
    if (!known && proof == API_CERTIFICATE)
        audit_text(line, "common_name", slice_str(c->name));
    if (!known && !served)
        put_claim(auth, line, c);
    put_origin(line, caller->protocol, caller->address);
}

/* ---- calls ---- */

/* Returns REFUSALS if the call has not been refused. */
static enum refusal refusal_of(const struct api_call *call, int code)
{
    if (code == ERR_OVERLOADED && call->guard.verdict == ERR_OVERLOADED)
        return REFUSAL_LIMITED;
    if (code == ERR_UNAUTHENTICATED ||
        ((code == ERR_MOVING || code == ERR_NO_LEADER) && call->guard.verdict == code))
        return REFUSAL_UNAUTHENTICATED;
    return code == ERR_FORBIDDEN ? REFUSAL_FORBIDDEN : REFUSALS;
}

/* An archiver polls, so a line stands for all that its caller reads from that entry on, for a while. Returns false if
 * such a line covers this request. */
static bool note_log_reader(struct server *s, const struct api_request *q)
{
    const uint64_t now_us = clock_now_us();
    const struct api_credentials *c = &q->caller.credentials;
    struct audited_reader *oldest = s->audited_readers;
    struct audited_reader reader = {.user = q->caller.who.user,
                                    .token = c->proof == API_TOKEN ? c->token : 0,
                                    .archive = q->log.archive,
                                    .after = q->log.after > 0 ? q->log.after : UINT64_MAX,
                                    .until_us = now_us + READER_QUIET_US};
    memcpy(reader.address, q->caller.address, sizeof(reader.address));
    for (size_t i = 0; i < AUDITED_READERS; i++) {
        struct audited_reader *r = &s->audited_readers[i];
        if (now_us < r->until_us && r->user == reader.user && r->token == reader.token &&
            r->archive == reader.archive && r->after <= reader.after &&
            memcmp(r->address, reader.address, sizeof(r->address)) == 0)
            return false;
        oldest = r->until_us < oldest->until_us ? r : oldest;
    }
    *oldest = reader;
    return true;
}

static bool is_recorded(struct server *s, const struct api_call *call,
                        const struct api_response *response)
{
    const struct api_request *q = &call->request;
    if (q->op == API_BACKUP_READ)
        return q->backup.piece && !response->error;
    if (q->op == API_LOG_READ)
        return !q->caller.member && !response->error && note_log_reader(s, q);
    return !call->guard.reads && !q->caller.member && !response->redirect &&
           q->op != API_LEASE_RENEW && q->op != API_BACKUP_END;
}

void audit_call(struct server *s, const struct api_call *call, const struct api_response *response,
                bool served)
{
    const struct api_request *q = &call->request;
    const struct api_error *e = response->error;
    enum refusal refusal = e && !q->caller.member ? refusal_of(call, e->code) : REFUSALS;
    bool unknown = e && e->outcome == OUTCOME_UNKNOWN;
    bool refused = refusal != REFUSALS && !unknown; /* an earlier attempt may have been applied */
    enum audit_class class = refused ? AUDIT_REFUSAL : AUDIT_CHANGE;
    if (refusal != REFUSALS)
        s->refusals[refusal]++;
    if (!s->options.audit || !(refusal != REFUSALS || (served && is_recorded(s, call, response))))
        return;
    struct buf *line = audit_file_begin(s->options.audit, class);
    if (!line)
        return;
    bool copies = q->op == API_BACKUP_READ || q->op == API_EXPORT || q->op == API_LOG_READ;
    audit_word(line, "event", refused ? "refusal" : copies ? "backup" : "change");
    put_caller(s, line, &q->caller, served);
    audit_word(line, "op", operations[operation_of(q)].name);
    if (call->decoded)
        audit_subject(line, call, response, refused);
    audit_word(line, "outcome",
               !e || auth_revoked_unlisted(e) ? "ok"
               : unknown                      ? "unknown"
                                              : "not_applied");
    if (response->replayed)
        json_append(line, "replayed", true);
    if (e)
        audit_word(line, "error", err_name(e->code));
    if (refused) /* other messages may quote the request */
        audit_text(line, "reason", slice_str(e->message));
    audit_file_end(s->options.audit, class);
}

/* ---- requests that never become calls ---- */

void audit_visitor(const struct server *s, const struct server_visitor *v, const struct err *why)
{
    struct buf *line =
        s->options.audit ? audit_file_begin(s->options.audit, AUDIT_REFUSAL) : nullptr;
    if (!line)
        return;
    json_append(line, "event", "refusal", "user", nullptr, "auth", "none");
    put_origin(line, v->protocol, v->address);
    audit_word(line, "op", "admit");
    if (v->path.len > 0)
        audit_text(line, "path", v->path);
    audit_word(line, "outcome", "not_applied");
    audit_word(line, "error", err_name(why->code));
    audit_text(line, "reason", slice_str(why->text));
    audit_file_end(s->options.audit, AUDIT_REFUSAL);
}

void server_forbidden(struct server *s, const struct server_visitor *v, const struct err *why)
{
    s->refusals[REFUSAL_FORBIDDEN]++;
    audit_visitor(s, v, why);
}
