/* Reads the manifest of a backup; see manifest.h. */
#include "lib/json/manifest.h"

#include <string.h>

#include "lib/json/json_internal.h"

enum { DEPTH = 8 };

int manifest_decode(struct slice text, struct manifest *out, struct err *err)
{
    struct json_reader r, in;
    json_t *root;
    int code = json_parse_object(text, DEPTH, &root, err);
    if (code != 0)
        return code;
    json_reader_init(&r, root, err);
    const json_t *list = json_read_array(&r, "shards", true);
    out->count = list ? json_array_size(list) : 0;
    if (out->count == 0 || out->count > SHARD_CLUSTERS_MAX) {
        json_reader_fail(&r, "shards", "must have 1 to %d elements", SHARD_CLUSTERS_MAX);
        out->count = 0;
    }
    for (size_t i = 0; i < out->count && json_read_element(&r, "shards", list, i, &in); i++) {
        struct manifest_file *file = &out->files[i];
        if (json_read_text(&in, "file", true, file->name, sizeof(file->name)) &&
            strchr(file->name, '/'))
            json_reader_fail(&in, "file", "must not name another directory");
        json_read_hex128(&in, "cluster", true, &file->cluster);
        json_read_hex128(&in, "digest", true, &file->digest);
        json_read_close(&r, &in, MEMBERS_MORE);
    }
    code = json_reader_end(&r, MEMBERS_MORE);
    json_decref(root);
    return code;
}
