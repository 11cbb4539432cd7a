extension SettingCatalog {
    /// The variables that change nothing for a bridge.
    static let irrelevantVariables: [SettingFamily] = [
        SettingFamily(
            .irrelevant, "facts about the server",
            """
            aria_used_for_temp_tables character_set_system gtid_binlog_pos gtid_binlog_state gtid_current_pos
            gtid_slave_pos have_* hostname large_files_support large_page_size license locked_in_memory
            lower_case_file_system protocol_version server_uid system_time_zone version version_*
            wsrep_patch_version wsrep_start_position
            """),
        SettingFamily(
            .irrelevant, "the state of one session",
            """
            character_set_client character_set_connection character_set_database character_set_filesystem
            character_set_results collation_connection collation_database default_master_connection error_count
            external_user gtid_seq_no identity in_transaction insert_id last_gtid last_insert_id proxy_user
            pseudo_slave_mode pseudo_thread_id rand_seed1 rand_seed2 skip_parallel_replication skip_replication
            sql_log_bin system_versioning_asof timestamp warning_count wsrep_gtid_seq_no
            """),
        SettingFamily(
            .irrelevant, "other names of classified settings",
            """
            binlog_space_limit expire_logs_days old slave_parallel_workers storage_engine transaction_isolation
            transaction_read_only wsrep_causal_reads wsrep_provider_*
            """),
        SettingFamily(
            .irrelevant, "settings without effect",
            """
            alter_algorithm date_format datetime_format debug_no_thread_alarm ignore_builtin_innodb max_tmp_tables
            metadata_locks_* old_alter_table time_format wsrep_drupal_282555_workaround
            wsrep_mysql_replication_bundle
            """),
        SettingFamily(
            .irrelevant, "logs and monitoring",
            """
            core_file general_log general_log_file log_disabled_statements log_error log_output
            log_queries_not_using_indexes log_slow_* log_warnings long_query_time max_digest_length max_error_count
            min_examined_row_limit note_verbosity performance_schema performance_schema_* profiling
            profiling_history_size progress_report_time session_track_* slow_launch_time slow_query_log
            slow_query_log_file sql_log_off sql_notes sql_warnings userstat wsrep_dbug_option wsrep_debug
            wsrep_log_conflicts wsrep_notify_cmd wsrep_status_file
            """),
        SettingFamily(
            .irrelevant, "the optimizer and its statistics",
            """
            analyze_* eq_range_index_dive_limit expensive_subquery_limit histogram_*
            in_predicate_conversion_threshold innodb_stats_* join_cache_level max_length_for_sort_data
            max_rowid_filter_size max_seeks_for_key mhnsw_ef_search new_mode optimizer_* use_stat_tables
            """),
        SettingFamily(
            .irrelevant, "memory and caches",
            """
            big_tables binlog_cache_size binlog_file_cache_size binlog_stmt_cache_size bulk_insert_buffer_size
            host_cache_size innodb_adaptive_hash_index innodb_adaptive_hash_index_* innodb_buf_dump_status_frequency
            innodb_buffer_pool_* innodb_change_buffer_max_size innodb_change_buffering innodb_log_buffer_size
            innodb_old_blocks_* innodb_open_files innodb_sort_buffer_size join_buffer_* large_pages
            max_heap_table_size max_session_mem_used max_tmp_session_space_usage max_tmp_total_space_usage
            mhnsw_max_cache_size mrr_buffer_size open_files_limit preload_buffer_size query_alloc_block_size
            query_cache_* query_prealloc_size range_alloc_block_size read_buffer_size read_rnd_buffer_size
            rowid_merge_buff_size sort_buffer_size sql_buffer_result stored_program_cache table_definition_cache
            table_open_cache table_open_cache_instances tmp_disk_table_size tmp_memory_table_size tmp_table_size
            transaction_alloc_block_size transaction_prealloc_size
            """),
        SettingFamily(
            .irrelevant, "InnoDB's disk access",
            """
            innodb_adaptive_flushing innodb_adaptive_flushing_lwm innodb_autoextend_increment
            innodb_data_file_buffering innodb_data_file_write_through innodb_disable_sort_file_cache
            innodb_doublewrite innodb_fast_shutdown innodb_flush_method innodb_flush_neighbors innodb_flush_sync
            innodb_flushing_avg_loops innodb_io_capacity innodb_io_capacity_max innodb_linux_aio
            innodb_log_checkpoint_now innodb_log_file_* innodb_log_spin_wait_delay innodb_log_write_ahead_size
            innodb_lru_* innodb_max_dirty_pages_* innodb_numa_interleave innodb_random_read_ahead
            innodb_read_ahead_threshold innodb_read_io_threads innodb_temp_data_file_path innodb_tmpdir
            innodb_use_atomic_writes innodb_use_native_aio innodb_write_io_threads
            """),
        SettingFamily(
            .irrelevant, "InnoDB's housekeeping",
            """
            innodb_alter_copy_bulk innodb_cmp_per_index_enabled innodb_compression_failure_threshold_pct
            innodb_compression_level innodb_compression_pad_pct_max innodb_deadlock_* innodb_defragment
            innodb_defragment_* innodb_fatal_semaphore_wait_threshold innodb_fill_factor
            innodb_immediate_scrub_data_uncompressed innodb_index_shrink innodb_instant_alter_column_allowed
            innodb_max_purge_* innodb_max_undo_log_size innodb_monitor_* innodb_online_alter_log_max_size
            innodb_prefix_index_cluster_optimization innodb_print_all_deadlocks innodb_purge_*
            innodb_spin_wait_delay innodb_status_output innodb_status_output_locks innodb_sync_spin_loops
            innodb_table_locks innodb_truncate_temporary_tablespace_now innodb_undo_log_truncate
            column_compression_*
            """),
        SettingFamily(
            .irrelevant, "the upkeep of full-text indexes",
            """
            ft_query_expansion_limit ft_stopword_file innodb_ft_aux_table innodb_ft_cache_size
            innodb_ft_enable_diag_print innodb_ft_num_word_optimize innodb_ft_result_cache_limit
            innodb_ft_sort_pll_degree innodb_ft_total_cache_size innodb_ft_user_stopword_table
            innodb_optimize_fulltext_only
            """),
        SettingFamily(
            .irrelevant, "key rotation and temporary files",
            """
            encrypt_tmp_disk_tables encrypt_tmp_files innodb_default_encryption_key_id
            innodb_encrypt_temporary_tables innodb_encryption_*
            """),
        SettingFamily(
            .irrelevant, "MyISAM and Aria, whose rows a bridge does not ship",
            """
            aria_* binlog_direct_non_transactional_updates concurrent_insert default_tmp_storage_engine
            delay_key_write delayed_* flush flush_time keep_files_on_create key_buffer_size key_cache_*
            low_priority_updates max_binlog_stmt_cache_size max_delayed_threads max_insert_delayed_threads
            max_write_lock_count myisam_* skip_external_locking
            """),
        SettingFamily(
            .irrelevant, "networks and threads",
            """
            back_log connect_timeout deadlock_search_depth_* deadlock_timeout_* extra_max_connections extra_port
            interactive_timeout max_connect_errors net_buffer_length net_retry_count proxy_protocol_networks
            redirect_url skip_networking ssl_* tcp_* thread_cache_size thread_pool_* thread_stack tls_version
            """),
        SettingFamily(
            .irrelevant, "applications' privileges and SQL",
            """
            allow_suspicious_udfs automatic_sp_privileges disconnect_on_expired_password max_password_errors
            max_sp_recursion_depth old_passwords secure_auth secure_file_priv skip_show_database sql_if_exists
            standard_compliant_cte system_versioning_insert_history updatable_views_with_limit
            """),
        SettingFamily(
            .irrelevant, "installation",
            """
            basedir character_sets_dir ignore_db_dirs init_file lc_messages_dir log_tc_size pid_file plugin_dir
            plugin_maturity sync_frm
            """),
        SettingFamily(
            .irrelevant, "details of native replication",
            """
            binlog_commit_wait_usec binlog_gtid_index_* binlog_optimize_thread_scheduling log_bin_index
            max_relay_log_size relay_log_basename relay_log_index relay_log_info_file report_* rpl_semi_sync_*
            slave_abort_blocking_timeout slave_load_tmpdir slave_parallel_max_queued slave_transaction_retry_*
            sync_relay_log
            """),
        SettingFamily(
            .irrelevant, "details of Galera",
            """
            wsrep_convert_lock_to_trx wsrep_data_home_dir wsrep_load_data_splitting wsrep_recover wsrep_sr_store
            wsrep_sst_donor wsrep_trx_fragment_unit
            """),
        SettingFamily(
            .irrelevant, "common plugins",
            """
            aws_key_management_* cracklib_password_check_* feedback_* file_key_management_* gssapi_*
            hashicorp_key_management_* pam_* password_reuse_check_* query_response_time_* server_audit_*
            simple_password_check_* sql_error_log_*
            """),
    ]
}
