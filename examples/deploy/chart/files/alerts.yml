# Alerts for Prometheus. Each cluster is a job whose name begins with raftkv.
groups:
  - name: raftkv
    rules:
      - alert: RaftKVDown
        expr: up{job=~"raftkv.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. If the node is running, check /readyz?verbose for a repair, and its --allowed-hosts."
      - alert: RaftKVNoLeader
        expr: count by (job) (up{job=~"raftkv.*"}) unless on (job) raftkv_raft_has_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} reports a leader. Start members until a majority answers."
      - alert: RaftKVVoterMissing
        expr: max by (job) ((raftkv_voters - raftkv_voters_up) and raftkv_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is missing a voter that no repair or spare has brought back. Do not stop any other member; run raftkv-ctl doctor."
      - alert: RaftKVNotReady
        expr: raftkv_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready; /readyz?verbose says why."
      - alert: RaftKVManyElections
        expr: max by (job) (changes(raftkv_raft_term[15m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has frequent elections. Check network and disks, or raise --election-timeout."
      - alert: RaftKVWritesLost
        expr: raftkv_commit_conflict == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has acknowledged writes that its leader lacks. Keep the data directories of all members; raftkv-ctl doctor says how to save them."
      - alert: RaftKVStateDiffers
        expr: raftkv_state_diverged + raftkv_state_disputed_index > 0 unless raftkv_commit_conflict == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that members have different data. One that differs from a majority repairs itself; if this lasts, run raftkv-check replicas."
      - alert: RaftKVDamaged
        expr: raftkv_state_damaged + raftkv_log_damaged > 0 unless raftkv_repairing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has damaged files, and has not begun to repair them. raftkv-ctl doctor says why."
      - alert: RaftKVRepairLasts
        expr: raftkv_repairing == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been repairing its files for half an hour; /readyz?verbose shows the progress. See REPAIRS in raftkv-operations(7)."
      - alert: RaftKVRepaired
        expr: raftkv_repairs_last_day > 0 unless raftkv_repairs_stopped == 1
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has repaired its files within the last day. Have its disk examined; raftkv-ctl doctor gives the cause."
      - alert: RaftKVMemberReplaced
        expr: max by (job) (raftkv_replacements_last_day) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has replaced a member by itself within the last day. Check that the volumes are mounted and keep their data; raftkv-ctl doctor names the member."
      - alert: RaftKVRepairsStopped
        expr: raftkv_repairs_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has reached --heal-limit, and repairs no further damage. Replace the disk that raftkv-ctl doctor names."
      - alert: RaftKVArchiveOverdue
        expr: max by (job) (raftkv_archive_overdue) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no archive as recent as --expect-archive asks. Run raftkv-ctl doctor."
      - alert: RaftKVArchiveStale
        expr: max by (job) (raftkv_archives_stale) > 0 unless max by (job) (raftkv_archive_overdue) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has an archive that has fallen behind. raftkv-ctl doctor names it."
      - alert: RaftKVArchiveUnverified
        expr: max by (job) (raftkv_archives_unverified) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has an archive that may not restore all of its period. Run raftkv-ctl archive status."
      - alert: RaftKVArchiveBaseFails
        expr: max by (job) (raftkv_archives_base_failing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has an archive for which no base can be taken. See the archiver's log."
      - alert: RaftKVHistoryShort
        expr: max by (job) (raftkv_history_short) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "--history-size has cut the history of {{ $labels.job }} far below --history-time. raftkv-ctl top names the writers."
      - alert: RaftKVClustersDiffer
        expr: count by (job) (count by (job, cluster) (raftkv_info{cluster!=""})) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} belong to different clusters. Run raftkv-ctl doctor with all their URLs."
      - alert: RaftKVCannotWrite
        expr: raftkv_disk_full + raftkv_flush_failing + raftkv_raft_stalled > 0 or raftkv_disk_nearly_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk; its log says why."
      - alert: RaftKVDiskLow
        expr: raftkv_disk_free_bytes < raftkv_kv_file_bytes + 4 * raftkv_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space for a snapshot. Free disk space, or delete keys."
      - record: raftkv:resource_seconds # the figure by which the members compare each resource
        expr: >-
          label_replace(raftkv_sync_seconds, "resource", "disk", "", "")
          or label_replace(raftkv_pause_seconds, "resource", "processor", "", "")
          or label_replace(min without (peer) (raftkv_link_round_trip_seconds), "resource", "links", "", "")
      - alert: RaftKVMemberSlow
        expr: raftkv:resource_seconds and raftkv_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is slow in its {{ $labels.resource }}: {{ $value | humanizeDuration }}, against
            {{ range printf "min(raftkv:resource_seconds{job=%q,resource=%q})" $labels.job $labels.resource | query }}{{ .Value | humanizeDuration }}{{ end }}
            at the quickest member. See SLOW MEMBERS in raftkv-operations(7).
      - alert: RaftKVMemberLags
        expr: raftkv_lag_seconds > 2 and raftkv_raft_has_leader == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind. Do not stop any other member; run raftkv-ctl doctor."
      - alert: RaftKVLinkBroken # a peer that cannot be scraped has RaftKVDown instead
        expr: raftkv_link_up == 0 and on (job, peer) label_replace(raftkv_info, "peer", "$1", "node", "(.*)")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The link between {{ $labels.instance }} and {{ $labels.peer }} is down, or drops large packets. Run raftkv-ctl doctor."
      - alert: RaftKVDiskSlow # for a single node, and for members that are all equally slow
        expr: >-
          rate(raftkv_persist_seconds_sum[5m]) / rate(raftkv_persist_seconds_count[5m]) > 0.1
          unless ignoring (resource) raftkv_slow{resource="disk"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} takes over 100 ms on average to sync its log."
      - alert: RaftKVTimeouts
        expr: rate(raftkv_timeouts_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests at {{ $labels.instance }} keep timing out."
      - alert: RaftKVManyConnections
        expr: >-
          raftkv_connections > 0.9 * raftkv_connections_limit
          or raftkv_grpc_connections > 0.9 * raftkv_connections_limit
          or raftkv_etcd_connections > 0.9 * raftkv_connections_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is close to --max-connections."
      - alert: RaftKVRestarts
        expr: changes(process_start_time_seconds{job=~"raftkv.*"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting; its log says why."
      - alert: RaftKVVersionsAhead
        expr: raftkv_versions_ahead_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "The versions of {{ $labels.instance }} are ahead of its clock, so a recovery needs --above-version. See raftkv-operations(7)."
      - alert: RaftKVCertificateExpires
        expr: raftkv_tls_expires_soon == 1
        for: 15m # cert-manager renews a certificate just when this begins
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires soon, or has expired. Run raftkv-ctl doctor."
      - alert: RaftKVCertificateRejected
        expr: raftkv_tls_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed TLS files; its log says why."
      - alert: RaftKVTokenExpires
        expr: max by (job) (raftkv_auth_tokens_expiring) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last token of a user of {{ $labels.job }} expires soon. Run raftkv-ctl doctor as an administrator."
      - alert: RaftKVAuditLogIncomplete
        expr: >-
          raftkv_audit_failing == 1
          or sum without (event) (increase(raftkv_audit_lines_dropped_total{event="change"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log, or has left changes out of it."
      - alert: RaftKVManyRefusals
        expr: sum without (reason) (rate(raftkv_auth_refusals_total[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing clients; its audit log says whom and why."
      - alert: RaftKVMirrorLags
        expr: max by (job) (raftkv_mirror_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The standby in the mirror of {{ $labels.job }} is over 30 s behind. Run raftkv-ctl mirror status."
      - alert: RaftKVMirrorBroken
        expr: max by (job) (raftkv_mirror_broken) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The mirror of {{ $labels.job }} cannot go on; raftkv-ctl mirror status says why."
      - alert: RaftKVPromotionUnconfirmed
        expr: max by (job) (raftkv_mirror_role{role="promoted"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} was promoted, and its former primary may still take writes. Run raftkv-ctl doctor."
      - alert: RaftKVDeposed
        expr: max by (job) (raftkv_mirror_role{role="deposed"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has stopped serving, because its standby was promoted. Save the output of raftkv-ctl mirror lost."
      - alert: RaftKVHandOverStuck
        expr: max by (job) (raftkv_shard_move_state{state="given"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has given away a range that its target does not serve yet. Run raftkv-ctl shard list."
      - alert: RaftKVRangeWithoutOwner
        expr: max by (job) (raftkv_shard_range_without_owner) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} knows of a range of keys that no shard serves. Run raftkv-ctl doctor."
      - alert: RaftKVShardDetached
        expr: max by (job) (raftkv_shard_detached) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} was restored, retired or replaced, and serves no keys. Adopt it, or stop it."
      - alert: RaftKVShardLacksUsers
        expr: max by (job) (raftkv_shard_lacks_users) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} was adopted, but serves no keys until it has the latest users. Run raftkv-ctl doctor."
