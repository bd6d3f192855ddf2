/* The manifest of the backup of a sharded store, which lies in a directory with the files that it lists. */
#ifndef RAFTKV_JSON_MANIFEST_H
#define RAFTKV_JSON_MANIFEST_H

#include "lib/kv/shard/shard.h"

#define MANIFEST "manifest.json"
enum { MANIFEST_BYTES = 4 << 20 };

struct manifest {
    size_t count;
    struct manifest_file {
        char name[32];
        struct digest cluster, digest;
    } files[SHARD_CLUSTERS_MAX];
};

/* Fields that it does not know are ignored. */
int manifest_decode(struct slice text, struct manifest *out, struct err *err);

#endif
