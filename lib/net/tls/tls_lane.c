/* The extension that names the lane of a handshake; see tls_lane.h. */
#include "lib/net/tls/tls_lane.h"

#include <openssl/ssl.h>
#include <string.h>

enum { LANE_EXTENSION = 0xff52 }; /* in the range for private use (RFC 8446 §11) */

/* No host name or protocol name contains these, so the server finds them without parsing. */
static const char *const marks[TLS_LANES] = {[TLS_LANE_MEMBER] = "raftkv lane: member",
                                             [TLS_LANE_CONSENSUS] = "raftkv lane: consensus"};

static int add_mark(SSL *, unsigned, const unsigned char **out, size_t *len, int *, void *mark)
{
    *out = mark;
    *len = strlen(mark);
    return 1;
}

bool tls_lane_announce(struct ssl_ctx_st *context, enum tls_lane lane)
{
    return !marks[lane] ||
           SSL_CTX_add_client_custom_ext(context, LANE_EXTENSION, add_mark, nullptr,
                                         (void *)(uintptr_t)marks[lane], nullptr, nullptr) == 1;
}

enum tls_lane tls_lane_of(struct slice first)
{
    for (enum tls_lane lane = TLS_LANE_MEMBER; lane < TLS_LANES; lane++)
        if (memmem(first.data, first.len, marks[lane], strlen(marks[lane])))
            return lane;
    return TLS_LANE_CLIENT;
}
