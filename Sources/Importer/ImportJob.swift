import ClusterCore
import Foundation
import MariaDBClient
import MariaDBServer
import Platform
import Synchronization

/// Brings the data of a running server into the cluster, and follows that server until clients move.
///
/// It works at the leader, as an ordinary client: each step waits for the quorum. What it needs to go on is in the cluster
/// (``ImportTable``), so it may end at any moment, here, and go on at the next leader.
final class ImportJob: Sendable {
    struct Settings: Sendable {
        /// An account at the leader that may not write once the server is read-only.
        var cluster: SQLConfiguration
        /// For accounts with privileges that the other has not.
        var administration: SQLConfiguration
        var source: SQLConfiguration
        var sourcePassword: String
        /// For files that only the job needs.
        var directory: String
        /// After a failure: one transaction at a time.
        var isCareful: Bool

        init(
            cluster: SQLConfiguration, administration: SQLConfiguration, source: SQLConfiguration,
            sourcePassword: String, directory: String,
            isCareful: Bool
        ) {
            self.cluster = cluster
            self.administration = administration
            self.source = source
            self.sourcePassword = sourcePassword
            self.directory = directory
            self.isCareful = isCareful
        }
    }

    private let settings: Settings
    let progress = ImportProgress()
    private struct Control {
        var isCancelled = false
        var wantsFinish = false
        var skipsComparison = false
        var programs: ImportPrograms?
        var session: SQLSession?
        var comparison: ImportComparison?
    }
    private let control = Mutex(Control())

    init(_ settings: Settings) { self.settings = settings }

    /// Somebody has asked to finish; the record says so already.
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
        guard var state = try ImportTable.load(session), state.record.phase != .finished else { return }
        let programs = try ImportPrograms(
            directory: settings.directory,
            source: state.record.source.optionFile(password: settings.sourcePassword), cluster: settings.cluster)
        defer {
            programs.endAll()
            do { try FileManager.default.removeItem(atPath: programs.directory) } catch {
                progress.note("cannot remove \(programs.directory): \(error.localizedDescription)")
            }
        }
        try control.withLock { control in
            if control.isCancelled { throw CancellationError() }
            (control.programs, control.session) = (programs, session)
            // Somebody may have asked to finish since the record was read.
            guard !control.wantsFinish else { return }
            (control.wantsFinish, control.skipsComparison) = (state.record.wantsFinish, state.record.skipsComparison)
        }
        progress.update { $0.notes = state.notes }
        if state.record.phase == .copying {
            let copy = ImportCopy(
                source: settings.source, cluster: settings.cluster, administration: settings.administration,
                scope: state.record.source.scope, programs: programs, progress: progress)
            try copy.run(&state, session)
            state.record.phase = .following
            state.notes = progress.now.notes
            try ImportTable.save(state, session)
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

    // MARK: Following

    private func follow(
        _ state: ImportTable.State, _ session: SQLSession, _ source: SQLSession, _ programs: ImportPrograms,
        _ cutover: inout ImportCutover
    ) throws {
        let firstFile = try source.query("SHOW BINARY LOGS").rows.first?[0] ?? ""
        let stream = try SourceStream(programs, from: state.position, firstFile: firstFile)
        defer { stream.close() }
        var parser = SourceLogParser()
        let administrator = try SQLSession(settings.administration)
        defer { administrator.close() }
        var applier = SourceApplier(
            session, administrator, state.record.source.scope, from: state, progress, isCareful: settings.isCareful)
        var notes = state.notes
        var lag = SourceLag()
        var lookedAt = ContinuousClock.now - .seconds(10)
        while true {
            if isCancelled { throw CancellationError() }
            if let bytes = try stream.read(within: .milliseconds(200)) { parser.feed(bytes) }
            while let step = parser.next() {
                try applier.apply(step)
                // The comparison, and the end, need the cluster exactly at a certain transaction.
                if applier.isFull || cutover.target != nil { try applier.flush() }
                if cutover.isReached(applier.position) { break }
            }
            if !stream.hasMore { try applier.flush() }
            if .now - lookedAt > .milliseconds(cutover.isUrgent ? 20 : 500) {
                lookedAt = .now
                try look(source, applier, &lag)
            }
            if applier.isClean, notes != progress.now.notes {
                notes = progress.now.notes
                try ImportTable.note(notes, session)
            }
            let request = control.withLock { ($0.wantsFinish, $0.skipsComparison) }
            if request.0, applier.isClean {
                cutover.skipsComparison = request.1
                let isDone = try cutover.advance(at: applier.position, session)
                control.withLock { $0.comparison = cutover.comparison }
                if isDone { return try ImportTable.note(progress.now.notes, session) }
            }
        }
    }

    private func look(_ source: SQLSession, _ applier: SourceApplier, _ lag: inout SourceLag) throws {
        let there = try ImportSource.position(source)
        lag.note(there, applied: applier.position, at: .now)
        progress.update { state in
            state.position = applier.position
            state.sourcePosition = there
            state.transactions = applier.transactions
            state.behindSince = lag.since
            if lag.since == nil, state.comparedTables == nil { state.step = "following the source" }
        }
    }
}

/// The source's binary log, as `mariadb-binlog` prints it.
private final class SourceStream {
    private let programs: ImportPrograms
    private let child: pid_t
    private let output: Descriptor

    init(_ programs: ImportPrograms, from position: GTIDPosition, firstFile: String) throws {
        self.programs = programs
        let (output, input) = try Descriptor.pipe()
        self.output = output
        defer { input.close() }
        // A log that is empty so far has no position.
        let start =
            position == GTIDPosition() ? ["--start-position=4", firstFile] : ["--start-position=\(position)", "-"]
        child = try programs.start(
            [
                "mariadb-binlog", "--defaults-file=" + programs.sourceOptions, "--read-from-remote-server",
                "--stop-never",
                // Two replicas with one number would cut each other off.
                "--stop-never-slave-server-id=\(UInt32.random(in: 1 << 30 ..< 1 << 31))", "--skip-gtid-strict-mode",
            ] + start, output: input)
    }

    /// - Returns: nil if nothing came in time.
    func read(within limit: Duration) throws -> [UInt8]? {
        guard output.isReadable(within: limit) else { return nil }
        let bytes = try output.read(upTo: 1 << 18)
        guard !bytes.isEmpty else {
            let reason = programs.lastError
            guard reason.contains("GTID state requested") || reason.contains("purged") else {
                throw ImportError("the connection to the source ended: \(reason)")
            }
            throw ImportError(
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

/// How long the cluster has lacked something of the source. While clients write, it always lacks the newest transaction.
struct SourceLag {
    private static let seenMax = 1_000
    /// Where the source was, and when that was first seen; only what the cluster lacks.
    private var seen: [(position: GTIDPosition, at: ContinuousClock.Instant)] = []

    /// Nil while the cluster has what the source had when it was last looked at.
    private(set) var since: ContinuousClock.Instant?

    mutating func note(_ source: GTIDPosition, applied: GTIDPosition, at now: ContinuousClock.Instant) {
        seen.removeAll { applied.covers($0.position) }
        since = seen.first?.at
        // The oldest ones count.
        if !applied.covers(source), seen.count < Self.seenMax { seen.append((source, now)) }
    }
}
