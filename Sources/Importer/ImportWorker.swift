import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Synchronization

/// The blocking part of an import: copies a running server into the cluster, then applies its binlog until the cutover.
///
/// It writes to the leader as an ordinary client, so each step waits for the quorum. Its state is in ``ImportStateTable``,
/// so it may stop at any moment and resume on the next leader.
final class ImportWorker: Sendable {
    struct Settings: Sendable {
        /// An account at the leader that may not write once the server is read-only.
        var cluster: SQLConfiguration
        /// The agent's own login, for creating accounts with privileges that the import account lacks.
        var administration: SQLConfiguration
        var source: SQLConfiguration
        /// The directory for temporary option files and logs.
        var directory: String
        /// Whether to commit the source's transactions one by one. Set after a failure.
        var commitsSingly: Bool
    }

    private let settings: Settings
    let progress = ImportProgress()
    private struct SharedState {
        var isCancelled = false
        var wantsFinish = false
        var skipsComparison = false
        var programs: ImportSubprocesses?
        var session: SQLSession?
        var comparison: ImportRowComparison?
    }
    private let control = Mutex(SharedState())

    private static let readTimeout = Duration.milliseconds(200)
    private static let pollInterval = Duration.milliseconds(500)
    private static let cutoverPollInterval = Duration.milliseconds(20)

    init(_ settings: Settings) { self.settings = settings }

    /// Requests the cutover. The caller has already stored the request in the ``ImportJobRecord``.
    func finish(skippingComparison: Bool) {
        control.withLock { ($0.wantsFinish, $0.skipsComparison) = (true, skippingComparison) }
    }

    func cancel() {
        control.withLock { control in
            control.isCancelled = true
            control.programs?.endAll()
            control.session?.interrupt()
            control.comparison?.stop()
        }
    }

    private var isCancelled: Bool { control.withLock { $0.isCancelled } }

    /// Works until the import is finished or cancelled. Blocks for hours or days.
    func run() throws {
        let session = try SQLSession(settings.cluster)
        guard var state = try ImportStateTable.load(session), state.record.phase != .finished else { return }
        let programs = try ImportSubprocesses(
            directory: settings.directory,
            source: state.record.source.optionFile(password: settings.source.password ?? ""), cluster: settings.cluster)
        defer {
            programs.endAll()
            do { try FileManager.default.removeItem(atPath: programs.directory) } catch {
                progress.note("cannot remove \(programs.directory): \(error.readableReason); remove it by hand")
            }
        }
        try control.withLock { control in
            if control.isCancelled { throw CancellationError() }
            (control.programs, control.session) = (programs, session)
            // A cutover that was requested after the record was read takes precedence.
            guard !control.wantsFinish else { return }
            (control.wantsFinish, control.skipsComparison) = (state.record.wantsFinish, state.record.skipsComparison)
        }
        progress.update { $0.notes = state.notes }
        if state.record.phase == .copying {
            let copy = InitialImportCopy(
                settings: settings, scope: state.record.source.scope, programs: programs, progress: progress)
            try copy.run(&state, session)
            state.record.phase = .following
            state.notes = progress.now.notes
            try ImportStateTable.save(state, session)
        }
        let source = try SQLSession(settings.source)
        defer { source.close() }
        var cutover = ImportCutover(state.record, settings: settings, source: source, progress: progress)
        try cutover.reopen(session)
        do { try follow(state, session, source, programs, &cutover) } catch {
            if !isCancelled { try cutover.giveUp("\(error)") }
            throw error
        }
    }

    // MARK: Following the source's binlog

    private func follow(
        _ state: ImportStateTable.State, _ session: SQLSession, _ source: SQLSession, _ programs: ImportSubprocesses,
        _ cutover: inout ImportCutover
    ) throws {
        let firstFile = try source.query("SHOW BINARY LOGS").rows.first?[0] ?? ""
        let stream = try ImportBinlogStream(programs, from: state.position, firstFile: firstFile)
        defer { stream.close() }
        var parser = BinlogTextParser()
        let administrator = try SQLSession(settings.administration)
        defer { administrator.close() }
        var applier = ImportBinlogApplier(
            session, administrator, state.record.source.scope, from: state, progress,
            commitsSingly: settings.commitsSingly)
        var notes = state.notes
        var lag = ImportLagTracker()
        var polledAt = ContinuousClock.now - Self.pollInterval
        while true {
            if isCancelled { throw CancellationError() }
            if let bytes = try stream.read(within: Self.readTimeout) { parser.feed(bytes) }
            while let step = parser.next() {
                try applier.apply(step)
                // The comparison and the cutover need the cluster at an exact position, so do not batch then.
                if applier.isFull || cutover.target != nil { try applier.flush() }
                if cutover.isReached(applier.position) { break }
            }
            if !stream.hasMore { try applier.flush() }
            if .now - polledAt >= (cutover.isUrgent ? Self.cutoverPollInterval : Self.pollInterval) {
                polledAt = .now
                try updateProgress(source, applier, &lag)
            }
            if applier.isClean, notes != progress.now.notes {
                notes = progress.now.notes
                try ImportStateTable.update(notes, session)
            }
            let request = control.withLock { ($0.wantsFinish, $0.skipsComparison) }
            if request.0, applier.isClean {
                let isDone = try cutover.advance(at: applier.position, skipsComparison: request.1, session)
                control.withLock { $0.comparison = cutover.comparison }
                if isDone { return try ImportStateTable.update(progress.now.notes, session) }
            }
        }
    }

    private func updateProgress(_ source: SQLSession, _ applier: ImportBinlogApplier, _ lag: inout ImportLagTracker)
        throws
    {
        let there = try ImportSourceServer.position(source)
        lag.note(there, applied: applier.position, at: .now)
        progress.update { state in
            state.position = applier.position
            state.sourcePosition = there
            state.transactions = applier.transactions
            state.behindSince = lag.since
            if lag.since == nil, !state.hasCompared { state.step = "following the source" }
        }
    }
}

/// The source's binary log, as `mariadb-binlog` prints it.
private final class ImportBinlogStream {
    private let programs: ImportSubprocesses
    private let child: pid_t
    private let output: BlockingFileDescriptor

    init(_ programs: ImportSubprocesses, from position: GTIDPosition, firstFile: String) throws {
        self.programs = programs
        // An empty binlog has no GTID position, so start at its first file.
        let start =
            position == GTIDPosition() ? ["--start-position=4", firstFile] : ["--start-position=\(position)", "-"]
        (child, output) = try programs.startReading(
            [
                "mariadb-binlog", "--defaults-file=" + programs.sourceOptions, "--read-from-remote-server",
                "--stop-never",
                // The server ID is random, because two replicas with the same ID disconnect each other.
                "--stop-never-slave-server-id=\(UInt32.random(in: 1 << 30 ..< 1 << 31))", "--skip-gtid-strict-mode",
            ] + start)
    }

    /// Reads the next output of `mariadb-binlog`; nil if none arrives within `limit`.
    func read(within limit: Duration) throws -> [UInt8]? {
        guard output.isReadable(within: limit) else { return nil }
        let bytes = try output.read(upTo: 1 << 18)
        guard !bytes.isEmpty else {
            let reason = programs.lastError
            guard reason.contains("GTID state requested") || reason.contains("purged") else {
                throw DataTransferError("the connection to the source ended: \(reason)")
            }
            throw DataTransferError(
                "the source has deleted the log that is needed. Raise binlog_expire_logs_seconds there, run "
                    + "`wolfscale import abort`, and begin again")
        }
        return bytes
    }

    var hasMore: Bool { output.isReadable(within: .zero) }

    func close() {
        output.close()
        programs.end(child)
    }
}

/// Measures the import's replication lag. Comparing positions is not enough: a busy source is always slightly ahead.
struct ImportLagTracker {
    private static let seenMax = 1_000
    /// The polled source positions that the cluster has not applied yet, with the time of each poll.
    private var seen: [(position: GTIDPosition, at: ContinuousClock.Instant)] = []

    /// When the oldest unapplied source position was polled; nil if the cluster has caught up with the previous poll.
    private(set) var since: ContinuousClock.Instant?

    mutating func note(_ source: GTIDPosition, applied: GTIDPosition, at now: ContinuousClock.Instant) {
        seen.removeAll { applied.covers($0.position) }
        since = seen.first?.at
        // Only the oldest samples determine the lag, so new ones are dropped when the list is full.
        if !applied.covers(source), seen.count < Self.seenMax { seen.append((source, now)) }
    }
}

/// The progress of an import, shared between its worker threads and status requests.
final class ImportProgress: Sendable {
    struct State: Sendable {
        var step = "beginning"
        var copiedBytes: UInt64 = 0
        var totalBytes: UInt64 = 0
        var position = GTIDPosition()
        var sourcePosition = GTIDPosition()
        /// When the cluster fell behind the source; nil while it is caught up.
        var behindSince: ContinuousClock.Instant?
        var transactions = 0
        /// Messages about objects that could not be imported.
        var notes: [String] = []
        var hasCompared = false

        var lag: Duration? { behindSince.map { .now - $0 } }
    }

    private let state = Mutex(State())

    var now: State { state.withLock { $0 } }

    private static let notesMax = 200

    func note(_ text: String) {
        state.withLock { state in
            if state.notes.count < Self.notesMax, !state.notes.contains(text) { state.notes.append(text) }
        }
    }

    func update(_ body: (inout State) -> Void) { state.withLock { body(&$0) } }
}
