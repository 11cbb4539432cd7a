import MariaDBClient

/// A setting of a Galera node that keeps changes out of its binlog, or lets its appliers skip them.
public struct ReplicationFilter: Sendable, Hashable {
    public var name: String
    public var value: String
    /// The value with which the setting filters nothing.
    var safeValue: String
    /// Whether the filter is set on the bridge's replica channel, rather than globally.
    var isChannelFilter = false

    /// The server variables that can drop changes, each with its safe value.
    private static let variables: KeyValuePairs<String, String> = [
        "replicate_do_db": "", "replicate_ignore_db": "", "replicate_do_table": "", "replicate_ignore_table": "",
        "replicate_wild_do_table": "", "replicate_wild_ignore_table": "", "replicate_rewrite_db": "",
        "replicate_events_marked_for_skip": "REPLICATE", "slave_skip_errors": "OFF", "slave_exec_mode": "STRICT",
        "sql_slave_skip_counter": "0", "binlog_do_db": "", "binlog_ignore_db": "", "wsrep_gtid_mode": "ON",
    ]
    private static let needRestart: Set<String> = ["binlog_do_db", "binlog_ignore_db", "slave_skip_errors"]

    /// - Parameter channel: The row of `SHOW ALL SLAVES STATUS` for the bridge's channel, which can have filters of its own.
    public static func read(_ session: SQLSession, channel: [String: String]? = nil) throws(SQLError) -> [Self] {
        var values = try DatabaseProbe.variables(session, variables.map(\.key))
        // Before MariaDB 11.2, the binlog filters appear only in SHOW MASTER STATUS.
        // A missing privilege is ignored here, because the settings check reports it.
        for (column, value) in try session.queryIfAllowed("SHOW MASTER STATUS")?.dictionaries.first ?? [:] {
            values[column.lowercased()] = value
        }
        return find(in: values, channel: channel ?? [:])
    }

    package static func find(in values: [String: String], channel: [String: String]) -> [Self] {
        let ofChannel = Dictionary(channel.map { ($0.key.lowercased(), $0.value) }) { first, _ in first }
        return variables.compactMap { name, safe in
            if let value = values[name], value.uppercased() != safe {
                return Self(name: name, value: value, safeValue: safe)
            }
            guard safe.isEmpty, let value = ofChannel[name], !value.isEmpty else { return nil }
            return Self(name: name, value: value, safeValue: safe, isChannelFilter: true)
        }
    }

    /// The filter's consequence, as a clause for a message.
    public var effect: String { "\(name) is \(value), so changes can be missing at the standby site" }

    /// How to remove the filter from the node, as a clause for a message.
    public var remedy: String {
        if isChannelFilter { return "remove wolfscale.\(name) from the option file, and restart the node" }
        if Self.needRestart.contains(name) { return "remove \(name) from the option file, and restart the node" }
        let value = safeValue.isEmpty ? "''" : safeValue
        return "run SET GLOBAL \(name) = \(value), and correct the option file"
    }
}
