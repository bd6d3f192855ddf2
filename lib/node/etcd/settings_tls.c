/* The flags of TLS, with etcd's meaning: an authority alone makes a certificate mandatory. */
#include <stdio.h>
#include <string.h>

#include "lib/net/url.h"
#include "lib/node/etcd/settings_internal.h"

/* The flags that exist once for clients and once for peers. */
struct side {
    enum flag_id cert, key, ca, auth, names, hosts;
    const char *options[TLS_FILES];
};

static const struct side clients = {FLAG_CERT,
                                    FLAG_KEY,
                                    FLAG_CA,
                                    FLAG_CERT_AUTH,
                                    FLAG_ALLOWED_CN,
                                    FLAG_ALLOWED_HOSTNAME,
                                    {[TLS_CERT] = "--cert-file",
                                     [TLS_KEY] = "--key-file",
                                     [TLS_CA] = "--trusted-ca-file",
                                     [TLS_CLIENT_CA] = "--trusted-ca-file"}};
static const struct side peers = {FLAG_PEER_CERT,
                                  FLAG_PEER_KEY,
                                  FLAG_PEER_CA,
                                  FLAG_PEER_CERT_AUTH,
                                  FLAG_PEER_ALLOWED_CN,
                                  FLAG_PEER_ALLOWED_HOSTNAME,
                                  {[TLS_CERT] = "--peer-cert-file",
                                   [TLS_KEY] = "--peer-key-file",
                                   [TLS_CA] = "--peer-trusted-ca-file",
                                   [TLS_CLIENT_CA] = "--peer-trusted-ca-file"}};
static const char *const peer_client_options[TLS_FILES] = {[TLS_CERT] = "--peer-client-cert-file",
                                                           [TLS_KEY] = "--peer-client-key-file",
                                                           [TLS_CA] = "--peer-trusted-ca-file",
                                                           [TLS_CLIENT_CA] =
                                                               "--peer-trusted-ca-file"};

/* ---- versions and cipher suites ---- */

/* Returns OpenSSL's name of a suite that is offered, "" for one of TLS 1.3, and otherwise NULL. */
static const char *suite_named(struct slice name)
{
    static const struct {
        const char *standard, *openssl;
    } suites[] = {
        {"TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "ECDHE-ECDSA-AES128-GCM-SHA256"},
        {"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "ECDHE-ECDSA-AES256-GCM-SHA384"},
        {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"},
        {"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "ECDHE-ECDSA-CHACHA20-POLY1305"},
        {"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "ECDHE-RSA-AES128-GCM-SHA256"},
        {"TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"},
        {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"},
        {"TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "ECDHE-RSA-CHACHA20-POLY1305"},
        {"TLS_AES_128_GCM_SHA256", ""},
        {"TLS_AES_256_GCM_SHA384", ""},
        {"TLS_CHACHA20_POLY1305_SHA256", ""},
    };
    for (size_t i = 0; i < sizeof(suites) / sizeof(suites[0]); i++)
        if (slice_compare(name, slice_str(suites[i].standard)) == 0)
            return suites[i].openssl;
    return NULL;
}

/* As in etcd, the list does not restrict TLS 1.3. If it leaves nothing for TLS 1.2, that version is off. */
static int choose_protocol(struct flags *f, struct etcd_settings *s, struct tls_rules *out,
                           struct err *err)
{
    const char *list = flags_text(f, FLAG_CIPHER_SUITES);
    bool listed = list != NULL;
    size_t len = 0;
    for (struct slice item; settings_next_item(&list, &item);) {
        const char *suite = suite_named(item);
        if (!suite) {
            flags_note(f,
                       "--cipher-suites: %.*s is not offered; only suites with ECDHE and AES-GCM "
                       "or ChaCha20 are",
                       (int)item.len, (const char *)item.data);
        } else if (!strstr(s->ciphers, suite)) {
            len += (size_t)snprintf(s->ciphers + len, sizeof(s->ciphers) - len, "%s%s",
                                    len > 0 ? ":" : "", suite);
        }
    }
    *out = (struct tls_rules){.ciphers = len > 0 ? s->ciphers : NULL,
                              .without_1_2 =
                                  f->number[FLAG_TLS_MIN_VERSION] == 1 || (listed && len == 0),
                              .without_1_3 = f->number[FLAG_TLS_MAX_VERSION] == 0};
    if (out->without_1_2 && out->without_1_3)
        return err_set(
            err, ERR_USAGE,
            "--tls-min-version, --tls-max-version and --cipher-suites leave no version of TLS");
    return 0;
}

/* ---- files ---- */

static int check_pair(const struct flags *f, enum flag_id cert, enum flag_id key, struct err *err)
{
    if (!flags_text(f, cert) == !flags_text(f, key))
        return 0;
    return err_set(err, ERR_USAGE, "--%s and --%s must be given together", flag_table[cert].name,
                   flag_table[key].name);
}

static int check_side(const struct flags *f, const struct side *side, struct err *err)
{
    const enum flag_id demands[] = {side->auth, side->names, side->hosts};
    if (!flags_text(f, side->cert))
        return err_set(err, ERR_USAGE, "an https URL to listen on needs %s and %s",
                       side->options[TLS_CERT], side->options[TLS_KEY]);
    for (size_t i = 0; i < sizeof(demands) / sizeof(demands[0]); i++)
        if (flags_changed(f, demands[i]) && !flags_text(f, side->ca))
            return err_set(err, ERR_USAGE, "--%s needs %s", flag_table[demands[i]].name,
                           side->options[TLS_CA]);
    if (flags_text(f, side->names) && flags_text(f, side->hosts))
        return err_set(err, ERR_USAGE, "--%s and --%s exclude each other",
                       flag_table[side->names].name, flag_table[side->hosts].name);
    return check_pair(f, side->cert, side->key, err);
}

/* Leaves `out` empty if no port of this side has TLS. */
static int choose_files(struct flags *f, const struct node_etcd *e, const struct side *side,
                        struct tls_rules rules, struct tls_files *out, struct err *err)
{
    bool wanted = flags_text(f, side->cert) || flags_text(f, side->ca) || f->number[side->auth];
    bool encrypted = false;
    for (const struct port *p = e->ports; p < e->ports + e->port_count; p++) {
        if ((p->role == PORT_PEERS) != (side == &peers))
            continue;
        encrypted |= p->encrypted;
        if (wanted && p->plain && p->role != PORT_METRICS)
            flags_note(
                f, "port %u of %s has an http URL, where neither TLS nor a certificate is required",
                p->number, p->host);
    }
    if (!encrypted)
        return 0;
    rules.options = side->options;
    rules.allowed_names = flags_text(f, side->names);
    rules.allowed_hosts = flags_text(f, side->hosts);
    *out = (struct tls_files){.cert = flags_text(f, side->cert),
                              .key = flags_text(f, side->key),
                              .client_ca = flags_text(f, side->ca),
                              .serves = true,
                              .rules = rules};
    return check_side(f, side, err);
}

int settings_tls(struct flags *f, struct etcd_settings *s, struct err *err)
{
    struct node_etcd *e = &s->etcd;
    struct tls_rules rules;
    bool apart = flags_text(f, FLAG_PEER_CLIENT_CERT) != NULL;
    int code = choose_protocol(f, s, &rules, err);
    code = code ? code : choose_files(f, e, &clients, rules, &e->tls[NODE_TLS_CLIENTS], err);
    code = code ? code : choose_files(f, e, &peers, rules, &e->tls[NODE_TLS_PEERS], err);
    code = code ? code : check_pair(f, FLAG_PEER_CERT, FLAG_PEER_KEY, err);
    code = code ? code : check_pair(f, FLAG_PEER_CLIENT_CERT, FLAG_PEER_CLIENT_KEY, err);
    if (code != 0)
        return code;
    /* One authority often issues all certificates, and only this usage then sets those of clients apart. */
    e->tls[NODE_TLS_PEERS].rules.servers_only = !apart;
    e->tls[NODE_TLS_PEERS].rules.from_own_address = !f->number[FLAG_PEER_SKIP_SAN];
    s->node.server.certificate_users = f->number[FLAG_CERT_AUTH];
    s->node.server.client_certificates = e->tls[NODE_TLS_CLIENTS].client_ca != NULL;
    s->node.server.member_certificates = e->tls[NODE_TLS_PEERS].client_ca != NULL;
    for (const struct port *p = e->ports; p < e->ports + e->port_count; p++) {
        s->node.server.client_certificates &= p->role != PORT_CLIENTS || !p->plain;
        s->node.server.member_certificates &= p->role != PORT_PEERS || !p->plain;
    }

    bool calls_with_tls = e->tls[NODE_TLS_PEERS].cert || url_is_tls(s->advertise) ||
                          strstr(flags_text(f, FLAG_CLUSTER), URL_PREFIX_TLS);
    rules.options = apart ? peer_client_options : peers.options;
    rules.allowed_names = flags_text(f, FLAG_PEER_ALLOWED_CN);
    rules.allowed_hosts = flags_text(f, FLAG_PEER_ALLOWED_HOSTNAME);
    if (calls_with_tls || flags_text(f, FLAG_PEER_CA) || flags_text(f, FLAG_PEER_CERT)) {
        e->tls[NODE_TLS_OUTGOING] = (struct tls_files){
            .cert = flags_text(f, apart ? FLAG_PEER_CLIENT_CERT : FLAG_PEER_CERT),
            .key = flags_text(f, apart ? FLAG_PEER_CLIENT_KEY : FLAG_PEER_KEY),
            .ca = flags_text(f, FLAG_PEER_CA),
            .rules = rules};
    }
    return 0;
}
