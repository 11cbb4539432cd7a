import Foundation
import MariaDBClient

/// Checks the nodes and the agents' files at a check point, while the workload is paused.
struct CommandAudit {
    private let bridge: BridgeLab
    private let workload: BridgeWorkload
    /// What only a drill changes, as it was before the first command.
    private let constantData: [Substring]
    private let accounts: Set<String>
    /// The confirmed writes that a failover has left in exports.
    private(set) var exported: Set<UInt64> = []

    private static let dumpOptions: [String] = ["--routines", "--events"]
    private static let constantDump: [String] =
        dumpOptions + ["appends", "counters", "strays", "probes"].map { "--ignore-table-data=shop.\($0)" } + ["shop"]
    /// These tables have rows only while an operation runs.
    private static let markerTables: [String] = [
        "wolfscale_reload", "wolfscale_marks", "wolfscale_copied_tables", "wolfscale_unfinished_accounts",
    ]
    /// What an idle agent has in its `data_dir`.
    private static let permanentFiles: Set<String> = [
        "api", "check", "data", "drill.json", "lock", "orphans", "resync.json", "run", "state", "tls", "wal",
    ]

    private var nodes: [GaleraNode] { bridge.clusters.flatMap(\.nodes) }

    init(bridge: BridgeLab, workload: BridgeWorkload) throws {
        self.bridge = bridge
        self.workload = workload
        constantData = try bridge.a.nodes[0].dump(Self.constantDump)
        accounts = try Self.accounts(on: bridge.a.nodes[0])
    }

    /// - Parameter mayHaveFailedOver: Whether an agent was stopped since the last check point.
    mutating func requireCorrectData(mayHaveFailedOver: Bool) throws {
        try GaleraNode.requireEqualDumps(nodes, options: Self.dumpOptions)
        try bridge.requireNoRowDifferenceReported()
        let found: [Substring] = try nodes[0].dump(Self.constantDump)
        guard found == constantData else {
            throw LabError("data has changed that only drills write: \(GaleraNode.difference(constantData, found))")
        }
        guard try nodes[0].execute(SiteEffects.drillRows).rows.isEmpty else {
            throw LabError("a drill's row has reached production")
        }
        _ = try BridgeAudit(lab: bridge, workload: workload).requireNothingLost()
        let missing: Set<UInt64> = Set(try workload.missing(on: nodes[0]))
        guard mayHaveFailedOver || missing.isSubset(of: exported) else {
            throw LabError("without a failover, these writes are only in exports: \(missing.subtracting(exported))")
        }
        exported = missing
    }

    /// The agents may still be making a backup of their own, so this waits for it.
    func requireNothingTemporary() throws {
        try Lab.eventually("nothing temporary is left", within: .seconds(60), every: .seconds(1)) {
            let left: [String] = try nodes.flatMap(leftovers) + bridge.agents.flatMap(leftovers)
            guard left.isEmpty else { throw LabError(left.joined(separator: ", ")) }
            return true
        }
    }

    private static func accounts(on node: GaleraNode) throws -> Set<String> {
        Set(try node.execute("SELECT CONCAT(User, '@', Host) FROM mysql.global_priv").rows.compactMap { $0[0] })
    }

    private func leftovers(on node: GaleraNode) throws -> [String] {
        let session: SQLSession = try node.administrator()
        defer { session.close() }
        func names(_ query: String) throws -> [String] { try session.query(query).rows.compactMap { $0[0] } }
        let markers: [String] = try names("SHOW TABLES FROM mysql").filter {
            try Self.markerTables.contains($0) && !names("SELECT 1 FROM mysql.\($0)").isEmpty
        }
        let kinds: [(label: String, names: [String])] = [
            ("account", try Self.accounts(on: node).subtracting(accounts).sorted()),
            ("rows in", markers),
            ("database", try names("SHOW DATABASES LIKE 'wolfscale\\_%'")),
            ("table", try names("SHOW TABLES FROM \(BridgeCommandLab.restoreSchema) LIKE '%incomplete'")),
        ]
        return kinds.flatMap { kind in kind.names.map { "\(kind.label) \($0) on \(node.name)" } }
    }

    private func leftovers(of agent: LabNode) throws -> [String] {
        let files: FileManager = FileManager.default
        func entries(_ folder: String) -> [String] {
            ((try? files.contentsOfDirectory(atPath: folder)) ?? []).map { "\(folder)/\($0)" }
        }
        let folder: String = agent.dataDirectory
        let unknown: [String] = try files.contentsOfDirectory(atPath: folder).filter {
            !Self.permanentFiles.contains($0)
        }
        // Scratch and spool files are unlinked as soon as they are open. So is the disk probe's file, which stays.
        let unlinked: [String] = entries("/proc/\(agent.agentPID ?? 0)/fd")
            .compactMap { try? files.destinationOfSymbolicLink(atPath: $0) }
            .filter { $0.hasPrefix(folder) && $0.hasSuffix(" (deleted)") && !$0.contains("/.wolfscale-probe") }
        let drafts: [String] = entries(folder + "/orphans").filter { $0.contains("/orphans/.") }
        return unknown.map { "\(folder)/\($0)" } + unlinked + drafts + entries(folder + "/check")
    }
}
