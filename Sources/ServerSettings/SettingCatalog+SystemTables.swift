extension SettingCatalog {
    /// The tables of accounts and servers, in the order in which a copy writes them.
    public static let grantTables: SettingFamily =
        SettingFamily(
            .supported, "accounts",
            "global_priv db tables_priv columns_priv procs_priv proxies_priv roles_mapping servers",
            note: "they are copied and compared, except for each site's service accounts")

    public static let timeZoneTables: SettingFamily =
        SettingFamily(
            .equal(.warns), "time zones",
            """
            time_zone time_zone_leap_second time_zone_name time_zone_transition time_zone_transition_type
            """,
            note: """
                CONVERT_TZ returns NULL for a zone that a node lacks, and DDL in that zone stops a standby site. \
                A copy brings the zones; to load them later, run mariadb-tzinfo-to-sql at the primary site
                """)

    /// The tables of the `mysql` schema.
    static let systemTables: [SettingFamily] = [
        grantTables, timeZoneTables,
        SettingFamily(
            .supported, "stored programs",
            "event proc",
            note: "they are copied and compared"),
        SettingFamily(
            .equal(.warns), "loadable functions",
            "func",
            note: "a function fails where its library is not installed. A copy does not bring it"),
        SettingFamily(
            .perSite, "Galera",
            "wsrep_allowlist wsrep_cluster wsrep_cluster_members wsrep_streaming_log",
            note: "each site keeps its own rows, and a standby site may change its wsrep_allowlist"),
        SettingFamily(
            .perSite, "a server's state",
            """
            column_stats general_log gtid_slave_pos index_stats innodb_index_stats innodb_table_stats plugin
            slow_log table_stats
            """,
            note: "changes are not applied at a standby site"),
        SettingFamily(
            .irrelevant, "the server's own bookkeeping",
            "gtid_slave_pos_* help_* password_reuse_check_history transaction_registry user"),
        SettingFamily(
            .irrelevant, "left over from earlier servers",
            """
            engine_cost gtid_executed host ndb_binlog_index server_cost slave_master_info slave_relay_log_info
            slave_worker_info
            """),
        SettingFamily(
            .irrelevant, "the agent's own tables",
            "wolfscale_*"),
    ]
}
