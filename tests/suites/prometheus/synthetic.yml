# Tests alerts with synthetic series, because their real causes need two Cassandra datacenters or a shifted clock.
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
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmbakDatacenterUnreachable",instance="partitioned"}', value: 1}
          - {labels: '{alertname="OmbakDatacenterBehind",instance="slow"}', value: 1}
          - {labels: '{alertname="OmbakDatacenterConflict",instance="single"}', value: 1}
          - {labels: '{alertname="OmbakClockJumped",instance="jumped"}', value: 1}
