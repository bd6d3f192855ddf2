/*
 * Keeps a node closed to the network for as long as nothing identifies its clients.
 *
 * A node is closed if it is on a network, and has neither --insecure, --tls-client-ca nor authentication. It then
 * serves only insiders, which are the holders of a member's certificate and the clients on its own machine. The guard
 * applies this rule, and not the gate, because it depends on the log: a refusal is confirmed with the leader, and lasting
 * calls end when authentication is disabled. A node without TLS cannot recognize members, and so does not start closed.
 */
#include <netinet/in.h>
#include <string.h>

#include "lib/net/tls/tls.h"
#include "lib/net/url.h"
#include "lib/server/server_internal.h"

static bool may_close(const struct server *s)
{
    return s->options.reach != SERVER_LOCAL && !s->options.insecure &&
           !s->options.client_certificates;
}

bool exposure_is_closed(const struct server *s)
{
    return may_close(s) && !server_auth_enabled(s);
}

/* Returns whether the address is 127.0.0.1 or ::1. A local client comes from one of these,
 * whichever loopback address it connects to. A proxy may choose another for the strangers that it
 * passes on, as Istio's sidecar does with 127.0.0.6. */
static bool is_local(const uint8_t address[16])
{
    static const uint8_t mapped[16] = {[10] = 0xff, [11] = 0xff, [12] = IN_LOOPBACKNET, [15] = 1};
    return memcmp(address, mapped, sizeof(mapped)) == 0 ||
           memcmp(address, &in6addr_loopback, sizeof(in6addr_loopback)) == 0;
}

/* The result does not depend on authentication, which may be disabled while a call lasts. */
bool server_is_insider(const struct server *s, const struct server_visitor *v)
{
    if (!may_close(s) || (s->options.reach == SERVER_NETWORK && is_local(v->address)))
        return true;
    return tls_peer_member(member_options(s->member)->tls, v->peer) == TLS_ACCEPTED;
}

bool server_shuts_out(const struct server *s, const struct api_caller *caller)
{
    return !caller->insider && !caller->member && !caller->shard && exposure_is_closed(s);
}

int exposure_refuse(const struct server *s, bool certain, struct err *err)
{
    const char *insiders = s->options.reach == SERVER_NETWORK
                               ? "members' certificates and its own loopback address"
                               : "members' certificates";
    if (!certain)
        return err_set(err, ERR_NO_LEADER,
                       "%s cannot tell yet whether authentication is enabled, and so serves only "
                       "%s; /readyz?verbose shows the progress",
                       s->site->name, insiders);
    return err_set(err, ERR_FORBIDDEN,
                   "%s is closed to the network: until authentication is enabled, it serves only "
                   "%s; run 'raftkv-ctl auth enable' in that way, or start the nodes with "
                   "--insecure",
                   s->site->name, insiders);
}

/* ---- reports ---- */

bool server_port_is_open(const struct port *p)
{
    return p->role != PORT_METRICS && !p->is_socket && !url_host_is_loopback(p->host) &&
           (p->plain || tls_peer_admitted(p->tls, nullptr) == TLS_ACCEPTED);
}

bool exposure_is_open(const struct server *s)
{
    const struct server_options *o = &s->options;
    const bool lacks_users = !server_auth_enabled(s) && !server_users_unknown(s);
    /* Whoever reaches a peer URL of raftkv-etcd can act as any user. */
    for (const struct port *p = o->ports; p < o->ports + o->port_count; p++)
        if (server_port_is_open(p) && (lacks_users || p->role == PORT_PEERS))
            return true;
    return o->reach != SERVER_LOCAL && o->insecure && lacks_users &&
           (!o->client_certificates || member_options(s->member)->tls_transition);
}
