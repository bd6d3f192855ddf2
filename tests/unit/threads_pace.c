/* When a flush gives up its pauses. */
#include "lib/base/mem.h"
#include "lib/threads/machine_internal.h"
#include "tests/unit/tap.h"

int main(void)
{
    struct machine *m = mem_zalloc(sizeof(*m));
    m->options.state = state_options_default;
    m->rows_max = state_options_default.memtable_rows_max;
    m->stats.flushed = m->awaited = m->urgent = 10;
    const uint64_t full = state_options_default.memtable_bytes_max, little = full + full / 100;
    ok(!machine_flush_lags(m, 1, 2 * full), "not while the next memtable fills");
    ok(!machine_flush_lags(m, 2, little), "nor for a small one that waits");
    ok(machine_flush_lags(m, 2, 2 * full), "but for a full one");
    ok(machine_flush_lags(m, 3, little), "or for two of any size");
    m->awaited++;
    ok(machine_flush_lags(m, 2, little), "or for one that a backup waits for");
    m->awaited--;
    m->urgent++;
    ok(machine_flush_lags(m, 2, little), "or one that is needed soon");
    m->urgent--;
    m->rows_max--;
    ok(machine_flush_lags(m, 2, little), "or if disk space is scarce");
    mem_free(m);
    return done();
}
