/*
 * The process of a node: it assembles a member, its request server, the protocol front ends and the
 * console on one event loop, and handles signals and the orderly stop.
 */
#ifndef RAFTKV_NODE_NODE_H
#define RAFTKV_NODE_NODE_H

#include <limits.h>

#include "lib/api_etcd/etcd_api.h"
#include "lib/api_http/http_api.h"
#include "lib/member/member.h"
#include "lib/net/tls/tls.h"
#include "lib/server/server.h"

/* raftkv-etcd has TLS files for each of these. raftkv-node uses the first for everything. */
enum node_tls { NODE_TLS_CLIENTS, NODE_TLS_PEERS, NODE_TLS_OUTGOING, NODE_TLS_SETS };

enum { NODE_SELF_SIGNED_HOSTS_BYTES = 4096 };

/* The certificate of --auto-tls or --peer-auto-tls, which a node creates if it is missing. */
struct node_self_signed {
    char dir[PATH_MAX]; /* "" if there is none */
    char cert[PATH_MAX + 16], key[PATH_MAX + 16];
    char hosts[NODE_SELF_SIGNED_HOSTS_BYTES]; /* separated by commas */
    unsigned days;
};

/* What raftkv-etcd has in place of a node's three ports and its TLS files. */
struct node_etcd {
    struct port ports[PORTS_MAX];
    unsigned port_count;
    char source_host[PORT_HOST_BYTES];   /* the address from which it connects; "": any */
    struct tls_files tls[NODE_TLS_SETS]; /* one that is not in use has no `rules.options` */
    struct node_self_signed self_signed[NODE_TLS_OUTGOING]; /* for clients and for peers */
    const char *host_whitelist;
    struct etcd_api_settings api;
};

struct node_options {
    const struct node_etcd *etcd; /* NULL in raftkv-node */
    struct member_options member;
    struct server_options server;
    struct tls_files tls;  /* `cert` is NULL without TLS */
    const char *audit_log; /* its path, or NULL */
    const char *host;
    uint16_t port;
    uint16_t grpc_port;                            /* 0 if gRPC is disabled */
    uint16_t etcd_port;                            /* 0 if etcd's API is disabled */
    const char *allowed_hosts[HTTP_API_HOSTS_MAX]; /* further names accepted in a Host header */
    uint32_t allowed_host_count;
    uint64_t stop_timeout_ms;
    unsigned io_threads;
};

/* Runs the node until SIGTERM or SIGINT stops it. Returns 0, or the error that kept it from
 * starting or continuing. A node that replaces etcd also stops when it has been removed. `err` must not be
 * NULL. */
int node_run(const struct node_options *options, struct err *err);

#endif
