/*
 * The data formats, and the table of what each has. Code asks for the feature that it depends on, and uses the number
 * of a format only to store, validate or negotiate it. The rows of released formats are frozen, because old logs must replay exactly.
 * A feature of a format below STATE_FORMAT_SERVED has a row only if an old entry or an old file depends on it.
 *
 * The simulators' models do not use this table, so that they notice a wrong row.
 */
#ifndef RAFTKV_KV_FORMATS_H
#define RAFTKV_KV_FORMATS_H

#include <stdint.h>

enum {
    STATE_FORMAT_2 = 2,
    STATE_FORMAT_3 = 3,
    STATE_FORMAT_4 = 4,
    STATE_FORMAT_5 = 5,
    STATE_FORMAT_6 = 6,
    STATE_FORMAT_7 = 7,
    /* The oldest format that a node serves. Earlier formats are read and replayed, and the cluster
     * then switches to this one by itself. */
    STATE_FORMAT_SERVED = STATE_FORMAT_6,
    STATE_FORMAT_LATEST = STATE_FORMAT_7,
};

/* Each row names a feature, and the first format that has it. */
#define FORMAT_FEATURE_TABLE(X)                                                                    \
    /* The state has a header, a system table and a history, on which everything but keys, \
     * batches and sessions rests. */       \
    X(SYSTEM_TABLE, 3)                                                                             \
    /* A transaction that has exceeded its trial reads with larger bounds. */                      \
    X(WIDE_READS, 4)                                                                               \
    /* The header is stored up to its last number that is not 0. */                                \
    X(TRIMMED_HEADER, 4)                                                                           \
    /* The header says since when every change has been an event. */                               \
    X(HISTORY_START, 4)                                                                            \
    /* The history can be searched by time. */                                                     \
    X(TIMELINE, 4)                                                                                 \
    /* A stored event leaves out what its value shares with the former one. */                     \
    X(ABRIDGED_EVENTS, 4)                                                                          \
    /* kv.db remembers deletes that have left the history. */                                      \
    X(TOMBSTONES, 4)                                                                               \
    /* The state lists the versions that recoveries have skipped. */                               \
    X(GAPS, 4)                                                                                     \
    /* A session records its base for other shards; see shard/shard_session.c. */                  \
    X(SESSION_BASES, 4)                                                                            \
    /* Leases follow their keys to another shard, and are renewed there. */                        \
    X(MOVED_LEASES, 4)                                                                             \
    /* A step of a move is checked against the map and the move at its index. */                   \
    X(GUARDED_SHARD_STEPS, 4)                                                                      \
    /* Under raftkv-etcd, only the entries that change keys take a version. */                     \
    X(DENSE_VERSIONS, 5)                                                                           \
    /* The leader compresses large values, and they are stored so. */                              \
    X(COMPRESSED_VALUES, 5)                                                                        \
    /* kv.db may keep its rows in blocks. */                                                       \
    X(ROW_BLOCKS, 5)                                                                               \
    /* A block of the history spans several pages, and has a stored start. */                      \
    X(LONG_HISTORY_BLOCKS, 5)                                                                      \
    /* kv.db has a list of its pages' checksums. */                                                \
    X(SUM_LIST, 5)                                                                                 \
    /* Other programs cannot query table kv of a file whose rows may lie in blocks. */             \
    X(GUARDED_KEY_TABLE, 6)                                                                        \
    /* Under raftkv-etcd, a user needs no right to a key in order to hold a lease. */              \
    X(LEASES_FOR_READERS, 6)                                                                       \
    /* The header has the version at which the cluster joined another; see watch/join.h. */        \
    X(JOINED_VERSION, 7)                                                                           \
    /* An addition can keep the lease of its key; see TXN_INHERIT_LEASE. */                        \
    X(INHERITED_LEASES, 7)                                                                         \
    /* The header counts the revocations of logins, and an evicted login can be revoked. */        \
    X(REVOKED_LOGINS, 7)                                                                           \
    /* A tick ends locks and waiters before other leases; see lease/lease.c. */                    \
    X(URGENT_DEADLINES, 7)                                                                         \
    /* One entry keeps the places of many waiters; see lease/places.h. */                          \
    X(SHARED_PLACES, 7)                                                                            \
    /* A change that would lock out the administrators is refused; see auth_locks_out. */          \
    X(LOCKOUT_REFUSED, 7)

enum format_feature {
#define FEATURE_ENUM_(id, format) FEATURE_##id,
    FORMAT_FEATURE_TABLE(FEATURE_ENUM_)
#undef FEATURE_ENUM_
};

/* `format` may be 0, which is how a header stores format 2. */
static inline bool format_has(uint64_t format, enum format_feature feature)
{
    static const uint8_t first_formats[] = {
#define FEATURE_FIRST_(id, format) STATE_FORMAT_##format,
        FORMAT_FEATURE_TABLE(FEATURE_FIRST_)
#undef FEATURE_FIRST_
    };
    return format >= first_formats[feature];
}

#endif
