/* The tables of the messages in etcd's files. */
#include "lib/etcd_files/disk_proto.h"

#include <string.h>

#include "lib/base/hash.h"

#define MESSAGE(name, ...)                                                                         \
    static const struct protobuf_field name##_fields[] = {__VA_ARGS__};                            \
    const struct protobuf_message disk_##name##_message = PROTOBUF_MESSAGE(name##_fields)

MESSAGE(record, PROTOBUF_FIELD(1, UINT, disk_record, type),
        PROTOBUF_FIELD(2, UINT, disk_record, crc), PROTOBUF_FIELD(3, BYTES, disk_record, data));
MESSAGE(ids, PROTOBUF_FIELD(1, UINT, disk_ids, member), PROTOBUF_FIELD(2, UINT, disk_ids, cluster));
MESSAGE(entry, PROTOBUF_FIELD(1, UINT, disk_entry, type), PROTOBUF_FIELD(2, UINT, disk_entry, term),
        PROTOBUF_FIELD(3, UINT, disk_entry, index), PROTOBUF_FIELD(4, BYTES, disk_entry, data));
MESSAGE(hard_state, PROTOBUF_FIELD(1, UINT, disk_hard_state, term),
        PROTOBUF_FIELD(2, UINT, disk_hard_state, vote),
        PROTOBUF_FIELD(3, UINT, disk_hard_state, commit));
MESSAGE(marker, PROTOBUF_FIELD(1, UINT, disk_marker, index),
        PROTOBUF_FIELD(2, UINT, disk_marker, term));
MESSAGE(snap_file, PROTOBUF_FIELD(1, UINT, disk_snap_file, crc),
        PROTOBUF_FIELD(2, BYTES, disk_snap_file, data));
MESSAGE(snapshot, PROTOBUF_FIELD(1, BYTES, disk_snapshot, store),
        PROTOBUF_FIELD(2, BYTES, disk_snapshot, head));
MESSAGE(snapshot_head, PROTOBUF_FIELD(1, BYTES, disk_snapshot_head, configuration),
        PROTOBUF_FIELD(2, UINT, disk_snapshot_head, index),
        PROTOBUF_FIELD(3, UINT, disk_snapshot_head, term));
MESSAGE(change, PROTOBUF_FIELD(2, UINT, disk_change, type),
        PROTOBUF_FIELD(3, UINT, disk_change, member),
        PROTOBUF_FIELD(4, BYTES, disk_change, context));
MESSAGE(v2_request, PROTOBUF_FIELD(2, BYTES, disk_v2_request, method),
        PROTOBUF_FIELD(3, BYTES, disk_v2_request, path),
        PROTOBUF_FIELD(4, BYTES, disk_v2_request, value));
MESSAGE(cluster_version, PROTOBUF_FIELD(1, BYTES, disk_cluster_version, version));
MESSAGE(publication, PROTOBUF_FIELD(1, UINT, disk_publication, member),
        PROTOBUF_FIELD(2, BYTES, disk_publication, attributes));
MESSAGE(header, PROTOBUF_FIELD(1, UINT, disk_header, id),
        PROTOBUF_FIELD(2, BYTES, disk_header, user),
        PROTOBUF_FIELD(3, UINT, disk_header, auth_revision));
MESSAGE(auth_request, PROTOBUF_FIELD(1, BYTES, disk_auth_request, name),
        PROTOBUF_FIELD(2, BYTES, disk_auth_request, second),
        PROTOBUF_FIELD(3, BYTES, disk_auth_request, third),
        PROTOBUF_FIELD(4, BYTES, disk_auth_request, fourth));
MESSAGE(lease, PROTOBUF_FIELD(1, INT, disk_lease, id), PROTOBUF_FIELD(2, INT, disk_lease, ttl));
MESSAGE(user, PROTOBUF_FIELD(1, BYTES, disk_user, name),
        PROTOBUF_FIELD(2, BYTES, disk_user, password),
        PROTOBUF_FIELD(4, BYTES, disk_user, options));
MESSAGE(role, PROTOBUF_FIELD(1, BYTES, disk_role, name));

bool disk_parse_id(struct slice name, uint64_t *id)
{
    char digits[16];
    if (name.len == 0 || name.len > sizeof(digits))
        return false;
    memset(digits, '0', sizeof(digits));
    memcpy(digits + sizeof(digits) - name.len, name.data, name.len);
    return hex64_parse(digits, sizeof(digits), id) == 0;
}

static bool is_v2_method(struct slice text)
{
    return disk_is(text, "PUT") || disk_is(text, "POST") || disk_is(text, "DELETE") ||
           disk_is(text, "QGET") || disk_is(text, "SYNC") || disk_is(text, "GET") ||
           disk_is(text, "HEAD");
}

bool disk_request_decode(struct slice entry, struct disk_request *out)
{
    static const struct protobuf_message any = {nullptr, 0};
    *out = (struct disk_request){};
    for (struct slice rest = entry; rest.len > 0;) {
        struct slice head = rest;
        struct protobuf_value v;
        uint64_t tag;
        if (!protobuf_take_varint(&head, &tag) || protobuf_take(&rest, &any, &v, nullptr) != 0)
            return false;
        uint32_t field = (uint32_t)(tag >> 3);
        if (field == DISK_V2 && is_v2_method(v.bytes)) {
            *out = (struct disk_request){.field = DISK_V2, .body = entry};
            return true;
        }
        if (field == DISK_HEADER) {
            if (!disk_decode(v.bytes, &disk_header_message, &out->header))
                return false;
        } else if (field != DISK_REQUEST_ID) {
            if (out->field != 0 || !v.bytes.data)
                return false;
            out->field = field;
            out->body = v.bytes;
        }
    }
    return out->field != 0;
}
