/* The TLS files of a node, and its warnings at startup; see certificates.h. */
#include "lib/node/certificates.h"

#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/http/curl_setup.h"
#include "lib/net/tls/certs.h"
#include "lib/net/url.h"
#include "lib/threads/work.h"

enum { CERTIFICATES_POLL_US = 1000000, CERTIFICATES_STOP_US = 100000 };

/* Reloads the TLS files. Each item of the list is a request for a reload. */
static bool reload(void *self, struct work_list *asked)
{
    struct tls **sets = self;
    for (int i = 0; i < NODE_TLS_SETS; i++)
        if (sets[i])
            tls_reload(sets[i], !STAILQ_EMPTY(asked));
    for (struct work *w; (w = STAILQ_FIRST(asked)) != nullptr; mem_free(w))
        STAILQ_REMOVE_HEAD(asked, link);
    return false;
}

static int read_own(struct certificates *c, const struct node_options *o, struct err *err)
{
    char host[LIMIT_URL_BYTES + 1];
    int code = o->tls.cert ? tls_new(&o->tls, &c->sets[0], err) : 0;
    c->tls = c->sets[0];
    if (c->tls && url_host(o->member.advertise, host))
        tls_keep_name(c->tls, host);
    return code;
}

int certificates_start(struct certificates *c, const struct node_options *o, struct err *err)
{
    c->sets = mem_calloc(NODE_TLS_SETS, sizeof(struct tls *));
    const struct worker_options reloader = {
        .name = "raftkv-tls", .batch = reload, .self = c->sets, .idle_us = CERTIFICATES_POLL_US};
    int code = read_own(c, o, err);
    for (int i = 0; code == 0 && o->etcd && i < NODE_TLS_OUTGOING; i++) {
        const struct node_self_signed *own = &o->etcd->self_signed[i];
        code = own->dir[0] ? certs_self_sign(own->dir, own->hosts, own->days, err) : 0;
    }
    for (int i = 0; code == 0 && o->etcd && i < NODE_TLS_SETS; i++)
        code = o->etcd->tls[i].rules.options ? tls_new(&o->etcd->tls[i], &c->sets[i], err) : 0;
    if (code != 0 || !(c->sets[NODE_TLS_CLIENTS] || c->sets[NODE_TLS_OUTGOING]))
        return code;
    curl_setup_tls(c->tls ? c->tls : c->sets[NODE_TLS_OUTGOING]);
    return worker_start(&reloader, &c->reloader, err);
}

void certificates_reload(struct certificates *c)
{
    worker_post(c->reloader, mem_zalloc(sizeof(struct work)));
    worker_flush(c->reloader);
}

void certificates_stop(struct certificates *c)
{
    if (c->reloader && !worker_finish(c->reloader, CERTIFICATES_STOP_US))
        return; /* it waits for a file, and ends with the process */
    worker_stop(c->reloader);
    curl_setup_tls(nullptr);
    for (int i = 0; i < NODE_TLS_SETS; i++)
        tls_free(c->sets[i]);
    mem_free(c->sets);
}

/* ---- warnings ---- */

static void warn_of_ports(const struct server_options *o)
{
    for (const struct port *p = o->ports; p < o->ports + o->port_count; p++) {
        bool peers = p->role == PORT_PEERS;
        if (!server_port_is_open(p))
            continue;
        log_warn("open to the network",
                 "host=%s port=%u what=\"%swhoever reaches this address can read and change all "
                 "data; use a "
                 "trusted network, or https and --%strusted-ca-file\"",
                 p->host, p->number, peers ? "" : "unless authentication is enabled, ",
                 peers ? "peer-" : "");
    }
}

void certificates_warn(const struct certificates *c, const struct node_options *o)
{
    char host[LIMIT_URL_BYTES + 1];
    if (o->etcd) {
        warn_of_ports(&o->server);
        return;
    }
    if (o->member.tls_transition) {
        log_warn(
            "tls transition",
            "what=\"connections without TLS are admitted unchecked, as clients and as members; "
            "remove --tls-transition once all members and clients use https\"");
    }
    if (c->tls && url_host(o->member.advertise, host) && !tls_has_name(c->tls, host)) {
        log_warn("tls wrong name",
                 "host=%s what=\"the advertised host is not a subject alternative name of "
                 "--tls-cert, so clients and members will refuse this node at that address\"",
                 host);
    }
}
