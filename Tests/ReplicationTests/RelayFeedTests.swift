import ClusterCore
import Foundation
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import ReplicatedLog
import Testing

@testable import Platform
@testable import Replication

/// Serving a large transaction that comes in fragments.
@Suite struct RelayFeedTests {
    /// Takes everything. It is used on the node's loop only.
    private nonisolated final class Session: RelayReplicaConnection, @unchecked Sendable {
        var received: [String] = []
        var isWritable: Bool { true }
        func send(events: ByteBuffer) { received.append(String(buffer: events)) }
        func close(error code: UInt16, sqlState: String, message: String) { Issue.record("closed: \(message)") }
        /// Delays the loop after each turn, as a busy host does.
        func flush() { NodeLoop.eventLoop.execute { usleep(2_000) } }
    }

    /// Tells how many transactions the session had got when a datagram was read.
    private final class Reader: ChannelInboundHandler, Sendable {
        typealias InboundIn = AddressedEnvelope<ByteBuffer>
        let session: Session
        let sentBefore: EventLoopPromise<Int>

        init(session: Session, sentBefore: EventLoopPromise<Int>) {
            self.session = session
            self.sentBefore = sentBefore
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) { sentBefore.succeed(session.received.count) }
    }

    private static func fragment(_ lsn: UInt64, _ part: FragmentPosition) throws -> LogBatch {
        let gtid = GTID(domain: 0, server: 1, sequence: 1)
        let entry = RaftLogEntry.fragment(part, of: gtid, events: ByteBuffer(string: "\(part)"))
        return try LogBatch.encode([entry], first: LSN(lsn), term: Term(1), codec: .none)
    }

    private static func makeLog(cacheBytesMax: Int) throws -> (Log, remove: () -> Void) {
        let folder = NSTemporaryDirectory() + "wolfscale-feed-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        var options = Log.Options()
        options.cacheBytesMax = cacheBytesMax
        let (log, _) = try Log.open(
            directory: folder, options: options, committed: .zero, logger: Logger(label: "feed")
        ) { _ in }
        func remove() {
            log.close()
            do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record(error) }
        }
        return (log, remove)
    }

    @Test func parallelAppliersGetABoundedBacklogThatGrowsWithTheirRate() async throws {
        let (log, remove) = try Self.makeLog(cacheBytesMax: 64 << 20)
        defer { remove() }
        func gtid(_ number: UInt64) -> GTID { GTID(domain: 0, server: 1, sequence: number) }
        for first in stride(from: UInt64(1), to: 65_536, by: 1_024) {
            let entries = (first..<first + 1_024).map { RaftLogEntry.transaction(gtid($0), events: .init(string: "t")) }
            try log.append(try LogBatch.encode(entries, first: LSN(first), term: Term(1), codec: .none), wakes: false)
        }
        let threads = NIOThreadPool(numberOfThreads: 1)
        threads.start()
        let (session, load) = (Session(), ApplierLoad(threads: 16))
        let feed = await NodeLoop.run {
            let batcher = RowTransactionMerger(limits: .ordinaryServer, load: load, isRetry: false)
            let feed = RelayBinlogSender(
                session: session, log: log, threads: threads, position: GTIDPosition(), batcher: batcher
            ) { Issue.record($0) }
            feed.begin(committed: LSN(65_536))
            return feed
        }
        while await NodeLoop.run({ session.received.isEmpty }) { try await threads.runIfActive {} }
        for (applied, sent) in [(0, 16_384), (1_024, 17_408), (11_264, 52_224), (52_224, 65_536)] as [(UInt64, Int)] {
            let count = await NodeLoop.run {
                feed.applierReached(GTIDPosition([gtid(applied)]), load: load)
                return session.received.count
            }
            #expect(count == sent)
        }
        try await threads.shutdownGracefully()
    }

    @Test func aFastReplicaDoesNotHoldTheLoop() async throws {
        let (log, remove) = try Self.makeLog(cacheBytesMax: 64 << 20)
        defer { remove() }
        let events = ByteBuffer(repeating: 65, count: 1 << 20)
        for number in UInt64(1)...12 {
            let entry = RaftLogEntry.transaction(GTID(domain: 0, server: 1, sequence: number), events: events)
            try log.append(try LogBatch.encode([entry], first: LSN(number), term: Term(1), codec: .none), wakes: false)
        }
        let threads = NIOThreadPool(numberOfThreads: 1)
        threads.start()
        let session = Session()
        let feed = await NodeLoop.run {
            let feed = RelayBinlogSender(session: session, log: log, threads: threads, position: GTIDPosition()) {
                Issue.record($0)
            }
            feed.begin(committed: LSN(1))
            return feed
        }
        while await NodeLoop.run({ session.received.isEmpty }) { try await threads.runIfActive {} }
        // A datagram that is waiting must be read after one turn of the feed.
        let socket = try await DatagramBootstrap(group: NodeLoop.eventLoop).bind(host: "127.0.0.1", port: 0).get()
        let reader = Reader(session: session, sentBefore: NodeLoop.eventLoop.makePromise())
        try await socket.pipeline.addHandler(reader).get()
        let address = try #require(socket.localAddress)
        await NodeLoop.run {
            socket.writeAndFlush(
                AddressedEnvelope(remoteAddress: address, data: ByteBuffer(string: "heartbeat")), promise: nil)
            feed.advance(committed: LSN(12))
        }
        #expect(try await reader.sentBefore.futureResult.get() <= 3)
        try await socket.close().get()
        while await NodeLoop.run({ session.received.count }) < 12 { try await threads.runIfActive {} }
        try await threads.shutdownGracefully()
    }

    /// Entries 1 to 3 are one batch, and 4 to 6 are the fragments of one transaction.
    @Test(arguments: [0, 1 << 20])
    func onlyWholeTransactionsThatAreReleasedAreSent(cacheBytesMax: Int) async throws {
        let (log, remove) = try Self.makeLog(cacheBytesMax: cacheBytesMax)
        defer { remove() }
        let entries: [RaftLogEntry] = (1...3).map {
            .transaction(GTID(domain: 1, server: 1, sequence: $0), events: ByteBuffer(string: "\($0)"))
        }
        try log.append(try LogBatch.encode(entries, first: LSN(1), term: Term(1), codec: .none), wakes: false)
        for (lsn, part) in zip(UInt64(4)..., FragmentPosition.allCases) {
            try log.append(try Self.fragment(lsn, part), wakes: false)
        }
        _ = log.writeInline(bytesMax: .max)
        let threads = NIOThreadPool(numberOfThreads: 1)
        threads.start()
        let session = Session()
        let feed = await NodeLoop.run {
            let feed = RelayBinlogSender(session: session, log: log, threads: threads, position: GTIDPosition()) {
                Issue.record($0)
            }
            feed.released = .zero
            feed.begin(committed: LSN(6))
            return feed
        }
        let all: [String] = ["1", "2", "3", "first", "middle", "last"]
        for (released, count): (UInt64, Int) in [(0, 0), (1, 1), (2, 2), (4, 3), (5, 3), (6, 6)] {
            await NodeLoop.run {
                feed.released = LSN(released)
                feed.advance(committed: LSN(6))
            }
            // Each turn of the only thread would let one more read through.
            for _ in 0..<50 {
                try await threads.runIfActive {}
                await NodeLoop.run {}
            }
            #expect(await NodeLoop.run { session.received } == Array(all.prefix(count)), "through \(released)")
        }
        #expect(await NodeLoop.run { feed.diskReads } <= 10)
        try await threads.shutdownGracefully()
    }

    /// It used to read the first fragment again and again until the last one had come.
    @Test func unfinishedFragmentsAreNotReadInALoop() async throws {
        let (log, remove) = try Self.makeLog(cacheBytesMax: 0)
        defer { remove() }
        func write(_ lsn: UInt64, _ part: FragmentPosition) throws {
            try log.append(try Self.fragment(lsn, part), wakes: false)
            _ = log.writeInline(bytesMax: .max)
        }
        try write(1, .first)
        try write(2, .middle)
        let threads = NIOThreadPool(numberOfThreads: 1)
        threads.start()
        let session = Session()
        let feed = await NodeLoop.run {
            let feed = RelayBinlogSender(session: session, log: log, threads: threads, position: GTIDPosition()) {
                Issue.record($0)
            }
            feed.begin(committed: LSN(2))
            return feed
        }
        // Each turn of the only thread would let one more read through.
        for _ in 0..<100 {
            try await threads.runIfActive {}
            await NodeLoop.run {}
        }
        #expect(await NodeLoop.run { feed.diskReads } <= 2)
        #expect(await NodeLoop.run { session.received.isEmpty })
        try write(3, .last)
        await NodeLoop.run { feed.advance(committed: LSN(3)) }
        while await NodeLoop.run({ session.received.count }) < 3 { try await threads.runIfActive {} }
        #expect(await NodeLoop.run { session.received } == ["first", "middle", "last"])
        try await threads.shutdownGracefully()
    }
}
