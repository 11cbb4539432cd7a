import ClusterCore
import MariaDBClient

/// A replica channel on a Galera node that is not the bridge's own.
public struct NativeChannel: Sendable, Hashable, Codable, CustomStringConvertible {
    /// The `host:port` of the node that has the channel.
    public var node: String = ""
    /// `Connection_name`; empty for the default channel.
    public var name: String
    /// The `host:port` from which the channel replicates.
    public var source: String
    /// `Master_Server_Id`; 0 if the channel has not connected since its node started.
    public var sourceServerID: UInt32
    /// Whether the IO thread or the applier runs.
    public var isRunning: Bool
    public var usesGTID: Bool
    /// `DO_DOMAIN_IDS`; empty if the channel has no such filter.
    public var acceptedDomains: Set<UInt32>
    public var ignoredDomains: Set<UInt32>
    public var ignoredServerIDs: Set<UInt32>
    /// `MASTER_DELAY`
    public var delaySeconds: UInt32

    /// Parses a row of `SHOW ALL SLAVES STATUS`.
    public init(_ row: [String: String]) {
        func numbers(_ column: String) -> Set<UInt32> {
            Set((row[column] ?? "").split { !$0.isNumber }.compactMap { UInt32($0) })
        }
        let status = ReplicaStatusRow(row)
        (name, source) = (status.name, status.source)
        sourceServerID = numbers("Master_Server_Id").first ?? 0
        isRunning = status.isApplying || status.io != .stopped
        usesGTID = row["Using_Gtid"] != "No"
        acceptedDomains = numbers("Replicate_Do_Domain_Ids")
        ignoredDomains = numbers("Replicate_Ignore_Domain_Ids")
        ignoredServerIDs = numbers("Replicate_Ignore_Server_Ids")
        delaySeconds = numbers("SQL_Delay").first ?? 0
    }

    public var description: String {
        "the \(isRunning ? "running" : "stopped") native channel \(quotedName) from \(source) to \(node)"
    }

    /// The channel's name as an SQL string.
    public var quotedName: SQL { SQL(literal: name) }

    /// Whether the channel's filters drop every transaction that `site` writes.
    public func ignores(_ site: SiteTopology) -> Bool {
        let ignoresDomain =
            ignoredDomains.contains(site.domain) || !acceptedDomains.isEmpty && !acceptedDomains.contains(site.domain)
        let writers = site.loggedServerIDs
        return usesGTID && ignoresDomain || !writers.isEmpty && ignoredServerIDs.isSuperset(of: writers)
    }

    /// How an administrator removes the channel, as the end of a message.
    public var removalAdvice: String { "on \(node) run: STOP SLAVE \(quotedName); RESET SLAVE \(quotedName) ALL;" }

    /// How an administrator makes the channel ignore the transactions of `site`, as the end of a message.
    public func advice(toIgnore site: SiteTopology) -> String {
        let (option, values) =
            usesGTID && acceptedDomains.isEmpty
            ? ("IGNORE_DOMAIN_IDS", ignoredDomains.union([site.domain]))
            : ("IGNORE_SERVER_IDS", ignoredServerIDs.union(site.loggedServerIDs))
        if option == "IGNORE_SERVER_IDS", values.contains(sourceServerID) {
            return "give its source another server_id, because a filter on \(sourceServerID) would drop its writes too"
        }
        let list = values.sorted().map(\.description).joined(separator: ",")
        let change = "CHANGE MASTER \(quotedName) TO \(option)=(\(list));"
        return "on \(node) run: "
            + (isRunning ? "STOP SLAVE \(quotedName); \(change) START SLAVE \(quotedName);" : change)
    }
}

/// A server that replicates from a Galera node, as `SHOW SLAVE HOSTS` lists it.
public struct AttachedReplica: Sendable, Hashable, Codable {
    public var serverID: UInt32
    public var address: String
}

/// How one Galera node takes part in MariaDB's own replication.
public struct NativeReplication: Sendable, Hashable, Codable {
    /// The `host:port` values under which a channel may know the node. The agent's own comes first.
    public var addresses: [String] = []
    public var serverID: UInt32 = 0
    /// The server id in the cluster's GTIDs and events. It is that of the node which bootstrapped the cluster.
    public var loggedServerID: UInt32 = 0
    public var channels: [NativeChannel] = []
    public var replicas: [AttachedReplica] = []
    /// Whether commits wait for a semi-synchronous replica, of which at most one is connected.
    public var waitsForOneReplica: Bool = false
    /// Whether the node's channels are semi-synchronous.
    public var acknowledgesCommits: Bool = false

    /// The server ids under which agents read binlogs.
    public static let agentServerIDs: Range<UInt32> = 3_905_000_000..<3_905_001_024

    /// - Parameter channels: The rows of `SHOW ALL SLAVES STATUS`, without the bridge's channel.
    static func read(
        _ session: SQLSession, serverID: UInt32, lastWrite: GTID?, aliases: [String], channels: [[String: String]]
    )
        throws(SQLError) -> NativeReplication
    {
        let hosts = try session.queryIfAllowed("SHOW SLAVE HOSTS")?.dictionaries ?? []
        let replicas = hosts.compactMap { row -> AttachedReplica? in
            guard let id = row["Server_id"].flatMap({ UInt32($0) }), !agentServerIDs.contains(id) else { return nil }
            return AttachedReplica(serverID: id, address: "\(row["Host"] ?? ""):\(row["Port"] ?? "")")
        }
        let semiSync = try session.query("SELECT @@rpl_semi_sync_master_enabled, @@rpl_semi_sync_slave_enabled").rows
            .first
        var waits = semiSync?[0] == "1"
        if waits {
            let clients = try session.query("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_clients'").rows.first?[1]
            waits = Int(clients ?? "") ?? 0 <= 1
        }
        return NativeReplication(
            addresses: aliases, serverID: serverID, loggedServerID: lastWrite?.server ?? serverID,
            channels: channels.map { NativeChannel($0) }, replicas: replicas.sorted { $0.serverID < $1.serverID },
            waitsForOneReplica: waits, acknowledgesCommits: semiSync?[1] == "1")
    }

    /// The same facts, labelled with the address at which the agent reaches the node.
    public func named(_ address: String) -> NativeReplication {
        var node = self
        node.addresses = [address] + addresses.filter { $0 != address }
        for index in channels.indices { node.channels[index].node = address }
        return node
    }
}
