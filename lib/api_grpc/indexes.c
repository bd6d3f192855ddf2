/* The messages that create, drop and list indexes. A lookup is a Scan. */
#include <inttypes.h>

#include "lib/api_grpc/grpc_internal.h"
#include "lib/net/grpc/raftkv_proto.h"

int grpc_decode_index_change(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct api_request *q = &x->call.request;
    struct proto_index m = {.seq = 0};
    int code = protobuf_decode(message, x->method->request, &m, err);
    if (code == 0 && m.type >= INDEX_TYPES)
        return err_set(err, ERR_BAD_REQUEST, "type %" PRIu64 " is not known", m.type);
    q->index = (struct index_definition){m.name, m.prefix, m.path, (enum index_type)m.type};
    return code ? code : grpc_take_write_options(x, message, m.client, m.seq, err);
}

int grpc_decode_index_list(struct grpc_exchange *x, struct slice message, struct err *err)
{
    struct proto_index m = {.seq = 0};
    int code = protobuf_decode(message, &proto_index_list_request, &m, err);
    x->call.request.index = (struct index_definition){.name = m.name};
    return code ? code : grpc_take_read_options(x, m.consistency, m.min_index, err);
}

int grpc_encode_indexes(const struct grpc_exchange *, const struct api_response *response,
                        struct buf *out)
{
    int code =
        protobuf_encode(&proto_page_end, &(struct proto_page_end){.index = response->index}, out);
    for (size_t i = 0; code == 0 && i < response->indexes.count; i++) {
        const struct index *index = &response->indexes.list[i];
        const struct proto_index m = {.name = index->definition.name,
                                      .prefix = index->definition.prefix,
                                      .path = index->definition.path,
                                      .type = index->definition.type,
                                      .id = index->id,
                                      .state = index->state,
                                      .done = index->done,
                                      .truncated = index->truncated};
        code = protobuf_put(PROTO_PAGE_ITEMS, &proto_index, &m, out);
    }
    return code;
}
