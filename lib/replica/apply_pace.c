/*
 * How many entries the state machine is given ahead of those that it has applied, and how long it may take.
 *
 * What is handed over is applied even if the write buffer fills up meanwhile, and reads wait for a call
 * to end. Without indexes, the weight of the entries bounds both memory and
 * time. But under an index, even the smallest entry can change hundreds of rows for each key, so the
 * limits are then divided among the indexes, and one call takes only a part of them.
 *
 * An entry with a delete limit may pass millions of keys whatever its weight, so one is handed over at a time.
 *
 * Reading so few entries from the disk at a time would keep a member from ever catching up. A read
 * therefore has its usual size, and its entries wait here.
 */
#include "lib/base/mem.h"
#include "lib/replica/replica_internal.h"

enum {
    INDEXED_SHARE = 64,     /* of options.apply_ahead_bytes, with one index */
    INDEXED_ENTRIES = 1024, /* likewise */
    INDEXED_CALLS = 4,
    LONG_APPLY_US = 250000,
};

static bool reaches_limit(const struct replica *replica, uint64_t entries, uint64_t bytes)
{
    uint64_t indexes = replica->header.indexes;
    return entries * indexes >= INDEXED_ENTRIES ||
           bytes * indexes * INDEXED_SHARE >= replica->options.apply_ahead_bytes;
}

static struct entry *next_entry(const struct replica *replica)
{
    raft_index index = replica->applying + 1;
    raft_index first = replica->read_count > 0 ? replica->read[0]->index : 0;
    return index >= first && index - first < replica->read_count
               ? replica->read[index - first]
               : log_cache_get(&replica->cache, index);
}

bool replica_apply_queue_full(const struct replica *replica)
{
    if (replica->large_applying > replica->applied &&
        replica->applying < raft_last_index(replica->raft)) {
        const struct entry *next = next_entry(replica);
        if (!next || command_has_delete_limit(next))
            return true;
    }
    return replica->applying_bytes >= replica->options.apply_ahead_bytes ||
           reaches_limit(replica, replica->applying - replica->applied, replica->applying_bytes);
}

size_t replica_take_entries(struct replica *replica, struct entry **batch, size_t most)
{
    uint64_t bytes = 0;
    size_t n = 0;
    for (struct entry *e; n < most && !replica_apply_queue_full(replica) &&
                          !reaches_limit(replica, INDEXED_CALLS * n, INDEXED_CALLS * bytes) &&
                          (e = next_entry(replica));) {
        uint32_t weight = command_weight(e);
        batch[n++] = entry_ref(e);
        bytes += weight;
        replica->applying_bytes += weight;
        replica->applying++;
        if (command_has_delete_limit(e)) {
            replica->large_applying = replica->applying;
            replica_bulk_applying(replica, e);
        }
    }
    if (replica->read_count > 0 &&
        replica->read[replica->read_count - 1]->index <= replica->applying)
        replica_keep_read(replica, nullptr, 0);
    return n;
}

void replica_keep_read(struct replica *replica, struct entry **entries, size_t count)
{
    for (size_t i = 0; i < replica->read_count; i++)
        entry_unref(replica->read[i]);
    mem_free(replica->read);
    replica->read = entries;
    replica->read_count = count;
}

static uint64_t later(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* A holder whose renewal waits for the state machine does not send the next one. Cluster time therefore
 * stands still for as long as an apply has exceeded LONG_APPLY_US. */
void replica_apply_busy(struct replica *replica, uint64_t now_us)
{
    uint64_t from_us = later(replica->apply_busy_us, replica->apply_since_us + LONG_APPLY_US);
    if (replica->applied < replica->applying && replica->header.leases > 0 && now_us > from_us) {
        replica->cluster_base_ms = replica_cluster_time_ms(replica, now_us);
        replica->cluster_base_us = later(replica->cluster_base_us, now_us) + (now_us - from_us);
    }
    replica->apply_busy_us = now_us;
}

/* An entry that takes long to compute does so on every member, so another leader would not help. The
 * election timeout therefore runs from the time at which the state machine last computed. */
uint64_t replica_apply_overdue_us(const struct replica *replica)
{
    const uint64_t timeout_us = replica->options.raft.election_timeout_us;
    const uint64_t since_us = replica->apply_since_us;
    const uint64_t idle_us = later(replica->apply_busy_us, since_us);
    const uint64_t last_us = since_us + (REPLICA_COMPUTE_TIMEOUTS - 1) * timeout_us;
    if (replica->applied >= replica->applying)
        return UINT64_MAX;
    return (idle_us < last_us ? idle_us : last_us) + timeout_us + 1;
}
