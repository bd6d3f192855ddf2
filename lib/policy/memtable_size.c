#include "lib/policy/memtable_size.h"

enum {
    GROWTH_MAX = 4, /* more would lengthen the replay of the log after a crash */
    /* One is flushed while the next is filled, and backpressure must not begin before both are full. */
    BUFFERED_MEMTABLES = 3,
};

struct memtable_size memtable_size_for(const struct memtable_facts *f)
{
    if (f->disk_rows < f->usual_rows)
        return (struct memtable_size){.rows = (uint32_t)f->disk_rows};
    struct memtable_size size = {.rows = f->usual_rows};
    for (uint32_t growth = 2; growth <= GROWTH_MAX; growth *= 2) {
        const struct memtable_size larger = {growth * f->usual_rows,
                                             growth * f->usual_bytes * BUFFERED_MEMTABLES};
        if (f->keys < (uint64_t)larger.rows * f->keys_per_row || larger.rows > f->disk_rows ||
            larger.write_buffer_bytes > f->write_buffer_ceiling)
            break;
        size = larger;
    }
    return size;
}
