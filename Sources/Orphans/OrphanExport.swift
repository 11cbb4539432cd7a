import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog

/// The location and summary of exported orphans: transactions that one node has and the cluster's log lacks.
package struct OrphanExport: Sendable, Codable {
    package var directory: String
    /// The orphans' GTIDs, separated by commas, as far as they are known.
    package var gtids: String
    package var count: Int
    /// The time of the export in RFC 3339 format, in UTC.
    package var exportedAt: String

    package init(directory: String, gtids: String, count: Int, exportedAt: String) {
        self.directory = directory
        self.gtids = gtids
        self.count = count
        self.exportedAt = exportedAt
    }

    /// The last GTID in an export's `orphans.sql`; empty if that file is missing.
    package static func lastGTIDs(in directory: String) -> [GTID] {
        guard
            let text = try? Data(contentsOf: URL(fileURLWithPath: directory + "/orphans.sql"), options: .alwaysMapped),
            let mark = text.range(of: Data("\tGTID ".utf8), options: .backwards)
        else { return [] }
        let name = text[mark.upperBound...].prefix { $0 > UInt8(ascii: " ") }
        return GTID(String(decoding: name, as: UTF8.self)).map { [$0] } ?? []
    }

    /// Writes what this node's log holds from `first` on, as binary log files and as text.
    package static func write(_ log: Log, from first: LSN, to directory: String, at date: Date) throws -> OrphanExport {
        try DurableFile.makeDirectory(directory)
        let folder = OrphanExportFolder(directory: directory)
        var writer = BinlogFileWriter(store: folder)
        var gtids: [GTID] = []
        var next = first
        while next <= log.last {
            let batches = try log.read(from: next, bytesMax: BinlogFileWriter.fileBytesMax)
            guard let last = batches.last?.last else { break }
            next = last.next
            let entries = try batches.filter { $0.kind != .noOp && $0.kind != .membership }.flatMap { try $0.entries() }
            if entries.isEmpty { continue }
            // All fragments of a large transaction have the same GTID.
            for gtid in entries.compactMap(\.gtid) where gtids.last != gtid { gtids.append(gtid) }
            for entry in entries { writer.append(entry.body) }
            // Never end a file within a fragmented transaction, because a fragment may end inside an event.
            if entries.last?.part != .first, entries.last?.part != .middle { try writer.flush() }
        }
        try writer.flush()
        // Decoding to SQL may fail, because a witness has no `mariadb-binlog`.
        if writer.fileCount > 0 {
            try? describe(folder)
            try folder.seal(shared: GTIDState(), at: date)
        }
        let listed = gtids.prefix(100).map(\.description).joined(separator: ",") + (gtids.count > 100 ? ",…" : "")
        return OrphanExport(
            directory: directory, gtids: listed, count: gtids.count, exportedAt: date.formatted(.iso8601))
    }

    /// Writes the text files of an export, which are empty when it has no transactions.
    package static func describe(_ folder: OrphanExportFolder) throws {
        let binlogs = try folder.binlogs()
        guard binlogs.isEmpty else { return try describe(binlogs, in: folder.directory) }
        for name in ["orphans.sql", "orphans.replay.sql"] {
            try DurableFile.write("", to: "\(folder.directory)/\(name)", mode: 0o600, replacing: false)
        }
    }

    /// Decodes binlog files into the two SQL files of an export.
    package static func describe(_ binlogs: [String], after position: String = "", in directory: String) throws {
        let tool = try MariaDBExecutable.require("mariadb-binlog")
        // In GTID strict mode, `mariadb-binlog` fails if no transaction follows the start position, or if GTIDs go back,
        // as after a crash. Old releases lack the option.
        let start = ["--loose-skip-gtid-strict-mode"] + (position.isEmpty ? [] : ["--start-position=\(position)"])
        try MariaDBExecutable.run(
            tool, ["--no-defaults", "--base64-output=decode-rows", "--verbose"] + start + binlogs,
            output: directory + "/orphans.sql")
        try MariaDBExecutable.run(tool, ["--no-defaults"] + start + binlogs, output: directory + "/orphans.replay.sql")
    }
}

/// Copies the end of a server's binlog to files over a replication connection. That works whatever the server's
/// release, file locations and binlog encryption.
package final class OrphanBinlogDumper: @unchecked Sendable {  // all state is confined to the event loop of its source
    private let skipped: GTIDPosition
    private let ended: EventLoopPromise<Void>
    private var writer: BinlogFileWriter

    private init(store: any BinlogFileStore, skipped: GTIDPosition, ended: EventLoopPromise<Void>) {
        self.skipped = skipped
        writer = BinlogFileWriter(store: store)
        self.ended = ended
    }

    /// - Parameter configuration: Starts the dump at or before the first wanted transaction.
    /// - Parameter skipped: Transactions through this position are not written.
    package static func read(
        _ configuration: BinlogClient.Configuration, skipping skipped: GTIDPosition = GTIDPosition(),
        to store: any BinlogFileStore
    ) async throws {
        // The reader gets its own event loop, because it blocks on disk writes.
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let reader = OrphanBinlogDumper(store: store, skipped: skipped, ended: loop.makePromise())
        do {
            let source = try await BinlogClient.connect(configuration, on: loop, delegate: reader).get()
            try await reader.ended.futureResult.get()
            try await loop.submit {
                source.close()
                try reader.writer.flush()
            }.get()
            try await group.shutdownGracefully()
        } catch {
            reader.ended.fail(error)
            try await group.shutdownGracefully()
            throw error
        }
    }
}

extension OrphanBinlogDumper: BinlogClientDelegate {
    package func binlogSource(_ source: BinlogClient, captured transactions: [CapturedTransaction]) {
        for transaction in transactions where transaction.events.readableBytes > 0 && !skipped.covers(transaction.gtid)
        {
            let isFirst: Bool = transaction.part == .whole || transaction.part == .first
            writer.append(isFirst ? PositionRowEvents.removing(from: transaction.events) : transaction.events)
            let isComplete = transaction.part == .whole || transaction.part == .last
            guard isComplete, writer.pendingBytes >= BinlogFileWriter.fileBytesMax else { continue }
            do { try writer.flush() } catch { ended.fail(error) }
        }
    }

    package func binlogSourceAlive(_ source: BinlogClient) {
        // A heartbeat means that the server has sent its whole binlog.
        if source.heartbeats > 0 { ended.succeed() }
    }

    package func binlogSourceClosed(_ source: BinlogClient, error: BinlogClientError?) {
        // What precedes a torn event is worth keeping.
        do { try writer.flush() } catch { ended.fail(error) }
        ended.fail(error ?? ServerControlError.wrongState("the connection for the export was closed"))
    }
}

/// Writes the events of an export to numbered binlog files.
struct BinlogFileWriter {
    static let fileBytesMax = 16 << 20

    let store: any BinlogFileStore
    private(set) var fileCount: Int = 0
    private(set) var pending: [ByteBuffer] = []
    private(set) var pendingBytes = 0

    mutating func append(_ events: ByteBuffer) {
        pending.append(events)
        pendingBytes += events.readableBytes
    }

    /// Writes the pending events as the next file. Blocks.
    mutating func flush() throws {
        if pending.isEmpty { return }
        try store.write(Array(buffer: BinlogFileBuilder.bytes(of: pending)), number: fileCount + 1)
        fileCount += 1
        (pending, pendingBytes) = ([], 0)
    }
}
