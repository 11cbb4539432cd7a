/// What a server needs to become a primary whose commits wait for a majority.
enum RequirementProfile {
    struct Setting {
        let variable: String
        let wanted: String
        /// Other values that serve as well, in upper case.
        var alsoGood: Set<String> = []
        var weight = Requirement.Weight.required
        /// Only some releases have the variable; the others do right without it.
        var isOptional = false
        let reason: String
    }

    static let settings = binlog + [strictGTID] + heldCommits + durability

    private static let binlog = [
        Setting(variable: "log_bin", wanted: "ON", reason: "the cluster replicates the binlog"),
        Setting(
            variable: "binlog_format", wanted: "ROW",
            reason: "statements with NOW(), UUID() or triggers can give other rows on other servers"),
        Setting(
            variable: "log_slave_updates", wanted: "ON",
            reason: "otherwise this server cannot be compared with the log, and cannot take over"),
        Setting(
            variable: "binlog_checksum", wanted: "CRC32", reason: "otherwise damaged events are not noticed"),
        Setting(
            variable: "binlog_row_image", wanted: "FULL", alsoGood: ["NOBLOB"], weight: .advised,
            reason: "otherwise rows that are lost in a failover cannot be exported completely"),
        Setting(
            variable: "log_bin_trust_function_creators", wanted: "ON",
            reason: "otherwise a CREATE FUNCTION on another server stops replication here (error 1418)"),
        Setting(
            variable: "slave_connections_needed_for_purge", wanted: "0", weight: .advised, isOptional: true,
            reason: "otherwise a server without replicas keeps its binlogs for ever"),
    ]

    private static let strictGTID = Setting(
        variable: "gtid_strict_mode", wanted: "ON",
        reason: "otherwise a transaction could be applied out of order")

    private static let heldCommits = [
        Setting(
            variable: "rpl_semi_sync_master_wait_point", wanted: "AFTER_SYNC",
            reason: "otherwise others see a row before a majority has it"),
        Setting(
            variable: "rpl_semi_sync_master_timeout", wanted: "18446744073709551615",
            reason: "after a timeout, commits no longer wait for a majority"),
        Setting(
            variable: "rpl_semi_sync_master_wait_no_slave", wanted: "ON",
            reason: "commits must wait even if the agent does not run"),
        Setting(
            variable: "rpl_semi_sync_slave_enabled", wanted: "ON",
            reason: "otherwise the server does not take back its own transactions that it lost in a crash"),
    ]

    private static let durability = [
        Setting(
            variable: "sync_binlog", wanted: "1",
            reason: "otherwise the binlog can lose confirmed transactions in a power failure"),
        Setting(
            variable: "innodb_flush_log_at_trx_commit", wanted: "1",
            reason: "otherwise the tables can lose confirmed transactions in a power failure"),
    ]
}
