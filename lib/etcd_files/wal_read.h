/*
 * Reads the records of etcd's WAL. It is safe on any input.
 *
 * A frame is a little-endian u64, a disk_record, and padding up to a multiple of 8 bytes. The low 56 bits of
 * the number are the record's length. If there is padding, its high byte is 0x80 plus that length. Each record
 * has the CRC-32C of all data so far, and each segment begins with a record that carries it over. The last
 * segment ends with zeros, or with a record that a crash has torn.
 */
#ifndef RAFTKV_ETCD_FILES_WAL_READ_H
#define RAFTKV_ETCD_FILES_WAL_READ_H

#include "lib/etcd_files/dir_file.h"
#include "lib/etcd_files/disk_proto.h"

struct wal_position {
    uint32_t segment, crc;
    uint64_t offset;
};

struct wal_record {
    enum disk_record_type type;
    struct slice data; /* valid until the next record is read */
    struct wal_position begins;
    uint64_t data_offset; /* in the segment */
};

struct wal_reader {
    const struct dir_file *segments;
    uint32_t count;
    struct wal_position at; /* of the next record; the caller may set it to that of any record */
    struct buf window;
    struct wal_position window_at;
};

void wal_read_init(struct wal_reader *r, const struct dir_file *segments, uint32_t count);
void wal_read_release(struct wal_reader *r);
/* Returns ERR_NOT_FOUND at the end, without setting `err`. */
int wal_read_next(struct wal_reader *r, struct wal_record *out, struct err *err);

#endif
