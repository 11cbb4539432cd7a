import APIModel
import ClusterCore
import DataTransfer
import Dispatch
import MariaDBClient
import Platform

/// The last steps of an import: compare the rows, make the source read-only, and apply its last transaction.
struct ImportCutover {
    private enum Stage {
        case waiting
        /// A snapshot of the source is open, and the cluster is catching up to exactly its position.
        case aligning(SQLSession)
        case comparing(ImportRowComparison)
        case compared
        /// The source takes no more writes, unless an account has special privileges.
        case fenced(since: ContinuousClock.Instant, writtenAt: ContinuousClock.Instant)
    }

    private var stage = Stage.waiting
    private var record: ImportJobRecord
    private var hasBegun = false
    private let settings: ImportWorker.Settings
    private let source: SQLSession
    private let progress: ImportProgress
    /// The source position that the cluster must reach, for the comparison or for the cutover.
    private(set) var target: GTIDPosition?

    /// The longest time for which the source stays read-only while the cluster catches up.
    private static let fencedMax = Duration.seconds(20)
    private static let behindMax = Duration.seconds(2)
    /// How long the read-only source must go without a write before the import finishes.
    private static let quietMin = Duration.milliseconds(500)
    private static let stillWrittenMax = Duration.seconds(3)

    init(_ record: ImportJobRecord, settings: ImportWorker.Settings, source: SQLSession, progress: ImportProgress) {
        self.record = record
        self.settings = settings
        self.source = source
        self.progress = progress
    }

    var comparison: ImportRowComparison? { if case .comparing(let comparison) = stage { comparison } else { nil } }
    var isUrgent: Bool { if case .fenced = stage { true } else { false } }
    func isReached(_ position: GTIDPosition) -> Bool { target.map { position.covers($0) } ?? false }

    /// Takes the next step of the cutover if it can, and returns whether the import is finished.
    ///
    /// - Parameter position: The source position that the cluster has applied.
    /// - Parameter session: A session on the leader without an open transaction.
    mutating func advance(at position: GTIDPosition, skipsComparison: Bool, _ session: SQLSession) throws -> Bool {
        record.skipsComparison = skipsComparison
        switch stage {
        case .waiting:
            (record.wantsFinish, record.failure, hasBegun) = (true, nil, true)
            // A previous leader may already have made the source read-only.
            guard !record.skipsComparison, !record.hasClosedSource else {
                stage = .compared
                return false
            }
            guard !isFarBehind else { return false }
            let snapshot = try ImportSourceServer.snapshot(settings.source)
            target = try ConsistentReadSession.position(of: snapshot)
            guard target != nil else {
                throw DataTransferError(
                    "the source reports no snapshot position. Use `wolfscale import finish --skip-comparison`")
            }
            stage = .aligning(snapshot)
        case .aligning(let snapshot):
            guard isReached(position) else { return false }
            // The source logs a transaction before others see it, so the cluster may have one that the snapshot lacks.
            guard let wanted = target, wanted.covers(position) else {
                snapshot.close()
                (target, stage) = (nil, .waiting)
                return false
            }
            let comparison = ImportRowComparison(
                source: snapshot, cluster: try ImportSourceServer.snapshot(settings.cluster),
                scope: record.source.scope,
                progress: progress)
            target = nil
            stage = .comparing(comparison)
        case .comparing(let comparison):
            guard comparison.differences.isFinished() else { return false }
            let differences = try comparison.differences.join()
            guard differences.isEmpty else {
                throw DataTransferError(
                    "the rows differ in \(differences.joined(separator: ", ")). Has somebody written to "
                        + "these tables in the cluster? Undo that, or use "
                        + "`wolfscale import finish --skip-comparison`")
            }
            stage = .compared
        case .compared:
            guard !isFarBehind else { return false }
            progress.update { $0.step = "closing the source" }
            record.hasClosedSource = true
            record.hasStoppedEvents = try ImportSourceServer.runsEvents(source)
            try ImportStateTable.update(record, session)
            do { try ImportSourceServer.setReadOnly(true, settings.source) } catch {
                throw DataTransferError("the source could not be made read-only: \(error)")
            }
            if record.hasStoppedEvents == true {
                // Scheduled events of privileged accounts would keep writing despite `read_only`.
                do { try ImportSourceServer.setEvents(false, settings.source) } catch {
                    progress.note(
                        "events still run at the source: \(error). Run there: SET GLOBAL event_scheduler = OFF")
                }
            }
            target = try ImportSourceServer.position(source)
            stage = .fenced(since: .now, writtenAt: .now)
        case .fenced(let since, let writtenAt):
            let last = try ImportSourceServer.position(source)
            guard last == target else {
                guard .now - since < Self.stillWrittenMax else { throw try stillWritten() }
                (target, stage) = (last, .fenced(since: since, writtenAt: .now))
                return false
            }
            guard isReached(position) else {
                if .now - since < Self.fencedMax { return false }
                throw DataTransferError(
                    "the last writes did not reach the cluster within 20 s, so the source is open again. Run "
                        + "`wolfscale import finish` again when fewer clients write")
            }
            guard .now - writtenAt > Self.quietMin else { return false }
            try SchemaObjectImporter(source: source, settings.administration, record.source.scope, progress)
                .copyEvents()
            let writers = try ImportSourceServer.writersDespiteReadOnly(source)
            if !writers.isEmpty {
                progress.note("move these clients now, or their writes to the source are lost: \(writers)")
            }
            record.phase = .finished
            try ImportStateTable.update(record, session)
            progress.update { ($0.step, $0.behindSince, $0.position) = ("finished", nil, position) }
            return true
        }
        return false
    }

    private func stillWritten() throws -> DataTransferError {
        let writers = try ImportSourceServer.writersDespiteReadOnly(source)
        return DataTransferError(
            "some clients may write although the source is read-only\(writers.isEmpty ? "" : ": \(writers)"). "
                + "Stop these clients, then run `wolfscale import finish` again. Until then, the source stays open")
    }

    private var isFarBehind: Bool { progress.now.lag.map { $0 > Self.behindMax } ?? false }

    /// Withdraws a failed request to finish, so that a retry does not make the source read-only unexpectedly.
    mutating func giveUp(_ reason: String) throws {
        guard hasBegun else { return }
        let session = try SQLSession(settings.cluster)
        defer { session.close() }
        (record.wantsFinish, record.failure) = (false, reason)
        try ImportStateTable.update(record, session)
        do { try reopen(session) } catch {
            throw DataTransferError("\(reason). The source is still read-only: \(error)")
        }
    }

    /// Makes the source writable again, unless the cutover is still requested.
    mutating func reopen(_ session: SQLSession) throws {
        guard record.hasClosedSource, !record.wantsFinish else { return }
        try ImportSourceServer.reopen(record, settings.source)
        record.hasClosedSource = false
        try ImportStateTable.update(record, session)
    }

}

/// Compares the source's tables with the cluster's in the background, in two snapshots of the same source transaction.
struct ImportRowComparison: Sendable {
    /// The comparing thread, whose result describes each table that differs.
    let differences: OneShotThread<[String]>
    private let sessions: [SQLSession]

    init(source: SQLSession, cluster: SQLSession, scope: ImportDatabaseFilter, progress: ImportProgress) {
        sessions = [source, cluster]
        differences = OneShotThread("import-comparison") {
            defer { for session in [source, cluster] { session.close() } }
            let tables = try TableChecksumQueries.find(source).tables.filter {
                scope.includes($0.schema)
            }
            return try tables.compactMap { table in
                progress.update { ($0.step, $0.hasCompared) = ("comparing \(table.description)", true) }
                let remote = OneShotThread("import-checksum") { try source.query(table.wholeChecksum).rows.first }
                // Join the source's query even if the cluster's fails, because its session is closed afterwards.
                let local = Result { try cluster.query(table.wholeChecksum).rows.first }
                let (theirs, mine) = (try remote.join(), try local.get())
                guard mine != theirs else { return nil }
                return
                    "\(table.description) (\(theirs?[0] ?? "0") rows at the source, \(mine?[0] ?? "0") in the cluster)"
            }
        }
    }

    func stop() { for session in sessions { session.interrupt() } }
}
