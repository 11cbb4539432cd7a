import Foundation

/// A table, or a file of the server, that cannot be read.
package struct CorruptTableOrFile: Equatable, Sendable {
    /// `schema.table`, or the name of a file that belongs to no table.
    var object: String
    var reason: String
}

extension CorruptTableOrFile {
    /// Derives the damaged object's name from a path such as `./shop/orders#P#p1.ibd`.
    init(file: String, reason: String) {
        let names = file.split(separator: "/").filter { $0 != "." }.suffix(2).map {
            $0.prefix { $0 != "." && $0 != "#" }
        }
        self.init(object: file.hasSuffix("/db.opt") ? file : names.joined(separator: "."), reason: reason)
    }
}

/// The damage that a database has shown, and whether a copy of another member's would repair it.
struct CorruptTableTracker: Sendable {
    private var found: [String: (reason: String, seenAt: Date)] = [:]
    /// Objects for whose damage the database was replaced, and when that damage was last seen.
    private(set) var replacedFor: [String: Date]

    /// Damage not seen for this long counts as fixed, or the daily verification would have found it.
    private static let lifetime: TimeInterval = 25 * 3_600
    /// Damage that returns within this time came with the copy, so another copy would not help.
    private static let recurrence: TimeInterval = 7 * 86_400
    /// The list of damaged objects is bounded, because every report to the other members carries it.
    private static let objectsMax = 20

    init(replacedFor: [String: Date] = [:]) { self.replacedFor = replacedFor }

    var all: [CorruptTableOrFile] {
        found.sorted { $0.key < $1.key }.map { CorruptTableOrFile(object: $0.key, reason: $0.value.reason) }
    }

    /// Records `damage`, and returns whether its object is newly listed.
    mutating func add(_ damage: CorruptTableOrFile, at now: Date) -> Bool {
        let known = found[damage.object]
        guard known != nil || found.count < Self.objectsMax else { return false }
        found[damage.object] = (known?.reason ?? damage.reason, now)
        if replacedFor[damage.object] != nil { replacedFor[damage.object] = now }
        return known == nil
    }

    mutating func expire(at now: Date) {
        found = found.filter { now.timeIntervalSince($0.value.seenAt) < Self.lifetime }
        replacedFor = replacedFor.filter { now.timeIntervalSince($0.value) < Self.recurrence }
    }

    mutating func databaseReplaced(at now: Date) {
        for object in found.keys { replacedFor[object] = now }
        found = [:]
    }

    /// Finds an object that is damaged here and intact on a donor which has no additional damage.
    ///
    /// - Parameter donors: For each other member whose database works, the objects that are damaged there.
    func repairable(from donors: [Set<String>]) -> CorruptTableOrFile? {
        let better = donors.filter { $0.isSubset(of: found.keys) }
        return all.first { damage in
            replacedFor[damage.object] == nil && better.contains { !$0.contains(damage.object) }
        }
    }
}
