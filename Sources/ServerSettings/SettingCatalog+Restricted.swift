extension SettingCatalog {
    /// How to convert a table of a Galera cluster to InnoDB. With nodes that differ, a later change evicts some of them.
    public static let conversionAdvice: String =
        "replace each such table by a new one with ENGINE=InnoDB, and fill that with INSERT … SELECT on the node that "
        + "has the rows. Do not use ALTER TABLE, which leaves each node with its own rows; see "
        + "/usr/share/doc/wolfscale/docs/bridge/operate.md#convert-a-table-to-innodb"

    /// The variables of which some values break a feature.
    static let restrictedVariables: [SettingFamily] = prepared + filters + refused + limiting

    /// `wolfscale bridge prepare` sets these, in this order.
    private static let prepared: [SettingFamily] = [
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "replication", enforcement: .required, isPrepared: true,
                    isDynamic: false)), "binlog",
            "log_bin",
            note: "the bridge reads the binlog"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ROW"]), feature: "replication", enforcement: .required, isPrepared: true)),
            "binlog",
            "binlog_format",
            note: "Galera and the bridge need rows"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "replication", enforcement: .required, isPrepared: true,
                    isDynamic: false)), "binlog",
            "log_slave_updates",
            note: "each node's binlog must hold what the others wrote"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "replication", enforcement: .required, isPrepared: true,
                    appliesToOrdinaryServer: false)), "GTIDs",
            "wsrep_gtid_mode",
            note: "a transaction must have the same GTID on every node"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["CRC32"]), feature: "replication", enforcement: .required, isPrepared: true)),
            "binlog",
            "binlog_checksum",
            note: "the agents check each event for damage"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "stored functions", enforcement: .required, isPrepared: true)),
            "binlog",
            "log_bin_trust_function_creators",
            note: "without it, a CREATE FUNCTION at the other site stops the bridge with error 1418"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["0"]), feature: "the expiry of binlogs", enforcement: .warned, isPrepared: true,
                    isNew: true, checkName: "binlogs")), "binlog",
            "slave_connections_needed_for_purge",
            note: """
                a server purges no binlogs while it lacks that many replicas, so they can fill the disk
                """),
    ]

    /// These keep changes out of a binlog, or let an applier skip them.
    private static let filters: [SettingFamily] = [
        SettingFamily(
            .unsupported(SettingRequirement(accepted: .values([""]), feature: "replication", enforcement: .filter)),
            "filters",
            """
            replicate_do_db replicate_ignore_db replicate_do_table replicate_ignore_table replicate_wild_do_table
            replicate_wild_ignore_table replicate_rewrite_db
            """,
            note: "the standby site skips or misplaces changes"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values(["REPLICATE"]), feature: "replication", enforcement: .filter)),
            "filters",
            "replicate_events_marked_for_skip",
            note: "the standby site skips the changes of sessions with skip_replication"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "replication", enforcement: .filter, isDynamic: false)),
            "filters",
            "slave_skip_errors",
            note: "the standby site skips changes that fail"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values(["STRICT"]), feature: "replication", enforcement: .filter)),
            "filters",
            "slave_exec_mode",
            note: "the standby site skips changes to rows that it lacks"),
        SettingFamily(
            .unsupported(SettingRequirement(accepted: .values(["0"]), feature: "replication", enforcement: .filter)),
            "filters",
            "sql_slave_skip_counter",
            note: "the standby site skips transactions"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values([""]), feature: "replication", enforcement: .filter, isDynamic: false)),
            "filters",
            "binlog_do_db binlog_ignore_db",
            note: "the binlog lacks changes"),
    ]

    /// With these, the sites would differ, or a site could not take its role.
    private static let refused: [SettingFamily] = [
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values([""]), feature: "replication", enforcement: .refused, isDynamic: false,
                    isNew: true)), "binlog",
            "binlog_storage_engine",
            note: "the agent cannot read a binlog that is stored in InnoDB"),
        SettingFamily(
            .unsupported(SettingRequirement(accepted: .values(["OFF"]), feature: "DDL", enforcement: .refused)),
            "binlog",
            "binlog_alter_two_phase",
            note: "a copy or a failover between the two phases of an ALTER TABLE leaves it half applied"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["NONE", "ROW"]), feature: "replication", enforcement: .refused,
                    appliesToOrdinaryServer: false)), "binlog",
            "wsrep_forced_binlog_format",
            note: "Galera and the bridge need rows"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["TOI"]), feature: "DDL", enforcement: .refused, appliesToOrdinaryServer: false)),
            "Galera",
            "wsrep_osu_method",
            note: "DDL stays on the node that runs it, and is not shipped"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "foreign keys", enforcement: .refused,
                    appliesToOrdinaryServer: false)), "Galera",
            "wsrep_slave_fk_checks",
            note: "a site's other nodes do not cascade changes, so the nodes differ"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["NO", "YES", "LOGGING"]), feature: "triggers", enforcement: .refused)),
            "applier",
            "slave_run_triggers_for_rbr",
            note: "the standby site runs each trigger although it also gets the trigger's rows"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["NO", "SUPER", "REPLICATION"]), feature: "DDL and system versioning",
                    enforcement: .refused, isDynamic: false)), "applier",
            "secure_timestamp",
            note: """
                the standby site uses its own clock for DDL and for the history of rows, so its values differ
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "the fence", enforcement: .refused, isDynamic: false)),
            "accounts",
            "skip_grant_tables",
            note: "read_only stops no client, and no account can be changed"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "replication", enforcement: .refused,
                    remedy: "SET GLOBAL tx_read_only=OFF, and remove transaction_read_only from the option file")),
            "read-only servers",
            "tx_read_only",
            note: """
                every transaction is read-only, also after a promotion. The agent uses read_only instead
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "replication", enforcement: .refused, isDynamic: false)),
            "read-only servers",
            "innodb_read_only",
            note: "the node can write nothing"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["0"]), feature: "replication", enforcement: .refused, isDynamic: false)),
            "read-only servers",
            "innodb_force_recovery",
            note: "the node ignores damage, or can write nothing"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "the row check and orphans", enforcement: .refused)),
            "row formats",
            "mysql56_temporal_format",
            note: "the agent cannot decode the rows of new tables with time columns"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF", "ON"]), feature: "copies and switchovers", enforcement: .refused,
                    isDynamic: false)),
            "scheduled events",
            "event_scheduler",
            note: "the agent must read the events, and turns the scheduler on and off with the site's role"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "replication", enforcement: .refused, firstMajorVersion: 11)),
            "defaults of sessions",
            "autocommit",
            note: """
                with it off, a standby site of MariaDB 11 or later applies nothing, and reports no error. Applications \
                can turn it off in their own sessions
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .nonZero("16382"), feature: "copies and comparisons", enforcement: .refused)), "limits",
            "max_prepared_stmt_count",
            note: "the agent uses prepared statements"),
    ]

    /// A bridge works with these, but with a limit.
    private static let limiting: [SettingFamily] = [
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values(["FULL"]), feature: "applying orphans", enforcement: .warned)),
            "binlog",
            "binlog_row_image",
            note: "orphans cannot be applied or undone, because the log lacks a part of each row"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["0"]), feature: "long outages", enforcement: .warned, isNew: true,
                    checkName: "binlogs")), "binlog",
            "max_binlog_total_size",
            note: """
                binlogs beyond that size are purged even if they are not shipped yet, and no alert warns of that
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "parallel appliers", enforcement: .warned,
                    appliesToOrdinaryServer: false)), "GTIDs",
            "gtid_strict_mode",
            note: "with parallel appliers and DDL, it can deadlock a node (MDEV-27568)"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .without(["REPLICATE_MYISAM", "REPLICATE_ARIA"]), feature: "tables outside InnoDB",
                    enforcement: .warned, appliesToOrdinaryServer: false,
                    remedy: "at the primary site, " + conversionAdvice)), "Galera",
            "wsrep_mode",
            note: "rows of MyISAM and Aria tables reach only one node of the other site"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["0"]), feature: "large transactions", enforcement: .warned,
                    appliesToOrdinaryServer: false,
                    remedy: "keep transactions below that size, and use CREATE TABLE and INSERT … SELECT instead",
                    checkName: "streaming")), "Galera",
            "wsrep_trx_fragment_size",
            note: """
                the bridge applies each transaction without streaming replication, so a standby site stops at \
                one that exceeds wsrep_max_ws_size. In either role, the site loses its other nodes at a CREATE \
                TABLE … SELECT
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["0", "0.000000"]), feature: "long statements", enforcement: .warned, isNew: true)
            ), "applier",
            "slave_max_statement_time",
            note: "the standby site stops at each DDL statement or transaction that takes longer"),
        SettingFamily(
            .unsupported(SettingRequirement(accepted: .values([""]), feature: "replication", enforcement: .warned)),
            "applier",
            "init_slave",
            note: "the bridge's replica channel runs those statements whenever it starts"),
        SettingFamily(
            .unsupported(
                SettingRequirement(accepted: .values(["ON"]), feature: "a standby site", enforcement: .warned)),
            "applier",
            "relay_log_purge",
            note: "the relay logs of the bridge's channel fill the disk"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["ON"]), feature: "comparing views", enforcement: .warned,
                    remedy: "SET GLOBAL sql_quote_show_create=ON, and create those views again")),
            "defaults of sessions",
            "sql_quote_show_create",
            note: "a view is stored with another text on the node that creates it, so `wolfscale verify` reports it"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["MARIABACKUP"]), feature: "physical copies", enforcement: .whenUsed,
                    appliesToOrdinaryServer: false)), "state transfers",
            "wsrep_sst_method",
            note: """
                with another method, a node may lack mariadb-backup, socat or an account for them, so backups \
                are made by SQL
                """),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["OFF"]), feature: "physical copies", enforcement: .whenUsed,
                    appliesToOrdinaryServer: false)), "state transfers",
            "wsrep_sst_donor_rejects_queries",
            note: "the donor would reject all queries during the copy"),
        SettingFamily(
            .unsupported(
                SettingRequirement(
                    accepted: .values(["8192"]), feature: "physical copies", enforcement: .whenUsed, isDynamic: false,
                    remedy: "use copies and backups by SQL")),
            "state transfers",
            "aria_block_size",
            note: "mariadb-backup cannot read other blocks"),
    ]
}
