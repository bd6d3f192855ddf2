/* The headers with which a client of the gateway opens a WebSocket, and the credentials of any request. */
#include <string.h>

#include "lib/api_etcd/gateway_internal.h"
#include "lib/net/http/websocket.h"

/* ---- credentials ---- */

static const char *socket_proof(const struct http_request *r, struct gateway_proof *space)
{
    const struct slice token =
        websocket_token(http_request_header(r, "Sec-WebSocket-Protocol", nullptr),
                        http_request_header(r, "Cookie", nullptr));
    if (!token.data)
        return nullptr;
    size_t len = token.len < sizeof(space->text) ? token.len : 0;
    memcpy(space->text, token.data, len);
    space->text[len] = '\0';
    return space->text;
}

/* A header that is repeated proves nothing. */
const char *gateway_proof(const struct http_request *r, struct gateway_proof *space)
{
    unsigned count = 0;
    const char *proof = http_request_header(r, "Grpc-Metadata-Token", &count);
    if (!proof)
        proof = http_request_header(r, "Authorization", &count);
    if (!proof && gateway_wants_socket(r))
        proof = socket_proof(r, space);
    return count > 1 ? "" : proof;
}

/* ---- the handshake ---- */

bool gateway_wants_socket(const struct http_request *r)
{
    return http_request_upgrades(r, "websocket");
}

static bool accept_key(const struct http_request *r, char out[WEBSOCKET_ACCEPT_BYTES])
{
    unsigned keys, versions;
    const char *key = http_request_header(r, "Sec-WebSocket-Key", &keys);
    const char *version = http_request_header(r, "Sec-WebSocket-Version", &versions);
    return keys == 1 && versions == 1 && strcmp(version, WEBSOCKET_VERSION) == 0 &&
           websocket_accept(key, out);
}

bool gateway_upgrade_refused(const struct http_request *r, struct gateway_error *e)
{
    char accept[WEBSOCKET_ACCEPT_BYTES];
    if (accept_key(r, accept))
        return false;
    e->status = GRPC_INVALID_ARGUMENT;
    e->text = "a WebSocket needs a valid Sec-WebSocket-Key, and "
              "Sec-WebSocket-Version: " WEBSOCKET_VERSION;
    e->header = (struct http_header){"Sec-WebSocket-Version", WEBSOCKET_VERSION};
    return true;
}

/* A browser fails unless the server chooses one of the subprotocols that it has offered. */
bool gateway_upgrade(struct http_request *r, const struct http_stream *stream)
{
    char accept[WEBSOCKET_ACCEPT_BYTES] = "";
    const struct http_header headers[] = {{"Upgrade", "websocket"},
                                          {"Sec-WebSocket-Accept", accept},
                                          {"Sec-WebSocket-Protocol", WEBSOCKET_BEARER}};
    bool bearer =
        websocket_token(http_request_header(r, "Sec-WebSocket-Protocol", nullptr), nullptr).data !=
        nullptr;
    accept_key(r, accept);
    return http_stream_begin(
        r, &(struct http_reply){.status = 101, .headers = headers, .header_count = 2U + bearer},
        stream);
}
