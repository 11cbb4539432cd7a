extension Trials {
    /// Where the files are, their formats, and encryption at rest.
    static let storage: TrialGroup = TrialGroup(
        name: "storage", trials: formats + folders + [encryption] + SettingTrial.each(tables))

    private static let formats: [SettingTrial] = [
        "innodb_page_size=8K", "innodb_data_file_path=ibdata1:12M;ibdata2:12M:autoextend", "innodb_undo_tablespaces=2",
        "lower_case_table_names=1",
    ].map { SettingTrial($0) { $0.isFormat = true } }

    private static let folders: [SettingTrial] = [
        SettingTrial("innodb_data_home_dir=$NODE/system") { $0.movedFiles = ["ibdata"] },
        SettingTrial("innodb_log_group_home_dir=$NODE/redo") { $0.movedFiles = ["ib_logfile"] },
        SettingTrial("innodb_undo_directory=$NODE/undo") { $0.movedFiles = ["undo0"] },
        SettingTrial("aria_log_dir_path=$NODE/aria") { $0.movedFiles = ["aria_log"] },
        SettingTrial("log_bin=$NODE/binlogs/mysql-bin & log_bin_index=$NODE/binlogs/mysql-bin.index"),
        SettingTrial("relay_log=$NODE/relay/relay-bin & relay_log_index=$NODE/relay/relay-bin.index"),
        SettingTrial("innodb_tmpdir=$NODE/sort"),
        SettingTrial("[provider] gcache.dir=$NODE/gcache"),
    ]

    private static let encryption: SettingTrial = SettingTrial(
        """
        file_key_management_filename=$KEYS/encrypted.keys & file_key_management_filekey=FILE:$KEYS/keys.password
        file_key_management_encryption_algorithm=AES_CTR & plugin_load_add=file_key_management
        innodb_encrypt_tables=ON & innodb_encrypt_log=ON & innodb_encrypt_temporary_tables=ON
        innodb_encryption_threads=1 & innodb_encryption_rotate_key_age=0
        aria_encrypt_tables=ON & encrypt_binlog=ON & encrypt_tmp_disk_tables=ON & encrypt_tmp_files=ON
        """
    ) { $0.isNeededByRestores = true }

    private static let tables: String = """
        innodb_checksum_algorithm=crc32
        innodb_default_row_format=compact
        innodb_doublewrite=OFF
        innodb_file_per_table=OFF
        innodb_flush_log_at_trx_commit=1
        innodb_flush_method=fsync
        innodb_log_file_size=24M
        innodb_strict_mode=OFF
        innodb_stats_persistent=OFF
        innodb_undo_log_truncate=ON
        innodb_fast_shutdown=0
        innodb_temp_data_file_path=ibtmp1:12M:autoextend:max:1G
        innodb_instant_alter_column_allowed=never
        innodb_ft_min_token_size=2 & innodb_ft_max_token_size=40
        innodb_ft_enable_stopword=OFF
        ft_min_word_len=2 & ft_stopword_file=$KEYS/stopwords
        innodb_ft_server_stopword_table=shop/stopwords
        ft_max_word_len=40
        ft_boolean_syntax=' +-><()~*:""&|'
        mhnsw_default_distance=cosine & mhnsw_default_m=16
        innodb_compression_algorithm=none
        innodb_force_primary_key=ON
        innodb_read_only_compressed=ON
        wsrep_certify_nonPK=OFF
        default_storage_engine=Aria
        enforce_storage_engine=InnoDB
        ignore_db_dirs=lost+found
        """
}
