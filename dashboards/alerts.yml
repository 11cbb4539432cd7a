# Alerts for Prometheus. Name this file in `rule_files` of prometheus.yml, and use one job per cluster.
# They expect the job `wolfscale`, as in docs/reference/metrics.md, which also says what each alert means.
# severity: critical should wake somebody, warning can wait until the morning.
# runbook: a page of the manual, where the package installs it on the hosts.
# Only the agents of Galera sites report wolfscale_bridge_channel_running, so rules recognise a bridge by it.
# An alert that needs other steps on a bridge has a second rule there, with the same name and the label `topology`.
groups:
  - name: wolfscale
    rules:
      # `up` says 0 for hosts that do not answer. Without it, this alert would be silent when all are down.
      - alert: NobodyTakesWrites
        expr: >-
          (max by (job) (wolfscale_database_writable unless wolfscale_database_locked_seconds > 10)
          or 0 * max by (job) (up{job="wolfscale"})) == 0
          unless on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No database of the cluster takes writes."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#the-cluster-takes-no-writes
      - alert: DiskFull
        expr: >-
          wolfscale_disk_takes_writes == 0
          unless on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so its agent stores no more writes."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#a-disk-is-full
      - alert: ClientsRefused
        expr: 'wolfscale_database_refuses_clients == 1'
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} has reached max_connections. New clients get error 1040."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#new-clients-get-error-1040
      - alert: NodeNotHealthy
        expr: >-
          (wolfscale_healthy == 0 or up{job="wolfscale"} == 0)
          unless on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not do its job, or does not answer. GET /health says why."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#a-member-is-not-active
      - alert: MemberAway
        expr: >-
          max by (job, state) (wolfscale_members{state=~"offline|needs_provision"}) > 0
          unless on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Members that are {{ $labels.state }}: {{ $value }}. The cluster can lose fewer hosts now."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#a-member-is-not-active
      - alert: CommitWithoutQuorum
        expr: 'wolfscale_guarantee_broken == 1'
        labels: {severity: warning}
        annotations:
          summary: "A commit on {{ $labels.instance }} went through without a majority."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#commits-without-a-quorum
      - alert: DatabaseDiverged
        expr: >-
          (wolfscale_orphans > 0 or wolfscale_database_state{state="diverged"} == 1)
          unless on (job, instance) wolfscale_bridge_channel_running
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.instance }} had writes that the cluster has not."
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#a-database-has-diverged
      # `increase` estimates: three changes may count as 3.1.
      - alert: ManyElections
        expr: >-
          max by (job) (increase(wolfscale_raft_leader_changes_total[15m])) >= 4
          unless on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        labels: {severity: warning}
        annotations:
          summary: 'The leader changed {{ $value | printf "%.0f" }} times in 15 minutes.'
          runbook: /usr/share/doc/wolfscale/docs/cluster/runbook.md#the-leader-changes-repeatedly
      - alert: FollowerBehind
        expr: 'wolfscale_log_apply_lag_seconds > 60 unless on (job) wolfscale_bridge_channel_running'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          runbook: /usr/share/doc/wolfscale/docs/run/tune.md#slow-followers
      - alert: DelayedMemberHeld
        expr: 'wolfscale_delay_held == 1'
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The delayed member {{ $labels.instance }} is held, so its log keeps growing."
          runbook: /usr/share/doc/wolfscale/docs/run/delayed.md#bring-a-table-back
      - alert: SlowDisk
        expr: 'histogram_quantile(0.99, rate(wolfscale_log_sync_duration_seconds_bucket[5m])) > 0.1'
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow: one sync in a hundred takes over {{ $value | humanizeDuration }}."
          runbook: /usr/share/doc/wolfscale/docs/run/tune.md#a-disk-is-slow
      # A full log is normal: it is kept until it reaches its limit. What counts is who still needs its beginning.
      - alert: LogFillsUp
        expr: >-
          wolfscale_member_applied_lsn
          < on (job, instance) group_left ()
          (wolfscale_log_first_lsn + 0.1 * (wolfscale_log_last_lsn - wolfscale_log_first_lsn))
          and on (job, instance) wolfscale_log_size_bytes / wolfscale_log_size_max_bytes > 0.9
          and on (job, instance) wolfscale_raft_is_leader == 1
          unless on (job) wolfscale_bridge_channel_running
          unless on (job, instance, member) wolfscale_member_delayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The log is full, and {{ $labels.member }} needs its oldest part. Soon {{ $labels.member }} will need a copy."
          runbook: /usr/share/doc/wolfscale/docs/run/tune.md#log-retention
      # Of a member that does not answer, NodeNotHealthy and MemberAway tell. Here both ends live, and the line does not.
      - alert: LinkDown
        expr: >-
          wolfscale_link_up == 0
          and on (job, peer) label_replace(wolfscale_node_info, "peer", "$1", "node", "(.*)")
          unless on (job) wolfscale_bridge_channel_running
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}, although both run."
          runbook: /usr/share/doc/wolfscale/docs/run/monitor.md#link-states
      - alert: CertificateEnds
        expr: 'wolfscale_tls_certificate_end_seconds - time() < 14 * 86400'
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}. Then it loses its connections."
          runbook: /usr/share/doc/wolfscale/docs/run/security.md#certificate-renewal
      - alert: ListenerCertificateExpires
        expr: 'wolfscale_tls_listener_certificate_end_seconds - time() < 14 * 86400'
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.listener }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: /usr/share/doc/wolfscale/docs/run/security.md#use-your-own-certificates
      - alert: BackupFails
        expr: 'max by (job) (wolfscale_backup_failing) == 1'
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster cannot make backups. `wolfscale status` says why."
          runbook: /usr/share/doc/wolfscale/docs/run/backup.md#backups-fail
      # The second half: there is no copy at all.
      - alert: NoNewBackup
        expr: >-
          time() - max by (job) (wolfscale_backup_last_copy_seconds)
          > 2 * max by (job) (wolfscale_backup_interval_seconds)
          or max by (job) (wolfscale_backup_interval_seconds)
          unless max by (job) (wolfscale_backup_last_copy_seconds)
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The data was not backed up for twice as long as backup.schedule says."
          runbook: /usr/share/doc/wolfscale/docs/run/backup.md#backups-fail
      - alert: BackupNotTried
        expr: >-
          time() - max by (job) (wolfscale_backup_last_trial_seconds)
          > 2 * max by (job) (wolfscale_backup_trial_interval_seconds)
          or max by (job) (wolfscale_backup_trial_interval_seconds)
          unless max by (job) (wolfscale_backup_last_trial_seconds)
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "No backup was restored for a trial for long. Run `wolfscale backup check`."
          runbook: /usr/share/doc/wolfscale/docs/run/backup.md#check-backups
      - alert: RowsDiffer
        expr: 'max by (job) (wolfscale_verification_differed_seconds) > 0'
        labels: {severity: warning}
        annotations:
          summary: "Members have different rows, accounts or definitions. `wolfscale verify` names them."
          runbook: /usr/share/doc/wolfscale/docs/run/verify.md#repair
      - alert: RowsNotCompared
        expr: >-
          time() - max by (job) (wolfscale_verification_last_seconds)
          > max by (job) (wolfscale_verification_interval_seconds)
          or max by (job) (wolfscale_verification_interval_seconds)
          unless max by (job) (wolfscale_verification_last_seconds)
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "The rows of all members were not compared for long. Run `wolfscale verify`."
          runbook: /usr/share/doc/wolfscale/docs/run/verify.md
      - alert: ProxyNearlyFull
        expr: 'wolfscale_proxy_clients / wolfscale_proxy_clients_max > 0.9'
        labels: {severity: warning}
        annotations:
          summary: "The proxy on {{ $labels.instance }} has nearly as many clients as it allows. Raise proxy.max_connections."
          runbook: /usr/share/doc/wolfscale/docs/use/proxy.md#limits
      - alert: TokensGuessed
        expr: 'sum by (job) (rate(wolfscale_api_requests_total{status="401"}[5m])) > 1'
        labels: {severity: warning}
        annotations:
          summary: "Somebody tries tokens of the HTTP API. The warnings in the log say from where."
          runbook: /usr/share/doc/wolfscale/docs/run/security.md#invalid-tokens
      - alert: WeakSecret
        expr: 'wolfscale_weak_secrets > 0'
        labels: {severity: warning}
        annotations:
          summary: "A key, secret or token of {{ $labels.instance }} can be guessed. `wolfscale status` names it."
          runbook: /usr/share/doc/wolfscale/docs/run/security.md#weak-secrets
  - name: wolfscale-bridge
    rules:
      # Only an agent with a vote can tell: that of the primary site, or any agent of a bridge with a witness.
      - alert: NobodyTakesWrites
        expr: >-
          (max by (job) (wolfscale_database_writable) or 0 * max by (job) (up{job="wolfscale"})) == 0
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
          and on (job) wolfscale_node_info{role=~"voter|witness"}
        for: 30s
        labels: {severity: critical, topology: bridge}
        annotations:
          summary: "No site takes writes, as far as the agents can tell. Run `wolfscale status` for the cause."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-site-is-down
      # A lost site and a stopped agent look the same from outside. The wait lets an agent restart.
      - alert: BridgePrimaryUnreachable
        expr: >-
          (max by (job) (wolfscale_database_writable) or 0 * max by (job) (up{job="wolfscale"})) == 0
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
          unless on (job) wolfscale_node_info{role=~"voter|witness"}
        for: 2m
        labels: {severity: critical, topology: bridge}
        annotations:
          summary: "The primary site's agent does not answer. Its nodes may still take writes, which no standby receives. Run `wolfscale failover` only if the site is lost."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-site-is-down
      # A site in a drill fails its health check on purpose, so that no load balancer sends clients there.
      - alert: NodeNotHealthy
        expr: >-
          (wolfscale_healthy == 0 or up{job="wolfscale"} == 0)
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
          unless on (job, instance) (wolfscale_bridge_drill == 1 unless wolfscale_bridge_drill_failing == 1)
        for: 1m
        labels: {severity: warning, topology: bridge}
        annotations:
          summary: "The agent {{ $labels.instance }} does not answer, or its site does not work. Run `wolfscale status`."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-site-is-down
      - alert: MemberAway
        expr: >-
          max by (job, state) (wolfscale_members{state=~"offline|needs_provision"}) > 0
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        for: 5m
        labels: {severity: warning, topology: bridge}
        annotations:
          summary: "Sites or witnesses that are {{ $labels.state }}: {{ $value }}. Run `wolfscale status`."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-site-is-down
      - alert: DatabaseDiverged
        expr: >-
          (wolfscale_orphans > 0 or wolfscale_database_state{state="diverged"} == 1)
          and on (job, instance) wolfscale_bridge_channel_running
        labels: {severity: warning, topology: bridge}
        annotations:
          summary: "The site of {{ $labels.instance }} has writes that the primary site lacks. Run `wolfscale repair`."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-site-has-diverged
      - alert: DiskFull
        expr: >-
          wolfscale_disk_takes_writes == 0
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        labels: {severity: critical, topology: bridge}
        annotations:
          summary: "The disk of the agent {{ $labels.instance }} is full, so it stores no more writes. Do not purge the nodes' binlogs."
          runbook: /usr/share/doc/wolfscale/docs/run/monitor.md#an-agents-disk-is-full
      - alert: ManyElections
        expr: >-
          max by (job) (increase(wolfscale_raft_leader_changes_total[15m])) >= 4
          and on (job) last_over_time(wolfscale_bridge_channel_running[1d])
        labels: {severity: warning, topology: bridge}
        annotations:
          summary: "The agents have repeatedly lost contact or restarted in the last 15 minutes. Check the links between the sites."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#the-link-is-down
      - alert: BridgeMissesWrites
        expr: 'wolfscale_bridge_misses_writes == 1'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Some writes at the site of {{ $labels.instance }} do not cross the bridge."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#writes-that-the-bridge-would-miss
      - alert: BridgeDataDiffers
        expr: 'wolfscale_row_check_differing_tables > 0'
        labels: {severity: critical}
        annotations:
          summary: "The site of {{ $labels.instance }} has wrong data. `wolfscale status` names the table and the next step."
          runbook: /usr/share/doc/wolfscale/docs/bridge/row-check.md#when-a-difference-is-found
      # A repair can end between two scrapes.
      - alert: BridgeDataRepaired
        expr: 'increase(wolfscale_row_check_repairs_total[1h]) > 0'
        labels: {severity: warning}
        annotations:
          summary: "The site of {{ $labels.instance }} had wrong data, and was repaired. Make a new backup."
          runbook: /usr/share/doc/wolfscale/docs/bridge/row-check.md#the-automatic-repair
      - alert: BridgeRowsUnchecked
        expr: 'changes(wolfscale_row_check_until_seconds[1h]) == 0'
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "The rows of {{ $labels.endpoint }} have not been checked for a day. See `wolfscale status`."
          runbook: /usr/share/doc/wolfscale/docs/bridge/row-check.md#after-a-break
      - alert: BridgeApplierStopped
        expr: >-
          wolfscale_database_state{state=~"faulted|diverged"} == 1
          and on (job, instance) wolfscale_bridge_channel_running
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The site of {{ $labels.instance }} is {{ $labels.state }}, and applies nothing until you repair it. Run `wolfscale repair`."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#the-applier-has-stopped
      - alert: BridgeLag
        expr: >-
          wolfscale_bridge_channel_lag_seconds > 60
          unless on (job, instance) wolfscale_database_state{state=~"faulted|diverged"} == 1
          unless on (job, instance) wolfscale_raft_is_leader == 1
          unless on (job, instance) wolfscale_bridge_drill == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The site of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#the-standby-site-is-behind
      - alert: BridgeWritesAtRisk
        expr: 'wolfscale_bridge_at_risk_seconds > 60'
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The writes of the last {{ $value | humanizeDuration }} are only at the site of {{ $labels.instance }}."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#writes-are-at-risk
      - alert: BridgeLinkDown
        expr: 'wolfscale_link_up == 0 and on (job) wolfscale_bridge_channel_running'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no link to {{ $labels.peer }}."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#the-link-is-down
      - alert: BridgeTwoWritableSites
        expr: >-
          count by (job) (group by (job, instance) (wolfscale_galera_read_only == 0
          and on (job, instance, endpoint) wolfscale_galera_verdict{verdict=~"healthy|degraded|donor|desynced"} == 1
          unless on (job, instance) wolfscale_bridge_drill == 1)) > 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} sites take writes, so their data can diverge."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#two-sites-are-writable
      - alert: GaleraNonPrimary
        expr: >-
          count by (job, instance) (wolfscale_galera_verdict{verdict="non-primary"} == 1)
          unless on (job, instance) wolfscale_galera_verdict{verdict=~"healthy|degraded|donor|desynced"} == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The Galera cluster of {{ $labels.instance }} has lost its quorum."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-galera-cluster-is-non-primary
      - alert: GaleraNodeUnusable
        expr: >-
          group by (job, instance, endpoint)
          (wolfscale_galera_verdict{verdict=~"non-primary|rejecting|mismatched|unreachable"} == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the Galera node {{ $labels.endpoint }}."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#a-galera-cluster-is-non-primary
      # When the oldest unread binlog reaches half of its retention. The last value is kept while the agent is offline.
      - record: instance:unshipped_binlogs:alert_time_seconds
        expr: >-
          time() - max by (job, instance) (wolfscale_bridge_capture_lag_seconds)
          + min by (job, instance) (wolfscale_galera_binlog_retention_seconds > 0) / 2
          or instance:unshipped_binlogs:alert_time_seconds and on (job, instance) up == 0
      - alert: BridgeBinlogsExpiring
        expr: 'time() > instance:unshipped_binlogs:alert_time_seconds'
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Binlogs that {{ $labels.instance }} has not read are past half of their retention."
          runbook: /usr/share/doc/wolfscale/docs/bridge/runbook.md#binlogs-are-about-to-expire
