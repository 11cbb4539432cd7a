import ClusterCore
import Foundation
import Glibc
import NIOPosix
import Platform

/// Keeps a server from reusing binlog file names that InnoDB may still have recorded. ``EnginePositionResolver``
/// relies on that.
///
/// A binlog gets a number from ``uniqueNumbersStart`` on only after the agent has read InnoDB's highest coordinates, and
/// then continues above them. An administrator's `RESET MASTER` starts at 1 again, so the number alone is the proof.
extension BinlogDirectory {
    private static let uniqueNumbersStart = 100_000

    static func hasUniqueName(_ file: String) -> Bool { number(of: file) ?? 0 >= uniqueNumbersStart }

    private static func number(of file: String) -> Int? { file.hasPrefix("binlog.") ? Int(file.dropFirst(7)) : nil }

    /// Whether the current file has a name that was never used before. Blocks.
    func hasUniqueNames() throws -> Bool { try files().last.map(Self.hasUniqueName) ?? false }

    /// Creates an empty placeholder, because a server that starts or resets its binlog continues after the highest
    /// number in the directory. Blocks.
    func reserveNumbers(through file: String) throws {
        let number = max(Self.number(of: file) ?? 0, Self.uniqueNumbersStart - 1) + 1
        try DurableFile.write("", to: path("binlog.\(number)"), replacing: false)
    }

    /// A placeholder that stayed would give an administrator's `RESET MASTER` a high number too. Blocks.
    func removePlaceholders() throws {
        for file in try files() where Self.hasUniqueName(file) {
            // A file that the server is just creating is empty too, but its group may read it.
            var status = stat()
            guard stat(path(file), &status) == 0, status.st_size == 0, status.st_mode & S_IRGRP == 0 else { continue }
            try DurableFile.remove(path(file))
        }
    }

    /// Runs statements that reset the binlog, so that its file names stay unique if they are.
    @NodeLoop
    func keepingUniqueNames<Value>(_ reset: @NodeLoop () async throws -> Value) async throws -> Value {
        try await threads.runIfActive {
            if let last = try files().last, Self.hasUniqueName(last) { try reserveNumbers(through: last) }
        }
        let result: Result<Value, any Error>
        do { result = .success(try await reset()) } catch { result = .failure(error) }
        // Unlike the pool, a thread of its own also runs after a cancellation.
        try await BlockingThread.run("binlog-reset") { try removePlaceholders() }
        return try result.get()
    }

    /// Deletes the binlog of a stopped server, with its index and its GTID state. Blocks.
    func discard() throws {
        for name in try FileManager.default.contentsOfDirectory(atPath: directory) where name.hasPrefix("binlog.") {
            try DurableFile.remove(path(name))
        }
    }
}
