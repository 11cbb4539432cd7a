extension SettingCatalog {
    /// The variables that must be equal on all nodes of all sites.
    static let equalVariables: [SettingFamily] = [
        SettingFamily(
            .equal(.refusesJoinAndRedirectsReads), "names of tables",
            "lower_case_table_names",
            note: """
                the sites store and look up the names of tables differently, which stops replication or the \
                applications
                """),
        SettingFamily(
            .equal(.redirectsReads), "results of queries",
            """
            block_encryption_mode character_set_collations character_set_server collation_server default_regex_flags
            default_week_format div_precision_increment group_concat_max_len init_connect lc_time_names
            max_recursive_iterations max_sort_length old_mode sql_auto_is_null sql_mode sql_select_limit time_zone
            tx_isolation
            """,
            note: "results change after a failover"),
        SettingFamily(
            .equal(.refusesJoin), "definitions of tables",
            """
            default_storage_engine enforce_storage_engine innodb_compression_default innodb_file_per_table
            innodb_force_primary_key innodb_read_only_compressed innodb_strict_mode mhnsw_default_distance
            mhnsw_default_m wsrep_certify_nonpk
            """,
            note: "a statement that succeeds at the primary site stops a standby site, or creates another table there"),
        SettingFamily(
            .equal(.refusesJoin), "password validation plugins",
            "cracklib_password_check simple_password_check",
            note: "a password that the primary site accepts stops a standby site"),
        SettingFamily(
            .equal(.warns), "limits of rows and transactions",
            """
            innodb_default_row_format innodb_page_size max_binlog_cache_size slave_max_allowed_packet
            wsrep_max_ws_rows wsrep_max_ws_size
            """,
            note: "a large row or transaction that the primary site accepts can stop a standby site"),
        SettingFamily(
            .equal(.warns), "full-text search",
            """
            ft_boolean_syntax ft_max_word_len ft_min_word_len innodb_ft_enable_stopword innodb_ft_max_token_size
            innodb_ft_min_token_size innodb_ft_server_stopword_table
            """,
            note: "full-text searches find other rows after a failover"),
        SettingFamily(
            .equal(.warns), "logins",
            "skip_name_resolve",
            note: "accounts with host names work at only one site"),
        SettingFamily(
            .equal(.warns), "plugins",
            "plugin_load_add",
            note: """
                tables and accounts that need a storage engine, data type, parser, compression or authentication \
                plugin fail where it is not loaded
                """),
    ]

    /// The variables that a bridge depends on, and that may have any value or belong to one site.
    static let supportedVariables: [SettingFamily] = [
        SettingFamily(
            .perSite, "ids",
            "server_id gtid_domain_id wsrep_gtid_domain_id wsrep_cluster_name wsrep_node_name",
            note: "`bridge prepare` chooses the GTID domains, and the agent keeps them apart"),
        SettingFamily(
            .perSite, "addresses",
            """
            bind_address port socket wsrep_allowlist wsrep_cluster_address wsrep_node_address
            wsrep_node_incoming_address wsrep_sst_receive_address
            """,
            note: """
                the agent finds the nodes by wsrep_node_incoming_address. For a physical copy, wsrep_allowlist \
                must admit its host
                """),
        SettingFamily(
            .perSite, "directories",
            """
            datadir tmpdir log_bin_basename relay_log aria_log_dir_path innodb_data_file_path innodb_data_home_dir
            innodb_log_group_home_dir innodb_undo_directory
            """,
            note: "each node may have its own directories. A seed reads them from the option files"),
        SettingFamily(
            .perSite, "Galera",
            "wsrep_on wsrep_provider wsrep_provider_options wsrep_sst_auth",
            note: "a site is a Galera cluster, or one server without wsrep_provider"),
        SettingFamily(
            .supported, "state that the agent controls",
            "read_only sync_master_info sync_relay_log_info innodb_flush_log_at_timeout",
            note: "the agent changes these while it runs"),
        SettingFamily(
            .supported, "durability",
            "sync_binlog innodb_flush_log_at_trx_commit binlog_expire_logs_seconds",
            note: "`bridge check` reports what a power cut can lose, and how long binlogs last"),
        SettingFamily(
            .supported, "binlog",
            """
            binlog_annotate_row_events binlog_commit_wait_count binlog_gtid_index binlog_large_commit_threshold
            binlog_legacy_event_pos binlog_row_event_max_size binlog_row_metadata encrypt_binlog log_bin_compress
            log_bin_compress_min_len master_verify_checksum max_binlog_size
            """,
            note: """
                compressed transactions are not batched. encrypt_binlog does not encrypt the agent's log
                """),
        SettingFamily(
            .supported, "applier",
            """
            gtid_cleanup_batch_size gtid_ignore_duplicates gtid_pos_auto_engines read_binlog_speed_limit
            relay_log_recovery relay_log_space_limit replicate_annotate_row_events slave_compressed_protocol
            slave_ddl_exec_mode slave_domain_parallel_threads slave_net_timeout slave_parallel_mode
            slave_parallel_threads slave_sql_verify_checksum slave_transaction_retries slave_type_conversions
            """,
            note: "they also apply to the bridge's replica channel"),
        SettingFamily(
            .supported, "semi-synchronous replication",
            "rpl_semi_sync_master_enabled rpl_semi_sync_slave_enabled",
            note: "the agent acknowledges no commits, so a server needs replicas of its own for that"),
        SettingFamily(
            .supported, "Galera",
            """
            auto_increment_increment auto_increment_offset wsrep_auto_increment_control wsrep_certification_rules
            wsrep_dirty_reads wsrep_ignore_apply_errors wsrep_restart_slave wsrep_retry_autocommit
            wsrep_slave_threads wsrep_slave_uk_checks wsrep_sync_wait innodb_autoinc_lock_mode
            """),
        SettingFamily(
            .supported, "maintenance of a node",
            "wsrep_desync wsrep_reject_queries",
            note: "the agent moves to another node"),
        SettingFamily(
            .supported, "defaults of sessions",
            """
            check_constraint_checks completion_type explicit_defaults_for_timestamp foreign_key_checks
            idle_readonly_transaction_timeout idle_transaction_timeout idle_write_transaction_timeout
            innodb_lock_wait_timeout innodb_rollback_on_timeout innodb_snapshot_isolation lc_messages
            lock_wait_timeout max_allowed_packet max_join_size max_statement_time net_read_timeout net_write_timeout
            query_cache_size query_cache_type sql_big_selects sql_safe_updates system_versioning_alter_history
            unique_checks wait_timeout
            """,
            note: "the agent's sessions set their own values where it matters"),
        SettingFamily(
            .supported, "storage",
            """
            innodb_checksum_algorithm innodb_compression_algorithm innodb_encrypt_log innodb_encrypt_tables
            innodb_undo_tablespaces aria_encrypt_tables
            """,
            note: "to restore a physical backup, the agent needs the same key and compression plugins"),
        SettingFamily(
            .supported, "connections",
            """
            default_password_lifetime local_infile max_connections max_user_connections require_secure_transport
            strict_password_validation thread_handling
            """,
            note: "with require_secure_transport, set proxy.database_tls"),
    ]
}
