/*
 * Reads a bbolt file, which is etcd's database. It is safe on any input, and holds one path of the tree in
 * memory. The file's numbers are little endian.
 *
 *     page           = id u64, type u16, count u16, overflow pages u32, elements or meta
 *     meta           = magic u32, version u32, page size u32, flags u32, root u64, sequence u64,
 *                      freelist u64, pages u64, transaction u64, FNV-1a of all these u64
 *     branch element = offset u32, key length u32, child u64
 *     leaf element   = flags u32, offset u32, key length u32, value length u32
 *     bucket         = root u64, sequence u64, [a leaf page] if the root is 0
 *
 * Offsets count from their element. Only the meta pages have a checksum.
 */
#ifndef RAFTKV_ETCD_FILES_BOLT_READ_H
#define RAFTKV_ETCD_FILES_BOLT_READ_H

#include "lib/etcd_files/dir_file.h"

struct bolt_row {
    struct slice key, value; /* valid during the visit */
    uint64_t offset;         /* of the value in the file */
};
/* A result other than 0 ends the walk, which returns it. */
typedef int bolt_visitor(void *argument, const struct bolt_row *row, struct err *err);

struct bolt_reader;

/* Chooses the later valid transaction, and finds etcd's buckets. The file must outlive the reader. */
int bolt_read_open(const struct dir_file *file, struct bolt_reader **out, struct err *err);
/* Returns whether the file is a valid database without any bucket. */
bool bolt_read_is_blank(const struct dir_file *file);
/* Returns ERR_CORRUPT if a bucket is unknown, or a necessary one is missing. The others can still be walked. */
int bolt_read_check_buckets(const struct bolt_reader *b, struct err *err);
void bolt_read_close(struct bolt_reader *b);            /* `b` may be NULL */
uint64_t bolt_read_size(const struct bolt_reader *b);   /* the bytes up to the last page in use */
uint64_t bolt_read_passed(const struct bolt_reader *b); /* the bytes that this walk has read */

/* Visits the rows of a bucket in order, and verifies its pages. A missing bucket is empty. */
int bolt_read_walk(struct bolt_reader *b, const char *bucket, bolt_visitor *visit, void *argument,
                   struct err *err);
/* Reads the path to the bucket's last row now, and keeps it for a later walk. A process that appends to the
 * bucket meanwhile replaces only those pages. This may be called once. */
int bolt_read_hold_end(struct bolt_reader *b, const char *bucket, struct err *err);

uint64_t bolt_read_checksum(const uint8_t *meta); /* of the fields that precede the checksum */

#endif
