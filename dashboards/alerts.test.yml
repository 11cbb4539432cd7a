# Tests of alerts.yml: promtool test rules dashboards/alerts*.test.yml
# Each test lists all alerts that fire. Times count from 1970, so 86400 is one day.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # The log is full, as it is meant to be. Somebody upgrades the three hosts, so the leader changes three times.
  - name: a healthy, busy cluster
    interval: 1m
    input_series:
      - &up1 {series: 'up{job="wolfscale", instance="db1:8080"}', values: '1x300'}
      - &up2 {series: 'up{job="wolfscale", instance="db2:8080"}', values: '1x300'}
      - {series: 'up{job="wolfscale", instance="db3:8080"}', values: '1x300'}
      - &healthy1 {series: 'wolfscale_healthy{job="wolfscale", instance="db1:8080"}', values: '1x300'}
      - &healthy2 {series: 'wolfscale_healthy{job="wolfscale", instance="db2:8080"}', values: '1x300'}
      - {series: 'wolfscale_healthy{job="wolfscale", instance="db3:8080"}', values: '1x300'}
      - &info1 {series: 'wolfscale_node_info{job="wolfscale", instance="db1:8080", node="db1"}', values: '1x300'}
      - &info2 {series: 'wolfscale_node_info{job="wolfscale", instance="db2:8080", node="db2"}', values: '1x300'}
      - {series: 'wolfscale_node_info{job="wolfscale", instance="db3:8080", node="db3"}', values: '1x300'}
      - &writable1 {series: 'wolfscale_database_writable{job="wolfscale", instance="db1:8080"}', values: '1x300'}
      - &writable2 {series: 'wolfscale_database_writable{job="wolfscale", instance="db2:8080"}', values: '0x300'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="db3:8080"}', values: '0x300'}
      - &leads {series: 'wolfscale_raft_is_leader{job="wolfscale", instance="db1:8080"}', values: '1x300'}
      - {series: 'wolfscale_raft_leader_changes_total{job="wolfscale", instance="db1:8080"}', values: '1x100 2x4 3x4 4x300'}
      - &size {series: 'wolfscale_log_size_bytes{job="wolfscale", instance="db1:8080"}', values: '2.14e10x300'}
      - &most {series: 'wolfscale_log_size_max_bytes{job="wolfscale", instance="db1:8080"}', values: '2.147e10x300'}
      - &first {series: 'wolfscale_log_first_lsn{job="wolfscale", instance="db1:8080"}', values: '1000+1000x300'}
      - &last {series: 'wolfscale_log_last_lsn{job="wolfscale", instance="db1:8080"}', values: '101000+1000x300'}
      - &applied2 {series: 'wolfscale_member_applied_lsn{job="wolfscale", instance="db1:8080", member="db2"}', values: '100900+1000x300'}
      - {series: 'wolfscale_member_applied_lsn{job="wolfscale", instance="db1:8080", member="db3"}', values: '100800+1000x300'}
      - {series: 'wolfscale_log_apply_lag_seconds{job="wolfscale", instance="db2:8080"}', values: '0 1 3 0 2x296'}
      - {series: 'wolfscale_log_sync_duration_seconds_bucket{job="wolfscale", instance="db1:8080", le="0.01"}', values: '0+6000x300'}
      - {series: 'wolfscale_log_sync_duration_seconds_bucket{job="wolfscale", instance="db1:8080", le="+Inf"}', values: '0+6000x300'}
      - {series: 'wolfscale_members{job="wolfscale", instance="db1:8080", state="offline"}', values: '0x300'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="db1:8080", peer="db2"}', values: '1x300'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="db1:8080", peer="db3"}', values: '1x300'}
      - {series: 'wolfscale_disk_takes_writes{job="wolfscale", instance="db1:8080"}', values: '1x300'}
      - {series: 'wolfscale_guarantee_broken{job="wolfscale", instance="db1:8080"}', values: '0x300'}
      - {series: 'wolfscale_orphans{job="wolfscale", instance="db1:8080"}', values: '0x300'}
      - {series: 'wolfscale_database_state{job="wolfscale", instance="db1:8080", state="diverged"}', values: '0x300'}
      - {series: 'wolfscale_tls_certificate_end_seconds{job="wolfscale", instance="db1:8080"}', values: '2592000x300'}
      - {series: 'wolfscale_backup_failing{job="wolfscale", instance="db1:8080"}', values: '0x100 1x12 0x190'}
      - {series: 'wolfscale_backup_trial_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '604800x300'}
      - {series: 'wolfscale_backup_last_trial_seconds{job="wolfscale", instance="db1:8080"}', values: '0x300'}
      - {series: 'wolfscale_database_locked_seconds{job="wolfscale", instance="db1:8080"}', values: '0x110 4 0x190'}
      - {series: 'wolfscale_database_refuses_clients{job="wolfscale", instance="db1:8080"}', values: '0x111 1 0x190'}
      - {series: 'wolfscale_backup_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '86400x300'}
      - {series: 'wolfscale_backup_last_copy_seconds{job="wolfscale", instance="db1:8080"}', values: '0x300'}
      - {series: 'wolfscale_verification_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '86400x300'}
      - {series: 'wolfscale_verification_last_seconds{job="wolfscale", instance="db1:8080"}', values: '0x300'}
      - {series: 'wolfscale_proxy_clients{job="wolfscale", instance="db1:8080"}', values: '300x300'}
      - {series: 'wolfscale_proxy_clients_max{job="wolfscale", instance="db1:8080"}', values: '2000x300'}
      - {series: 'wolfscale_api_requests_total{job="wolfscale", instance="db1:8080", status="401"}', values: '0+2x300'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 112m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5h, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 5h, exp_samples: []}

  # db3 fails after ten minutes. The others go on, and 90 minutes later their log hardly reaches back to it.
  - name: a lost host
    interval: 1m
    input_series:
      - *up1
      - *up2
      - {series: 'up{job="wolfscale", instance="db3:8080"}', values: '1x10 0x290'}
      - *healthy1
      - *healthy2
      - {series: 'wolfscale_healthy{job="wolfscale", instance="db3:8080"}', values: '1x10 stale'}
      - *info1
      - *info2
      - {series: 'wolfscale_node_info{job="wolfscale", instance="db3:8080", node="db3"}', values: '1x10 stale'}
      - *writable1
      - *writable2
      - *leads
      - *size
      - *most
      - *first
      - *last
      - *applied2
      - {series: 'wolfscale_member_applied_lsn{job="wolfscale", instance="db1:8080", member="db3"}', values: '100800+1000x9 110800x290'}
      - {series: 'wolfscale_members{job="wolfscale", instance="db1:8080", state="offline"}', values: '0x10 1x290'}
      - {series: 'wolfscale_members{job="wolfscale", instance="db2:8080", state="offline"}', values: '0x10 1x290'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="db1:8080", peer="db3"}', values: '1x10 0x290'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="db2:8080", peer="db3"}', values: '1x10 0x290'}
    promql_expr_test:
      - expr: 'group by (alertname, severity, instance) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NodeNotHealthy", severity="warning", instance="db3:8080"}', value: 1}
          - {labels: '{alertname="MemberAway", severity="warning"}', value: 1}
      - expr: 'group by (alertname, severity, instance, member) (ALERTS{alertstate="firing"})'
        eval_time: 110m
        exp_samples:
          - {labels: '{alertname="NodeNotHealthy", severity="warning", instance="db3:8080"}', value: 1}
          - {labels: '{alertname="MemberAway", severity="warning"}', value: 1}
          - {labels: '{alertname="LogFillsUp", severity="warning", instance="db1:8080", member="db3"}', value: 1}

  # Two of three hosts fail after ten minutes, the last one ten minutes later.
  - name: a lost cluster
    interval: 1m
    input_series:
      - {series: 'up{job="wolfscale", instance="db1:8080"}', values: '1x10 0x290'}
      - {series: 'up{job="wolfscale", instance="db2:8080"}', values: '1x20 0x280'}
      - {series: 'up{job="wolfscale", instance="db3:8080"}', values: '1x10 0x290'}
      - {series: 'wolfscale_healthy{job="wolfscale", instance="db1:8080"}', values: '1x10 stale'}
      - {series: 'wolfscale_healthy{job="wolfscale", instance="db2:8080"}', values: '1x10 0x9 stale'}
      - {series: 'wolfscale_healthy{job="wolfscale", instance="db3:8080"}', values: '1x10 stale'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="db1:8080"}', values: '1x10 stale'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="db2:8080"}', values: '0x20 stale'}
      - {series: 'wolfscale_database_writable{job="wolfscale", instance="db3:8080"}', values: '0x10 stale'}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: []}
      - &nobody
        expr: 'group by (alertname, severity) (ALERTS{alertstate="firing", severity="critical"})'
        eval_time: 15m
        exp_samples: [{labels: '{alertname="NobodyTakesWrites", severity="critical"}', value: 1}]
      - {<<: *nobody, eval_time: 25m}
      - {<<: *nobody, eval_time: 4h}
      - expr: 'count(ALERTS{alertstate="firing", alertname="NodeNotHealthy"})'
        eval_time: 25m
        exp_samples: [{labels: '{}', value: 3}]

  - name: a lock on the leader's whole server
    interval: 1m
    input_series:
      - *up1
      - *writable1
      - *writable2
      - {series: 'wolfscale_database_locked_seconds{job="wolfscale", instance="db1:8080"}', values: '0x10 20+60x290'}
    promql_expr_test:
      - *nobody

  - name: rates that are too high
    interval: 1m
    input_series:
      - {series: 'wolfscale_raft_leader_changes_total{job="wolfscale", instance="db1:8080"}', values: '0+1x60'}
      - {series: 'wolfscale_log_sync_duration_seconds_bucket{job="wolfscale", instance="db1:8080", le="0.1"}', values: '0+50x60'}
      - {series: 'wolfscale_log_sync_duration_seconds_bucket{job="wolfscale", instance="db1:8080", le="1"}', values: '0+100x60'}
      - {series: 'wolfscale_log_sync_duration_seconds_bucket{job="wolfscale", instance="db1:8080", le="+Inf"}', values: '0+100x60'}
      - {series: 'wolfscale_api_requests_total{job="wolfscale", instance="db1:8080", status="401"}', values: '0+600x60'}
      - {series: 'wolfscale_weak_secrets{job="wolfscale", instance="db1:8080"}', values: '1x60'}
    promql_expr_test:
      - expr: 'group by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="ManyElections", severity="warning"}', value: 1}
          - {labels: '{alertname="SlowDisk", severity="warning"}', value: 1}
          - {labels: '{alertname="TokensGuessed", severity="warning"}', value: 1}
          - {labels: '{alertname="WeakSecret", severity="warning"}', value: 1}

  - name: wrong rows at a standby site, which are repaired
    interval: 1m
    input_series:
      - {series: 'wolfscale_row_check_differing_tables{job="wolfscale", instance="bridge-b:8080"}', values: '0x4 1 0x9'}
      - {series: 'wolfscale_row_check_repairs_total{job="wolfscale", instance="bridge-b:8080"}', values: '0x5 1x9'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{labels: '{alertname="BridgeDataDiffers", severity="critical"}', value: 1}]
      - expr: 'count by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{alertname="BridgeDataRepaired", severity="warning"}', value: 1}]

  - name: a replication filter on a Galera node
    interval: 1m
    input_series:
      - {series: 'wolfscale_bridge_misses_writes{job="wolfscale", instance="bridge-a:8080"}', values: '0x4 1x10'}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 3m, exp_samples: []}
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 8m
        exp_samples: [{labels: '{alertname="BridgeMissesWrites"}', value: 1}]
