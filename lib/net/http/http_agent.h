/* Distinguishes RaftKV's own clients from other programs. */
#ifndef RAFTKV_NET_HTTP_HTTP_AGENT_H
#define RAFTKV_NET_HTTP_HTTP_AGENT_H

#include <string.h>

#include "lib/net/http/http_server.h"

/* Returns whether the sender is raftkv-ctl, libraftkv or the console. Anybody can claim that, so it must grant no right. */
static inline bool http_agent_is_ours(const struct http_request *r)
{
    static const char ours[] = "raftkv/";
    const char *agent = http_request_header(r, "User-Agent", nullptr);
    return (agent && strncmp(agent, ours, strlen(ours)) == 0) ||
           http_request_header(r, "RaftKV-Page", nullptr);
}

#endif
