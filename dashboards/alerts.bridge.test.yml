# Tests of the alerts for a Galera bridge. Each check lists all alerts that fire.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy Galera cluster with one agent
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_raft_is_leader{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_database_state{job="wolfscale", instance="a", state="faulted"}', values: '0x90'}
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="a"}', values: '0x90'}
      - {series: 'wolfscale_bridge_capture_lag_seconds{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="healthy"}', values: '1x90'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="non-primary"}', values: '0x90'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a2", verdict="healthy"}', values: '1x90'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="a", endpoint="a1"}', values: '0x90'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="a", endpoint="a2"}', values: '0x90'}
      - {series: 'wolfscale_galera_binlog_retention_seconds{job="wolfscale", instance="a", endpoint="a1"}', values: '3600x90'}
      - {series: 'wolfscale_galera_binlog_retention_seconds{job="wolfscale", instance="a", endpoint="a2"}', values: '0x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m, exp_samples: []}

  - name: a switchover, during which one scrape finds both sites writable
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="a"}', values: '1x10 0x80'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="b"}', values: '0x9 1x80'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="healthy"}', values: '1x90'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="b", endpoint="b1", verdict="healthy"}', values: '1x90'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="a", endpoint="a1"}', values: '0x10 1x80'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="b", endpoint="b1"}', values: '1x9 0x80'}
      - {series: 'wolfscale_bridge_capture_lag_seconds{job="wolfscale", instance="a"}', values: '0x10 stale'}
      - {series: 'wolfscale_galera_binlog_retention_seconds{job="wolfscale", instance="a", endpoint="a1"}', values: '3600x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m, exp_samples: []}

  - name: a drill, during which the standby site is writable and falls behind
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_drill{job="wolfscale", instance="b"}', values: '1x30'}
      - {series: 'wolfscale_bridge_channel_lag_seconds{job="wolfscale", instance="b"}', values: '0+60x30'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="healthy"}', values: '1x30'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="b", endpoint="b1", verdict="healthy"}', values: '1x30'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="a", endpoint="a1"}', values: '0x30'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="b", endpoint="b1"}', values: '0x30'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30m, exp_samples: []}

  - name: the applier stops, and catches up after a repair
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="b"}', values: '1x4 0x14 1x20'}
      - {series: 'wolfscale_database_state{job="wolfscale", instance="b", state="faulted"}', values: '0x4 1x14 0x20'}
      - {series: 'wolfscale_bridge_channel_lag_seconds{job="wolfscale", instance="b"}', values: '0x4 0+60x14 900-60x15'}
      - {series: 'wolfscale_log_apply_lag_seconds{job="wolfscale", instance="b"}', values: '0x4 0+60x14 900-60x15'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="BridgeApplierStopped"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="BridgeLag"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 35m, exp_samples: []}

  - name: a diverged site stops its applier, and a diverged member of a cluster has none
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="b"}', values: '0x9'}
      - {series: 'wolfscale_database_state{job="wolfscale", instance="b", state="diverged"}', values: '1x4 0x4'}
      - {series: 'wolfscale_database_state{job="wolfscale", instance="db1", state="diverged"}', values: '0x4 1x4'}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - {labels: '{alertname="BridgeApplierStopped"}', value: 1}
          - {labels: '{alertname="DatabaseDiverged"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="DatabaseDiverged"}', value: 1}

  - name: the link fails, the log fills up, and the retention is raised in time
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="a"}', values: '0x90'}
      - {series: 'wolfscale_node_info{job="wolfscale", instance="b", node="b"}', values: '1x90'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="a", peer="b"}', values: '1x4 0x85'}
      - {series: 'wolfscale_bridge_at_risk_seconds{job="wolfscale", instance="a"}', values: '0x4 0+60x85'}
      - {series: 'wolfscale_bridge_capture_lag_seconds{job="wolfscale", instance="a"}', values: '0x19 0+60x70'}
      - {series: 'wolfscale_galera_binlog_retention_seconds{job="wolfscale", instance="a", endpoint="a1"}', values: '3600x59 2592000x30'}
      - {series: 'wolfscale_raft_is_leader{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_log_first_lsn{job="wolfscale", instance="a"}', values: '1x90'}
      - {series: 'wolfscale_log_last_lsn{job="wolfscale", instance="a"}', values: '1000x90'}
      - {series: 'wolfscale_member_applied_lsn{job="wolfscale", instance="a", member="b"}', values: '1x90'}
      - {series: 'wolfscale_log_size_bytes{job="wolfscale", instance="a"}', values: '0+5x19 100x70'}
      - {series: 'wolfscale_log_size_max_bytes{job="wolfscale", instance="a"}', values: '100x90'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="BridgeLinkDown"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 49m
        exp_samples:
          - {labels: '{alertname="BridgeLinkDown"}', value: 1}
          - {labels: '{alertname="BridgeWritesAtRisk"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="BridgeLinkDown"}', value: 1}
          - {labels: '{alertname="BridgeWritesAtRisk"}', value: 1}
          - {labels: '{alertname="BridgeBinlogsExpiring"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 61m
        exp_samples:
          - {labels: '{alertname="BridgeLinkDown"}', value: 1}
          - {labels: '{alertname="BridgeWritesAtRisk"}', value: 1}

  - name: binlogs age while the primary site's agent is offline
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="a"}', values: '1x9 0x50'}
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="a"}', values: '0x9 stale'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="a"}', values: '1x9 stale'}
      - {series: 'wolfscale_bridge_capture_lag_seconds{job="wolfscale", instance="a"}', values: '0x9 stale'}
      - {series: 'wolfscale_galera_binlog_retention_seconds{job="wolfscale", instance="a", endpoint="a1"}', values: '3600x9 stale'}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="BridgePrimaryUnreachable"}', value: 1}
          - {labels: '{alertname="NodeNotHealthy"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="BridgePrimaryUnreachable"}', value: 1}
          - {labels: '{alertname="NodeNotHealthy"}', value: 1}
          - {labels: '{alertname="BridgeBinlogsExpiring"}', value: 1}

  - name: the primary site's agent restarts
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="a"}', values: '1x4 0 0 1x5'}
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="a"}', values: '0x4 stale _ 0x5'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="a"}', values: '1x4 stale _ 1x5'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing", severity="critical"}', eval_time: 6m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: []}

  - name: with a witness, the primary site's lease expires and no site takes over
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="a"}', values: '1x4 0x5'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="a"}', values: '1x4 stale'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="b"}', values: '0x10'}
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="b"}', values: '1x10'}
      - {series: 'wolfscale_node_info{job="wolfscale", instance="w", role="witness"}', values: '1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname, topology) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="NobodyTakesWrites", topology="bridge"}', value: 1}
          - {labels: '{alertname="NodeNotHealthy", topology="bridge"}', value: 1}

  - name: a drill cannot discard its writes
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="b"}', values: '0x20'}
      - {series: 'wolfscale_healthy{job="wolfscale", instance="b"}', values: '0x20'}
      - {series: 'wolfscale_bridge_drill{job="wolfscale", instance="b"}', values: '1x20'}
      - {series: 'wolfscale_bridge_drill_failing{job="wolfscale", instance="b"}', values: '0x9 1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'count by (alertname, topology) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="NodeNotHealthy", topology="bridge"}', value: 1}

  - name: a witness's disk is full, and the agents keep losing contact
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_channel_running{job="wolfscale", instance="a"}', values: '0x20'}
      - {series: 'wolfscale_disk_takes_writes{job="wolfscale", instance="w"}', values: '1x9 0x10'}
      - {series: 'wolfscale_raft_leader_changes_total{job="wolfscale", instance="a"}', values: '1x9 2+1x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - expr: 'count by (alertname, topology) (ALERTS{alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="DiskFull", topology="bridge"}', value: 1}
          - {labels: '{alertname="ManyElections", topology="bridge"}', value: 1}

  - name: a forced failover while the old site runs, until its node is stopped
    interval: 1m
    input_series:
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="healthy"}', values: '1x9 0x5'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="b", endpoint="b1", verdict="healthy"}', values: '1x15'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="a", endpoint="a1"}', values: '0x15'}
      - {series: 'wolfscale_galera_read_only{job="wolfscale", instance="b", endpoint="b1"}', values: '1x4 0x10'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="BridgeTwoWritableSites"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: one node is partitioned, and later the cluster loses its quorum
    interval: 1m
    input_series:
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a1", verdict="non-primary"}', values: '1x15'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a2", verdict="healthy"}', values: '1x9 0x5'}
      - {series: 'wolfscale_galera_verdict{job="wolfscale", instance="a", endpoint="a2", verdict="non-primary"}', values: '0x9 1x5'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="GaleraNodeUnusable"}', value: 1}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="GaleraNodeUnusable"}', value: 1}
          - {labels: '{alertname="GaleraNonPrimary"}', value: 1}
