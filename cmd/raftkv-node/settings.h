/* The settings of a node as its user gives them, and their conversion for lib/node. */
#ifndef RAFTKV_CMD_NODE_SETTINGS_H
#define RAFTKV_CMD_NODE_SETTINGS_H

#include "lib/node/memory.h"
#include "lib/node/node.h"

#define HISTORY_BYTES_USUAL (UINT64_C(256) << 20)
#define HISTORY_BYTES_MAX   (UINT64_C(1) << 40)

struct settings {
    const char *node_id, *host, *advertise, *data_dir, *cluster, *join, *config, *allowed_hosts;
    /* Names the source of --advertise in messages, because a container image may set the
     * environment variable without the user knowing. */
    const char *advertise_source;
    const char *etcd_advertise, *audit_log, *zone, *take_over;
    uint64_t port, grpc_port, etcd_port, election_timeout_ms, heartbeat_interval_ms,
        stop_timeout_ms, value_bytes_max, trailing_entries, connections_max, io_threads, history_ms,
        history_bytes, standby_bytes, data_format, spare_ms, heal_limit, scrub_interval_ms,
        expect_archive_ms;
    struct memory_options memory;
    struct tls_files tls;
    const char *tls_member_names;
    bool standby, learner, enable_faults, version, tls_transition, open_health, insecure;
    int read_mode, heal, hand_over, log_level, log_format;
};

/* Checks the settings, completes those whose defaults depend on others, and fills `o`, which then
 * borrows their strings. Returns 0 or ERR_USAGE. A process may call it only once. */
int settings_convert(struct settings *set, struct node_options *o, struct err *err);

#endif
