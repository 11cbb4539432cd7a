import ClusterCore
import DataTransfer
import MariaDBClient
import NIOCore
import Reconciler
import ReplicatedLog

/// The primary site's half of a resynchronisation: compares one snapshot with the other site's signature.
///
/// The whole signature is stored first, so that the snapshot never waits for the link or for the other site.
struct SiteDifferenceReader: Sendable {
    private let scratch: ResyncScratchFile
    private var signatures: [TableName: ResyncTableSignature] = [:]

    private static let frameBytes: Int = 256 << 10

    init(signatureFrom source: some BlockingByteReader, in directory: String) throws {
        scratch = try ResyncScratchFile(in: directory)
        var table: TableName?
        while let frame = try ResyncFrame.read(from: source)?.frame {
            if frame == .end { return }
            if case .signature(let signature) = frame {
                (table, signatures[signature.name]) = (signature.name, signature)
                continue
            }
            guard case .checksums = frame, let table else { throw ResyncFrame.unreadable }
            try scratch.append(frame.encoded(), to: table.quoted.text)
        }
        throw DataTransferError("the connection was lost while the standby site was sending its checksums")
    }

    /// Sends the catalog, and the tables that differ.
    ///
    /// - Returns: Whether any table of the signature differs.
    func run(_ reader: SiteCopyReader, _ send: (ResyncFrame) throws -> Void) throws -> Bool {
        defer { reader.close() }
        try send(.catalog(ResyncCatalog(reader)))
        var equalTables: Int = 0
        try reader.forEachTable { entry, creation, snapshot in
            let table: ResyncTable = try ResyncTable(entry.tableName, snapshot)
            var header: ResyncTableHeader = ResyncTableHeader(
                name: table.name, method: .replace, isInnoDB: table.isInnoDB)
            guard let signature = signatures[table.name], signature.layout == table.layout else {
                try send(.table(header))
                try TableRowDumper.read(entry, snapshot, into: entry.tableName) { try send(.insert($0)) }
                return
            }
            let isSameTable: Bool = signature.definition == SiteDefinitions.comparable(creation)
            header.method = isSameTable && table.isPatchable ? .patch : .rebuild
            guard isSameTable else {
                try send(.table(header))
                return try Self.sendRows(in: ResyncBuckets(), total: 0, of: table, snapshot, send)
            }
            var unsentHeader: ResyncTableHeader? = header
            try forEachDifference(in: table, snapshot) { buckets, total in
                if let header = unsentHeader.take() { try send(.table(header)) }
                try Self.sendRows(in: buckets, total: total, of: table, snapshot, send)
            }
            if unsentHeader != nil { equalTables += 1 }
        }
        return equalTables < signatures.count
    }

    private func forEachDifference(
        in table: ResyncTable, _ snapshot: SQLSession, _ body: (ResyncBuckets, _ total: Int64) throws -> Void
    ) throws {
        try scratch.forEach(in: table.name.quoted.text) { frame in
            guard case .checksums(let range, let theirs) = try ResyncFrame(decoding: frame) else { return }
            let own: [Int64] = try table.checksums(of: range, count: theirs.count, snapshot)
            let differing: [Int] = own.indices.filter { own[$0] != theirs[$0] }
            if differing.isEmpty { return }
            try body(ResyncBuckets(range: range, count: own.count, selected: differing), ResyncTable.total(own))
        }
    }

    private static func sendRows(
        in buckets: ResyncBuckets, total: Int64, of table: ResyncTable, _ snapshot: SQLSession,
        _ send: (ResyncFrame) throws -> Void
    ) throws {
        try send(.buckets(buckets, total: total))
        var (rows, bytes): ([ResyncRow], Int) = ([], 0)
        try table.forEachRow(in: buckets, snapshot) { row in
            rows.append(row)
            bytes += row.values.reduce(0) { $0 + 8 + ($1?.count ?? 0) }
            guard bytes >= frameBytes else { return }
            try send(.rows(rows))
            (rows, bytes) = ([], 0)
        }
        if !rows.isEmpty { try send(.rows(rows)) }
    }

    /// Sends the log's transactions after `position`, through the entry `last`. Sends nothing if some are purged.
    static func sendHistory(
        of log: Log, after position: GTIDPosition, through last: LSN, _ send: (ResyncFrame) throws -> Void
    ) throws {
        guard case .success(var next) = try log.retainedStart(for: position) else { return }
        while next <= last {
            let batches: [LogBatch] = try log.read(from: next, bytesMax: frameBytes)
            guard let end = batches.last?.last else { throw DataTransferError("the primary site's log was truncated") }
            next = end.next
            var events: ByteBuffer = ByteBuffer()
            for batch in batches where batch.kind != .noOp && batch.kind != .membership {
                for entry in try batch.entries() where entry.gtid.map(position.covers) == false {
                    events.writeImmutableBuffer(entry.body)
                }
            }
            try send(.history(Array(buffer: events)))
        }
        try send(.historyIsComplete)
    }
}
