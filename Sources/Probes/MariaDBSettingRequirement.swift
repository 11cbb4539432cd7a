import MariaDBClient

/// A MariaDB setting that the agent's guarantees depend on, with the server's actual value.
public struct MariaDBSettingRequirement: Sendable, Hashable {
    public enum Severity: String, Sendable, Hashable, Codable {
        /// The agent refuses to serve unless the setting is correct.
        case required
        /// The setting is recommended, but the agent works without it.
        case advised
    }

    public var variable: String
    public var wanted: String
    /// Other acceptable values of the variable, in upper case.
    var alternatives: Set<String> = []
    /// The server's actual value; nil if it has no such variable.
    public var found: String?
    public var weight = Severity.required
    /// Whether the variable may be absent, because releases that lack it behave correctly.
    var isOptional = false
    /// What goes wrong if the requirement is not met, in one sentence.
    public var reason: String

    /// The fix: a line for the `[mariadb]` section of an option file, or the version to install.
    public var remedy: String {
        switch variable {
        case "version": "install MariaDB \(wanted)"
        // log_bin takes a file name; ON would name the files "ON".
        case "log_bin": "log_bin = binlog"
        default: "\(variable) = \(wanted)"
        }
    }

    public var isMet: Bool {
        guard let found = found?.uppercased() else { return isOptional }
        if variable == "version" { return ServerVersion(found)?.truncatesUnacknowledgedTail ?? false }
        return found == wanted || alternatives.contains(found)
    }

    /// Reads the server's settings. Blocks: call it on a ``SQLRunner``'s thread.
    /// - Returns: All requirements, met or not, in a fixed order.
    public static func check(_ session: SQLSession) throws(SQLError) -> [Self] {
        let values = try DatabaseProbe.variables(session, all.map(\.variable))
        return all.map { requirement in
            var checked = requirement
            checked.found = values[requirement.variable]
            return checked
        }
    }

    /// The settings that MariaDB needs to act as a primary whose commits wait for the quorum.
    private static let all = [
        Self(
            variable: "version", wanted: "10.6.19, 10.11.9, 11.4.3 or later in its series",
            reason: "after a crash, earlier releases keep writes that never had a majority"),
        Self(variable: "log_bin", wanted: "ON", reason: "the cluster replicates the binlog"),
        Self(
            variable: "binlog_format", wanted: "ROW",
            reason: "statements with NOW(), UUID() or triggers can give other rows on other servers"),
        Self(
            variable: "log_slave_updates", wanted: "ON",
            reason: "otherwise this server cannot be compared with the log, and cannot take over"),
        Self(
            variable: "binlog_checksum", wanted: "CRC32", reason: "otherwise damaged events are not noticed"),
        Self(
            variable: "binlog_row_image", wanted: "FULL", alternatives: ["NOBLOB"], weight: .advised,
            reason: "otherwise rows that are lost in a failover cannot be exported completely"),
        Self(
            variable: "log_bin_trust_function_creators", wanted: "ON",
            reason: "otherwise a CREATE FUNCTION on another server stops replication here (error 1418)"),
        Self(
            variable: "slave_connections_needed_for_purge", wanted: "0", weight: .advised, isOptional: true,
            reason: "otherwise a server without replicas keeps its binlogs for ever"),
        Self(
            variable: "gtid_strict_mode", wanted: "ON",
            reason: "otherwise a transaction could be applied out of order"),
        Self(
            variable: "rpl_semi_sync_master_wait_point", wanted: "AFTER_SYNC",
            reason: "otherwise others see a row before a majority has it"),
        Self(
            variable: "rpl_semi_sync_master_timeout", wanted: "18446744073709551615",
            reason: "after a timeout, commits no longer wait for a majority"),
        Self(
            variable: "rpl_semi_sync_master_wait_no_slave", wanted: "ON",
            reason: "commits must wait even if the agent does not run"),
        Self(
            variable: "rpl_semi_sync_slave_enabled", wanted: "ON",
            reason: "otherwise the server does not take back its own transactions that it lost in a crash"),
        Self(
            variable: "sync_binlog", wanted: "1",
            reason: "otherwise the binlog can lose confirmed transactions in a power failure"),
        Self(
            variable: "innodb_flush_log_at_trx_commit", wanted: "1",
            reason: "otherwise the tables can lose confirmed transactions in a power failure"),
    ]
}
