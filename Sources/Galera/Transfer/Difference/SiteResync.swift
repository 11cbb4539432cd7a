import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// The fenced site's half of one attempt to resynchronise. (docs/decisions/0059)
///
/// The steps block. ``survey()`` and ``receive(from:sendSignature:)`` run at the same time, and then ``export(to:at:)``
/// and ``write()``. Only the last one changes the site, unless it completes an interrupted copy: that has nothing to export,
/// and writes the missing tables as they arrive. ``progress`` and ``close()`` may be used from any thread.
final class SiteResync: @unchecked Sendable {
    struct Options {
        /// The site's GTID domain.
        var domain: UInt32?
        /// The tables that earlier attempts have failed to patch. They are copied whole.
        var distrusted: VolatileTables
        var scratchDirectory: String
        var sessions: Int
        /// See ``SiteCopyRequest/isConcurrent``.
        var isConcurrent: Bool
        var equalTables: EqualTablesRecord?
        var completesCopy: Bool = false
    }

    struct Progress {
        var counts: SiteResyncProgress = SiteResyncProgress()
        /// The estimated size of the rows that both sites have read, and of those that this attempt has to read.
        var comparedBytes: UInt64 = 0
        var totalBytes: UInt64 = 0
        /// The tables that an earlier attempt has found equal, and that are not read again.
        var keptTables: Int = 0
        /// The offset in the answer at which it resumes after an outage.
        var receivedBytes: UInt64 = 0
        var hasAnswer: Bool = false
        fileprivate var comparedRanges: Int = 0
    }

    private let writer: SiteCopyWriter
    /// A session at each node for reading rows.
    private let readers: [SQLSession]
    /// A session at the first node for the catalog, and for removing objects and rows.
    private let session: SQLSession
    private let scratch: ResyncScratchFile
    private let options: Options
    private let state: Mutex<Progress> = Mutex(Progress())
    private let site: FencedSiteSurvey
    private var difference: StagedSiteDifference?
    private var schema: SchemaDifference?
    /// The missing tables that are written as they arrive.
    private var loaded: Set<TableName> = []
    /// The size of each table that ``Options/equalTables`` lacks.
    private var unrecorded: [TableName: UInt64] = [:]
    /// The size of the equal tables that are not on disk yet.
    private var unsavedBytes: UInt64 = 0

    private var completesCopy: Bool { options.completesCopy }
    private static let savesMax: UInt64 = 200

    /// Reads the site's definitions.
    ///
    /// - Parameter logins: All nodes of the site. `writer` must write through the first.
    init(_ logins: [SQLConfiguration], writer: SiteCopyWriter, _ options: Options) throws {
        self.writer = writer
        self.options = options
        (readers, session) = try Self.connect(logins)
        scratch = try ResyncScratchFile(in: options.scratchDirectory)
        var definitions: SiteDefinitions = try SiteDefinitions(session, toleratesDamage: true)
        try definitions.readEventStatuses(at: readers)
        site = try FencedSiteSurvey(
            definitions, at: readers, sessions: options.sessions, distrusted: options.distrusted,
            scratchDirectory: options.scratchDirectory)
        if !options.isConcurrent { site.begin(order: nil) }
    }

    /// Opens a session for reading rows at each node, and one for changes at the first.
    static func connect(_ logins: [SQLConfiguration]) throws -> (readers: [SQLSession], session: SQLSession) {
        func connect(_ login: SQLConfiguration, _ settings: [SQL]) throws -> SQLSession {
            var login: SQLConfiguration = login
            // The node must have applied what the others have committed.
            login.initStatements += settings + ["SET SESSION wsrep_sync_wait = 1, lock_wait_timeout = 60"]
            return try SQLSession(login)
        }
        return (
            try logins.map { try connect($0, TableRowDumper.settings) },
            try connect(logins[0], [DataCopySessionSettings.statement, "SET SESSION foreign_key_checks = 0"])
        )
    }

    var sessionCount: Int { site.sessionCount }

    var progress: Progress {
        var progress: Progress = state.withLock { $0 }
        let own: FencedSiteSurvey.Progress = site.progress
        let share: Double = options.isConcurrent ? Double(progress.comparedRanges) / Double(max(1, own.ranges)) : 1
        progress.comparedBytes = UInt64(Double(own.readBytes) * min(share, 1))
        progress.totalBytes = own.totalBytes
        return progress
    }

    func close() {
        site.close()
        for session in readers + [session] { session.interrupt() }
    }

    /// Computes the site's signature.
    func survey() throws { try site.run() }

    /// Passes the signature from `offset` to `send`, as fast as ``survey()`` computes it.
    func sendSignature(from offset: UInt64, _ send: ([UInt8]) throws -> Void) throws {
        let isRetained: Bool = try site.signature.stream(from: offset, chunkBytes: 256 << 10) { bytes in
            try send(bytes)
            state.withLock { $0.counts.sentBytes += UInt64(bytes.count) }
        }
        guard isRetained else { throw ResyncFrame.unreadable }
    }

    /// Stages the frames from one connection. Returns when the answer is complete, or the connection has ended.
    ///
    /// - Parameter sendSignature: Starts ``sendSignature(from:_:)`` for this connection, on another thread.
    func receive(from source: some BlockingByteReader, sendSignature: (_ offset: UInt64) -> Void) throws {
        if !options.isConcurrent, progress.receivedBytes == 0 { sendSignature(0) }
        while !state.withLock(\.hasAnswer),
            let (frame, bytes) = try ResyncFrame.read(from: EOFOnDisconnectSource(source: source))
        {
            if case .resume(let offset) = frame {
                sendSignature(offset)
                continue
            }
            try add(frame)
            let (removed, written): (Int, Int) = (difference?.rows.ownRows ?? 0, difference?.rows.primaryRows ?? 0)
            state.withLock { state in
                state.receivedBytes += UInt64(bytes)
                state.hasAnswer = frame == .end
                (state.counts.removedRows, state.counts.writtenRows) = (removed, written)
                if case .table(let header) = frame, header.method != .patch { state.counts.copiedTables += 1 }
            }
        }
    }

    private func add(_ frame: ResyncFrame) throws {
        if case .failed(let reason) = frame { throw DataTransferError(reason) }
        guard let difference else {
            guard case .catalog(let catalog) = frame else { throw ResyncFrame.unreadable }
            difference = try StagedSiteDifference(
                from: site, to: catalog, domain: options.domain, scratch: scratch, session)
            if completesCopy { try createMissingTables(of: catalog, at: site) }
            return
        }
        if case .order(let order) = frame {
            try begin(order)
        } else if case .rangeCompared = frame {
            state.withLock { $0.comparedRanges += 1 }
        } else if case .equalTable(let table) = frame {
            try record(table)
        } else if case .insert(let statement) = frame, let table = difference.current?.header,
            loaded.contains(table.name)
        {
            try writer.write(table.isInnoDB ? .rows(statement) : .localRows(statement))
        } else {
            try difference.add(frame)
        }
    }

    private func begin(_ order: ResyncReadingOrder) throws {
        let kept: Set<TableName> = options.equalTables?.advance(to: order) ?? []
        try options.equalTables?.save()
        for (entry, _) in site.definitions.tablesWithRows where !kept.contains(entry.tableName) {
            unrecorded[entry.tableName] = entry.bytes
        }
        state.withLock { $0.keptTables = kept.count }
        site.begin(order: order.tables, keeping: kept)
    }

    /// Each save writes all names, so their number is limited however many tables there are.
    private func record(_ table: TableName) throws {
        guard let record = options.equalTables, let bytes = unrecorded.removeValue(forKey: table) else { return }
        record.add(table)
        unsavedBytes += bytes
        guard unsavedBytes >= site.progress.totalBytes / Self.savesMax else { return }
        try record.save()
        unsavedBytes = 0
    }

    private func createMissingTables(of catalog: ResyncCatalog, at site: FencedSiteSurvey) throws {
        loaded = Set(catalog.tables.map(\.name)).subtracting(site.definitions.tables.map(\.tableName))
        try writer.begin(catalog.header)
        try writer.write(
            .objects(catalog.databases + catalog.tables.filter { loaded.contains($0.name) }.map(\.creation)))
    }

    func export(to parent: String, at date: Date) throws -> ReplacedRowsExport {
        guard let difference, progress.hasAnswer else { preconditionFailure("the answer is incomplete") }
        let kept: [String] =
            try AccountsKeptOnReload.read(session) + writer.findServiceAccounts().map { "account \($0)" }
        let schema: SchemaDifference = difference.schema(keepingAccounts: Set(kept.map(\.exact)))
        let export: ReplacedRowsExport = try ReplacedRowsExport(
            difference.rows, definitions: schema.replaced, in: parent, at: date, session)
        self.schema = schema
        return export
    }

    /// - Returns: The position of the primary site's snapshot, which the site now equals.
    func write() throws -> GTIDPosition {
        // Like any copy, an interrupted one keeps the accounts that only this site has.
        if completesCopy {
            schema = difference?.schema(loaded: loaded, keepingAccounts: site.definitions.grantTables.objects)
        }
        guard let difference, let schema else { preconditionFailure("the replaced rows were not exported") }
        try writer.finishRows()
        if !completesCopy { try writer.begin(difference.catalog.header) }
        try schema.write(with: writer, session) {
            for table in difference.tables {
                try table.write(
                    over: site.copies(of: table.header.name).first, with: writer, session,
                    distrusting: options.distrusted)
            }
        }
        if try IncompleteReloadMarker.isSetByDrill(session) {
            try difference.catalog.lowerCounters(of: difference.site.definitions, except: schema.droppedTables, session)
        }
        let lost: [String] = difference.site.unreadable.map {
            "the old rows of \($0) are unreadable, so the export may lack them: \($1)"
        }
        try writer.write(.end(notes: difference.catalog.notes + lost.sorted()))
        return difference.catalog.header.position.position
    }
}
