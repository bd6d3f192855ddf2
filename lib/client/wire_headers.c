/* The headers and trailers of a reply that the client uses. */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "lib/base/cause.h"
#include "lib/base/opt.h"
#include "lib/client/wire_internal.h"

enum { RETRY_AFTER_MAX_S = 86400 };

/* Copies a header's value, unless it does not fit. */
static void copy(char *out, size_t size, const char *value)
{
    const size_t len = strlen(value);
    if (len < size)
        memcpy(out, value, len + 1);
}

static void take_etag(struct wire_reply *reply, const char *value)
{
    char text[WIRE_HEADER_BYTES] = "";
    copy(text, sizeof(text), value);
    const size_t len = strlen(text);
    if (len < 3 || text[0] != '"' || text[len - 1] != '"')
        return;
    text[len - 1] = '\0';
    reply->has_version = opt_parse_uint(text + 1, &reply->version) == 0;
}

static bool is(const char *name, const char *wanted)
{
    return strcasecmp(name, wanted) == 0;
}

/* Stores a trailer of gRPC. A long grpc-message is truncated, which is harmless because only people
 * read it. */
static void take_trailer(struct wire_grpc *g, const char *name, const char *value)
{
    uint64_t number;
    if (is(name, "grpc-status") && opt_parse_uint(value, &number) == 0 && number < INT32_MAX)
        g->status = (int)number;
    else if (is(name, "grpc-message"))
        snprintf(g->message, sizeof(g->message), "%s", value);
    else if (is(name, "raftkv-error"))
        copy(g->error, sizeof(g->error), value);
    else if (is(name, "raftkv-outcome"))
        copy(g->outcome, sizeof(g->outcome), value);
    else if (is(name, "raftkv-version"))
        g->has_version = opt_parse_uint(value, &g->version) == 0;
}

void wire_take_header(struct wire_reply *reply, const char *name, const char *value)
{
    uint64_t number;
    if (is(name, "RaftKV-Leader")) {
        copy(reply->leader, sizeof(reply->leader), value);
    } else if (is(name, "RaftKV-Node")) {
        copy(reply->node, sizeof(reply->node), value);
    } else if (is(name, "RaftKV-Cluster")) {
        copy(reply->cluster, sizeof(reply->cluster), value);
    } else if (is(name, "RaftKV-Partner")) {
        copy(reply->partner, sizeof(reply->partner), value);
    } else if (is(name, "ETag")) {
        take_etag(reply, value);
    } else if (is(name, "RaftKV-Index")) {
        reply->has_index = opt_parse_uint(value, &reply->index) == 0;
    } else if (is(name, "RaftKV-Replayed")) {
        reply->replayed = strcmp(value, "1") == 0;
    } else if (is(name, "Retry-After") && opt_parse_uint(value, &number) == 0) {
        reply->exchange.retry_after_s =
            number < RETRY_AFTER_MAX_S ? (uint32_t)number : RETRY_AFTER_MAX_S;
    } else if (is(name, CAUSE_HEADER)) {
        cause_read_list(value, reply->causes, CLIENT_CAUSES_MAX);
        reply->exchange.cause = reply->causes[0];
    } else if (is(name, ":status") && opt_parse_uint(value, &number) == 0) {
        reply->exchange.status = (int)number;
    } else {
        take_trailer(&reply->grpc, name, value);
    }
}
