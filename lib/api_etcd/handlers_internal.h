/* The handlers of etcd's methods; see etcd_method.serve. */
#ifndef RAFTKV_API_ETCD_HANDLERS_INTERNAL_H
#define RAFTKV_API_ETCD_HANDLERS_INTERNAL_H

#include "lib/api_etcd/exchange_internal.h"

typedef void etcd_handler(struct etcd_exchange *x, struct slice request);

etcd_handler etcd_range, etcd_range_stream, etcd_put, etcd_delete_range, etcd_txn, etcd_compact;
etcd_handler etcd_watch;
etcd_handler etcd_lease_grant, etcd_lease_revoke, etcd_lease_keep_alive, etcd_lease_time_to_live,
    etcd_lease_leases;
etcd_handler etcd_member_list, etcd_member_add, etcd_member_remove, etcd_member_update,
    etcd_member_promote;
etcd_handler etcd_status, etcd_alarm, etcd_move_leader;
etcd_handler etcd_snapshot, etcd_hash, etcd_defragment;
etcd_handler etcd_lock, etcd_unlock;
etcd_handler etcd_campaign, etcd_proclaim, etcd_leader, etcd_observe, etcd_resign;
etcd_handler etcd_authenticate, etcd_auth_read, etcd_auth_change;
etcd_handler etcd_health_check, etcd_health_watch;

/* Appends a row as a KeyValue in field `number`. Any thread may call it. */
int etcd_key_value(uint32_t number, const struct row *row, struct buf *out);

#endif
