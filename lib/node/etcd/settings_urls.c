/* The flags that hold URLs: where a member listens, where others reach it, and who founds its cluster. */
#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/net/url_etcd.h"
#include "lib/node/etcd/settings_internal.h"

#define SHOWN(slice) (int)((slice).len < 100 ? (slice).len : 100), (const char *)(slice).data

struct urls {
    char list[SETTINGS_URLS_MAX][LIMIT_URL_BYTES + 1];
    size_t count;
};

/* ---- lists of URLs ---- */

static int parse_url(enum flag_id id, struct slice item, char out[LIMIT_URL_BYTES + 1],
                     struct err *err)
{
    struct url_etcd parts;
    snprintf(out, LIMIT_URL_BYTES + 1, "%.*s", (int)item.len, (const char *)item.data);
    for (char *ch = out; *ch != '\0' && *ch != ':'; ch++) /* the case of a scheme does not count */
        *ch = (char)tolower((unsigned char)*ch);
    if (item.len > LIMIT_URL_BYTES || !url_etcd_parse(out, &parts))
        return err_set(err, ERR_USAGE, "--%s: '%.*s' is not of the form " URL_ETCD_FORMS,
                       flag_table[id].name, SHOWN(item));
    return 0;
}

static int compare_urls(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* The result is sorted, as in etcd. A flag that is given but empty has no URLs. */
static int parse_urls(const struct flags *f, enum flag_id id, struct urls *out, struct err *err)
{
    const char *list = f->text[id] ? f->text[id] : flag_table[id].usual;
    struct slice item;
    for (out->count = 0; settings_next_item(&list, &item); out->count++) {
        if (out->count == SETTINGS_URLS_MAX)
            return err_set(err, ERR_USAGE, "--%s: more than %d URLs", flag_table[id].name,
                           SETTINGS_URLS_MAX);
        if (parse_url(id, item, out->list[out->count], err) != 0)
            return ERR_USAGE;
    }
    qsort(out->list, out->count, sizeof(out->list[0]), compare_urls);
    return 0;
}

/* ---- ports ---- */

static bool numeric_host(const char *host, char out[PORT_HOST_BYTES])
{
    struct in6_addr address;
    int family = strchr(host, ':') ? AF_INET6 : AF_INET;
    return inet_pton(family, strcmp(host, "localhost") == 0 ? "127.0.0.1" : host, &address) == 1 &&
           inet_ntop(family, &address, out, PORT_HOST_BYTES);
}

static bool same_service(const struct port *a, const struct port *b)
{
    return a->role == b->role && a->grpc == b->grpc;
}

/* Each flag that asks for any free port gets one of its own. */
static bool same_address(const struct port *a, const struct port *b)
{
    return a->is_socket == b->is_socket && a->number == b->number &&
           strcmp(a->host, b->host) == 0 && (a->is_socket || a->number != 0 || same_service(a, b));
}

/* Two URLs of one flag may share an address, and differ in their schemes. */
static int add_port(struct node_etcd *e, enum flag_id id, struct port port, const char *url,
                    struct err *err)
{
    const char *name = flag_table[id].name;
    struct port *p = e->ports;
    struct url_etcd parts;
    url_etcd_parse(url, &parts);
    port.number = parts.port;
    port.is_socket = parts.is_socket;
    if (parts.is_socket && strlen(parts.place) >= sizeof(port.host))
        return err_set(err, ERR_USAGE, "--%s: the path of %s has more than %d bytes", name, url,
                       PORT_HOST_BYTES - 1);
    if (parts.is_socket)
        memcpy(port.host, parts.place, sizeof(port.host));
    else if (!numeric_host(parts.place, port.host))
        return err_set(err, ERR_USAGE, "--%s: the host of %s must be an IP address or localhost",
                       name, url);
    while (p < e->ports + e->port_count && !same_address(p, &port))
        p++;
    if (p == e->ports + PORTS_MAX)
        return err_set(err, ERR_USAGE, "--%s: a member can listen on at most %d addresses", name,
                       PORTS_MAX);
    if (p == e->ports + e->port_count)
        e->ports[e->port_count++] = port;
    else if (!same_service(p, &port))
        return err_set(err, ERR_USAGE, "--%s: another flag has the address of %s too", name, url);
    p->encrypted |= parts.tls;
    p->plain |= !parts.tls;
    return 0;
}

int settings_ports(struct flags *f, struct etcd_settings *s, struct err *err)
{
    const struct {
        enum flag_id id;
        struct port port;
    } kinds[] = {
        {FLAG_LISTEN_PEER_URLS, {.role = PORT_PEERS}},
        {FLAG_LISTEN_CLIENT_URLS,
         {.role = PORT_CLIENTS,
          .grpc = true,
          .http = !flags_text(f, FLAG_LISTEN_CLIENT_HTTP_URLS)}},
        {FLAG_LISTEN_CLIENT_HTTP_URLS, {.role = PORT_CLIENTS, .http = true}},
        {FLAG_LISTEN_METRICS_URLS, {.role = PORT_METRICS, .http = true}},
    };
    struct urls urls;
    int code = 0;
    for (size_t k = 0; code == 0 && k < sizeof(kinds) / sizeof(kinds[0]); k++) {
        code = parse_urls(f, kinds[k].id, &urls, err);
        for (size_t i = 0; code == 0 && i < urls.count; i++)
            code = add_port(&s->etcd, kinds[k].id, kinds[k].port, urls.list[i], err);
        if (code == 0 && s->etcd.port_count == 0)
            code = err_set(err, ERR_USAGE, "--listen-peer-urls is empty");
    }
    s->node.host = s->etcd.ports[0].host;
    s->node.port = s->etcd.ports[0].number;
    return code;
}

/* ---- advertised URLs ---- */

/* As in etcd, host names are not resolved for this. */
static void choose_source(struct flags *f, const struct urls *advertised, char out[PORT_HOST_BYTES])
{
    struct url_etcd parts;
    for (size_t i = 0; i < advertised->count; i++) {
        url_etcd_parse(advertised->list[i], &parts);
        if (!parts.is_socket && numeric_host(parts.place, out) && strncmp(out, "127.", 4) != 0 &&
            strcmp(out, "::1") != 0 && strcmp(out, "0.0.0.0") != 0 && strcmp(out, "::") != 0)
            return;
    }
    out[0] = '\0';
    flags_note(f, "SetMemberLocalAddr has no effect, because no advertised peer URL has an IP "
                  "address that other machines can reach");
}

int settings_advertise(struct flags *f, struct etcd_settings *s, struct err *err)
{
    struct urls urls;
    struct url_group own = {};
    size_t len = 0;
    if (parse_urls(f, FLAG_ADVERTISE_PEER_URLS, &urls, err) != 0)
        return ERR_USAGE;
    if (urls.count == 0)
        return err_set(err, ERR_USAGE, "--initial-advertise-peer-urls is empty");
    s->node.member.advertise = memcpy(s->advertise, urls.list[0], sizeof(s->advertise));
    for (size_t i = 0; i < urls.count; i++)
        if (!url_group_add(own.urls, urls.list[i]))
            return err_set(err, ERR_USAGE, "--initial-advertise-peer-urls has more than %d bytes",
                           URL_GROUP_BYTES - 1);
    if (strchr(own.urls, ','))
        url_groups_put(&s->peer_urls, &own);
    s->member.peer_urls = &s->peer_urls;
    if (s->set_member_local_addr || f->number[FLAG_SET_LOCAL_ADDRESS])
        choose_source(f, &urls, s->etcd.source_host);
    if (flags_changed(f, FLAG_LISTEN_CLIENT_URLS) && !f->text[FLAG_ADVERTISE_CLIENT_URLS])
        flags_note(f, "--advertise-client-urls is not set, so clients are told %s",
                   flag_table[FLAG_ADVERTISE_CLIENT_URLS].usual);
    if (parse_urls(f, FLAG_ADVERTISE_CLIENT_URLS, &urls, err) != 0)
        return ERR_USAGE;
    for (size_t i = 0; i < urls.count; i++)
        len += (size_t)snprintf(s->client_urls + len, sizeof(s->client_urls) - len, "%s%s",
                                i > 0 ? "," : "", urls.list[i]);
    s->node.member.etcd_url = len > 0 ? s->client_urls : nullptr;
    return 0;
}

/* ---- the initial cluster ---- */

/* Adds one NAME=URL item of --initial-cluster. `groups` has the URLs of each member of
 * `m->cluster`. */
static int add_founder(struct member_options *m, struct url_group *groups, struct slice item,
                       struct err *err)
{
    const uint8_t *equals = memchr(item.data, '=', item.len);
    struct member_address founder = {}, *a = m->cluster;
    if (!equals)
        return err_set(err, ERR_USAGE, "--initial-cluster: '%.*s' is not NAME=URL", SHOWN(item));
    size_t name_len = (size_t)(equals - item.data);
    etcd_settings_name(slice_of(item.data, name_len), founder.name);
    if (parse_url(FLAG_CLUSTER, slice_of(equals + 1, item.len - name_len - 1), founder.url, err) !=
        0)
        return ERR_USAGE;
    while (a < m->cluster + m->cluster_count && strcmp(a->name, founder.name) != 0)
        a++;
    if (a == m->cluster + RAFT_MEMBERS_MAX)
        return err_set(err, ERR_USAGE, "--initial-cluster: more than %d members", RAFT_MEMBERS_MAX);
    for (uint32_t i = 0; i < m->cluster_count; i++)
        if (m->cluster + i != a && url_group_has(groups[i].urls, founder.url))
            return err_set(err, ERR_USAGE, "--initial-cluster has %s twice", founder.url);
    if (!url_group_add(groups[a - m->cluster].urls, founder.url))
        return err_set(err, ERR_USAGE, "--initial-cluster: the URLs of %s have more than %d bytes",
                       founder.name, URL_GROUP_BYTES - 1);
    if (a == m->cluster + m->cluster_count)
        m->cluster[m->cluster_count++] = founder;
    else if (strcmp(founder.url, a->url) < 0)
        *a = founder;
    return 0;
}

static int check_founders(const struct member_options *m, const char *shown_name, struct err *err)
{
    const struct member_address *self = nullptr;
    for (const struct member_address *a = m->cluster; a < m->cluster + m->cluster_count; a++) {
        self = strcmp(a->name, m->name) == 0 ? a : self;
        if (m->cluster_count > 1 && !url_valid(a->url, nullptr))
            return err_set(err, ERR_USAGE,
                           "--initial-cluster: members cannot connect to %s; give %s an http or "
                           "https URL whose port is not 0",
                           a->url, a->name);
    }
    if (!self)
        return err_set(err, ERR_USAGE,
                       "--initial-cluster does not name this member, %s; add it to the list, or "
                       "correct --name",
                       shown_name);
    /* Different hosts may have one address, but names are resolved only if the list is needed. */
    if (strcmp(self->url, m->advertise) != 0 && !url_etcd_same_service(self->url, m->advertise))
        return err_set(err, ERR_USAGE,
                       "--initial-cluster has %s at %s, but --initial-advertise-peer-urls has %s",
                       m->name, self->url, m->advertise);
    return 0;
}

static int compare_founders(const void *a, const void *b)
{
    return strcmp(((const struct member_address *)a)->name,
                  ((const struct member_address *)b)->name);
}

static int read_founders(const struct flags *f, struct etcd_settings *s, struct err *err)
{
    struct member_options *m = &s->node.member;
    struct url_group groups[RAFT_MEMBERS_MAX] = {};
    const char *list = flags_text(f, FLAG_CLUSTER);
    struct slice item;
    for (size_t row = 0; row < flag_count; row++)
        if (flag_table[row].treatment == FLAG_FOUNDING && flags_changed(f, row))
            return err_set(err, ERR_USAGE, "--%s: %s", flag_table[row].name, flag_table[row].help);
    if (!flags_changed(f, FLAG_CLUSTER)) {
        snprintf(m->cluster[0].name, sizeof(m->cluster[0].name), "%s", m->name);
        snprintf(m->cluster[0].url, sizeof(m->cluster[0].url), "%s", m->advertise);
        m->cluster_count = 1;
        return 0;
    }
    while (settings_next_item(&list, &item))
        if (add_founder(m, groups, item, err) != 0)
            return ERR_USAGE;
    for (uint32_t i = 0; i < m->cluster_count; i++)
        if (strchr(groups[i].urls, ','))
            url_groups_put(&s->peer_urls, &groups[i]);
    qsort(m->cluster, m->cluster_count, sizeof(m->cluster[0]), compare_founders);
    return check_founders(m, f->shown_name[0] ? f->shown_name : m->name, err);
}

void settings_cluster(struct flags *f, struct etcd_settings *s)
{
    if (read_founders(f, s, &s->cluster_flaw) == 0)
        return;
    s->node.member.cluster_count = 0;
    s->member.cluster_flaw = s->cluster_flaw.text;
}
