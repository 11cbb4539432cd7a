import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import NIOPosix
import Platform

/// Reads the end of a server's binary log over a connection, as a replica does, and writes it to files. So it does not matter whether the server
/// encrypts its own files, where they are, and which release it is.
package final class OrphanReader: @unchecked Sendable {  // all state is confined to the event loop of its source
    private static let fileBytesMax = 16 << 20

    private let directory: String
    private let skipped: GTIDPosition
    private let ended: EventLoopPromise<Void>
    private var transactions: [ByteBuffer] = []
    private var size = 0
    private var files: [String] = []

    private init(directory: String, skipped: GTIDPosition, ended: EventLoopPromise<Void>) {
        self.skipped = skipped
        self.directory = directory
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
                try reader.write()
                return reader.files
            }.get()
            try await group.shutdownGracefully()
            return files
        } catch {
            reader.ended.fail(error)
            try await group.shutdownGracefully()
            throw error
        }
    }

    private func write() throws {
        if transactions.isEmpty { return }
        let number = "\(files.count + 1)"
        let file = "\(directory)/binlog." + String(repeating: "0", count: max(0, 6 - number.count)) + number
        try DurableFile.write(Array(buffer: BinlogFile.bytes(of: transactions)), to: file)
        files.append(file)
        (transactions, size) = ([], 0)
    }
}

extension OrphanReader: BinlogSourceDelegate {
    package func binlogSource(_ source: BinlogSource, captured transactions: [CapturedTransaction]) {
        for transaction in transactions where transaction.events.readableBytes > 0 && !skipped.covers(transaction.gtid)
        {
            self.transactions.append(transaction.events)
            size += transaction.events.readableBytes
            let isComplete = transaction.part == .whole || transaction.part == .last
            guard isComplete, size >= Self.fileBytesMax else { continue }
            do { try write() } catch { ended.fail(error) }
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
