/* The replay of etcd's log. After the first byte, each piece is the data of an entry. */
#include "tests/fuzz/etcd_dir.h"

enum { ENTRIES_MAX = 40 }; /* each may have a password to hash */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct etcd_maker *m = etcd_maker_new();
    fuzz_dir_make();
    fuzz_choose(&data, &size);
    m->with_users = true;
    for (struct slice piece; m->count < ENTRIES_MAX && fuzz_piece(&data, &size, &piece);)
        buf_append(etcd_maker_entry(m), piece.data, piece.len);
    etcd_maker_write(m, fuzz_dir, 0, false);
    fuzz_dir_convert();
    etcd_maker_free(m);
    return 0;
}
