import Foundation

/// Checks what a ``BridgeWorkload`` was told against what the bridge did.
public struct BridgeAudit {
    private let lab: BridgeLab
    private let workload: BridgeWorkload

    /// No two moves of the primary site fit into this time.
    private static let twoMovesSeconds = 0.5

    public init(lab: BridgeLab, workload: BridgeWorkload) {
        self.lab = lab
        self.workload = workload
    }

    /// Throws unless every confirmed write is on every node, or in an export.
    ///
    /// - Returns: how many are only in an export.
    public func requireNothingLost() throws -> Int {
        var missing: Set<UInt64> = []
        for node in lab.clusters.flatMap(\.nodes) { missing.formUnion(try workload.missing(on: node)) }
        let lost = missing.subtracting(try exportedIDs())
        guard lost.isEmpty else {
            let first = workload.commits.filter { lost.contains($0.id) }.prefix(5)
            throw LabError("\(lost.count) confirmed writes are neither on all nodes nor in an export: \(Array(first))")
        }
        return missing.count
    }

    func exportedIDs() throws -> Set<UInt64> {
        var ids: Set<UInt64> = []
        let files = FileManager.default.enumerator(atPath: lab.folder)?.compactMap { $0 as? String } ?? []
        for file in files where file.hasSuffix("/orphans.sql") {
            let text = String(
                decoding: try Data(contentsOf: URL(fileURLWithPath: lab.folder + "/" + file)), as: UTF8.self)
            for rest in text.components(separatedBy: "'row ").dropFirst() {
                if let id = UInt64(rest.prefix(while: \.isNumber)) { ids.insert(id) }
            }
        }
        return ids
    }

    /// Throws if one site confirmed a write between two writes of the other, without time for a move there and back.
    ///
    /// - Parameter forced: The periods in which a forced failover allows that.
    public func requireOneWritableSite(except forced: [ClosedRange<Double>]) throws {
        var last: [String: BridgeWorkload.Commit] = [:]
        for commit in workload.commits {
            defer { last[commit.site] = commit }
            guard let before = last[commit.site], commit.confirmed - before.sent < Self.twoMovesSeconds,
                let other = last.values.first(where: { $0.site != commit.site }),
                before.confirmed < other.sent, other.confirmed < commit.sent,
                !forced.contains(where: { $0.contains(commit.confirmed) })
            else { continue }
            throw LabError("both sites confirmed writes at the same time: \(before), \(other), \(commit)")
        }
    }
}
