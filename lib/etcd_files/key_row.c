#include "lib/etcd_files/key_row.h"

#include <bsd/sys/endian.h>
#include <inttypes.h>

#include "lib/etcd_files/disk_proto.h"

enum { REVISION_BYTES = 17 }; /* main, '_', sub; a delete has a further 't' */

static bool is_plausible(const struct etcd_key_value *kv, int64_t revision, bool deleted)
{
    if (deleted)
        return kv->key.len > 0 && kv->version == 0 && kv->value.len == 0 && kv->lease == 0;
    return kv->key.len > 0 && kv->mod_revision == revision && kv->create_revision > 0 &&
           kv->create_revision <= revision && kv->version > 0;
}

int key_row_decode(const struct dir_file *f, const struct bolt_row *row, struct scratch_row *out,
                   struct err *err)
{
    bool deleted = row->key.len == REVISION_BYTES + 1 && row->key.data[REVISION_BYTES] == 't';
    if ((row->key.len != REVISION_BYTES && !deleted) || row->key.data[8] != '_' ||
        be64dec(row->key.data) > INT64_MAX / 2 || be64dec(row->key.data) == 0)
        return dir_file_damaged(f, err, "the row at offset %" PRIu64 " has no valid revision",
                                row->offset);
    const uint64_t revision = be64dec(row->key.data);
    struct etcd_key_value kv = {};
    if (row->value.len > 0 && (!disk_decode(row->value, &etcd_key_value_message, &kv) ||
                               !is_plausible(&kv, (int64_t)revision, deleted)))
        return dir_file_damaged(f, err, "the row of revision %" PRIu64 " is malformed", revision);
    *out = (struct scratch_row){.key = kv.key,
                                .revision = revision,
                                .created = deleted ? 0 : (uint64_t)kv.create_revision,
                                .writes = (uint64_t)kv.version,
                                .lease = kv.lease,
                                .value.len = (uint32_t)kv.value.len};
    if (kv.value.len > 0)
        out->value.offset = row->offset + (uint64_t)(kv.value.data - row->value.data);
    return 0;
}
