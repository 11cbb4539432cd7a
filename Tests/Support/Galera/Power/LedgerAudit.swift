import Foundation
import MariaDBClient

/// Checks the writes of a ``LedgerLoad`` against the nodes' rows and the exports' text, without asking an agent.
///
/// A `remote` write must be at the primary site. Any other must be there or in an export, unless its whole site lost
/// power and no node's InnoDB has been seen with it since.
struct LedgerAudit {
    struct Totals {
        var exported: Int = 0
        /// Local writes that no node had synced when their site lost power.
        var unsynced: Int = 0
    }

    private let bridge: BridgeLab
    private let load: LedgerLoad
    /// The writes that a site confirmed before all its nodes lost power.
    private var endangered: Set<Int> = []
    /// The writes that a node held after such a cut, or that all nodes have held.
    private var survivors: Set<Int> = []

    init(bridge: BridgeLab, load: LedgerLoad) { (self.bridge, self.load) = (bridge, load) }

    mutating func recordOutage(of cluster: GaleraCluster) {
        endangered.formUnion(load.confirmed.filter { $0.node.hasPrefix(cluster.name) }.map(\.id))
    }

    mutating func recordSurvivors(on node: GaleraNode) throws {
        do {
            survivors.formUnion(endangered.intersection(try writeIDs(on: node)))
        } catch let error as SQLError where [1_045, 1_142, 1_146, 1_932].contains(error.errno) {
            // A reload is replacing the table, or the administrator's account.
        }
    }

    /// Compares all that a dump of the database holds: each definition, and each row as often as it occurs.
    func requireEqualNodes() throws {
        try bridge.requireEqual()
        let nodes: [GaleraNode] = bridge.clusters.flatMap(\.nodes).filter(\.isRunning)
        let definitions: [[String?]] = try nodes.map { node in
            let session: SQLSession = try node.administrator()
            defer { session.close() }
            return try session.query("SHOW FULL TABLES FROM shop").rows.map { row in
                let kind: String = row[1] == "SEQUENCE" ? "SEQUENCE" : "TABLE"
                return try session.query("SHOW CREATE \(kind) shop.\(row[0] ?? "")").rows[0][1]
            }
        }
        guard Set(definitions).count == 1 else { throw LabError("the nodes' definitions differ: \(definitions)") }
        try requireSequencesAhead(on: nodes)
    }

    /// A transaction that fails advances a sequence on its own node only, so the nodes' values may differ. But no node may
    /// hand out a value again that a row holds. Exported rows do not count, since their values are another site's.
    private func requireSequencesAhead(on nodes: [GaleraNode]) throws {
        guard load.features.contains(.sequences) else { return }
        let exported: Set<String> = try exportedNotes()
        let tickets: [[String?]] = try nodes[0].execute("SELECT note, counter, value FROM shop.tickets").rows
            .filter { !exported.contains($0[0] ?? "") }
        for sequence in load.sequences {
            let used: Int = tickets.filter { $0[1] == sequence }.compactMap { Int($0[2] ?? "") }.max() ?? 0
            for node in nodes {
                let next: Int =
                    Int(try node.execute("SELECT next_not_cached_value FROM shop.\(sequence)").scalar ?? "") ?? 0
                guard next > used else {
                    throw LabError("the next value of \(sequence) on \(node.name) is \(next), and a row holds \(used)")
                }
            }
        }
    }

    /// Call it while the load is paused, and all nodes are equal.
    mutating func requireNothingLost(on node: GaleraNode) throws -> Totals {
        try requireNothingDoubled(on: node)
        let present: Set<Int> = try writeIDs(on: node)
        let items: [Int: String] = try Self.notes(in: "items", on: node)
        let deletions: Set<Int> = load.deletionsAttempted
        let exported: Set<String> = try exportedNotes()
        let writes: [LedgerLoad.Write] = load.confirmed
        survivors.formUnion(present)

        /// Each effect that the node lacks, as the note by which an export shows it.
        func missingEffects(of write: LedgerLoad.Write) -> [String] {
            var notes: [String] = []
            if !present.contains(write.id) { notes.append("write \(write.id)") }
            if write.isKeyless { return notes }
            if items[write.id] == nil, !deletions.contains(write.id) { notes.append("item \(write.id)") }
            if let item = write.updated, items[item] != "update \(write.id)", !deletions.contains(item) {
                notes.append("update \(write.id)")
            }
            // A deleted row leaves nothing to export, so the transaction's ledger row stands for it.
            if let item = write.deleted, items[item] != nil { notes.append("write \(write.id)") }
            return notes
        }

        var totals: Totals = Totals()
        var lost: [String] = []
        for write in writes {
            let missing: [String] = missingEffects(of: write)
            if missing.isEmpty { continue }
            if !write.isRemote, exported.isSuperset(of: missing) {
                totals.exported += 1
            } else if !write.isRemote, endangered.contains(write.id), !survivors.contains(write.id) {
                totals.unsynced += 1
            } else {
                lost.append("\(write) lacks \(missing)")
            }
        }
        guard lost.isEmpty else {
            throw LabError("\(lost.count) confirmed writes are lost: " + lost.prefix(5).joined(separator: "; "))
        }
        return totals
    }

    /// A resynchronisation would make the nodes equal even if the primary site had applied a transaction twice.
    private func requireNothingDoubled(on node: GaleraNode) throws {
        guard load.features.contains(.keylessTable) else { return }
        let doubled: [String] = try node.execute("SELECT id FROM shop.journal GROUP BY id HAVING COUNT(*) > 1").rows
            .compactMap { $0[0] }
        guard doubled.isEmpty else {
            throw LabError("\(doubled.count) rows of journal are doubled on all nodes: \(doubled.prefix(5))")
        }
    }

    private func writeIDs(on node: GaleraNode) throws -> Set<Int> {
        let tables: [String] = load.features.contains(.keylessTable) ? ["ledger", "journal"] : ["ledger"]
        return Set(
            try tables.flatMap { try node.execute("SELECT id FROM shop.\($0)").rows.compactMap { Int($0[0] ?? "") } })
    }

    private static func notes(in table: String, on node: GaleraNode) throws -> [Int: String] {
        let rows: [[String?]] = try node.execute("SELECT id, note FROM shop.\(table)").rows
        return Dictionary(uniqueKeysWithValues: rows.map { (Int($0[0] ?? "") ?? 0, $0[1] ?? "") })
    }

    /// Everything in single quotes in any `orphans.sql`.
    private func exportedNotes() throws -> Set<String> {
        var notes: Set<String> = []
        for folder in bridge.agents.map({ $0.dataDirectory + "/orphans" })
        where FileManager.default.fileExists(atPath: folder) {
            for export in try FileManager.default.contentsOfDirectory(atPath: folder) where !export.hasPrefix(".") {
                let text: Data = FileManager.default.contents(atPath: "\(folder)/\(export)/orphans.sql") ?? Data()
                notes.formUnion(text.split(separator: UInt8(ascii: "'")).map { String(decoding: $0, as: UTF8.self) })
            }
        }
        return notes
    }
}
