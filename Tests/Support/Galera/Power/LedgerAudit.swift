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
            survivors.formUnion(endangered.intersection(try Self.notes(in: "ledger", on: node).keys))
        } catch let error as SQLError where [1_045, 1_142, 1_146, 1_932].contains(error.errno) {
            // A reload is replacing the table, or the administrator's account.
        }
    }

    /// Throws if two nodes differ in a row or a definition.
    func requireEqualNodes() throws {
        try bridge.requireEqual()
        let definitions: [[String?]] = try bridge.clusters.flatMap(\.nodes).filter(\.isRunning).map { node in
            try node.execute("SHOW TABLES FROM shop").rows.compactMap { $0[0] }.map {
                try node.execute("SHOW CREATE TABLE shop.\($0)").rows[0][1]
            }
        }
        guard Set(definitions).count == 1 else { throw LabError("the nodes' definitions differ: \(definitions)") }
    }

    /// Call it while the load is paused, and all nodes are equal.
    mutating func requireNothingLost(on node: GaleraNode) throws -> Totals {
        let ledger: [Int: String] = try Self.notes(in: "ledger", on: node)
        let items: [Int: String] = try Self.notes(in: "items", on: node)
        let deletions: Set<Int> = load.deletionsAttempted
        let exported: Set<String> = try exportedNotes()
        let writes: [LedgerLoad.Write] = load.confirmed
        survivors.formUnion(ledger.keys)

        /// Each effect that the node lacks, as the note by which an export shows it.
        func missingEffects(of write: LedgerLoad.Write) -> [String] {
            var notes: [String] = []
            if ledger[write.id] == nil { notes.append("write \(write.id)") }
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
