/* The flags of TLS, with etcd's meaning: an authority alone makes a certificate mandatory. */
#include <stdio.h>
#include <string.h>

#include "lib/net/tls/certs.h"
#include "lib/net/url.h"
#include "lib/node/etcd/settings_internal.h"

enum { SELF_SIGNED_YEARS_MAX = 1000 };

/* The flags that exist once for clients and once for peers. */
struct side {
    enum node_tls set;
    enum flag_id cert, key, ca, auth, names, hosts, crl, automatic, listen, advertise;
    const char *options[TLS_FILES], *crl_option;
    const char *folder; /* etcd's place for a self-signed certificate, in the data directory */
};

static const struct side clients = {.set = NODE_TLS_CLIENTS,
                                    .cert = FLAG_CERT,
                                    .key = FLAG_KEY,
                                    .ca = FLAG_CA,
                                    .auth = FLAG_CERT_AUTH,
                                    .names = FLAG_ALLOWED_CN,
                                    .hosts = FLAG_ALLOWED_HOSTNAME,
                                    .crl = FLAG_CRL,
                                    .automatic = FLAG_AUTO_TLS,
                                    .listen = FLAG_LISTEN_CLIENT_URLS,
                                    .advertise = FLAG_ADVERTISE_CLIENT_URLS,
                                    .options = {[TLS_CERT] = "--cert-file",
                                                [TLS_KEY] = "--key-file",
                                                [TLS_CA] = "--trusted-ca-file",
                                                [TLS_CLIENT_CA] = "--trusted-ca-file"},
                                    .crl_option = "--client-crl-file",
                                    .folder = "fixtures/client"};
static const struct side peers = {.set = NODE_TLS_PEERS,
                                  .cert = FLAG_PEER_CERT,
                                  .key = FLAG_PEER_KEY,
                                  .ca = FLAG_PEER_CA,
                                  .auth = FLAG_PEER_CERT_AUTH,
                                  .names = FLAG_PEER_ALLOWED_CN,
                                  .hosts = FLAG_PEER_ALLOWED_HOSTNAME,
                                  .crl = FLAG_PEER_CRL,
                                  .automatic = FLAG_PEER_AUTO_TLS,
                                  .listen = FLAG_LISTEN_PEER_URLS,
                                  .advertise = FLAG_ADVERTISE_PEER_URLS,
                                  .options = {[TLS_CERT] = "--peer-cert-file",
                                              [TLS_KEY] = "--peer-key-file",
                                              [TLS_CA] = "--peer-trusted-ca-file",
                                              [TLS_CLIENT_CA] = "--peer-trusted-ca-file"},
                                  .crl_option = "--peer-crl-file",
                                  .folder = "fixtures/peer"};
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
    return nullptr;
}

/* Chooses the versions of TLS and the cipher suites. As in etcd, the list does not restrict TLS
 * 1.3. If it leaves nothing for TLS 1.2, that version is off. */
static int choose_protocol(struct flags *f, struct etcd_settings *s, struct tls_rules *out,
                           struct err *err)
{
    const char *list = flags_text(f, FLAG_CIPHER_SUITES);
    bool listed = list != nullptr;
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
    if (listed && len == 0 && f->number[FLAG_TLS_MIN_VERSION] == 0)
        flags_narrow(f,
                     "--cipher-suites has no suite that is offered, so clients need TLS 1.3; add "
                     "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, or set --tls-min-version=TLS1.3");
    *out = (struct tls_rules){.as_etcd = true,
                              .ciphers = len > 0 ? s->ciphers : nullptr,
                              .without_1_2 =
                                  f->number[FLAG_TLS_MIN_VERSION] == 1 || (listed && len == 0),
                              .without_1_3 = f->number[FLAG_TLS_MAX_VERSION] == 0};
    if (out->without_1_2 && out->without_1_3)
        return err_set(
            err, ERR_USAGE,
            "--tls-min-version, --tls-max-version and --cipher-suites leave no version of TLS");
    return 0;
}

/* ---- self-signed certificates ---- */

/* As in etcd, files take precedence. */
static bool signs_itself(const struct flags *f, const struct side *side)
{
    return f->number[side->automatic] && !flags_text(f, side->cert) && !flags_text(f, side->key);
}

static void add_hosts(const char *urls, char hosts[NODE_SELF_SIGNED_HOSTS_BYTES])
{
    char url[LIMIT_URL_BYTES + 1], host[LIMIT_URL_BYTES + 1];
    for (struct slice item; settings_next_item(&urls, &item);) {
        size_t len = strlen(hosts);
        snprintf(url, sizeof(url), "%.*s", (int)item.len, (const char *)item.data);
        if (url_host(url, host) && certs_host_valid(host) &&
            len + 1 + strlen(host) < NODE_SELF_SIGNED_HOSTS_BYTES)
            snprintf(hosts + len, NODE_SELF_SIGNED_HOSTS_BYTES - len, ",%s", host);
    }
}

/* etcd silently drops the flags that demand certificates, and then admits everybody. */
static int check_no_demands(const struct flags *f, const struct side *side, struct err *err)
{
    const enum flag_id demands[] = {side->ca, side->auth, side->names, side->hosts};
    for (size_t i = 0; i < sizeof(demands) / sizeof(demands[0]); i++)
        if (flags_changed(f, demands[i]))
            return err_set(err, ERR_USAGE,
                           "--%s checks no certificates, so --%s would have no effect; give %s and "
                           "%s, or remove --%s to admit everybody, as etcd does with these flags",
                           flag_table[side->automatic].name, flag_table[demands[i]].name,
                           side->options[TLS_CERT], side->options[TLS_KEY],
                           flag_table[demands[i]].name);
    return 0;
}

static int choose_self_signed(const struct flags *f, struct etcd_settings *s,
                              const struct side *side, struct err *err)
{
    struct node_self_signed *own = &s->etcd.self_signed[side->set];
    int64_t years = f->number[FLAG_SELF_SIGNED_YEARS];
    char dir[PATH_MAX] = "";
    if (years == 0)
        return err_set(err, ERR_USAGE, "--self-signed-cert-validity must be at least 1");
    if (snprintf(dir, sizeof(dir), "%s/%s", s->data_dir, side->folder) >= (int)sizeof(dir))
        return err_set(err, ERR_USAGE, "--data-dir is too long");
    memcpy(own->dir, dir, sizeof(dir));
    snprintf(own->cert, sizeof(own->cert), "%s/" CERTS_SELF_CERT, dir);
    snprintf(own->key, sizeof(own->key), "%s/" CERTS_SELF_KEY, dir);
    snprintf(own->hosts, sizeof(own->hosts), "localhost");
    add_hosts(flags_text(f, side->listen), own->hosts);
    add_hosts(flags_text(f, side->advertise), own->hosts);
    own->days = 365 * (unsigned)(years < SELF_SIGNED_YEARS_MAX ? years : SELF_SIGNED_YEARS_MAX);
    s->etcd.tls[side->set].cert = own->cert;
    s->etcd.tls[side->set].key = own->key;
    return check_no_demands(f, side, err);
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

/* Leaves the side's files empty if none of its ports has TLS. */
static int choose_files(struct flags *f, struct etcd_settings *s, const struct side *side,
                        struct tls_rules rules, struct err *err)
{
    struct node_etcd *e = &s->etcd;
    bool wanted = flags_text(f, side->cert) || flags_text(f, side->ca) || f->number[side->auth] ||
                  f->number[side->automatic];
    bool encrypted = false;
    for (const struct port *p = e->ports; p < e->ports + e->port_count; p++) {
        if ((p->role == PORT_PEERS) != (side == &peers))
            continue;
        encrypted |= p->encrypted;
        if (wanted && p->plain && p->role != PORT_METRICS && p->is_socket)
            flags_note(f, "the socket %s requires neither TLS nor a certificate", p->host);
        else if (wanted && p->plain && p->role != PORT_METRICS)
            flags_note(
                f, "port %u of %s has an http URL, where neither TLS nor a certificate is required",
                p->number, p->host);
    }
    if (!encrypted)
        return 0;
    rules.options = side->options;
    rules.allowed_names = flags_text(f, side->names);
    rules.allowed_hosts = flags_text(f, side->hosts);
    rules.revocations = flags_text(f, side->ca) ? flags_text(f, side->crl) : nullptr;
    rules.revocations_option = side->crl_option;
    if (flags_text(f, side->crl) && !rules.revocations)
        flags_note(f, "%s is ignored: without %s, nobody is asked for a certificate",
                   side->crl_option, side->options[TLS_CA]);
    if (f->number[side->automatic] && !signs_itself(f, side))
        flags_note(f, "--%s is ignored: %s is given", flag_table[side->automatic].name,
                   side->options[TLS_CERT]);
    e->tls[side->set] = (struct tls_files){.cert = flags_text(f, side->cert),
                                           .key = flags_text(f, side->key),
                                           .client_ca = flags_text(f, side->ca),
                                           .serves = true,
                                           .rules = rules};
    return signs_itself(f, side) ? choose_self_signed(f, s, side, err) : check_side(f, side, err);
}

int settings_tls(struct flags *f, struct etcd_settings *s, struct err *err)
{
    struct node_etcd *e = &s->etcd;
    struct tls_rules rules;
    bool apart = flags_text(f, FLAG_PEER_CLIENT_CERT) != nullptr;
    int code = choose_protocol(f, s, &rules, err);
    code = code ? code : choose_files(f, s, &clients, rules, err);
    code = code ? code : choose_files(f, s, &peers, rules, err);
    code = code ? code : check_pair(f, FLAG_PEER_CERT, FLAG_PEER_KEY, err);
    code = code ? code : check_pair(f, FLAG_PEER_CLIENT_CERT, FLAG_PEER_CLIENT_KEY, err);
    if (code != 0)
        return code;
    /* One authority often issues all certificates, and only this usage then sets those of clients apart. */
    e->tls[NODE_TLS_PEERS].rules.servers_only = !apart;
    s->member.tls_clients = &e->tls[NODE_TLS_CLIENTS];
    s->member.tls_peers = &e->tls[NODE_TLS_PEERS];
    s->member.tls_outgoing = &e->tls[NODE_TLS_OUTGOING];
    s->node.server.certificate_users = f->number[FLAG_CERT_AUTH];
    s->node.server.client_certificates = e->tls[NODE_TLS_CLIENTS].client_ca != nullptr;
    s->node.server.member_certificates = e->tls[NODE_TLS_PEERS].client_ca != nullptr;
    for (struct port *p = e->ports; p < e->ports + e->port_count; p++) {
        p->locates = p->role != PORT_CLIENTS &&
                     !f->number[p->role == PORT_PEERS ? FLAG_PEER_SKIP_SAN : FLAG_SKIP_SAN];
        s->node.server.client_certificates &= p->role != PORT_CLIENTS || !p->plain;
        s->node.server.member_certificates &= p->role != PORT_PEERS || !p->plain;
    }

    bool calls_with_tls = e->tls[NODE_TLS_PEERS].cert || url_is_tls(s->advertise) ||
                          strstr(flags_text(f, FLAG_CLUSTER), URL_PREFIX_TLS);
    rules.options = apart ? peer_client_options : peers.options;
    rules.allowed_names = flags_text(f, FLAG_PEER_ALLOWED_CN);
    rules.allowed_hosts = flags_text(f, FLAG_PEER_ALLOWED_HOSTNAME);
    /* A member sends the log without being asked, so a revoked one must be refused as a server too. */
    rules.revocations = e->tls[NODE_TLS_PEERS].rules.revocations;
    rules.revocations_option = peers.crl_option;
    rules.any_server = signs_itself(f, &peers) && check_no_demands(f, &peers, nullptr) == 0;
    if (calls_with_tls || rules.any_server || flags_text(f, FLAG_PEER_CA) ||
        flags_text(f, FLAG_PEER_CERT)) {
        e->tls[NODE_TLS_OUTGOING] = (struct tls_files){
            .cert = flags_text(f, apart ? FLAG_PEER_CLIENT_CERT : FLAG_PEER_CERT),
            .key = flags_text(f, apart ? FLAG_PEER_CLIENT_KEY : FLAG_PEER_KEY),
            .ca = flags_text(f, FLAG_PEER_CA),
            .rules = rules};
    }
    return 0;
}
