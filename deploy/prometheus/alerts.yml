# See docs/operating/monitoring.md#dashboard-and-alerts for how to respond to each alert.
# The rules expect the scrape job to be named `ombak`, as in prometheus.yml.
groups:
  - name: ombak
    rules:
      - alert: OmbakDown
        expr: up{job="ombak"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is unreachable."

      - alert: OmbakStoreFailed
        expr: ombak_store_failed == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes. If its disk is full, free some space."

      - alert: OmbakStoreUnresponsive
        expr: ombak_store_sync_age_seconds >= 20 or ombak_cassandra_lease_remaining_seconds == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot complete writes, because its disk or Cassandra does not respond."

      - alert: OmbakStoreDamaged
        expr: ombak_store_damaged_files > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found corrupt files. Run `ombak status` to list them."

      - alert: OmbakDiskFilling
        expr: ombak_store_disk_free_bytes < 1e9 + clamp_max(ombak_store_tables_bytes, 10e9)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of free disk space."

      - alert: OmbakWritesStall
        expr: rate(ombak_room_wait_seconds_sum[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, {{ $value | humanize }} writes are stalled on average."

      - alert: OmbakKeysNearLimit
        expr: ombak_idempotency_keys > 0.8 * ombak_idempotency_keys_max
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit on idempotency keys."

      - alert: OmbakExpiryBehind
        expr: ombak_expiry_delay_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} removes expired objects {{ $value | humanizeDuration }} late."

      - alert: OmbakConnectionLimit
        # At the limit, only metrics_listen can be scraped, so this also fires shortly before. pbc and http share a limit.
        expr: >-
          max without (door) (ombak_connections_blocked) == 1
          or sum without (door) (ombak_connections{door=~"pbc|http"}) > 0.9 * max without (door) (ombak_connections_max{door="pbc"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is at or near its connection limit. At the limit, `ombak status` names the clients."

      - alert: OmbakCertificateEnding
        expr: ombak_tls_certificate_expiration_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."

      - alert: OmbakStandbyBehind
        expr: ombak_standby_connected == 0 or ombak_standby_changes_behind > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.standby }} is disconnected from or lagging behind {{ $labels.instance }}."

      - alert: OmbakGroupMemberNotReady
        # A learner is not ready while it catches up, which the next alert covers.
        expr: ombak_ready{check="group"} == 0 unless on (instance) (ombak_group_role{role="learner"} == 1 and on (instance) ombak_group_has_primary == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach etcd, or its replication group is unavailable."

      - alert: OmbakGroupMemberOut
        expr: ombak_group_member_in_sync == 0 or ombak_group_member_changes_behind > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that group member {{ $labels.member }} is down or lagging."

      - alert: OmbakBackupOld
        expr: time() - ombak_last_backup_timestamp_seconds > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old."

      - alert: OmbakClockJumped
        expr: ombak_clock_jump_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped by {{ $value | humanizeDuration }}."

      - alert: OmbakArchiveBehind
        expr: ombak_archive_lag_seconds > 60 and on (job, instance) ombak_archive_restorable_age_seconds > 60
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} is missing writes from the last {{ $value | humanizeDuration }}."

      - alert: OmbakArchiveFailing
        expr: ombak_archive_failing == 1 or (ombak_archive_lag_seconds unless on (job, instance) ombak_archive_restorable_age_seconds) > 3600
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} is failing or has no base backup. Run `ombak status` for details."

      - alert: OmbakArchiveGap
        expr: increase(ombak_archive_gaps_total[1h]) > 0 or (ombak_archive_gaps_total > 0 unless ombak_archive_gaps_total offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.instance }} has a gap, and its standbys must resynchronize."

      - alert: OmbakArchiveStandbyBehind
        expr: ombak_archive_standby_lag_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its archive."

      - alert: OmbakArchivePrimarySilent
        expr: ombak_archive_primary_silence_seconds > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The primary of {{ $labels.instance }} has been silent for {{ $value | humanizeDuration }}."

      - alert: OmbakReplaced
        expr: ombak_archive_replaced == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting writes because its standby was promoted."

      - alert: OmbakArchiveStale
        expr: ombak_archive_stale == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves outdated data. See `ombak status` and docs/operating/failover.md."

      - alert: OmbakArchiveStrandedWrites
        expr: ombak_archive_stranded_writes > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} may lack writes that a former primary accepted. See docs/operating/failover.md."

      - alert: OmbakArchiveConflict
        expr: ombak_archive_conflict == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.instance }} has conflicting histories. See docs/operating/failover.md."

      - alert: OmbakDatacenterUnreachable
        expr: ombak_cassandra_datacenters_unreachable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach another datacenter. See docs/operating/datacenters.md."

      - alert: OmbakDatacenterBehind
        expr: ombak_cassandra_datacenter_lag_seconds > 120 and ombak_cassandra_datacenters_unreachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value | humanizeDuration }} behind the other datacenters."

      - alert: OmbakDatacenterConflict
        expr: ombak_cassandra_datacenter_conflict == 1
        labels: {severity: critical}
        annotations:
          summary: "Another datacenter has taken over, so {{ $labels.instance }} refuses writes."
