import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// Where transactions were put that one node had and the cluster has not.
package struct OrphanExport: Sendable, Codable {
    package var directory: String
    /// The transactions that were found, as far as they are known by name.
    package var gtids: String
    package var count: Int
    /// RFC 3339, UTC.
    package var exportedAt: String

    package init(directory: String, gtids: String, count: Int, exportedAt: String) {
        self.directory = directory
        self.gtids = gtids
        self.count = count
        self.exportedAt = exportedAt
    }

    /// The last transaction of an export, as `mariadb-binlog` has named it; empty if there is no text.
    package static func lastGTIDs(in directory: String) -> [GTID] {
        guard
            let text = try? Data(contentsOf: URL(fileURLWithPath: directory + "/orphans.sql"), options: .alwaysMapped),
            let mark = text.range(of: Data("\tGTID ".utf8), options: .backwards)
        else { return [] }
        let name = text[mark.upperBound...].prefix { $0 > UInt8(ascii: " ") }
        return GTID(String(decoding: name, as: UTF8.self)).map { [$0] } ?? []
    }

    /// Writes what this node's log holds from `first` on, as binary log files and as text.
    package static func write(_ log: Log, from first: LSN, to directory: String) throws -> OrphanExport {
        try DurableFile.makeDirectory(directory)
        var writer = BinlogFileWriter(directory: directory)
        var gtids: [GTID] = []
        var next = first
        while next <= log.last {
            let batches = try log.read(from: next, bytesMax: BinlogFileWriter.fileBytesMax)
            guard let last = batches.last?.last else { break }
            next = last.next
            let entries = try batches.filter { $0.kind != .noOp && $0.kind != .membership }.flatMap { try $0.entries() }
            if entries.isEmpty { continue }
            // Those of a large transaction have the same GTID.
            for gtid in entries.compactMap(\.gtid) where gtids.last != gtid { gtids.append(gtid) }
            for entry in entries { writer.append(entry.body) }
            // A fragment may end inside an event, where a file must not end.
            if entries.last?.part != .first, entries.last?.part != .middle { try writer.flush() }
        }
        try writer.flush()
        // A witness has no program that could write them as text.
        if !writer.files.isEmpty {
            try? describe(writer.files, in: directory)
            try OrphanFolder(directory: directory).seal(shared: GTIDState())
        }
        let listed = gtids.prefix(100).map(\.description).joined(separator: ",") + (gtids.count > 100 ? ",…" : "")
        return OrphanExport(
            directory: directory, gtids: listed, count: gtids.count, exportedAt: Date().formatted(.iso8601))
    }

    /// Decodes binlog files into the two SQL files of an export.
    package static func describe(_ binlogs: [String], after position: String = "", in directory: String) throws {
        let tool = try ServerProgram.require("mariadb-binlog")
        // Strict, it fails when nothing comes after the position.
        let start = position.isEmpty ? [] : ["--skip-gtid-strict-mode", "--start-position=\(position)"]
        try ServerProgram.run(
            tool, ["--no-defaults", "--base64-output=decode-rows", "--verbose"] + start + binlogs,
            output: directory + "/orphans.sql")
        try ServerProgram.run(tool, ["--no-defaults"] + start + binlogs, output: directory + "/orphans.replay.sql")
    }

}

/// Reads the end of a server's binary log over a connection, as a replica does, and writes it to files. So it does not matter whether the server
/// encrypts its own files, where they are, and which release it is.
package final class OrphanReader: @unchecked Sendable {  // all state is confined to the event loop of its source
    private let skipped: GTIDPosition
    private let ended: EventLoopPromise<Void>
    private var writer: BinlogFileWriter

    private init(directory: String, skipped: GTIDPosition, ended: EventLoopPromise<Void>) {
        self.skipped = skipped
        writer = BinlogFileWriter(directory: directory)
        self.ended = ended
    }

    /// - Parameters:
    ///   - configuration: begins behind the last transaction that is not wanted, or earlier.
    ///   - skipped: transactions through this position are not written.
    /// - Returns: the paths of the files.
    package static func read(
        _ configuration: BinlogSource.Configuration, skipping skipped: GTIDPosition = GTIDPosition(),
        to directory: String
    ) async throws -> [String] {
        // A thread of its own, since it writes to the disk.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let reader = OrphanReader(directory: directory, skipped: skipped, ended: loop.makePromise())
        do {
            let source = try await BinlogSource.connect(configuration, on: loop, delegate: reader).get()
            try await reader.ended.futureResult.get()
            let files = try await loop.submit {
                source.close()
                try reader.writer.flush()
                return reader.writer.files
            }.get()
            try await group.shutdownGracefully()
            return files
        } catch {
            reader.ended.fail(error)
            try await group.shutdownGracefully()
            throw error
        }
    }

}

extension OrphanReader: BinlogSourceDelegate {
    package func binlogSource(_ source: BinlogSource, captured transactions: [CapturedTransaction]) {
        for transaction in transactions where transaction.events.readableBytes > 0 && !skipped.covers(transaction.gtid)
        {
            writer.append(transaction.events)
            let isComplete = transaction.part == .whole || transaction.part == .last
            guard isComplete, writer.pendingBytes >= BinlogFileWriter.fileBytesMax else { continue }
            do { try writer.flush() } catch { ended.fail(error) }
        }
    }

    package func binlogSourceAlive(_ source: BinlogSource) {
        // It has nothing more to send.
        if source.heartbeats > 0 { ended.succeed() }
    }

    package func binlogSourceClosed(_ source: BinlogSource, error: BinlogSourceError?) {
        ended.fail(error ?? ControlError.wrongState("the connection for the export was closed"))
    }
}

/// Writes the events of an export to numbered binlog files.
private struct BinlogFileWriter {
    static let fileBytesMax = 16 << 20

    let directory: String
    private(set) var files: [String] = []
    private(set) var pending: [ByteBuffer] = []
    private(set) var pendingBytes = 0

    mutating func append(_ events: ByteBuffer) {
        pending.append(events)
        pendingBytes += events.readableBytes
    }

    /// Writes the pending events as the next file. Blocks.
    mutating func flush() throws {
        if pending.isEmpty { return }
        let file = "\(directory)/binlog." + String(format: "%06ld", files.count + 1)
        try DurableFile.write(Array(buffer: BinlogFile.bytes(of: pending)), to: file)
        files.append(file)
        (pending, pendingBytes) = ([], 0)
    }
}
