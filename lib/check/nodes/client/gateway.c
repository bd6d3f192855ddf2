/* Plain calls of etcd's gateway, for the layouts that have a judge of their own. */
#include <stdlib.h>
#include <string.h>

#include "lib/base/check.h"
#include "lib/base/hash.h"
#include "lib/base/mem.h"
#include "lib/check/nodes/client/client_internal.h"

enum { CALL_S = 8 };

const char *gateway_encoded(const char *plain)
{
    char *out = mem_zalloc(base64_encoded_len(strlen(plain)) + 1);
    base64_encode(out, plain, strlen(plain));
    return out;
}

const char *gateway_decoded(const json_t *object, const char *name)
{
    const char *in = string_of(object, name);
    size_t len = 0;
    uint8_t *out = mem_zalloc(strlen(in) + 1);
    ASSERT(base64_decode(out, &len, in, strlen(in)) == 0);
    return (const char *)out;
}

uint64_t gateway_integer(const json_t *object, const char *name)
{
    return strtoull(string_of(object, name), nullptr, 10);
}

json_t *gateway_post(struct stream *s, const struct node *n, const char *path, const char *body)
{
    json_t *headers = json_pack("{s:s*,s:s}", "authorization", admin_authorization, "Content-Type",
                                "application/json");
    stream_begin(
        s, &(struct stream_request){n, PORT_ETCD, "POST", path, headers, .body = slice_str(body)});
    while (stream_advance(s, os_now() + CALL_S * OS_S))
        continue;
    world.result->calls++;
    if (!s->complete) {
        stream_close(s);
        return nullptr;
    }
    size_t last = s->body.len > 0 ? s->body.len - 1 : 0;
    while (last > 0 && s->body.data[last - 1] != '\n')
        last--;
    return json_loadb((const char *)s->body.data + last, s->body.len - last, 0, nullptr);
}
