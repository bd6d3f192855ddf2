/* The response of GetMirrorStatus. */
#include <string.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/net/raftkv_proto.h"

static struct slice id_of(struct digest id, char text[HEX128_BYTES])
{
    return slice_str(digest_equal(id, (struct digest){0}) ? "" : hex128(id, text));
}

int grpc_encode_mirror(const struct grpc_exchange *x, const struct api_response *response,
                       struct buf *out)
{
    const struct api_mirror *m = response->mirror;
    char cluster[HEX128_BYTES], partner[HEX128_BYTES];
    const struct proto_mirror status = {
        .role = slice_str(mirror_role_names[m->side.role]),
        .cluster = id_of(m->cluster, cluster),
        .partner = id_of(m->side.partner, partner),
        .epoch = m->side.epoch,
        .version = m->side.version,
        .copied = m->copied,
        .parted = m->side.parted,
        .partner_role = slice_str(m->partner_heard ? mirror_role_names[m->partner_role] : ""),
        .partner_version = m->partner_heard ? m->partner_version : 0,
        .silent_ms = m->silent_ms,
        .lag_ms = m->lag_ms,
        .lag_known = m->lag_known,
        .broken = m->broken,
        .problem = slice_str(m->problem)};
    (void)x;
    int code = protobuf_encode(&proto_mirror, &status, out);
    for (const char *url = m->urls; code == 0 && *url; url += *url == ',') {
        size_t len = strcspn(url, ",");
        code = protobuf_nest(PROTO_MIRROR_URLS, slice_of(url, len), out);
        url += len;
    }
    return code;
}
