import Foundation
import MariaDBClient

/// Somebody else's clusters, to which an operator adds a bridge while an application writes.
///
/// After ``startBridge()``, ``bridge`` is a running ``BridgeLab``. A test of single steps calls ``startProduction()``
/// instead, and then uses ``dba``.
public final class InstallationLab {
    public let scenario: InstallationScenario
    public let bridge: BridgeLab
    public let native: NativeTopology
    public let load: ProductionLoad = ProductionLoad()
    public let dba: BridgeOperator
    /// The binlogs of site A before the installation, by node.
    private var binlogs: [String: [String]] = [:]
    private var originalTableID: String?

    public init(
        name: String, scenario: InstallationScenario, witness: Bool = false, settings: [String: [String]] = [:],
        timeouts: String = GaleraCluster.patient, wan line: Line? = nil
    ) throws {
        self.scenario = scenario
        // As in topologies/galera-bridge.
        let defaults: [String: [String]] = [
            "cluster": [
                "election_timeout_min_ms = 5000", "election_timeout_max_ms = 10000", "heartbeat_interval_ms = 500",
            ],
            "galera": ["probe_interval_ms = 500"],
        ]
        bridge = try BridgeLab(
            name: name, witness: witness, settings: defaults.merging(settings) { $1 }, timeouts: timeouts, wan: line,
            scenario: scenario)
        native = NativeTopology(lab: bridge)
        dba = try BridgeOperator(lab: bridge, scenario: scenario, native: native, load: load)
    }

    /// Starts the servers, their channels and the application, and proves that native replication works.
    public func startProduction() throws {
        for cluster in bridge.clusters { try cluster.create() }
        try native.start(scenario)
        try ProductionLoad.createSchema(on: native.source)
        for node in bridge.a.nodes { try load.requireConfirmedWrites(on: node) }
        if scenario.a.hasBinlog { for node in bridge.a.nodes { try ageBinlogs(of: node) } }
        try load.start(at: bridge.a)
        try native.requireAllRunning()
        switch scenario.standby {
        case .empty: break
        case .unrelatedData:
            try native.target.execute(
                "CREATE DATABASE trial", "CREATE TABLE trial.notes (id INT PRIMARY KEY)",
                "INSERT INTO trial.notes VALUES (1), (2)")
        case .replicated(_, _, let state):
            for node in bridge.b.nodes + native.servers + bridge.a.nodes { try load.requireConfirmedWrites(on: node) }
            originalTableID = try standbyTableID()
            if state != .running { try native.target.execute("STOP SLAVE") }
            if state == .removed { try native.target.execute("RESET SLAVE ALL") }
        }
    }

    /// Starts production, installs the bridge, stops the application, and checks the result.
    public func startBridge() throws {
        try startProduction()
        try dba.install()
        try requireSteadyChannel()
        try stopLoadAndCheck()
        try bridge.startWitness()
    }

    /// Makes the standby site the primary while the application writes, and moves the application there.
    public func switchOver(to site: BridgeOperator.Site = .b) throws {
        try dba.waitUntilHealthy()
        try load.withAnnouncedOutage(resumingAt: dba.cluster(site)) {
            try dba.run(["switchover"], at: site == .b ? .a : .b)
        }
        try dba.waitUntilHealthy()
    }

    /// Restarts a node of site A, so that the option file takes effect.
    public func restartNodeAtA() throws {
        dba.record("restart \(native.source.name)")
        try bridge.a.stopAndRestart(native.source)
        try dba.waitUntilHealthy()
    }

    // MARK: Checks

    /// Throws if anything was harmed, if site B was reloaded needlessly, or if any two servers differ.
    public func stopLoadAndCheck() throws {
        load.stop()
        try load.requireNoFailure()
        for replica in native.replicas { try NativeTopology.requireRunningChannel(on: replica) }
        let servers: [GaleraNode] = bridge.a.nodes + bridge.b.nodes + native.replicas
        for server in servers { try load.requireConfirmedWrites(on: server) }
        for node in bridge.a.nodes {
            guard let before = binlogs[node.name] else { continue }
            let lost: [String] = Set(before).subtracting(try Self.binlogs(of: node)).sorted()
            let oldestDate: Date? =
                try? FileManager.default.attributesOfItem(atPath: "\(node.data)/\(before[0])")[.modificationDate]
                as? Date
            // RESET MASTER reuses the names.
            guard lost.isEmpty, let oldestDate, oldestDate < Date() - 3_600 else {
                throw LabError("\(node.name) has lost binlogs of \(before)")
            }
        }
        if scenario.expectsAdoption, try standbyTableID() != originalTableID {
            throw LabError("site B was reloaded, although it could be adopted")
        }
        try GaleraNode.requireEqualDumps(servers)
        try bridge.requireNoRowDifferenceReported()
        for cluster in bridge.clusters {
            for node in cluster.nodes { try cluster.existing?.requireServiceAccounts(on: node, site: cluster.name) }
        }
    }

    /// A channel that the agent restarts after every probe still delivers all writes, so no other check notices it.
    private func requireSteadyChannel() throws {
        func starts() throws -> [[[String?]]] {
            try bridge.b.nodes.map { try $0.execute("SHOW GLOBAL STATUS LIKE 'Com_start_slave'").rows }
        }
        try load.requireNoFailure()
        try Lab.eventually("the bridge's channel runs without restarts", within: .seconds(30)) {
            let before: [[[String?]]] = try starts()
            try load.waitForWrites(20)
            return try starts() == before
        }
    }

    /// Rotates the binlog, and dates the closed files half a day before their expiry.
    private func ageBinlogs(of node: GaleraNode) throws {
        try node.execute("FLUSH LOCAL BINARY LOGS")
        let files: [String] = try Self.binlogs(of: node)
        let days: Double = scenario.a.retentionDays == 0 ? 400 : Double(scenario.a.retentionDays) - 0.5
        for file in files.dropLast() {
            try FileManager.default.setAttributes(
                [.modificationDate: Date() - days * 86_400], ofItemAtPath: "\(node.data)/\(file)")
        }
        binlogs[node.name] = files
    }

    private static func binlogs(of node: GaleraNode) throws -> [String] {
        try node.execute("SHOW BINARY LOGS").rows.compactMap { $0[0] }
    }

    /// A reload creates the table again, under another id.
    private func standbyTableID() throws -> String? {
        try native.target.execute(
            "SELECT TABLE_ID FROM information_schema.INNODB_SYS_TABLES WHERE NAME = 'shop/orders'"
        ).scalar
    }

    // MARK: The end

    /// Prints the commands that were run, and the log and the status of each agent and server.
    public func printLogs() {
        Lab.tell("transcript\n" + dba.transcript.joined(separator: "\n"))
        bridge.printLogs()
    }

    public func remove(keep: Bool = false) {
        load.stop()
        for server in native.servers { server.kill() }
        bridge.remove(keep: keep)
    }
}
