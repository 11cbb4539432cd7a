import APIModel
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Synchronization
import Testing

@testable import DataTransfer
@testable import Galera
@testable import Orphans

/// Two servers that begin with the same data.
struct ResyncPair: Sendable {
    struct Outcome {
        var progress: SiteResync.Progress
        var export: ReplacedRowsExport
        var leftOut: [String]
    }

    let primary: MariaDBServer
    let site: MariaDBServer
    let distrusted: VolatileTables = VolatileTables()

    static let binlogOptions: [String] = ["--log-bin=binlog", "--binlog-format=ROW"]
    static let siteOptions: [String] = ["--max-allowed-packet=1M"]
    var exports: String { site.directory + "/orphans" }

    static func with(_ schema: String, _ body: @escaping @Sendable (ResyncPair) async throws -> Void) async throws {
        try await MariaDBServer.withServer(id: 1, options: binlogOptions) { primary in
            try await MariaDBServer.withServer(id: 2, options: binlogOptions) { site in
                for server in [primary, site] { try await server.sql(schema + "; FLUSH BINARY LOGS") }
                try await body(ResyncPair(primary: primary, site: site))
            }
        }
    }

    /// The first connections are cut, each later than the one before.
    ///
    /// - Parameters:
    ///   - isConcurrent: False for the exchange with an earlier release.
    ///   - unchanged: What the primary site would find in its log.
    func resync(
        withHistory: Bool = false, writes: Bool = true, disturbedBy statement: SQL? = nil, isConcurrent: Bool = true,
        record: EqualTablesRecord? = nil, unchanged: Set<TableName> = []
    ) async throws -> Outcome {
        try await BlockingThread.run("test") {
            let writer: SiteCopyWriter = try SiteCopyWriter(to: site.login(), of: [site.login()], serviceAccounts: [])
            defer { writer.close() }
            let resync: SiteResync = try SiteResync(
                [site.login()], writer: writer,
                SiteResync.Options(
                    domain: 2, distrusted: distrusted, scratchDirectory: site.directory, sessions: 3,
                    isConcurrent: isConcurrent, equalTables: record))
            defer { resync.close() }
            let inbox: ResyncSignatureInbox = try ResyncSignatureInbox(
                in: primary.directory, isConcurrent: isConcurrent)
            let copy: OutgoingSiteCopy = OutgoingSiteCopy(
                id: "", spool: try TransferSpoolFile(in: primary.directory, retainedBytes: 1 << 30), inbox: inbox)
            defer { copy.close() }
            let survey: OneShotThread<Void> = OneShotThread("test") {
                do { try resync.survey() } catch {
                    inbox.close(error)
                    throw error
                }
            }
            if !isConcurrent {
                var signature: [UInt8] = []
                try resync.sendSignature(from: 0) { signature += $0 }
                try inbox.receive(from: SiteCopyTests.Bytes(signature), at: 0)
            }
            OneShotThread("test") {
                defer { copy.spool.complete() }
                do { try answer(copy, inbox, withHistory: withHistory, unchanged: unchanged) } catch {
                    try copy.spool.append(ResyncFrame.failed("\(error)").encoded())
                }
            }
            var frames: Int = 3
            while !resync.progress.hasAnswer {
                try connect(resync, to: copy, cutAfter: frames)
                frames *= 2
            }
            try survey.join()
            let export: ReplacedRowsExport = try resync.export(to: exports, at: Date())
            if let statement { try SQLSession(site.login()).query(statement) }
            if writes { _ = try resync.write() }
            return Outcome(progress: resync.progress, export: export, leftOut: writer.progress.leftOut)
        }
    }

    private func answer(
        _ copy: OutgoingSiteCopy, _ inbox: ResyncSignatureInbox, withHistory: Bool, unchanged: Set<TableName>
    ) throws {
        let headers: Mutex<Set<TableName>> = Mutex([])
        let send: @Sendable (ResyncFrame) throws -> Void = { frame in
            let bytes: [UInt8] = try frame.encoded()
            if !inbox.isConcurrent {
                #expect(bytes[0] <= 106, "an earlier release cannot read \(frame)")
                if case .table(let header) = frame { #expect(headers.withLock { $0.insert(header.name).inserted }) }
            }
            try copy.spool.append(bytes)
        }
        let reader: SiteCopyReader = try SiteCopyReader(primary.login(), sessions: inbox.isConcurrent ? 3 : 1)
        _ = try SiteDifferenceReader(inbox, reader, send: send).run(
            origin: ResyncOrigin(position: GTIDState(), node: "", history: ""), unchanged: unchanged)
        if withHistory {
            let binlog: OrphanBinlogReader = OrphanBinlogReader(
                [primary.dataDirectory + "/binlog.000002"], shared: GTIDState())
            while let events = try binlog.next() { try send(.history(Array(buffer: events))) }
            try send(.historyIsComplete)
        }
        try send(.end)
    }

    /// Ends a connection in the middle of a frame.
    private final class CutReader: BlockingByteReader {
        private let socket: BlockingFileDescriptor
        private var readsLeft: Int

        init(_ socket: BlockingFileDescriptor, frames: Int) {
            self.socket = socket
            readsLeft = 2 * frames + 1
        }

        func read(exactly count: Int) throws -> [UInt8] {
            readsLeft -= 1
            return readsLeft < 0 ? [] : try socket.read(exactly: count)
        }
    }

    private func connect(_ resync: SiteResync, to copy: OutgoingSiteCopy, cutAfter frames: Int) throws {
        signal(SIGPIPE, SIG_IGN)
        let (near, far): (BlockingFileDescriptor, BlockingFileDescriptor) = try BlockingFileDescriptor.socketPair()
        OneShotThread("test") { [offset = resync.progress.receivedBytes] in
            defer { far.close() }
            try copy.serve(from: offset, on: far)
        }
        var sender: OneShotThread<Void>?
        defer {
            near.shutDown()
            OneShotThread("test") { [sender] in
                defer { near.close() }
                try sender?.join()
            }
        }
        try resync.receive(from: CutReader(near, frames: frames)) { offset in
            guard copy.inbox?.isConcurrent == true else { return }
            sender = OneShotThread("test") { try resync.sendSignature(from: offset, near.write) }
        }
    }

    func apply(_ export: String) async throws -> [OrphanApplyOutcome] {
        try await BlockingThread.run("test") {
            let reader: OrphanBinlogReader = try OrphanExportFolder(directory: export).reader()
            var transactions: [ByteBuffer] = []
            while let events = try reader.next() { transactions.append(events) }
            var applier: OrphanApplier = OrphanApplier(isDryRun: false)
            return try applier.apply(transactions, SQLSession(primary.login()))
        }
    }

    /// Compares by `mariadb-dump`, which shares no code with the agent.
    func expectEqual() async throws {
        var dumps: [[Substring]] = []
        for server in [primary, site] {
            let rest: [[String]] = try await server.sql(
                """
                SET GLOBAL max_allowed_packet = 16777216; SELECT User FROM mysql.user ORDER BY 1; SHOW GRANTS FOR anna;
                SELECT CAST(f AS DOUBLE), e + 0 FROM shop.types
                """)
            let dump: String = try await BlockingThread.run("test") {
                try Lab.run(
                    "mariadb-dump",
                    [
                        "--no-defaults", "-uroot", "--socket=\(server.socket)", "--skip-ssl", "--all-databases",
                        "--ignore-database=mysql", "--routines", "--events", "--hex-blob", "--dump-history",
                        "--compact",
                    ]
                ).output
            }
            dumps.append(dump.utf8.split(separator: 10).map { Substring($0) } + rest.map { "\($0)" })
        }
        let mismatch: [Substring]? = zip(dumps[0], dumps[1]).first { $0 != $1 }.map {
            [$0.prefix(500), $1.prefix(500)]
        }
        let lines: [Int] = dumps.map(\.count)
        #expect(mismatch == nil && lines[0] == lines[1] && lines[0] > 100)
    }
}
