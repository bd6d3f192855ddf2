/*
 * etcd's WAL and .snap files. The first byte chooses: 'w' takes the rest as a segment, and 's' as a snapshot that
 * gets a correct checksum. Otherwise each piece is a type and the data of a record, which gets a correct frame.
 */
#include "tests/fuzz/etcd_dir.h"

#define WAL  "member/wal/0000000000000000-0000000000000000.wal"
#define SNAP "member/snap/0000000000000001-0000000000000003.snap"

static struct buf sound_wal, sound_snap;

static struct slice contents(const struct buf *b)
{
    return slice_of(b->data, b->len);
}

static uint32_t last_crc(struct slice wal)
{
    struct disk_record record = {};
    for (size_t at = 0, len; at < wal.len; at += 8 + (len + 7) / 8 * 8) {
        len = le32dec(wal.data + at);
        FUZZ_CHECK(disk_decode(slice_of(wal.data + at + 8, len), &disk_record_message, &record));
    }
    return (uint32_t)record.crc;
}

static void append_records(struct buf *wal, const uint8_t *data, size_t size)
{
    uint32_t crc = last_crc(contents(wal));
    for (struct slice piece; fuzz_piece(&data, &size, &piece) && piece.len > 1;) {
        crc = crc32c(crc, piece.data + 1, piece.len - 1);
        const struct disk_record record = {piece.data[0], crc,
                                           slice_of(piece.data + 1, piece.len - 1)};
        uint64_t len = protobuf_size(&disk_record_message, &record), padding = (8 - len % 8) % 8;
        uint8_t frame[8];
        le64enc(frame, len | (padding > 0 ? (0x80 + padding) << 56 : 0));
        buf_append(wal, frame, sizeof(frame));
        protobuf_encode(&disk_record_message, &record, wal);
        while (wal->len % 8 != 0)
            buf_append_byte(wal, 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf made;
    if (fuzz_dir_make()) {
        struct etcd_maker *m = etcd_maker_new();
        etcd_maker_write(m, fuzz_dir, 0, false);
        etcd_maker_load(fuzz_dir, WAL, &sound_wal);
        etcd_maker_load(fuzz_dir, SNAP, &sound_snap);
        etcd_maker_free(m);
    }
    struct slice wal = contents(&sound_wal), snap = contents(&sound_snap);
    uint8_t choice = fuzz_choose(&data, &size);
    buf_init(&made, 8 * size + wal.len);
    if (choice == 'w') {
        wal = slice_of(data, size);
    } else if (choice == 's') {
        protobuf_encode(&disk_snap_file_message,
                        &(struct disk_snap_file){crc32c(0, data, size), slice_of(data, size)},
                        &made);
        snap = contents(&made);
    } else {
        buf_append(&made, wal.data, wal.len);
        append_records(&made, data, size);
        wal = contents(&made);
    }
    etcd_maker_save(fuzz_dir, WAL, wal);
    etcd_maker_save(fuzz_dir, SNAP, snap);
    fuzz_dir_convert();
    buf_release(&made);
    return 0;
}
