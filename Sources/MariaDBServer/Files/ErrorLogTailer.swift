import Foundation
import Glibc
import Platform
import Synchronization

/// Only the error log reports the damage that a MariaDB client or background thread runs into.
package final class ErrorLogTailer: Sendable {
    enum LoggedProblem: Equatable, Sendable {
        /// The server could not create its next binary log, and commits without one.
        case binlogClosed
        case damage(CorruptTableOrFile)
        /// The server could not load this `.frm` file. That is no proof of damage: it happens to intact files too.
        case unloadedDefinition(file: String)
    }

    private struct ReadPosition {
        var inode: ino_t?
        var offset: UInt64?
        /// False during crash recovery, which reports torn pages that it then repairs.
        var isServing = false
    }

    private let path: String
    private let cursor = Mutex(ReadPosition())

    private static let readBytesMax: UInt64 = 4 << 20
    private static let readyMessage = "ready for connections"

    init(path: String) { self.path = path }

    /// The problems logged since the last call. The first call covers the server's latest run. Blocks.
    func readFindings() -> [LoggedProblem] {
        cursor.withLock { cursor in
            guard let status = FileStatus(path) else { return [] }
            var findings: [LoggedProblem] = []
            if let inode = cursor.inode, inode != status.inode {
                findings = read(rotatedPath, &cursor)
                cursor.offset = 0
            }
            cursor.inode = status.inode
            return findings + read(path, &cursor)
        }
    }

    private var rotatedPath: String { path + ".1" }

    private func read(_ path: String, _ cursor: inout ReadPosition) -> [LoggedProblem] {
        guard let file = FileHandle(forReadingAtPath: path), let size = try? file.seekToEnd() else { return [] }
        defer { try? file.close() }
        guard size != cursor.offset else { return [] }
        // A file that has shrunk was truncated.
        let start = max(cursor.offset.flatMap { $0 <= size ? $0 : nil } ?? 0, size - min(size, Self.readBytesMax))
        guard (try? file.seek(toOffset: start)) != nil, let bytes = try? file.read(upToCount: Int(size - start)),
            let end = bytes.lastIndex(of: UInt8(ascii: "\n"))
        else { return [] }
        var lines = bytes[..<end].split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }[
            ...]
        if cursor.offset == nil {
            lines = lines[(lines.lastIndex { $0.contains(Self.readyMessage) } ?? 0)...]
            cursor.isServing = start > 0 || access(rotatedPath, F_OK) == 0
        }
        cursor.offset = start + UInt64(end - bytes.startIndex + 1)
        return lines.compactMap { line in
            if line.contains("[Note] Starting MariaDB") { cursor.isServing = false }
            if line.contains(Self.readyMessage) { cursor.isServing = true }
            return cursor.isServing ? Self.finding(in: line) : nil
        }
    }

    /// The messages that report a damaged file: the prefix before the file name, and text that must also occur.
    private static let damageMessages = [
        ("InnoDB: File '", "is corrupted"), ("InnoDB: Failed to read page ", "is corrupted"),
        ("InnoDB: Database page corruption", ""), ("InnoDB: Could not find a valid tablespace file for ", ""),
        ("mariadbd: Incorrect information in file: '", ".frm'"),
    ]

    /// Parses one line of the error log. Only the beginning of an error counts, because warnings and the rest of a line
    /// may quote client input.
    static func finding(in line: String) -> LoggedProblem? {
        guard let level = line.firstIndex(of: "["), line[level...].hasPrefix("[ERROR] ") else { return nil }
        let message = line[level...].dropFirst("[ERROR] ".count)
        if message.hasPrefix("Could not "), message.contains("Turning logging off") { return .binlogClosed }
        guard
            let (prefix, _) = damageMessages.first(where: {
                message.hasPrefix($0) && ($1.isEmpty || message.contains($1))
            })
        else { return nil }
        let quoted = message.split(separator: "'", omittingEmptySubsequences: false).dropFirst().first
        let file = prefix.hasSuffix("for ") ? message.dropFirst(prefix.count).prefix { $0 != " " } : quoted
        guard let file, !file.contains("#sql") else { return nil }
        if file.hasSuffix(".frm") { return .unloadedDefinition(file: String(file)) }
        let reason = message.firstRange(of: ". Please").map { message[..<$0.lowerBound] } ?? message
        return .damage(CorruptTableOrFile(file: String(file), reason: String(reason.prefix(200))))
    }
}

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
