# Prometheus loads these alerting rules through `rule_files`; see docs/monitoring.md.
groups:
  - name: wolfscale
    rules:
      - alert: WolfScaleNodeDown
        expr: up{job="wolfscale"} == 0
        for: 1m
        annotations:
          summary: 'The node''s process or machine is down, or the network to it.'
      - alert: WolfScaleNoTargets
        expr: absent(up{job="wolfscale"})
        for: 1m
        annotations:
          summary: 'Prometheus knows no node, so no other rule can fire: check the nodes and their service discovery.'
      - alert: WolfScaleNoWriter
        expr: max(wolfscale_mariadb_writable) == 0
        for: 1m
        annotations:
          summary: 'No member takes writes: see the findings on any node''s dashboard.'
      - alert: WolfScaleNoMargin
        expr: max(wolfscale_raft_spare_voters) < 1
        for: 5m
        annotations:
          summary: 'If one more voter is lost, writes stop: start the missing ones. With two voters this always holds.'
      - alert: WolfScaleSlowMember
        expr: wolfscale_slow == 1
        for: 5m
        annotations:
          summary: 'The {{ $labels.resource }} of {{ $labels.instance }} is far slower than the others'': look at its machine.'
      - alert: WolfScaleNoSuccessor
        expr: max(wolfscale_raft_spare_leaders) < 1 and max(wolfscale_raft_members{suffrage="voter"}) > 1
        for: 1m
        annotations:
          summary: 'If the leader fails, writes stop: no other voter has a MariaDB that could take over.'
      - alert: WolfScaleSlowFailover
        expr: min(wolfscale_failover_seconds) > 30 < +Inf
        for: 5m
        annotations:
          summary: 'Even the best follower is far behind, and a failover would wait for it.'
      - alert: WolfScaleFlowControl
        expr: rate(wolfscale_flow_control_seconds_total[5m]) > 0.1
        for: 10m
        annotations:
          summary: 'The leader slows commits, since no follower keeps up: check their disks and load.'
      - alert: WolfScaleElections
        expr: increase(wolfscale_raft_leader_changes_total[15m]) > 4
        annotations:
          summary: 'The leader changes often: check load, disks and the network of the members.'
      - alert: WolfScaleReplicaLags
        expr: wolfscale_mariadb_lag_seconds > 30
        for: 5m
        annotations:
          summary: 'A replica applies more slowly than the leader commits, or is busy with one long statement.'
      - alert: WolfScaleDataDiffers
        expr: max(wolfscale_verify_differing_tables) > 0
        annotations:
          summary: 'The members'' data differs: wolfscale verify shows where, and repairs it.'
      - alert: WolfScaleChangesSkipped
        expr: max(wolfscale_last_resorts_unaccepted) > 0
        annotations:
          summary: 'A forced recovery may have skipped changes: wolfscale status names the tables.'
      - alert: WolfScaleDataDamaged
        expr: wolfscale_mariadb_data_sound == 0
        annotations:
          summary: 'A table of this member is corrupt, wrong or disputed: wolfscale status names it.'
      - alert: WolfScaleDatabaseNotServing
        expr: sum by (instance) (wolfscale_mariadb_state{wolfscale_mariadb_state=~"replica|primary|none"}) == 0
        for: 10m
        annotations:
          summary: 'A member''s MariaDB has been stopped, recovering or copying data for ten minutes.'
      - alert: WolfScaleSlowDisk
        expr: histogram_quantile(0.99, rate(wolfscale_wal_fsync_seconds_bucket[5m])) > 0.1
        for: 10m
        annotations:
          summary: 'Each commit waits for the disks of a majority.'
      - alert: WolfScaleProcessSaturated
        expr: wolfscale_process_busy_ratio >= 0.9
        for: 10m
        annotations:
          summary: 'A proxy worker or a node''s process has no time to spare: wolfscale status says what helps.'
      - alert: WolfScaleDiskNearlyFull
        expr: wolfscale_disk_free_bytes / wolfscale_disk_total_bytes < 0.1
        for: 10m
        annotations:
          summary: 'The log and MariaDB''s data need room; a node whose disk is full gives leadership away.'
      - alert: WolfScaleCertificateExpires
        expr: wolfscale_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 10m
        annotations:
          summary: 'A certificate of your own expires within a week: the node''s findings name its file.'
      - alert: WolfScaleUnknownOutcomes
        expr: increase(wolfscale_proxy_outcomes_unknown_total[15m]) > 0
        annotations:
          summary: 'Clients got error 1180: nobody knows whether their statement was committed.'
      - alert: WolfScaleNotRestorable
        expr: time() - max(wolfscale_backup_restorable_to_timestamp_seconds) > 600
        for: 5m
        annotations:
          summary: 'The store lacks the recent log, or has no backup: wolfscale status says why.'
      - alert: WolfScaleBackupStale
        expr: max(wolfscale_backup_stale) == 1
        annotations:
          summary: 'Scheduled backups have been missed: wolfscale status says why.'
      - alert: WolfScaleBackupFails
        expr: max(wolfscale_backup_failing) == 1
        for: 15m
        annotations:
          summary: 'Uploads to the store fail: wolfscale status has the reason.'
      - alert: WolfScaleRestoreSuspect
        expr: max(wolfscale_backup_suspect) == 1
        annotations:
          summary: 'A restore may give wrong data until the next backup has ended: wolfscale status names the tables.'
      - alert: WolfScaleDrillFailed
        expr: max(wolfscale_backup_drill_failed) == 1
        annotations:
          summary: 'The last drill of a restore has failed: its report is in the store.'
      - alert: WolfScaleArchiveGap
        expr: max(wolfscale_backup_gaps) > max(min_over_time(wolfscale_backup_gaps[6h]))
        annotations:
          summary: 'The archive of the log has a new gap: wolfscale backup list shows the restorable times.'
