# Tests of alerts.yml that span days, in larger steps: promtool test rules dashboards/alerts*.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1h
tests:
  - name: faults of single parts
    interval: 5m
    input_series:
      - {series: 'wolfscale_node_info{job="wolfscale", instance="db2:8080", node="db2"}', values: '1x1000'}
      - {series: 'wolfscale_link_up{job="wolfscale", instance="db1:8080", peer="db2"}', values: '0x1000'}
      - {series: 'wolfscale_disk_takes_writes{job="wolfscale", instance="db1:8080"}', values: '0x1000'}
      - {series: 'wolfscale_guarantee_broken{job="wolfscale", instance="db1:8080"}', values: '1x1000'}
      - {series: 'wolfscale_orphans{job="wolfscale", instance="db1:8080"}', values: '2x1000'}
      - {series: 'wolfscale_delay_held{job="wolfscale", instance="db1:8080"}', values: '1x1000'}
      - {series: 'wolfscale_log_apply_lag_seconds{job="wolfscale", instance="db1:8080"}', values: '300x1000'}
      - {series: 'wolfscale_tls_certificate_end_seconds{job="wolfscale", instance="db1:8080"}', values: '864000x1000'}
      - {series: 'wolfscale_tls_listener_certificate_end_seconds{job="wolfscale", instance="db1:8080", listener="proxy"}', values: '864000x1000'}
      - {series: 'wolfscale_backup_failing{job="wolfscale", instance="db1:8080"}', values: '1x1000'}
      - {series: 'wolfscale_database_refuses_clients{job="wolfscale", instance="db1:8080"}', values: '1x1000'}
      - {series: 'wolfscale_backup_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '86400x1000'}
      - {series: 'wolfscale_backup_last_copy_seconds{job="wolfscale", instance="db1:8080"}', values: '0x1000'}
      - {series: 'wolfscale_backup_trial_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '604800x1000'}
      - {series: 'wolfscale_verification_interval_seconds{job="wolfscale", instance="db1:8080"}', values: '86400x1000'}
      - {series: 'wolfscale_verification_differed_seconds{job="wolfscale", instance="db1:8080"}', values: '7x1000'}
      - {series: 'wolfscale_proxy_clients{job="wolfscale", instance="db1:8080"}', values: '1900x1000'}
      - {series: 'wolfscale_proxy_clients_max{job="wolfscale", instance="db1:8080"}', values: '2000x1000'}
    promql_expr_test:
      - expr: 'group by (alertname, severity) (ALERTS{alertstate="firing"})'
        eval_time: 80h
        exp_samples:
          - {labels: '{alertname="BackupFails", severity="warning"}', value: 1}
          - {labels: '{alertname="BackupNotTried", severity="warning"}', value: 1}
          - {labels: '{alertname="CertificateEnds", severity="warning"}', value: 1}
          - {labels: '{alertname="ClientsRefused", severity="critical"}', value: 1}
          - {labels: '{alertname="CommitWithoutQuorum", severity="warning"}', value: 1}
          - {labels: '{alertname="DatabaseDiverged", severity="warning"}', value: 1}
          - {labels: '{alertname="DelayedMemberHeld", severity="warning"}', value: 1}
          - {labels: '{alertname="DiskFull", severity="critical"}', value: 1}
          - {labels: '{alertname="FollowerBehind", severity="warning"}', value: 1}
          - {labels: '{alertname="LinkDown", severity="warning"}', value: 1}
          - {labels: '{alertname="ListenerCertificateExpires", severity="warning"}', value: 1}
          - {labels: '{alertname="NoNewBackup", severity="warning"}', value: 1}
          - {labels: '{alertname="ProxyNearlyFull", severity="warning"}', value: 1}
          - {labels: '{alertname="RowsDiffer", severity="warning"}', value: 1}
          - {labels: '{alertname="RowsNotCompared", severity="warning"}', value: 1}

  - name: the row check stays at a break on one of two nodes
    interval: 5m
    input_series:
      - {series: 'wolfscale_row_check_until_seconds{job="wolfscale", instance="bridge-b:8080", endpoint="b1:3306"}', values: '0+300x400'}
      - {series: 'wolfscale_row_check_until_seconds{job="wolfscale", instance="bridge-b:8080", endpoint="b2:3306"}', values: '0x400'}
    promql_expr_test:
      - expr: 'group by (alertname, endpoint) (ALERTS{alertstate="firing"})'
        eval_time: 30h
        exp_samples: [{labels: '{alertname="BridgeRowsUnchecked", endpoint="b2:3306"}', value: 1}]
