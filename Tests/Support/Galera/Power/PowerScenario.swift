import ClusterCore

/// The hosts and settings of a bridge whose power is cut.
public struct PowerScenario: Sendable, CustomStringConvertible {
    /// The defaults are MariaDB's.
    public struct Site: Sendable, CustomStringConvertible {
        let nodes: Int
        let syncBinlog: Int
        /// `innodb_flush_log_at_trx_commit`.
        let flushLog: Int
        /// Whether the site is one server without Galera.
        var isOrdinary: Bool
        /// `wsrep_slave_threads`.
        var appliers: Int = 1
        /// The fragments of streaming replication; nil turns it off.
        var fragment: (unit: String, size: Int)?

        public init(nodes: Int = 1, syncBinlog: Int = 0, flushLog: Int = 1, isOrdinary: Bool = false) {
            self.isOrdinary = isOrdinary
            (self.nodes, self.syncBinlog, self.flushLog) = (nodes, syncBinlog, flushLog)
        }

        var options: [String] {
            var lines: [String] = ["sync_binlog=\(syncBinlog)", "innodb_flush_log_at_trx_commit=\(flushLog)"]
            if isOrdinary { return lines }
            lines.append("wsrep_slave_threads=\(appliers)")
            if let fragment {
                lines += ["wsrep_trx_fragment_unit=\(fragment.unit)", "wsrep_trx_fragment_size=\(fragment.size)"]
            }
            return lines
        }

        public var description: String {
            (isOrdinary ? "without Galera, " : "nodes \(nodes), ") + options.joined(separator: ", ")
        }
    }

    /// What a seed can add to the plain workload and settings.
    public enum Feature: String, CaseIterable, Sendable {
        case sequences, keylessTable, createSelect, streaming
    }

    private(set) var features: Set<Feature> = []
    private(set) var a: Site
    private(set) var b: Site
    let hasWitness: Bool
    private(set) var fileSystem: PowerDisk.FileSystem = .xfs
    /// Whether each node has a `server_id` of its own before `bridge prepare` runs.
    private(set) var hasServerIDPerNode: Bool = false
    /// Galera never syncs its gcache, so a node that loses it with the power usually costs its peers a slow SST.
    private(set) var cutsGcache: Bool = false
    /// Whether the nodes have the small buffer pool and the slow disk of a ``ColdBridgeLoad``.
    public var isCold: Bool = false

    public init(a: Site = Site(), b: Site = Site(), hasWitness: Bool = false) {
        (self.a, self.b, self.hasWitness) = (a, b, hasWitness)
    }

    public init(using generator: inout SplitMix64) {
        func site() -> Site {
            Site(
                nodes: generator.pick([1, 1, 2, 2, 3]), syncBinlog: generator.pick([0, 1]),
                flushLog: generator.pick([0, 1, 2]))
        }
        (a, b) = (site(), site())
        hasWitness = generator.pick([false, true])
        fileSystem = generator.pick(PowerDisk.FileSystem.allCases)
        hasServerIDPerNode = generator.pick([false, true])
        cutsGcache = generator.pick([false, false, false, true])
    }

    /// Picks the features, and each site's appliers. Excluding a feature changes no other choice.
    public mutating func addFeatures(except excluded: [Feature], using generator: inout SplitMix64) {
        features = Set(Feature.allCases.filter { _ in generator.pick([false, true, true, true]) })
        a.appliers = generator.pick(Array(1...8))
        b.appliers = generator.pick(Array(1...8))
        let fragment: (unit: String, size: Int) = generator.pick([("rows", 10), ("bytes", 1_024), ("statements", 4)])
        let streamingSites: [String] = generator.pick([["a"], ["b"], ["a", "b"]])
        // With streaming in its option file, a node cannot apply another node's CREATE TABLE … SELECT (error 1148), and
        // leaves the cluster as inconsistent. The session that ran the statement makes no difference.
        if features.isSuperset(of: [.streaming, .createSelect]),
            streamingSites.contains(where: { ($0 == "a" ? a : b).nodes > 1 })
        {
            features.remove(generator.pick([.streaming, .createSelect]))
        }
        features.subtract(excluded)
        guard features.contains(.streaming) else { return }
        if streamingSites.contains("a") { a.fragment = fragment }
        if streamingSites.contains("b") { b.fragment = fragment }
    }

    /// - Parameter sites: "a", "b" or both.
    public mutating func removeGalera(from sites: [String]) {
        (a.isOrdinary, b.isOrdinary) = (sites.contains("a"), sites.contains("b"))
    }

    var installation: InstallationScenario {
        func cluster(_ site: Site, firstServerID: Int) -> ExistingCluster {
            var cluster: ExistingCluster = ExistingCluster(
                nodes: site.nodes, serverID: hasServerIDPerNode ? firstServerID : 1)
            cluster.enableBinlog()
            (cluster.hasServerIDPerNode, cluster.moreOptions) = (hasServerIDPerNode, site.options)
            if isCold { cluster.moreOptions += ColdBridgeLoad.serverOptions }
            if site.isOrdinary { cluster.removeGalera() }
            return cluster
        }
        return InstallationScenario(a: cluster(a, firstServerID: 11), b: cluster(b, firstServerID: 21))
    }

    public var description: String {
        "site a: \(a); site b: \(b); \(fileSystem)" + (hasWitness ? ", witness" : "")
            + (hasServerIDPerNode ? ", server_id per node" : "") + (cutsGcache ? ", gcache is cut" : "")
            + (isCold ? ", cold" : "")
            + Feature.allCases.filter(features.contains).map { ", \($0)" }.joined()
    }
}

extension SplitMix64 {
    mutating func pick<Value>(_ values: [Value]) -> Value { values[Int(next() % UInt64(values.count))] }
}
