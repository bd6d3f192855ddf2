/*
 * etcd's database. The input damages a valid file: each four bytes are a page, an offset in it, and the bits to
 * flip there. If the first byte is odd, the meta pages then get correct checksums.
 */
#include "lib/etcd_files/bolt_read.h"
#include "lib/etcd_files/bolt_write.h"
#include "tests/fuzz/etcd_dir.h"

enum { PAGE_BYTES = BOLT_WRITE_PAGE_BYTES, ENTRIES = 40 };

static struct buf sound, file;

static void make_sound(void)
{
    struct etcd_maker *m = etcd_maker_new();
    struct prng p;
    prng_seed(&p, 1);
    m->with_users = true;
    while (m->count < ENTRIES)
        etcd_maker_random(m, &p);
    etcd_maker_write(m, fuzz_dir, ENTRIES - 5, false);
    etcd_maker_load(fuzz_dir, "member/snap/db", &sound);
    buf_init(&file, sound.len);
    etcd_maker_free(m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (fuzz_dir_make())
        make_sound();
    bool seals = fuzz_choose(&data, &size) % 2;
    buf_clear(&file);
    buf_append(&file, sound.data, sound.len);
    for (; size >= 4; data += 4, size -= 4)
        file.data[((size_t)data[0] * PAGE_BYTES + le16dec(data + 1) % PAGE_BYTES) % file.len] ^=
            data[3];
    for (size_t page = 0; seals && page < 2; page++) {
        uint8_t *meta = file.data + page * PAGE_BYTES + 16;
        le64enc(meta + 56, bolt_read_checksum(meta));
    }
    etcd_maker_save(fuzz_dir, "member/snap/db", slice_of(file.data, file.len));
    fuzz_dir_convert();
    return 0;
}
