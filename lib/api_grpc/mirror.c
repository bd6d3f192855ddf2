/* The response of GetMirrorStatus. */
#include "lib/api_grpc/grpc_internal.h"
#include "lib/net/grpc/raftkv_proto.h"

int grpc_encode_mirror(const struct grpc_exchange *, const struct api_response *response,
                       struct buf *out)
{
    const struct api_mirror *m = response->mirror;
    char cluster[HEX128_BYTES], partner[HEX128_BYTES];
    const struct proto_mirror status = {
        .role = slice_str(mirror_role_names[m->side.role]),
        .cluster = grpc_cluster_id(m->cluster, cluster),
        .partner = grpc_cluster_id(m->side.partner, partner),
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
    int code = protobuf_encode(&proto_mirror, &status, out);
    return code ? code : grpc_put_urls(PROTO_MIRROR_URLS, m->urls, out);
}
