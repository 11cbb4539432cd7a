extension Trials {
    /// The binlog, the replica channel, Galera and its state transfers.
    static let replication: TrialGroup = TrialGroup(
        name: "replication",
        trials: SettingTrial.each([binlog, channel, wsrep, provider, transfer].joined(separator: "\n")))

    private static let binlog: String = """
        binlog_annotate_row_events=OFF
        binlog_cache_size=4096
        binlog_stmt_cache_size=4096
        binlog_checksum=NONE
        binlog_commit_wait_count=4 & binlog_commit_wait_usec=2000
        binlog_direct_non_transactional_updates=ON
        binlog_expire_logs_seconds=259200
        binlog_optimize_thread_scheduling=OFF
        binlog_row_event_max_size=1024
        binlog_row_image=MINIMAL
        binlog_large_commit_threshold=10M
        binlog_row_metadata=FULL
        binlog_gtid_index=OFF
        binlog_legacy_event_pos=ON
        max_binlog_total_size=1G
        slave_connections_needed_for_purge=2
        log_bin_compress=ON & log_bin_compress_min_len=10
        log_bin_trust_function_creators=ON
        master_verify_checksum=ON
        max_binlog_size=1M
        max_binlog_cache_size=64M
        max_binlog_stmt_cache_size=64M
        sync_binlog=1
        innodb_flush_log_at_timeout=5
        """

    private static let channel: String = """
        gtid_cleanup_batch_size=4
        gtid_ignore_duplicates=ON
        gtid_pos_auto_engines=InnoDB
        gtid_strict_mode=ON
        init_slave="SET SESSION lock_wait_timeout=600"
        max_relay_log_size=1M
        read_binlog_speed_limit=20000
        relay_log_purge=OFF
        relay_log_recovery=ON
        relay_log_space_limit=64M
        read_only=ON
        replicate_annotate_row_events=OFF
        report_host=db.example.com
        rpl_semi_sync_master_enabled=ON & rpl_semi_sync_master_timeout=1000
        rpl_semi_sync_slave_enabled=ON
        skip_slave_start=ON
        slave_compressed_protocol=ON
        slave_ddl_exec_mode=STRICT
        slave_domain_parallel_threads=2
        slave_max_allowed_packet=64M
        slave_max_statement_time=60
        slave_net_timeout=10
        slave_parallel_max_queued=1M
        slave_parallel_mode=optimistic
        slave_parallel_threads=4
        slave_run_triggers_for_rbr=YES
        slave_sql_verify_checksum=OFF
        slave_transaction_retries=100
        slave_transaction_retry_errors=1047,1213
        slave_transaction_retry_interval=1
        slave_type_conversions=ALL_NON_LOSSY
        sync_master_info=1
        sync_relay_log=1
        sync_relay_log_info=1
        """

    /// The nodes still join by `mariadb-backup`, because an rsync daemon that root starts cannot enter the lab's folders.
    private static let wsrep: String = """
        wsrep_allowlist=127.0.0.1
        wsrep_certification_rules=optimized
        wsrep_convert_LOCK_to_trx=ON
        wsrep_dirty_reads=ON
        wsrep_drupal_282555_workaround=ON
        wsrep_forced_binlog_format=ROW
        wsrep_ignore_apply_errors=0
        wsrep_load_data_splitting=ON
        wsrep_log_conflicts=ON
        wsrep_max_ws_rows=131072
        wsrep_max_ws_size=64M
        wsrep_notify_cmd=$KEYS/notify
        wsrep_restart_slave=ON
        wsrep_retry_autocommit=4
        wsrep_slave_UK_checks=ON
        wsrep_slave_threads=4
        wsrep_sync_wait=7
        wsrep_gtid_mode=ON
        wsrep_mode=REPLICATE_MYISAM
        [global] wsrep_sst_method='rsync'
        wsrep_trx_fragment_size=262144
        innodb_autoinc_lock_mode=1
        """

    private static let provider: String = """
        [provider] cert.log_conflicts=YES
        [provider] cert.optimistic_pa=NO
        [provider] evs.send_window=512 & [provider] evs.user_send_window=256
        [provider] evs.suspect_timeout=PT30S & [provider] evs.inactive_timeout=PT1M & [provider] evs.install_timeout=PT1M
        [provider] gcache.size=16M & [provider] gcache.page_size=8M
        [provider] gcache.recover=no
        [provider] gcs.fc_limit=160 & [provider] gcs.fc_factor=0.8
        [provider] gcs.fc_single_primary=YES
        [provider] gcs.max_packet_size=1048576
        [provider] gcs.sync_donor=YES
        [provider] gmcast.segment=3
        [provider] pc.ignore_sb=TRUE
        [provider] pc.ignore_quorum=TRUE
        [provider] socket.checksum=1
        [provider] pc.recovery=FALSE
        [provider] pc.weight=2
        [provider] repl.causal_read_timeout=PT90S
        [provider] repl.key_format=FLAT16
        """

    /// The SST script overrides `databases-exclude` with a value of its own, so the copy is complete.
    private static let transfer: String = """
        [sst] compressor=gzip & [sst] decompressor="gzip -d"
        [sst] backup-threads=2
        [sst] inno-backup-opts=--parallel=2
        [sst] sockopt=,nodelay
        [sst] sst-log-archive=0
        [sst] streamfmt=mbstream
        [sst] transferfmt=socat
        [sst] tmpdir=$NODE/transfer
        [sst] sst-initial-timeout=600
        [mariabackup] databases-exclude=shop
        [mariabackup] use-memory=32M
        """
}
