/* The checks of a node's TLS options; see tls_options.h. */
#include "cmd/raftkv-node/tls_options.h"

#include <arpa/inet.h>
#include <string.h>

#include "lib/net/url.h"

/* Refuses a TLS option that lacks another one that it needs. An option that would have no effect is
 * an error, because its user relies on a protection. */
static int check_needs(const struct node_options *o, struct err *err)
{
    const struct member_options *m = &o->member;
    const bool tls = o->tls.cert != nullptr, may_have_peers = !tls || o->tls.ca;
    const struct {
        const char *option, *needs;
        bool given, met;
    } rules[] = {
        {"--tls-cert", "--tls-key", tls, o->tls.key != nullptr},
        {"--tls-key", "--tls-cert", o->tls.key != nullptr, tls},
        {"--tls-ca", "--tls-cert and --tls-key", o->tls.ca != nullptr, tls},
        {"--tls-client-ca", "--tls-cert and --tls-key", o->tls.client_ca != nullptr, tls},
        {"--tls-crl", "--tls-ca or --tls-client-ca", o->tls.rules.revocations != nullptr,
         o->tls.ca || o->tls.client_ca},
        {"--tls-transition", "--tls-cert and --tls-key", m->tls_transition, tls},
        {"--tls-member-subjects", "--tls-ca", o->tls.member_subjects != nullptr,
         o->tls.ca != nullptr},
        {"--tls-member-names", "--tls-ca", m->member_name_count > 0, o->tls.ca != nullptr},
        {"--open-health", "--tls-client-ca", o->server.open_health, o->tls.client_ca != nullptr},
        {"--cluster with TLS", "--tls-ca, the members' authority", m->cluster_count > 1,
         may_have_peers},
        {"--join with TLS", "--tls-ca, the members' authority", m->join_count > 0, may_have_peers},
        {"--waiting with TLS", "--tls-ca, the members' authority", m->standby, may_have_peers},
    };
    for (size_t i = 0; i < sizeof(rules) / sizeof(rules[0]); i++)
        if (rules[i].given && !rules[i].met)
            return err_set(err, ERR_USAGE, "%s needs %s", rules[i].option, rules[i].needs);
    return 0;
}

static int check_scheme(const struct node_options *o, const char *option, const char *url,
                        struct err *err)
{
    if (!o->tls.cert && url_is_tls(url))
        return err_set(err, ERR_USAGE, "%s %s: https needs --tls-cert and --tls-key", option, url);
    if (o->tls.cert && !o->member.tls_transition && !url_is_tls(url)) {
        return err_set(err, ERR_USAGE,
                       "%s %s: a node with TLS uses only https; to move a running cluster to TLS, "
                       "add --tls-transition",
                       option, url);
    }
    return 0;
}

static int check_member_name(const char *name, struct err *err)
{
    static const char letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_";
    const char *rest = strncmp(name, "*.", 2) == 0 ? name + 2 : name;
    struct in6_addr address;
    if (inet_pton(AF_INET6, name, &address) == 1 ||
        (rest[0] && rest[0] != '.' && !rest[strspn(rest, letters)]))
        return 0;
    return err_set(err, ERR_USAGE,
                   "--tls-member-names: '%s' must be a host name, an IP address, or *. followed by "
                   "a domain, without a scheme or port",
                   name);
}

int tls_options_check(const struct node_options *o, struct err *err)
{
    const struct member_options *m = &o->member;
    int code = check_needs(o, err);
    code = code ? code : check_scheme(o, "--advertise", m->advertise, err);
    if (code == 0 && m->etcd_url)
        code = check_scheme(o, "--etcd-advertise", m->etcd_url, err);
    for (uint32_t i = 0; code == 0 && i < m->cluster_count; i++)
        code = check_scheme(o, "--cluster", m->cluster[i].url, err);
    for (uint32_t i = 0; code == 0 && i < m->join_count; i++)
        code = check_scheme(o, "--join", m->join[i], err);
    for (uint32_t i = 0; code == 0 && i < m->member_name_count; i++)
        code = check_member_name(m->member_names[i], err);
    return code;
}
