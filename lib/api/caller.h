/* Who has sent a request: what a front end has found out, and what the server concludes from it. */
#ifndef RAFTKV_API_CALLER_H
#define RAFTKV_API_CALLER_H

#include "lib/kv/auth/auth.h"

enum { API_PASSWORD_BYTES = 255, API_LOGIN_TTL_MS = 24 * 3600 * 1000 };

enum api_proof {
    API_NO_PROOF,
    API_TOKEN,              /* `token`, and the token's hash in `secret` */
    API_PASSWORD,           /* `name`, and the password in `secret` */
    API_CERTIFICATE,        /* `name` is the common name of a valid client certificate */
    API_MEMBER_CERTIFICATE, /* on a request that is not forwarded; it is the user AUTH_MEMBER */
    API_ASSERTED,           /* a member has forwarded the request, and `who` is its sender */
    API_MALFORMED,          /* credentials were sent, but they cannot be anybody's */
};

/* It has no pointers, so a stream can keep a copy for its later calls. */
struct api_credentials {
    enum api_proof proof;
    uint64_t token;
    uint8_t secret_len;
    char name[AUTH_NAME_BYTES + 1];
    uint8_t secret[API_PASSWORD_BYTES];
};

/* Parses the value of an Authorization header: "Bearer TOKEN" or "Basic ...", in any letter case. With
 * `bare`, a token without a scheme is accepted too, as etcd's clients send it. */
void api_credentials_parse(struct slice authorization, bool bare, struct api_credentials *out);
void api_credentials_password(struct slice user, struct slice password,
                              struct api_credentials *out);

enum api_protocol { API_BY_HTTP, API_BY_GRPC, API_BY_ETCD_GRPC, API_BY_ETCD_JSON, API_PROTOCOLS };

struct api_caller {
    const char *cluster; /* the cluster that the caller expects; NULL: any */
    bool member;         /* another member sent the request, so it is not forwarded again */
    bool direct;         /* it is to be told the owner of a key, instead of being forwarded there */
    bool shard; /* another shard has forwarded it; the proof is API_ASSERTED, and it is direct */
    bool for_shard;   /* this node makes the call in order to serve such a request */
    bool insider;     /* see server_is_insider */
    bool holds_login; /* the call's stream holds its login; see server_hold_login */
    enum api_protocol protocol;
    uint8_t address[16]; /* of the connection's other end: IPv6, or IPv4 mapped to it */
    uint8_t client[16];  /* the client's address if a node has forwarded the call; zeros: unknown */
    uint64_t connection; /* identifies the connection among those that are open; 0: unknown */
    /* A token or password takes precedence over a certificate; see server_visitor_credentials. */
    struct api_credentials credentials;
    struct identity who; /* set by the server, unless the proof is API_ASSERTED */
};

/* Formats the address of a caller, and returns `out`. */
enum { API_ADDRESS_BYTES = 46 };
const char *api_address_text(const uint8_t address[16], char out[API_ADDRESS_BYTES]);
/* Returns the address of the client that has made the request, at whichever node. It is all zeros if that is unknown. */
const uint8_t *api_client_of(const struct api_caller *c);

/* A forwarded request has this header, with the addresses of the clients of its writes, concatenated and in base64. They
 * serve only for reports, so a header that is missing or malformed is no error. */
#define API_CLIENTS_HEADER "RaftKV-Clients"
enum { API_CLIENTS_MAX = 32, API_CLIENTS_TEXT_BYTES = (API_CLIENTS_MAX * 16 + 2) / 3 * 4 + 1 };
struct api_clients {
    size_t count;
    uint8_t addresses[API_CLIENTS_MAX + 1][16]; /* the decoder needs the last one as spare room */
};
/* Writes the value of API_CLIENTS_HEADER for `count` addresses, and returns `out`. */
const char *api_clients_text(const uint8_t *addresses, size_t count,
                             char out[API_CLIENTS_TEXT_BYTES]);
/* Decodes the value of API_CLIENTS_HEADER. `text` may be NULL. */
void api_clients_read(const char *text, struct api_clients *out);

#endif
