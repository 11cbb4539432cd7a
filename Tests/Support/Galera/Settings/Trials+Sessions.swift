extension Trials {
    /// What every session inherits, the agent's too: defaults, limits, password rules and TLS.
    static let sessions: TrialGroup = TrialGroup(
        name: "sessions", trials: SettingTrial.each([defaults, limits, security].joined(separator: "\n")) + tls)

    private static let defaults: String = """
        autocommit=OFF
        completion_type=CHAIN
        transaction_isolation=READ-COMMITTED
        sql_mode=ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES,ONLY_FULL_GROUP_BY,PAD_CHAR_TO_FULL_LENGTH,NO_AUTO_VALUE_ON_ZERO
        sql_safe_updates=ON
        old_mode=
        character_set_server=utf8mb4 & collation_server=utf8mb4_unicode_520_ci
        character_set_client_handshake=OFF
        character_set_collations=utf8mb4=utf8mb4_general_ci
        init_connect="SET NAMES latin1"
        default_time_zone=+05:30
        explicit_defaults_for_timestamp=OFF
        div_precision_increment=8
        default_week_format=3
        default_regex_flags=DOTALL
        lc_messages=de_DE
        lc_time_names=de_DE
        sysdate_is_now=ON
        event_scheduler=ON
        wsrep_auto_increment_control=OFF & auto_increment_increment=4 & auto_increment_offset=3
        query_cache_type=ON & query_cache_size=4M
        thread_handling=pool-of-threads
        low_priority_updates=ON
        default_tmp_storage_engine=Aria
        session_track_state_change=ON
        system_versioning_alter_history=KEEP
        innodb_snapshot_isolation=ON
        innodb_rollback_on_timeout=ON
        [global] sql_quote_show_create=OFF
        [global] sql_auto_is_null=ON
        block_encryption_mode=aes-256-cbc
        [global] foreign_key_checks=OFF
        [global] unique_checks=OFF
        [global] check_constraint_checks=OFF
        [global] sql_notes=OFF
        """

    /// `sql_select_limit` must not cut off SHOW VARIABLES, or `mariadb-backup` crashes, also in a cluster's own SST.
    private static let limits: String = """
        max_allowed_packet=2M
        innodb_compression_default=ON
        max_statement_time=10
        max_join_size=100000 & [global] sql_big_selects=OFF
        [global] sql_select_limit=1000
        group_concat_max_len=1024
        max_sort_length=64
        max_error_count=1
        max_recursive_iterations=100
        max_prepared_stmt_count=100
        max_connections=60
        max_user_connections=40
        max_session_mem_used=256M
        max_heap_table_size=1M & tmp_table_size=1M
        wait_timeout=10 & interactive_timeout=10
        idle_transaction_timeout=10
        idle_readonly_transaction_timeout=10
        idle_write_transaction_timeout=10
        net_read_timeout=10 & net_write_timeout=10
        lock_wait_timeout=5
        innodb_lock_wait_timeout=5
        """

    private static let security: String = """
        plugin_load_add=simple_password_check & simple_password_check_minimal_length=14
        plugin_load_add=password_reuse_check & password_reuse_check_interval=365
        default_password_lifetime=365 & disconnect_on_expired_password=ON & wsrep_sst_auth=dba:dba-secret
        strict_password_validation=OFF
        skip_name_resolve=OFF
        max_password_errors=5
        local_infile=OFF
        secure_file_priv=$NODE/files
        secure_timestamp=REPLICATION
        skip_show_database
        safe_user_create=ON
        automatic_sp_privileges=OFF
        """

    private static let tls: [SettingTrial] = [
        SettingTrial(
            """
            require_secure_transport=ON
            ssl_cert=$KEYS/api.pem & ssl_key=$KEYS/api.key & ssl_ca=$KEYS/ca.pem & tls_version=TLSv1.3
            [provider] socket.ssl=YES & [provider] socket.ssl_ca=$KEYS/ca.pem
            [provider] socket.ssl_cert=$KEYS/api.pem & [provider] socket.ssl_key=$KEYS/api.key
            [sst] ssl-mode=VERIFY_CA & [sst] tca=$KEYS/ca.pem & [sst] tcert=$KEYS/api.pem & [sst] tkey=$KEYS/api.key
            """
        ) {
            $0.agent = [
                "proxy": [#"database_tls = "required""#],
                "galera": [
                    #"tls_certificate = "$KEYS/api.pem""#, #"tls_private_key = "$KEYS/api.key""#,
                    #"tls_ca = "$KEYS/ca.pem""#,
                ],
            ]
        }
    ]
}
