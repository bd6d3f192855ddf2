/*
 * A base is a backup file, which is stored as parts of at most BASE_PART_BYTES, and a manifest that is written last.
 * The manifest has the four numbers of struct base_manifest, in that order, with 8 bytes each and little endian.
 */
#ifndef RAFTKV_ARCHIVE_BASE_H
#define RAFTKV_ARCHIVE_BASE_H

#include "lib/archive/archive.h"
#include "lib/store/backup/backup.h"

enum { BASE_PART_BYTES = 8 << 20 };
extern const uint32_t base_part_bytes_default; /* the same; the simulator lowers it */

struct base_manifest {
    uint64_t bytes, keys;
    struct digest digest;
};

/* Returns the object for a new base, which still lacks its time and its verdict. */
struct object base_new(const struct archive *a, uint64_t line, const struct backup_facts *facts);
struct base_manifest base_manifest_of(const struct backup_facts *facts);

int base_write_parts(struct archive *a, const struct object *base, const char *path,
                     struct err *err);
int base_write_manifest(struct archive *a, struct object *base, const struct base_manifest *m,
                        struct err *err);
int base_delete_parts(struct archive *a, const struct object *base, struct err *err);

/* Errors are as in archive_read. */
int base_read_manifest(struct archive *a, struct object *base, struct base_manifest *out,
                       struct err *err);
/* Writes the parts to a new file, and compares its metadata with the manifest. */
int base_download(struct archive *a, struct object *base, const struct base_manifest *m,
                  const char *path, struct err *err);
/* Downloads the base to a temporary file, and verifies all of that. */
int base_prove(struct archive *a, struct object *base, const struct base_manifest *m,
               struct err *err);

#endif
