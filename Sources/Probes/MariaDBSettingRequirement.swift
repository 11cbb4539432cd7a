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
    /// The server's actual value; nil if it has no such variable.
    public var found: String?
    public var weight: Severity
    /// What goes wrong if the requirement is not met, in one sentence.
    public var reason: String
    /// The fix: a line for the `[mariadb]` section of an option file, or the version to install.
    public var remedy: String
    public var isMet: Bool
}

/// The settings that MariaDB needs to act as a primary whose commits wait for the quorum.
enum RequiredServerSettings {
    struct ExpectedVariable {
        let variable: String
        let wanted: String
        /// Other acceptable values of the variable, in upper case.
        var alternatives: Set<String> = []
        var weight = MariaDBSettingRequirement.Severity.required
        /// Whether the variable may be absent, because releases that lack it behave correctly.
        var isOptional = false
        let reason: String
    }

    static let settings = binlog + [strictGTID] + semiSync + durability

    private static let binlog = [
        ExpectedVariable(variable: "log_bin", wanted: "ON", reason: "the cluster replicates the binlog"),
        ExpectedVariable(
            variable: "binlog_format", wanted: "ROW",
            reason: "statements with NOW(), UUID() or triggers can give other rows on other servers"),
        ExpectedVariable(
            variable: "log_slave_updates", wanted: "ON",
            reason: "otherwise this server cannot be compared with the log, and cannot take over"),
        ExpectedVariable(
            variable: "binlog_checksum", wanted: "CRC32", reason: "otherwise damaged events are not noticed"),
        ExpectedVariable(
            variable: "binlog_row_image", wanted: "FULL", alternatives: ["NOBLOB"], weight: .advised,
            reason: "otherwise rows that are lost in a failover cannot be exported completely"),
        ExpectedVariable(
            variable: "log_bin_trust_function_creators", wanted: "ON",
            reason: "otherwise a CREATE FUNCTION on another server stops replication here (error 1418)"),
        ExpectedVariable(
            variable: "slave_connections_needed_for_purge", wanted: "0", weight: .advised, isOptional: true,
            reason: "otherwise a server without replicas keeps its binlogs for ever"),
    ]

    private static let strictGTID = ExpectedVariable(
        variable: "gtid_strict_mode", wanted: "ON",
        reason: "otherwise a transaction could be applied out of order")

    private static let semiSync = [
        ExpectedVariable(
            variable: "rpl_semi_sync_master_wait_point", wanted: "AFTER_SYNC",
            reason: "otherwise others see a row before a majority has it"),
        ExpectedVariable(
            variable: "rpl_semi_sync_master_timeout", wanted: "18446744073709551615",
            reason: "after a timeout, commits no longer wait for a majority"),
        ExpectedVariable(
            variable: "rpl_semi_sync_master_wait_no_slave", wanted: "ON",
            reason: "commits must wait even if the agent does not run"),
        ExpectedVariable(
            variable: "rpl_semi_sync_slave_enabled", wanted: "ON",
            reason: "otherwise the server does not take back its own transactions that it lost in a crash"),
    ]

    private static let durability = [
        ExpectedVariable(
            variable: "sync_binlog", wanted: "1",
            reason: "otherwise the binlog can lose confirmed transactions in a power failure"),
        ExpectedVariable(
            variable: "innodb_flush_log_at_trx_commit", wanted: "1",
            reason: "otherwise the tables can lose confirmed transactions in a power failure"),
    ]
}

/// Compares a server's settings with what the agent needs; `wolfscale validate` prints the outcome.
public enum MariaDBSettingsCheck {
    /// Reads and checks the server's settings. Blocks: call it on a ``SQLRunner``'s thread.
    /// - Returns: All requirements, met or not, in a fixed order.
    public static func run(_ session: SQLSession) throws(SQLError) -> [MariaDBSettingRequirement] {
        let variables = try DatabaseProbe.variables(session, RequiredServerSettings.settings.map(\.variable))
        let version = try session.query("SELECT @@version").scalar ?? ""
        return [versionRequirement(version)]
            + RequiredServerSettings.settings.map { setting in
                let found = variables[setting.variable]
                return MariaDBSettingRequirement(
                    variable: setting.variable, wanted: setting.wanted, found: found, weight: setting.weight,
                    reason: setting.reason, remedy: remedy(setting), isMet: isMet(setting, found))
            }
    }

    private static func remedy(_ setting: RequiredServerSettings.ExpectedVariable) -> String {
        // log_bin takes a file name; ON would name the files "ON".
        setting.variable == "log_bin" ? "log_bin = binlog" : "\(setting.variable) = \(setting.wanted)"
    }

    private static func isMet(_ setting: RequiredServerSettings.ExpectedVariable, _ found: String?) -> Bool {
        guard let found = found?.uppercased() else { return setting.isOptional }
        return found == setting.wanted || setting.alternatives.contains(found)
    }

    private static func versionRequirement(_ text: String) -> MariaDBSettingRequirement {
        let wanted = "10.6.19, 10.11.9, 11.4.3 or later in its series"
        return MariaDBSettingRequirement(
            variable: "version", wanted: wanted, found: text, weight: .required,
            reason: "after a crash, earlier releases keep writes that never had a majority",
            remedy: "install MariaDB \(wanted)", isMet: ServerVersion(text)?.truncatesUnacknowledgedTail ?? false)
    }
}
