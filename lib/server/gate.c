/*
 * The rules by which a node lets a request in, for every protocol, and its reports on its own
 * certificates. A request is refused unless a rule admits it:
 *
 *     the request                          is admitted if
 *     is a member's, but has no TLS        authentication is disabled, and the next rule admits it
 *     arrived without TLS                  the node has no TLS, or --tls-transition is set
 *     is one that only members send        it has a member's certificate
 *     is a health probe, with --open-health       always
 *     is any other, with --tls-client-ca   it has a client's or a member's certificate
 *     is any other                         always
 *
 * In raftkv-etcd the port decides, as in etcd. The request must have the port's scheme, and a certificate if
 * the port has an authority. Peer ports admit only members' requests, and the other ports none of those.
 */
#include <string.h>
#include <time.h>

#include "lib/api/problems.h"
#include "lib/base/clock.h"
#include "lib/base/log.h"
#include "lib/net/tls/tls.h"
#include "lib/server/server_internal.h"

enum {
    GATE_AGAIN_US = 10000000, /* the interval between log lines about refused members */
    GATE_EXPIRY_WARNING_S = 30 * 24 * 3600,
};

/* ---- admission ---- */

static int refuse_name(const struct server *s, const struct tls_description *d, struct err *err)
{
    return err_caused(
        err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
        "wrong name: no alternative name of the certificate (%s) is the host of a "
        "present member that %s knows%s; a new node with --join, or a member that has moved, needs "
        "raftkv-ctl member add NAME URL",
        d->names, s->site->name,
        member_options(s->member)->member_name_count > 0
            ? ", or matches --tls-member-names without being a removed member's"
            : "");
}

static int refuse_certificate(const struct server *s, const struct tls *tls,
                              const struct tls_peer *peer, enum tls_verdict verdict, bool as_member,
                              struct err *err)
{
    const char *option = tls_option(tls, as_member ? TLS_CA : TLS_CLIENT_CA), *node = s->site->name;
    struct tls_description d;
    if (verdict == TLS_NO_CERTIFICATE) {
        return err_caused(
            err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED, "no certificate was presented: %s",
            as_member ? "only members may send this request"
                      : "this node requires one of every client; give it with --tls-cert "
                        "and --tls-key, or with curl's --cert and --key");
    }
    tls_peer_describe(peer, as_member, &d);
    switch (verdict) {
    case TLS_WRONG_NAME: return refuse_name(s, &d, err);
    case TLS_WRONG_SUBJECT:
        return err_caused(
            err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
            "wrong subject: the certificate of '%s' is not a member's; %s accepts these "
            "subjects (--tls-member-subjects): %.200s",
            d.subject, node, tls_member_subjects(member_options(s->member)->tls));
    case TLS_WRONG_USAGE:
        return err_caused(err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
                          "wrong usage: the certificate of '%s' is not valid for %s%s", d.subject,
                          d.for_server ? "server authentication, so it is not a member's"
                                       : "client authentication",
                          d.cause);
    case TLS_WRONG_AUTHORITY:
        return err_caused(
            err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
            "wrong authority: the certificate of '%s' was issued by '%s', which is not "
            "an authority in %s of %s",
            d.subject, d.issuer, option, node);
    case TLS_EXPIRED:
        return err_caused(
            err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
            "expired: by the clock of %s, the certificate of '%s' or its authority has "
            "expired; renew it",
            node, d.subject);
    case TLS_REVOKED:
        return err_caused(
            err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
            "revoked: the certificate of '%s' or its authority is in the revocation list "
            "of %s; issue a new one",
            d.subject, node);
    case TLS_REVOCATIONS_UNKNOWN:
        return err_caused(err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
                          "%s cannot read its revocation list, and so accepts no new connection; "
                          "repair the file that its log names",
                          node);
    case TLS_NOT_YET_VALID:
        return err_caused(
            err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
            "not yet valid: by the clock of %s, the certificate of '%s' or its authority "
            "is not valid yet; check the clocks",
            node, d.subject);
    default:
        return err_caused(err, ERR_UNAUTHENTICATED, CAUSE_TLS_FAILED,
                          "the certificate of '%s' is not acceptable: %s%s", d.subject, d.flaw,
                          d.cause);
    }
}

static int refuse_plain(struct err *err)
{
    return err_caused(err, ERR_BAD_REQUEST, CAUSE_TLS_FAILED,
                      "this port requires TLS, but the request was sent without it; use https://");
}

static int judge_at_port(const struct server *s, const struct server_visitor *v, struct err *err)
{
    struct tls_description d;
    enum tls_verdict verdict = tls_peer_admitted(v->port->tls, v->peer);
    if (verdict == TLS_ACCEPTED)
        return 0;
    if (verdict != TLS_WRONG_NAME && verdict != TLS_WRONG_SUBJECT)
        return refuse_certificate(s, v->port->tls, v->peer, verdict, v->as_member, err);
    tls_peer_describe(v->peer, v->as_member, &d);
    if (verdict == TLS_WRONG_NAME) {
        return err_caused(
            err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
            "wrong name: the connection comes from none of the addresses in the "
            "certificate (%s), and %s resolves none of its host names to that address; "
            "add the address to the certificate, or correct the name service",
            d.names, s->site->name);
    }
    return err_caused(err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
                      "wrong subject: %s does not list the certificate of '%s' in "
                      "--%s-cert-allowed-cn or -hostname",
                      s->site->name, d.subject, v->as_member ? "peer" : "client");
}

static int gate_port(const struct server *s, const struct server_visitor *v, struct err *err)
{
    if (!v->encrypted && !v->port->plain)
        return refuse_plain(err);
    if (v->as_member != (v->port->role == PORT_PEERS)) {
        return err_set(err, ERR_FORBIDDEN, "%s",
                       v->as_member ? "only a peer URL serves the requests of members"
                                    : "a peer URL serves only members; use a client URL");
    }
    return v->encrypted ? judge_at_port(s, v, err) : 0;
}

int server_gate(const struct server *s, const struct server_visitor *v, struct err *err)
{
    const struct member_options *o = member_options(s->member);
    if (o->etcd)
        return v->port ? gate_port(s, v, err)
                       : err_set(err, ERR_FORBIDDEN, "no rule allows this request");
    if (v->as_member && !v->encrypted && (!o->tls || o->tls_transition) &&
        auth_enabled(member_auth(s->member))) {
        return err_caused(
            err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
            "authentication is enabled, so %s accepts a member's request only over TLS "
            "and with a member's certificate",
            s->site->name);
    }
    if (!o->tls || (!v->encrypted && o->tls_transition))
        return 0;
    if (!v->encrypted)
        return refuse_plain(err);
    if (v->as_member && !o->tls_members) {
        return err_caused(err, ERR_FORBIDDEN, CAUSE_TLS_FAILED,
                          "%s has no --tls-ca, so it recognises no other members", s->site->name);
    }
    if (!v->as_member && (!s->options.client_certificates ||
                          (s->options.open_health && (v->access & API_OPEN_HEALTH))))
        return 0;
    enum tls_verdict verdict =
        v->as_member ? tls_peer_member(o->tls, v->peer) : tls_peer_client(o->tls, v->peer);
    return verdict == TLS_ACCEPTED
               ? 0
               : refuse_certificate(s, o->tls, v->peer, verdict, v->as_member, err);
}

void server_gate_refused(struct server *s, const struct server_visitor *v, const struct err *why)
{
    char quoted[2 * ERR_TEXT_BYTES];
    uint64_t now_us = clock_now_us();
    s->gate_refusals++;
    audit_visitor(s, v, why);
    if (!v->as_member || (s->gate_said_us != 0 && now_us - s->gate_said_us < GATE_AGAIN_US))
        return;
    s->gate_said_us = now_us;
    log_warn("not a member", "what=%s", log_quote(why->text, quoted, sizeof(quoted)));
}

/* ---- credentials ---- */

/* This does not depend on whether users exist, because this node may be about to learn of the first. */
void server_visitor_credentials(const struct server *s, const struct server_visitor *v,
                                struct slice authorization, bool bare, struct api_credentials *out)
{
    out->proof = API_NO_PROOF;
    if (authorization.len > 0) {
        api_credentials_parse(authorization, bare, out);
        return;
    }
    if (!v->peer || v->as_member || (v->port && !s->options.certificate_users))
        return;
    /* The files of a port name no authority of members, so it takes any certificate for a client's. */
    struct tls *tls = v->port ? v->port->tls : member_options(s->member)->tls;
    if (tls_peer_member(tls, v->peer) == TLS_ACCEPTED) {
        out->proof = API_MEMBER_CERTIFICATE;
    } else if (tls_peer_client(tls, v->peer) == TLS_ACCEPTED) {
        const struct slice name = slice_str(tls_peer_common_name(v->peer));
        if (auth_name_valid(name)) {
            out->proof = API_CERTIFICATE;
            memcpy(out->name, name.data, name.len + 1);
        }
    }
}

/* ---- authentication with too little TLS ---- */

#define UNSECURED "authentication is enabled, but this node %s"

static bool has_plain_port(const struct server *s, enum port_role role)
{
    for (unsigned i = 0; i < s->options.port_count; i++)
        if (s->options.ports[i].role == role && s->options.ports[i].plain)
            return true;
    return false;
}

static const char *unsecured(const struct server *s)
{
    if (!auth_enabled(member_auth(s->member)))
        return nullptr;
    if (!server_replaces_etcd(s))
        return member_tls_flaw(s->member);
    if (!s->options.member_certificates)
        return "admits members without a certificate";
    return has_plain_port(s, PORT_CLIENTS) ? "serves clients without TLS" : nullptr;
}

static const char *consequence(const struct server *s)
{
    const struct member_options *o = member_options(s->member);
    if (o->etcd) {
        return s->options.member_certificates ? "passwords and tokens can be read on the network"
                                              : "whoever reaches its peer URL can act as any user";
    }
    return o->tls && !o->tls_transition
               ? "it refuses other members"
               : "it refuses members that connect without TLS, and passwords and tokens can be "
                 "read on the network";
}

void gate_iterate(struct server *s)
{
    const char *flaw = unsecured(s);
    if (flaw && !s->gate_unsecured)
        log_warn("not secured", "what=\"" UNSECURED "; %s\"", flaw, consequence(s));
    s->gate_unsecured = flaw != nullptr;
}

/* ---- this node's certificates ---- */

bool gate_expires_soon(const struct tls_validity *v)
{
    int64_t third_s = (v->until_s - v->from_s) / 3;
    return v->until_s - time(nullptr) <=
           (third_s < GATE_EXPIRY_WARNING_S ? third_s : GATE_EXPIRY_WARNING_S);
}

static void describe_files(struct tls *tls, bool transition, struct problems *checks)
{
    struct tls_status status;
    char when[TLS_TIME_BYTES];
    int64_t now_s = time(nullptr);
    tls_status(tls, &status);
    for (enum tls_file file = 0; file < (enum tls_file)TLS_CERTIFICATE_FILES; file++) {
        const struct tls_validity *v = &status.validity[file];
        if (now_s < v->from_s) {
            problems_add_check(checks, PROBLEM_WARNING, CAUSE_CERTIFICATE_NOT_YET_VALID, "tls",
                               "a certificate in %s is not valid until %s", tls_option(tls, file),
                               tls_time(v->from_s, when));
        } else if (v->until_s != 0 && gate_expires_soon(v)) {
            problems_add_check(
                checks, PROBLEM_WARNING,
                now_s < v->until_s ? CAUSE_CERTIFICATE_EXPIRING : CAUSE_CERTIFICATE_EXPIRED, "tls",
                "a certificate in %s %s at %s", tls_option(tls, file),
                now_s < v->until_s ? "expires" : "expired", tls_time(v->until_s, when));
        }
    }
    if (status.failure.code != 0)
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_TLS_RELOAD_FAILED, "tls",
                           "the last reload failed: %s", status.failure.text);
    if (transition)
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_TLS_TRANSITION, "tls",
                           "--tls-transition admits any connection without TLS");
}

static int cause_of_unsecured(const struct server *s)
{
    const struct member_options *o = member_options(s->member);
    if (server_replaces_etcd(s) || !o->tls)
        return CAUSE_UNSECURED;
    return o->tls_transition ? CAUSE_TLS_TRANSITION : CAUSE_TLS_INCOMPLETE;
}

void gate_describe(const struct server *s, struct problems *checks)
{
    if (unsecured(s))
        problems_add_check(checks, PROBLEM_WARNING, cause_of_unsecured(s), "tls", UNSECURED "; %s",
                           unsecured(s), consequence(s));
    if (server_auth_enabled(s) && guard_has_open_status(s))
        problems_add_check(checks, PROBLEM_WARNING, CAUSE_OPEN_STATUS, "auth",
                           "etcd's member list, status and alarms need no login");
    for (size_t i = 0; i < SERVER_TLS_MAX && s->options.tls[i]; i++)
        describe_files(s->options.tls[i], member_options(s->member)->tls_transition, checks);
}
