import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// The fenced site's half of one attempt to resynchronise. (docs/decisions/0059)
///
/// The steps block, and run in this order: ``survey()``, ``sendSignature(_:)``, ``receive(from:)``, ``export(to:at:)``
/// and ``write()``. Only the last one changes the site, unless it completes an interrupted copy: that has nothing to export,
/// and writes the missing tables as they arrive. ``progress`` and ``close()`` may be used from any thread.
final class SiteResync: @unchecked Sendable {
    struct Progress {
        var counts: SiteResyncProgress = SiteResyncProgress()
        var comparedBytes: UInt64 = 0
        var totalBytes: UInt64 = 0
        /// The offset in the answer at which it resumes after an outage.
        var receivedBytes: UInt64 = 0
        var hasAnswer: Bool = false
    }

    private let writer: SiteCopyWriter
    /// A session at each node for reading rows.
    private let readers: [SQLSession]
    /// A session at the first node for the catalog, and for removing objects and rows.
    private let session: SQLSession
    private let scratch: ResyncScratchFile
    private let domain: UInt32?
    private let distrusted: VolatileTables
    private let state: Mutex<Progress> = Mutex(Progress())
    private var site: FencedSiteSurvey?
    private var difference: StagedSiteDifference?
    private var schema: SchemaDifference?
    private let completesCopy: Bool
    /// The missing tables that are written as they arrive.
    private var loaded: Set<TableName> = []

    /// - Parameters:
    ///   - logins: All nodes of the site. `writer` must write through the first.
    ///   - domain: The site's GTID domain.
    ///   - distrusted: The tables that earlier attempts have failed to patch. They are copied whole.
    init(
        _ logins: [SQLConfiguration], writer: SiteCopyWriter, domain: UInt32?, distrusted: VolatileTables,
        scratchDirectory: String, completesCopy: Bool = false
    ) throws {
        (self.writer, self.domain, self.distrusted, self.completesCopy) = (writer, domain, distrusted, completesCopy)
        (readers, session) = try Self.connect(logins)
        scratch = try ResyncScratchFile(in: scratchDirectory)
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

    var progress: Progress { state.withLock { $0 } }

    func close() { for session in readers + [session] { session.interrupt() } }

    func survey() throws {
        var definitions: SiteDefinitions = try SiteDefinitions(session, toleratesDamage: true)
        try definitions.readEventStatuses(at: readers)
        state.withLock { $0.totalBytes = definitions.bytes }
        site = try FencedSiteSurvey(definitions, at: readers, distrusted: distrusted, scratch: scratch) { bytes in
            state.withLock { $0.comparedBytes += bytes }
        }
    }

    func sendSignature(_ send: ([UInt8]) throws -> Void) throws {
        try site?.sendSignature { frame in
            try send(frame)
            state.withLock { $0.counts.sentBytes += UInt64(frame.count) }
        }
    }

    /// Stages the frames from one connection. Returns when the answer is complete, or the connection has ended.
    func receive(from source: some BlockingByteReader) throws {
        guard let site else { preconditionFailure("the site was not surveyed") }
        while !progress.hasAnswer,
            let (frame, bytes) = try ResyncFrame.read(from: EOFOnDisconnectSource(source: source))
        {
            if case .failed(let reason) = frame { throw DataTransferError(reason) }
            if case .insert(let statement) = frame, let table = difference?.tables.last?.header,
                loaded.contains(table.name)
            {
                try writer.write(table.isInnoDB ? .rows(statement) : .localRows(statement))
            } else if let difference {
                try difference.add(frame)
            } else {
                guard case .catalog(let catalog) = frame else { throw ResyncFrame.unreadable }
                difference = try StagedSiteDifference(
                    from: site, to: catalog, domain: domain, scratch: scratch, session)
                if completesCopy { try createMissingTables(of: catalog, at: site) }
            }
            let (removed, written): (Int, Int) = (difference?.rows.ownRows ?? 0, difference?.rows.primaryRows ?? 0)
            state.withLock { state in
                state.receivedBytes += UInt64(bytes)
                state.hasAnswer = frame == .end
                (state.counts.removedRows, state.counts.writtenRows) = (removed, written)
                if case .table(let header) = frame, header.method != .patch { state.counts.copiedTables += 1 }
            }
        }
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
        if completesCopy, let own = site?.definitions.grantTables.objects {
            schema = difference?.schema(loaded: loaded, keepingAccounts: own)
        }
        guard let difference, let schema else { preconditionFailure("the replaced rows were not exported") }
        try writer.finishRows()
        if !completesCopy { try writer.begin(difference.catalog.header) }
        try schema.write(with: writer, session) {
            for table in difference.tables {
                try table.write(
                    over: difference.site.copies[table.header.name]?.first, with: writer, session,
                    distrusting: distrusted)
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
