import MariaDBClient
import ServerSettings

/// A setting of a Galera node that keeps changes out of its binlog, or lets its appliers skip them.
public struct ReplicationFilter: Sendable, Hashable {
    public var name: String
    public var value: String
    /// The value with which the setting filters nothing.
    var safeValue: String
    /// Whether the filter is set on the bridge's replica channel, rather than globally.
    var isChannelFilter = false

    /// The server variables that can drop changes, each with its safe value.
    private static let variables: [(key: String, value: String)] = SettingCatalog.requirements(of: .variable)
        .filter { $0.requirement.enforcement == .filter || $0.name == "wsrep_gtid_mode" }
        .map { ($0.name, $0.requirement.recommended) }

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
        if SettingCatalog.family(of: name, .variable)?.requirement?.isDynamic == false {
            return "remove \(name) from the option file, and restart the node"
        }
        let value = safeValue.isEmpty ? "''" : safeValue
        return "run SET GLOBAL \(name) = \(value), and correct the option file"
    }
}
