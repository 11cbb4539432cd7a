extension SettingCatalog {
    /// The items of `wsrep_provider_options`.
    static let providerOptions: [SettingFamily] = [
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["3"]), feature: "replication", enforcement: .refused, isDynamic: false)),
            "commit order",
            "repl.commit_order",
            note: "the nodes commit in different orders, so their GTIDs differ"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["FALSE", "NO", "OFF", "0"]), feature: "a split of the site", enforcement: .warned
                )), "quorum",
            "pc.ignore_sb pc.ignore_quorum",
            note: "both parts of a split cluster take writes, and the bridge ships those of only one"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["NO", "FALSE", "OFF", "0"]), feature: "physical copies", enforcement: .warned)),
            "flow control",
            "gcs.sync_donor",
            note: "a node that sends a physical copy slows down or stops its whole site's commits"),
        SettingFamily(
            .perSite, "addresses",
            "base_host base_port gmcast.listen_addr ist.recv_addr",
            note: "a physical copy is requested at the node's group port"),
        SettingFamily(
            .supported, "TLS between the nodes",
            "socket.ssl socket.ssl_ca socket.ssl_cert socket.ssl_key",
            note: """
                for a physical copy, the agent needs galera.tls_certificate, galera.tls_private_key and \
                galera.tls_ca
                """),
        SettingFamily(
            .supported, "membership and flow control",
            """
            cert.optimistic_pa evs.inactive_timeout evs.suspect_timeout gcache.recover gcache.size gcs.fc_limit
            gcs.fc_single_primary gmcast.segment pc.recovery pc.weight repl.causal_read_timeout repl.key_format
            socket.checksum
            """),
        SettingFamily(
            .irrelevant, "other names of classified settings",
            "gcs.fc_master_slave repl.max_ws_size"),
        SettingFamily(
            .irrelevant, "logs",
            "cert.log_conflicts debug gcs.fc_debug"),
        SettingFamily(
            .irrelevant, "the write-set cache",
            "base_dir gcache.*"),
        SettingFamily(
            .irrelevant, "group communication",
            """
            evs.* gcomm.thread_prio gcs.check_appl_proto gcs.fc_factor gcs.max_packet_size gcs.max_throttle
            gcs.recv_q_hard_limit gcs.recv_q_soft_limit gcs.stateless gcs.vote_policy gmcast.* ist.recv_bind
            pc.announce_timeout pc.bootstrap pc.checksum pc.linger pc.npvo pc.version pc.wait_prim
            pc.wait_prim_timeout protonet.* repl.proto_max socket.*
            """),
    ]

    /// The options of the SST script and of `mariadb-backup`, with `_` for `-`. A donor obeys its own option files.
    static let transferOptions: [SettingFamily] = [
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values([""]), feature: "physical copies", enforcement: .whenUsed)),
            "partial copies",
            "databases databases_exclude databases_file tables tables_exclude tables_file",
            note: "the copy lacks tables, so it fails and names them"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values([""]), feature: "physical copies", enforcement: .whenUsed)),
            "locks",
            "no_lock",
            note: "the copy has no exact position, so it fails"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values([""]), feature: "physical copies", enforcement: .whenUsed)),
            "formats",
            "compress incremental_basedir incremental_lsn",
            note:
                "the agent cannot unpack such files, so the copy fails at the first one. Use compressor instead of compress"
        ),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values(["mbstream"]), feature: "physical copies", enforcement: .whenUsed)),
            "formats",
            "streamfmt",
            note: "the agent cannot unpack another format, so the copy fails at once"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .without(["1"]), feature: "physical copies", enforcement: .whenUsed)),
            "formats",
            "encrypt",
            note: "the agent cannot decrypt a stream with a shared key, so the copy fails at once. TLS (2 to 4) works"),
        SettingFamily(
            .supported, "options for mariadb-backup",
            "inno_backup_opts",
            note: "the agent checks the copy, whatever they are"),
        SettingFamily(
            .supported, "stream",
            "compressor ssl_mode transferfmt",
            note: "the agent unpacks zstd, gzip, lz4, xz and bzip2, if its host has the program"),
        SettingFamily(
            .irrelevant, "speed and logs",
            """
            backup_threads close_files compress_chunk_size compress_threads core_file extended_validation log
            log_copy_interval log_innodb_page_corruption open_files_limit parallel progress rlimit sockopt
            sst_initial_timeout sst_log_archive sst_log_archive_dir sst_syslog syslog syslog_tag throttle time
            use_memory verbose
            """),
        SettingFamily(
            .irrelevant, "the joiner's steps, which the agent does itself",
            """
            apply_log copy_back cpat decompress decompressor export force_non_empty_directories inno_apply_opts
            inno_move_opts move_back prepare remove_original sst_special_dirs
            """),
        SettingFamily(
            .irrelevant, "the donor's login and certificates",
            """
            check_privileges defaults_group extra_port host password port protocol secure_auth socket ssl ssl_*
            startup_wait_timeout tca tcapath tcert thread_handling tkey tls_version use_extra user wsrep_sst_auth
            """),
        SettingFamily(
            .irrelevant, "details of an encrypted stream",
            "encrypt_* encrypted_backup"),
        SettingFamily(
            .irrelevant, "what the script sets itself, or a copy does not use",
            """
            backup binlog_info extra_lsndir ftwrl_* galera_info help history incremental_* kill_long_*
            lock_ddl_per_table mysqld_args no_backup_locks no_version_check print_param rocksdb_* rsync
            safe_slave_backup safe_slave_backup_timeout slave_info stream target_dir version
            """),
        SettingFamily(
            .irrelevant, "the server's own options, which are classified as variables",
            """
            aria_log_dir_path datadir innodb innodb_* log_basename log_bin log_bin_index plugin_dir tmpdir
            """),
    ]
}
