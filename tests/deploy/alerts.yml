# For promtool test rules. All is well for half an hour; then each alert comes at its minute, and not before.
rule_files: [../../examples/deploy/chart/files/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="raftkv",instance="a"}', values: 1x29 0+0x60}
      - {series: 'up{job="other",instance="a"}', values: 0+0x90}
    alert_rule_test:
      - {alertname: RaftKVDown, eval_time: 31m}
      - alertname: RaftKVDown
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a cannot be scraped. If the node is running, check /readyz?verbose for a repair, and its --allowed-hosts."}
  - interval: 1m
    input_series:
      - {series: 'up{job="raftkv",instance="a"}', values: 1x90}
      - {series: 'raftkv_raft_has_leader{job="raftkv",instance="a"}', values: 1x29 stale}
      - {series: 'up{job="other",instance="a"}', values: 0+0x90}
    alert_rule_test:
      - {alertname: RaftKVNoLeader, eval_time: 30m}
      - alertname: RaftKVNoLeader
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations: {summary: "No member of raftkv reports a leader. Start members until a majority answers."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_voters{job="raftkv",instance="a"}', values: 3x90}
      - {series: 'raftkv_voters_up{job="raftkv",instance="a"}', values: 3x29 2x60}
      - {series: 'raftkv_raft_has_leader{job="raftkv",instance="a"}', values: 1x90}
    alert_rule_test:
      - {alertname: RaftKVVoterMissing, eval_time: 34m}
      - alertname: RaftKVVoterMissing
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations: {summary: "raftkv is missing a voter that no repair or spare has brought back. Do not stop any other member; run raftkv-ctl doctor."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_ready{job="raftkv",instance="a"}', values: 1x29 0+0x60}
    alert_rule_test:
      - {alertname: RaftKVNotReady, eval_time: 34m}
      - alertname: RaftKVNotReady
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a is not ready; /readyz?verbose says why."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_raft_term{job="raftkv",instance="a"}', values: 1x29 2+1x60}
    alert_rule_test:
      - {alertname: RaftKVManyElections, eval_time: 35m}
      - alertname: RaftKVManyElections
        eval_time: 36m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations: {summary: "raftkv has frequent elections. Check network and disks, or raise --election-timeout."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_state_diverged{job="raftkv",instance="a"}', values: 0+0x29 1x60}
      - {series: 'raftkv_state_disputed_index{job="raftkv",instance="a"}', values: 0+0x90}
      - {series: 'raftkv_commit_conflict{job="raftkv",instance="a"}', values: 0+0x59 1x30}
    alert_rule_test:
      - {alertname: RaftKVWritesLost, eval_time: 59m}
      - alertname: RaftKVWritesLost
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: critical}
            exp_annotations: {summary: "a has acknowledged writes that its leader lacks. Keep the data directories of all members; raftkv-ctl doctor says how to save them."}
      - {alertname: RaftKVStateDiffers, eval_time: 60m}
      - {alertname: RaftKVStateDiffers, eval_time: 29m}
      - alertname: RaftKVStateDiffers
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: critical}
            exp_annotations: {summary: "a reports that members have different data. One that differs from a majority repairs itself; if this lasts, run raftkv-check replicas."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_disk_full{job="raftkv",instance="a"}', values: 0+0x90}
      - {series: 'raftkv_flush_failing{job="raftkv",instance="a"}', values: 0+0x29 1x60}
      - {series: 'raftkv_raft_stalled{job="raftkv",instance="a"}', values: 0+0x90}
      - {series: 'raftkv_disk_nearly_full{job="raftkv",instance="b"}', values: 0+0x29 1x60}
    alert_rule_test:
      - {alertname: RaftKVCannotWrite, eval_time: 30m}
      - alertname: RaftKVCannotWrite
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: critical}
            exp_annotations: {summary: "a cannot write to its disk; its log says why."}
          - exp_labels: {job: raftkv, instance: b, severity: critical}
            exp_annotations: {summary: "b cannot write to its disk; its log says why."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_disk_free_bytes{job="raftkv",instance="a"}', values: 1256x29 1255x60}
      - {series: 'raftkv_kv_file_bytes{job="raftkv",instance="a"}', values: 1000x90}
      - {series: 'raftkv_disk_reserve_bytes{job="raftkv",instance="a"}', values: 64x90}
    alert_rule_test:
      - {alertname: RaftKVDiskLow, eval_time: 34m}
      - alertname: RaftKVDiskLow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a is low on disk space for a snapshot. Free disk space, or delete keys."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_persist_seconds_sum{job="raftkv",instance="a"}', values: 0+9x29 361+100x60}
      - {series: 'raftkv_persist_seconds_count{job="raftkv",instance="a"}', values: 0+100x90}
      - {series: 'raftkv_slow{job="raftkv",instance="a",resource="disk"}', values: 0+0x59 1x30}
    alert_rule_test:
      - {alertname: RaftKVDiskSlow, eval_time: 39m}
      - alertname: RaftKVDiskSlow
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a takes over 100 ms on average to sync its log."}
      - {alertname: RaftKVDiskSlow, eval_time: 60m}
  - interval: 1m
    input_series:
      - {series: 'raftkv_slow{job="raftkv",instance="a",resource="disk"}', values: 0+0x29 1x9 0+0x50}
      - {series: 'raftkv_slow{job="raftkv",instance="a",resource="processor"}', values: 0+0x39 1x9 0+0x40}
      - {series: 'raftkv_slow{job="raftkv",instance="a",resource="links"}', values: 0+0x49 1x40}
      - {series: 'raftkv_sync_seconds{job="raftkv",instance="a"}', values: 0.4+0x90}
      - {series: 'raftkv_sync_seconds{job="raftkv",instance="b"}', values: 0.002+0x90}
      - {series: 'raftkv_sync_seconds{job="raftkv-2",instance="c"}', values: 0.001+0x90}
      - {series: 'raftkv_pause_seconds{job="raftkv",instance="a"}', values: 0.3+0x90}
      - {series: 'raftkv_pause_seconds{job="raftkv",instance="b"}', values: 0.003+0x90}
      - {series: 'raftkv_link_round_trip_seconds{job="raftkv",instance="a",peer="nb"}', values: 0.2+0x90}
      - {series: 'raftkv_link_round_trip_seconds{job="raftkv",instance="a",peer="nc"}', values: 0.25+0x90}
      - {series: 'raftkv_link_round_trip_seconds{job="raftkv",instance="b",peer="nc"}', values: 0.004+0x90}
    alert_rule_test:
      - {alertname: RaftKVMemberSlow, eval_time: 34m}
      - alertname: RaftKVMemberSlow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, resource: disk, severity: warning}
            exp_annotations: {summary: "a is slow in its disk: 400ms, against 2ms at the quickest member. See SLOW MEMBERS in raftkv-operations(7)."}
      - alertname: RaftKVMemberSlow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, resource: processor, severity: warning}
            exp_annotations: {summary: "a is slow in its processor: 300ms, against 3ms at the quickest member. See SLOW MEMBERS in raftkv-operations(7)."}
      - alertname: RaftKVMemberSlow
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, resource: links, severity: warning}
            exp_annotations: {summary: "a is slow in its links: 200ms, against 4ms at the quickest member. See SLOW MEMBERS in raftkv-operations(7)."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_lag_seconds{job="raftkv",instance="a"}', values: 2+0x29 20+0x60}
      - {series: 'raftkv_raft_has_leader{job="raftkv",instance="a"}', values: 1x59 0+0x30}
    alert_rule_test:
      - {alertname: RaftKVMemberLags, eval_time: 31m}
      - alertname: RaftKVMemberLags
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a is 20s behind. Do not stop any other member; run raftkv-ctl doctor."}
      - {alertname: RaftKVMemberLags, eval_time: 60m}
  - interval: 1m
    input_series:
      - {series: 'raftkv_link_up{job="raftkv",instance="a",peer="nb"}', values: 1x29 0+0x60}
      - {series: 'raftkv_info{job="raftkv",instance="b",node="nb"}', values: 1x59 stale}
    alert_rule_test:
      - {alertname: RaftKVLinkBroken, eval_time: 31m}
      - alertname: RaftKVLinkBroken
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, peer: nb, severity: warning}
            exp_annotations: {summary: "The link between a and nb is down, or drops large packets. Run raftkv-ctl doctor."}
      - {alertname: RaftKVLinkBroken, eval_time: 60m}
  - interval: 1m
    input_series:
      - {series: 'raftkv_timeouts_total{job="raftkv",instance="a"}', values: 0+1x29 100+100x60}
    alert_rule_test:
      - {alertname: RaftKVTimeouts, eval_time: 39m}
      - alertname: RaftKVTimeouts
        eval_time: 40m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "Requests at a keep timing out."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_connections{job="raftkv",instance="a"}', values: 90x29 91x60}
      - {series: 'raftkv_connections_limit{job="raftkv",instance="a"}', values: 100x90}
      - {series: 'raftkv_grpc_connections{job="raftkv",instance="b"}', values: 90x29 91x60}
      - {series: 'raftkv_connections_limit{job="raftkv",instance="b"}', values: 100x90}
    alert_rule_test:
      - {alertname: RaftKVManyConnections, eval_time: 34m}
      - alertname: RaftKVManyConnections
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a is close to --max-connections."}
          - exp_labels: {job: raftkv, instance: b, severity: warning}
            exp_annotations: {summary: "b is close to --max-connections."}
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="raftkv",instance="a"}', values: 1x29 1800+60x60}
    alert_rule_test:
      - {alertname: RaftKVRestarts, eval_time: 31m}
      - alertname: RaftKVRestarts
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a keeps restarting; its log says why."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_info{job="raftkv",instance="a",cluster="1"}', values: 1x90}
      - {series: 'raftkv_info{job="raftkv",instance="b",cluster="1"}', values: 1x29 stale}
      - {series: 'raftkv_info{job="raftkv",instance="b",cluster="2"}', values: _x30 1x60}
      - {series: 'raftkv_info{job="raftkv",instance="standby"}', values: 1x90}
      - {series: 'raftkv_info{job="raftkv-other",instance="c",cluster="3"}', values: 1x90}
    alert_rule_test:
      - {alertname: RaftKVClustersDiffer, eval_time: 30m}
      - alertname: RaftKVClustersDiffer
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations:
              summary: "The nodes of raftkv belong to different clusters. Run raftkv-ctl doctor with all their URLs."
  - interval: 1m
    input_series:
      - {series: 'raftkv_versions_ahead_seconds{job="raftkv",instance="a"}', values: 5x9 3600x9}
    alert_rule_test:
      - {alertname: RaftKVVersionsAhead, eval_time: 9m}
      - alertname: RaftKVVersionsAhead
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations:
              summary: "The versions of a are ahead of its clock, so a recovery needs --above-version. See raftkv-operations(7)."
  - interval: 1m
    input_series:
      - {series: 'raftkv_tls_expires_soon{job="raftkv",instance="a"}', values: 0+0x29 1x60}
      - {series: 'raftkv_tls_reload_failing{job="raftkv",instance="a"}', values: 0+0x29 1x60}
    alert_rule_test:
      - {alertname: RaftKVCertificateExpires, eval_time: 44m}
      - alertname: RaftKVCertificateExpires
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "A certificate of a expires soon, or has expired. Run raftkv-ctl doctor."}
      - {alertname: RaftKVCertificateRejected, eval_time: 34m}
      - alertname: RaftKVCertificateRejected
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a cannot use its changed TLS files; its log says why."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_auth_tokens_expiring{job="raftkv",instance="a"}', values: 0+0x29 1x60}
      - {series: 'raftkv_auth_tokens_expiring{job="raftkv",instance="b"}', values: 0+0x29 1x60}
    alert_rule_test:
      - {alertname: RaftKVTokenExpires, eval_time: 44m}
      - alertname: RaftKVTokenExpires
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "The last token of a user of raftkv expires soon. Run raftkv-ctl doctor as an administrator."
  - interval: 1m
    input_series:
      - {series: 'raftkv_audit_failing{job="raftkv",instance="a"}', values: 0+0x49 1x10}
      - {series: 'raftkv_audit_lines_dropped_total{job="raftkv",instance="a",event="change"}', values: 0+0x29 7x30}
      - {series: 'raftkv_audit_lines_dropped_total{job="raftkv",instance="a",event="refusal"}', values: 0+100x60}
      - {series: 'raftkv_auth_refusals_total{job="raftkv",instance="a",reason="forbidden"}', values: 0+30x29 900+600x30}
    alert_rule_test:
      - {alertname: RaftKVAuditLogIncomplete, eval_time: 29m}
      - alertname: RaftKVAuditLogIncomplete
        eval_time: 31m
        exp_alerts: &incomplete
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a cannot write its audit log, or has left changes out of it."}
      - {alertname: RaftKVAuditLogIncomplete, eval_time: 45m}
      - {alertname: RaftKVAuditLogIncomplete, eval_time: 51m, exp_alerts: *incomplete}
      - {alertname: RaftKVManyRefusals, eval_time: 39m}
      - alertname: RaftKVManyRefusals
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations: {summary: "a keeps refusing clients; its audit log says whom and why."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_mirror_lag_seconds{job="raftkv",instance="a"}', values: 0.1x29 60 stale}
      - {series: 'raftkv_mirror_lag_seconds{job="raftkv",instance="b"}', values: _x31 120+60x30} # the next leader
      - {series: 'raftkv_mirror_broken{job="raftkv",instance="b"}', values: 0+0x39 1x20}
      - {series: 'raftkv_mirror_role{job="raftkv",instance="b",role="source"}', values: 1x49 0+0x10}
      - {series: 'raftkv_mirror_role{job="raftkv",instance="b",role="deposed"}', values: 0+0x49 1x10}
      - {series: 'raftkv_mirror_role{job="raftkv",instance="c",role="promoted"}', values: 0+0x49 1x10}
    alert_rule_test:
      - {alertname: RaftKVPromotionUnconfirmed, eval_time: 54m}
      - alertname: RaftKVPromotionUnconfirmed
        eval_time: 55m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "raftkv was promoted, and its former primary may still take writes. Run raftkv-ctl doctor."
      - {alertname: RaftKVMirrorLags, eval_time: 31m}
      - alertname: RaftKVMirrorLags
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "The standby in the mirror of raftkv is over 30 s behind. Run raftkv-ctl mirror status."
      - {alertname: RaftKVMirrorBroken, eval_time: 40m}
      - alertname: RaftKVMirrorBroken
        eval_time: 41m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations: {summary: "The mirror of raftkv cannot go on; raftkv-ctl mirror status says why."}
      - {alertname: RaftKVDeposed, eval_time: 49m}
      - alertname: RaftKVDeposed
        eval_time: 50m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations: {summary: "raftkv has stopped serving, because its standby was promoted. Save the output of raftkv-ctl mirror lost."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_shard_move_state{job="raftkv",instance="a",state="offered"}', values: 1x19 0+0x20}
      - {series: 'raftkv_shard_move_state{job="raftkv",instance="a",state="given"}', values: 0+0x19 1x20}
      - {series: 'raftkv_shard_detached{job="raftkv-b",instance="b"}', values: 0+0x19 1x20}
    alert_rule_test:
      - {alertname: RaftKVHandOverStuck, eval_time: 20m}
      - alertname: RaftKVHandOverStuck
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations:
              summary: "raftkv has given away a range that its target does not serve yet. Run raftkv-ctl shard list."
      - {alertname: RaftKVShardDetached, eval_time: 29m}
      - alertname: RaftKVShardDetached
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: raftkv-b, severity: warning}
            exp_annotations: {summary: "raftkv-b was restored, retired or replaced, and serves no keys. Adopt it, or stop it."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_shard_range_without_owner{job="raftkv",instance="a"}', values: 0+0x19 1x20}
    alert_rule_test:
      - {alertname: RaftKVRangeWithoutOwner, eval_time: 19m}
      - alertname: RaftKVRangeWithoutOwner
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations: {summary: "raftkv knows of a range of keys that no shard serves. Run raftkv-ctl doctor."}
  - interval: 1m
    input_series:
      - {series: 'raftkv_shard_lacks_users{job="raftkv",instance="a"}', values: 0+0x19 1x20}
    alert_rule_test:
      - {alertname: RaftKVShardLacksUsers, eval_time: 20m}
      - alertname: RaftKVShardLacksUsers
        eval_time: 21m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations:
              summary: "raftkv was adopted, but serves no keys until it has the latest users. Run raftkv-ctl doctor."
  - interval: 1m
    input_series:
      - {series: 'raftkv_state_damaged{job="raftkv",instance="a"}', values: 0+0x29 1x60}
      - {series: 'raftkv_log_damaged{job="raftkv",instance="a"}', values: 0+0x90}
      - {series: 'raftkv_repairing{job="raftkv",instance="a"}', values: 0+0x90}
      - {series: 'raftkv_state_damaged{job="raftkv",instance="b"}', values: 0+0x90}
      - {series: 'raftkv_log_damaged{job="raftkv",instance="b"}', values: 0+0x29 1x60}
      - {series: 'raftkv_repairing{job="raftkv",instance="b"}', values: 0+0x90}
      - {series: 'raftkv_state_damaged{job="raftkv",instance="c"}', values: 0+0x29 1x60}
      - {series: 'raftkv_log_damaged{job="raftkv",instance="c"}', values: 0+0x90}
      - {series: 'raftkv_repairing{job="raftkv",instance="c"}', values: 0+0x29 1x60}
    alert_rule_test:
      - {alertname: RaftKVDamaged, eval_time: 44m}
      - alertname: RaftKVDamaged
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: warning}
            exp_annotations:
              summary: "a has damaged files, and has not begun to repair them. raftkv-ctl doctor says why."
          - exp_labels: {job: raftkv, instance: b, severity: warning}
            exp_annotations:
              summary: "b has damaged files, and has not begun to repair them. raftkv-ctl doctor says why."
      - {alertname: RaftKVRepairLasts, eval_time: 59m}
      - alertname: RaftKVRepairLasts
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: c, severity: warning}
            exp_annotations:
              summary: "c has been repairing its files for half an hour; /readyz?verbose shows the progress. See REPAIRS in raftkv-operations(7)."
  - interval: 1m
    input_series:
      - {series: 'raftkv_replacements_last_day{job="raftkv",instance="a"}', values: 0+0x29 1x30}
      - {series: 'raftkv_replacements_last_day{job="raftkv",instance="b"}', values: 0+0x29 1x30}
    alert_rule_test:
      - {alertname: RaftKVMemberReplaced, eval_time: 29m}
      - alertname: RaftKVMemberReplaced
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "raftkv has replaced a member by itself within the last day. Check that the volumes are mounted and keep their data; raftkv-ctl doctor names the member."
  - interval: 1m
    input_series:
      - {series: 'raftkv_repairs_last_day{job="raftkv",instance="a"}', values: 0+0x29 1x29 3x30}
      - {series: 'raftkv_repairs_stopped{job="raftkv",instance="a"}', values: 0+0x59 1x30}
    alert_rule_test:
      - {alertname: RaftKVRepaired, eval_time: 29m}
      - alertname: RaftKVRepaired
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: info}
            exp_annotations:
              summary: "a has repaired its files within the last day. Have its disk examined; raftkv-ctl doctor gives the cause."
      - {alertname: RaftKVRepairsStopped, eval_time: 59m}
      - alertname: RaftKVRepairsStopped
        eval_time: 60m
        exp_alerts:
          - exp_labels: {job: raftkv, instance: a, severity: critical}
            exp_annotations:
              summary: "a has reached --heal-limit, and repairs no further damage. Replace the disk that raftkv-ctl doctor names."
      - {alertname: RaftKVRepaired, eval_time: 60m}
  - interval: 1m
    input_series:
      - {series: 'raftkv_history_short{job="raftkv",instance="a"}', values: 0+0x9 1x30}
    alert_rule_test:
      - {alertname: RaftKVHistoryShort, eval_time: 24m}
      - alertname: RaftKVHistoryShort
        eval_time: 25m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "--history-size has cut the history of raftkv far below --history-time. raftkv-ctl top names the writers."
  - interval: 1m
    input_series:
      - {series: 'raftkv_archive_overdue{job="raftkv",instance="a"}', values: 0+0x29 1x10}
      - {series: 'raftkv_archives_stale{job="raftkv",instance="a"}', values: 0+0x9 1x30}
      - {series: 'raftkv_archives_unverified{job="raftkv",instance="a"}', values: 0+0x9 1x30}
      - {series: 'raftkv_archives_base_failing{job="raftkv",instance="a"}', values: 0+0x9 1x30}
    alert_rule_test:
      - {alertname: RaftKVArchiveOverdue, eval_time: 34m}
      - alertname: RaftKVArchiveOverdue
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations:
              summary: "raftkv has no archive as recent as --expect-archive asks. Run raftkv-ctl doctor."
      - {alertname: RaftKVArchiveStale, eval_time: 14m}
      - alertname: RaftKVArchiveStale
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "raftkv has an archive that has fallen behind. raftkv-ctl doctor names it."
      - {alertname: RaftKVArchiveUnverified, eval_time: 14m}
      - alertname: RaftKVArchiveUnverified
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: critical}
            exp_annotations:
              summary: "raftkv has an archive that may not restore all of its period. Run raftkv-ctl archive status."
      - {alertname: RaftKVArchiveBaseFails, eval_time: 14m}
      - alertname: RaftKVArchiveBaseFails
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: raftkv, severity: warning}
            exp_annotations:
              summary: "raftkv has an archive for which no base can be taken. See the archiver's log."
      - {alertname: RaftKVArchiveStale, eval_time: 35m}
