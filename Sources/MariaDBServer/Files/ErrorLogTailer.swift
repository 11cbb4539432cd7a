import Foundation
import Glibc
import Platform
import Synchronization

/// Follows the error log, where alone MariaDB reports the damage that a client or a background thread runs into.
///
/// The server also copies application text there, with its line breaks, so any line may be forged. A hint must be
/// confirmed before anything is done about it. (I25)
package final class ErrorLogTailer: Sendable {
    enum Hint: Equatable, Sendable {
        /// The server could not create its next binary log, and commits without one.
        case binlogClosed
        /// InnoDB could not read this file, or a page of it.
        case damage(file: String)
        /// The server could not load this `.frm` file, which also happens to intact ones.
        case unloadedDefinition(file: String)
    }

    private struct ReadPosition {
        var inode: ino_t?
        var offset: UInt64?
    }

    private let path: String
    private let cursor = Mutex(ReadPosition())

    private static let readBytesMax: UInt64 = 4 << 20
    static let readyMessage: String = "ready for connections"

    init(path: String) { self.path = path }

    /// The hints logged since the last call. The first call covers the server's latest run. Blocks.
    func readHints() -> [Hint] {
        cursor.withLock { cursor in
            guard let status = FileStatus(path) else { return [] }
            var hints: [Hint] = []
            if let inode = cursor.inode, inode != status.inode {
                hints = read(rotatedPath, &cursor)
                cursor.offset = 0
            }
            cursor.inode = status.inode
            return hints + read(path, &cursor)
        }
    }

    private var rotatedPath: String { path + ".1" }

    private func read(_ path: String, _ cursor: inout ReadPosition) -> [Hint] {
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
        }
        cursor.offset = start + UInt64(end - bytes.startIndex + 1)
        return lines.compactMap(Self.hint(in:))
    }

    /// The messages that report a damaged file: the prefix before the file name, and text that must also occur.
    private static let damageMessages = [
        ("InnoDB: File '", "is corrupted"), ("InnoDB: Failed to read page ", "is corrupted"),
        ("InnoDB: Database page corruption", ""), ("InnoDB: Could not find a valid tablespace file for ", ""),
        ("mariadbd: Incorrect information in file: '", ".frm'"),
    ]

    static func hint(in line: String) -> Hint? {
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
        return file.hasSuffix(".frm") ? .unloadedDefinition(file: String(file)) : .damage(file: String(file))
    }
}
