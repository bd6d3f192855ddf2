/*
 * Sending the core's relays (lib/raft/relay.c). A peer has one at a time, and its reply makes the core ask for the next. Any relay
 * may be dropped, because the core begins again at its next election timeout.
 */
#include "lib/replica/replica_internal.h"

enum { RELAY_ENTRIES = 4096 };

/* Returns whether the log still has the entries that were read for a relay. Unlike a leader's log,
 * ours may change during a read. Entries with the same index and term are equal, however (§3.5). */
static bool is_in_log(const struct replica *replica, const struct raft_message *m,
                      struct entry *const *entries, size_t count)
{
    const struct raft *raft = replica->raft;
    bool is = m->prev_index >= raft_snapshot_index(raft) &&
              raft_term_at(raft, m->last_index) == m->last_term;
    for (size_t i = 0; is && i < count; i++)
        is = entries[i]->index == m->prev_index + 1 + i &&
             entries[i]->term == raft_term_at(raft, entries[i]->index);
    return is;
}

static void send_relay(struct replica *replica, const struct raft_message *m,
                       struct entry **entries, size_t count)
{
    struct peer_message out = {.cluster = replica->cluster_id, .message = *m, .entries = entries};
    out.message.entry_count = (uint32_t)count;
    replica->io.send(replica->io.self, &out);
}

void replica_relay(struct replica *replica, const struct raft_message *m)
{
    struct replica_peer *p = replica_peer(replica, m->to, true);
    struct entry *entries[RELAY_ENTRIES];
    const uint64_t bytes_max = replica->options.append_bytes_max;
    uint64_t bytes = 0;
    uint32_t count = 0;
    if (!p || p->relaying)
        return;
    p->relaying = true;
    for (; count < m->entry_count && count < RELAY_ENTRIES; count++) {
        struct entry *e = log_cache_get(&replica->cache, m->prev_index + 1 + count);
        if (!e || (count > 0 && bytes + e->size > bytes_max))
            break;
        bytes += e->size;
        entries[count] = e;
    }
    if (count > 0 || m->entry_count == 0) {
        send_relay(replica, m, entries, count);
        return;
    }
    p->relay = *m;
    p->relay_read = ++replica->next_log_read;
    replica->io.log_read(replica->io.self, p->relay_read, m->prev_index + 1,
                         m->prev_index + m->entry_count, bytes_max);
}

void replica_relay_log_read(struct replica *replica, uint64_t id, int code, struct entry **entries,
                            size_t count)
{
    for (struct replica_peer *p = replica->peers; p < replica->peers + replica->peer_count; p++) {
        if (p->relay_read != id)
            continue;
        p->relay_read = 0;
        p->relaying = code == 0 && count > 0 && replica->install != INSTALL_SWITCHING &&
                      is_in_log(replica, &p->relay, entries, count);
        if (p->relaying)
            send_relay(replica, &p->relay, entries, count);
    }
}
