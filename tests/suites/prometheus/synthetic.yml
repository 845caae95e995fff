# Tests alerts with synthetic series, because their real causes are hard to arrange in watch.py.
rule_files: [../../../deploy/prometheus/alerts.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    input_series:
      - {series: 'ombak_cassandra_datacenters_unreachable{instance="healthy"}', values: 0x19 1}
      - {series: 'ombak_cassandra_datacenter_lag_seconds{instance="healthy"}', values: 8x20}
      - {series: 'ombak_cassandra_datacenter_conflict{instance="healthy"}', values: 0x20}
      - {series: 'ombak_cassandra_datacenters_unreachable{instance="partitioned"}', values: 1x20}
      - {series: 'ombak_cassandra_datacenter_lag_seconds{instance="partitioned"}', values: 8+30x20}
      - {series: 'ombak_cassandra_datacenters_unreachable{instance="healed"}', values: 1x16 0x3}
      - {series: 'ombak_cassandra_datacenter_lag_seconds{instance="healed"}', values: 8+30x16 400-60x3}
      - {series: 'ombak_cassandra_datacenters_unreachable{instance="slow"}', values: 0x20}
      - {series: 'ombak_cassandra_datacenter_lag_seconds{instance="slow"}', values: 8+20x20}
      - {series: 'ombak_cassandra_datacenter_conflict{instance="single"}', values: 0x19 1}
      - {series: 'ombak_clock_jump_seconds{instance="healthy"}', values: 0x19 3600}
      - {series: 'ombak_clock_jump_seconds{instance="jumped"}', values: 0x15 3600x4}
      - {series: 'ombak_store_sync_age_seconds{instance="healthy"}', values: 0 30 60 0 3x16}
      - {series: 'ombak_store_sync_age_seconds{instance="hung"}', values: 0x19 25}
      - {series: 'ombak_cassandra_lease_remaining_seconds{instance="healthy"}', values: 20x20}
      - {series: 'ombak_cassandra_lease_remaining_seconds{instance="expired"}', values: 20x19 0}
      - {series: 'ombak_connections_blocked{instance="healthy",door="pbc"}', values: 0x19 1}
      - {series: 'ombak_connections_blocked{instance="blocked",door="grpc"}', values: 1x20}
      - {series: 'ombak_connections{instance="healthy",door="pbc"}', values: 80x20}
      - {series: 'ombak_connections{instance="healthy",door="grpc"}', values: 80x20}
      - {series: 'ombak_connections_max{instance="healthy",door="pbc"}', values: 100x20}
      - {series: 'ombak_connections{instance="crowded",door="pbc"}', values: 50x20}
      - {series: 'ombak_connections{instance="crowded",door="http"}', values: 45x20}
      - {series: 'ombak_connections_max{instance="crowded",door="pbc"}', values: 100x20}
      - {series: 'ombak_archive_primary_silence_seconds{instance="healthy"}', values: 30x19 65}
      - {series: 'ombak_archive_primary_silence_seconds{instance="orphaned"}', values: 0+30x20}
      - {series: 'ombak_idempotency_keys{instance="healthy"}', values: 80x20}
      - {series: 'ombak_idempotency_keys_max{instance="healthy"}', values: 100x20}
      - {series: 'ombak_idempotency_keys{instance="crowded"}', values: 81x20}
      - {series: 'ombak_idempotency_keys_max{instance="crowded"}', values: 100x20}
      - {series: 'ombak_expiry_delay_seconds{instance="healthy"}', values: 0x19 3600}
      - {series: 'ombak_expiry_delay_seconds{instance="slow"}', values: 400x20}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmbakKeysNearLimit",instance="crowded"}', value: 1}
          - {labels: '{alertname="OmbakExpiryBehind",instance="slow"}', value: 1}
          - {labels: '{alertname="OmbakDatacenterUnreachable",instance="partitioned"}', value: 1}
          - {labels: '{alertname="OmbakDatacenterBehind",instance="slow"}', value: 1}
          - {labels: '{alertname="OmbakDatacenterConflict",instance="single"}', value: 1}
          - {labels: '{alertname="OmbakClockJumped",instance="jumped"}', value: 1}
          - {labels: '{alertname="OmbakStoreUnresponsive",instance="hung"}', value: 1}
          - {labels: '{alertname="OmbakStoreUnresponsive",instance="expired"}', value: 1}
          - {labels: '{alertname="OmbakConnectionLimit",instance="blocked"}', value: 1}
          - {labels: '{alertname="OmbakConnectionLimit",instance="crowded"}', value: 1}
          - {labels: '{alertname="OmbakArchivePrimarySilent",instance="orphaned"}', value: 1}
