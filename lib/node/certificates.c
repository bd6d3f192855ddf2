/* The TLS files of a node, and its warnings at startup; see certificates.h. */
#include "lib/node/certificates.h"

#include <arpa/inet.h>

#include "lib/base/log.h"
#include "lib/base/mem.h"
#include "lib/net/http/curl_usual.h"
#include "lib/net/url.h"
#include "lib/threads/work.h"

enum { CERTIFICATES_POLL_US = 1000000, CERTIFICATES_STOP_US = 100000 };

/* Each item of the list is a request for a reload. */
static bool reload(void *tls, struct work_list *asked)
{
    tls_reload(tls, !STAILQ_EMPTY(asked));
    for (struct work *w; (w = STAILQ_FIRST(asked)) != NULL; mem_free(w))
        STAILQ_REMOVE_HEAD(asked, link);
    return false;
}

int certificates_start(struct certificates *c, const struct node_options *options, struct err *err)
{
    if (!options->tls.cert)
        return 0;
    int code = tls_new(&options->tls, &c->tls, err);
    if (code != 0)
        return code;
    const struct worker_options reloader = {
        .name = "raftkv-tls", .batch = reload, .self = c->tls, .idle_us = CERTIFICATES_POLL_US};
    char host[LIMIT_URL_BYTES + 1];
    if (url_host(options->member.advertise, host))
        tls_keep_name(c->tls, host);
    curl_usual_tls(c->tls);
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
    curl_usual_tls(NULL);
    tls_free(c->tls);
}

/* ---- warnings ---- */

static bool is_loopback(const char *address)
{
    struct in_addr v4;
    struct in6_addr v6;
    if (inet_pton(AF_INET, address, &v4) == 1)
        return ntohl(v4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    return inet_pton(AF_INET6, address, &v6) == 1 &&
           (IN6_IS_ADDR_LOOPBACK(&v6) ||
            (IN6_IS_ADDR_V4MAPPED(&v6) && v6.s6_addr[12] == IN_LOOPBACKNET));
}

void certificates_warn(const struct certificates *c, const struct node_options *o)
{
    char host[LIMIT_URL_BYTES + 1];
    struct tls_status status = {0};
    if (c->tls)
        tls_status(c->tls, &status);
    if (status.any_subject) {
        log_warn("tls no member identity",
                 "what=\"members are recognized by host name alone, so a client's certificate from "
                 "--tls-ca can have a member's powers; set --tls-member-subjects\"");
    }
    if (!is_loopback(o->host) && !o->tls.client_ca) {
        log_warn(
            "open to the network",
            "host=%s what=\"unless authentication is enabled, whoever reaches this address can "
            "read and change all data; use a trusted network, or set %s--tls-client-ca\"",
            o->host, c->tls ? "" : "--tls-cert, --tls-key, --tls-ca and ");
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
