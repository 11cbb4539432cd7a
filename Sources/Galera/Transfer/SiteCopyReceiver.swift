import APIModel
import ClusterCore
import Config
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// The step of a reload that transfers the data. ``SiteDataReload`` does everything before and after it.
@NodeLoop
package protocol SiteCopyReceiver: AnyObject, Sendable {
    /// Call this when the site is fenced, before an attempt writes its markers there.
    ///
    /// - Parameter job: The same for all attempts of one resynchronisation; nil for a full reload.
    func prepareAttempt(of job: String?, from source: SiteSummary, into nodes: [PeerAddress]) async throws
    /// Replaces this site's data with a consistent copy from the site of `other`, and returns its GTID position.
    ///
    /// - Parameters:
    ///   - nodes: All nodes of this site, which are fenced. The copy is written through the first.
    ///   - mayResume: Whether the other site can send a difference, with which an interrupted copy keeps its tables.
    func receive(from other: Member, into nodes: [PeerAddress], mayResume: Bool) async throws -> GTIDPosition
    /// The position at which `wolfscale bridge seed` has left a node's data; nil unless that was done for this bridge.
    func seedPosition(at node: PeerAddress) async throws -> GTIDPosition?
    /// Has the result of ``receive(from:into:mayResume:)``, but transfers only what differs. Rows are exported before they are
    /// overwritten or deleted.
    ///
    /// - Parameter didExport: Called when the export is durable, before the first change to the site.
    func resync(
        from other: Member, into nodes: [PeerAddress], plan: SiteResyncPlan, didExport: @NodeLoop () throws -> Void
    ) async throws -> GTIDPosition
    /// Adds the progress of the latest copy to a reload's status.
    func fill(_ status: inout SiteDataReloadStatus)
    /// Aborts the latest copy if it is in flight, and forgets its progress.
    func reset()
}

/// Receives a copy or a difference over the agents' link, and resumes it after each outage.
@NodeLoop
final class LogicalCopyReceiver: SiteCopyReceiver, NodeComponent {
    let environment: NodeEnvironment
    private let login: SQLLogin
    private var writer: SiteCopyWriter?
    /// The resynchronisation in flight, and the progress of the last one when it ended.
    private var resync: (running: SiteResync?, ended: SiteResync.Progress?)
    /// The latest export folders since ``reset()``. An attempt that fails may already have replaced their rows.
    private var exports: (orphans: String?, rest: String?)
    private var distrusted: VolatileTables = VolatileTables()
    private var isSourceConcurrent: Bool = false
    /// The resynchronisation that the next attempt belongs to, and the site as earlier attempts have left it.
    private var continued: (job: String, site: FencedSiteVersion)?
    /// What the copy in flight is doing; nil if there is none.
    private var step: String?
    /// When the latest attempt began, and whether it completes an interrupted copy.
    private var attempt: (start: ClusterCore.Instant, completesCopy: Bool) = (.zero, false)

    private static let reconnectPause: Duration = .milliseconds(300)

    init(_ environment: NodeEnvironment, login: SQLLogin) {
        self.environment = environment
        self.login = login
    }

    func fill(_ status: inout SiteDataReloadStatus) {
        guard let progress = writer?.progress else { return }
        if let step { status.step = step }
        (status.copiedBytes, status.receivedBytes) = (progress.writtenBytes, progress.receivedBytes)
        status.totalBytes = progress.header?.bytes ?? 0
        if progress.isComplete {
            (status.leftOut, status.serviceAccounts) = (progress.leftOut, progress.serviceAccounts)
        }
        let compared: SiteResync.Progress? = resync.running?.progress ?? resync.ended
        if attempt.completesCopy, let compared {
            status.totalBytes -= min(status.totalBytes, compared.totalBytes)
            status.receivedBytes = compared.receivedBytes
        }
        guard let compared, !attempt.completesCopy else {
            guard step != nil else { return }
            return status.secondsLeft = TransferEstimate.secondsLeft(
                doneBytes: status.copiedBytes, totalBytes: status.totalBytes, elapsed: clock.now - attempt.start)
        }
        (status.copiedBytes, status.totalBytes) = (compared.comparedBytes, compared.totalBytes)
        (status.resync, status.receivedBytes) = (compared.counts, compared.receivedBytes)
        if step != nil, !compared.hasAnswer {
            status.secondsLeft = TransferEstimate.secondsLeft(
                doneBytes: status.copiedBytes, totalBytes: status.totalBytes, elapsed: clock.now - attempt.start)
        }
        status.resync?.replaced = exports.rest
        status.orphans = exports.orphans ?? status.orphans
    }

    func reset() {
        writer.take()?.close()
        resync.running?.close()
        (resync, exports, distrusted) = ((nil, nil), (nil, nil), VolatileTables())
    }

    func prepareAttempt(of job: String?, from source: SiteSummary, into nodes: [PeerAddress]) async throws {
        isSourceConcurrent = source.comparesConcurrently == true
        continued = nil
        guard let job, isSourceConcurrent else { return }
        let logins: [SQLConfiguration] = nodes.map { login.configuration(at: $0) }
        continued = (job, try await BlockingThread.run("site-copy") { try FencedSiteVersion(logins) })
    }

    func seedPosition(at node: PeerAddress) async throws -> GTIDPosition? {
        let seed: SeedRecord? = try await withSession(at: node, SeedRecord.read)
        return seed?.bridge == identity.clusterID ? seed?.position.position : nil
    }

    func receive(from other: Member, into nodes: [PeerAddress], mayResume: Bool) async throws -> GTIDPosition {
        resync = (nil, nil)
        let kept: Int = mayResume ? try await withSession(at: nodes[0]) { try FinishedTables.dropOthers($0) } : 0
        if kept == 0 { try await withSession(at: nodes[0]) { try FinishedTables.reset($0) } }
        let position: GTIDPosition = try await withWriter(into: nodes, didLoad: FinishedTables.record) {
            writer, logins in
            guard kept > 0 else { return try await copy(from: other, with: writer) }
            logger.notice("the copy continues, and keeps the tables that are complete", metadata: ["tables": "\(kept)"])
            let plan: SiteResyncPlan = SiteResyncPlan(held: GTIDPosition(), mayHaveOwnWrites: false)
            return try await compare(with: other, writer, logins, plan: plan, completesCopy: true) { attempt in
                try await run("writing the rows that differ") { try attempt.write() }
            }
        }
        try await withSession(at: nodes[0]) { try FinishedTables.reset($0) }
        return position
    }

    private func copy(from other: Member, with writer: SiteCopyWriter) async throws -> GTIDPosition {
        try await download(SiteCopyRequest(id: UUID().uuidString, offset: 0), from: other, step: "copying") {
            writer.progress.isComplete ? nil : writer.progress.receivedBytes
        } read: { reader, _ in
            try writer.receive(from: reader)
        }
        guard let beginning = writer.progress.header else {
            throw AgentError("the copy from the primary site has no header; run the same release at both sites")
        }
        return beginning.position.position
    }

    func resync(
        from other: Member, into nodes: [PeerAddress], plan: SiteResyncPlan, didExport: @NodeLoop () throws -> Void
    ) async throws -> GTIDPosition {
        try await withWriter(into: nodes) { writer, logins in
            try await compare(with: other, writer, logins, plan: plan, completesCopy: false) { attempt in
                let export: ReplacedRowsExport = try await run("exporting the rows that differ") {
                    [parent = orphanDirectory, date = clock.date] in try attempt.export(to: parent, at: date)
                }
                try EqualTablesRecord.remove(in: configuration.node.dataDirectory)
                report(export, plan)
                try didExport()
                let position: GTIDPosition = try await run("writing the rows that differ") { try attempt.write() }
                let counts: SiteResyncProgress = attempt.progress.counts
                logger.notice(
                    "this site is resynchronised",
                    metadata: [
                        "removed_rows": "\(counts.removedRows)", "written_rows": "\(counts.writtenRows)",
                        "copied_tables": "\(counts.copiedTables)",
                        "tables_not_read_again": "\(attempt.progress.keptTables)",
                    ])
                return position
            }
        }
    }

    /// Sends this site's checksums, receives the difference, and lets `finish` write it.
    private func compare(
        with other: Member, _ writer: SiteCopyWriter, _ logins: [SQLConfiguration], plan: SiteResyncPlan,
        completesCopy: Bool, finish: @NodeLoop (SiteResync) async throws -> GTIDPosition
    ) async throws -> GTIDPosition {
        let directory: String = configuration.node.dataDirectory
        let record: EqualTablesRecord? = try await run("connecting") { [continued] in
            try continued.map {
                EqualTablesRecord(in: directory, job: $0.job, before: $0.site, site: try FencedSiteVersion(logins))
            }
        }
        let wanted: Int = configuration.galera.compareSessions
        let options: SiteResync.Options = SiteResync.Options(
            domain: cluster.membership[identity.number]?.galera?.domain, distrusted: distrusted,
            scratchDirectory: directory, sessions: try await ReadingSessions.count(wanted: wanted, at: logins),
            isConcurrent: isSourceConcurrent, equalTables: record, completesCopy: completesCopy)
        let attempt: SiteResync = try await run("reading the definitions") {
            // The record must name the site's new version, even if this attempt gets no further.
            try record?.save()
            return try SiteResync(logins, writer: writer, options)
        }
        ReadingSessions.note(attempt.sessionCount, of: wanted, to: logger)
        resync.running = attempt
        self.attempt = (clock.now, completesCopy)
        defer {
            attempt.close()
            resync = (nil, attempt.progress)
        }
        let request: SiteCopyRequest = SiteCopyRequest(
            id: UUID().uuidString, offset: 0, resync: plan, isConcurrent: isSourceConcurrent, since: record?.origin)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await BlockingThread.run("site-copy") { try attempt.survey() } }
            group.addTask {
                try await self.exchange(request, with: other, attempt, step: completesCopy ? "copying" : "comparing")
            }
            do { while try await group.next() != nil {} } catch {
                attempt.close()
                throw error
            }
        }
        return try await finish(attempt)
    }

    /// Sends the signature while it is computed, and stages the answer.
    private func exchange(_ request: SiteCopyRequest, with other: Member, _ attempt: SiteResync, step: String)
        async throws
    {
        try await download(request, from: other, step: step) {
            attempt.progress.hasAnswer ? nil : attempt.progress.receivedBytes
        } read: { reader, channel in
            try attempt.receive(from: reader) { offset in
                OneShotThread("site-copy") {
                    do {
                        try attempt.sendSignature(from: offset) {
                            try channel.writeAndFlush(ByteBuffer(bytes: $0)).wait()
                        }
                    } catch {
                        // The reader notices that, and connects again.
                        channel.close(promise: nil)
                    }
                }
            }
        }
    }

    private func report(_ export: ReplacedRowsExport, _ plan: SiteResyncPlan) {
        exports = (export.orphans ?? exports.orphans, export.rest ?? exports.rest)
        if let path = export.orphans {
            logger.critical(
                """
                this site holds rows that the primary site never received; they are exported. Run \
                `wolfscale repair` to review them, and to apply or discard them
                """,
                metadata: ["path": "\(path)"])
        }
        if let path = export.rest {
            logger.notice("the rows and definitions that will be replaced are saved", metadata: ["path": "\(path)"])
            history.record("site.resync", "the replaced rows and definitions are saved in \(path)")
            guard plan.mayHaveOwnWrites, !export.undecided.isEmpty else { return }
            let tables: String = export.undecided.joined(separator: ", ").shortened(to: 500)
            logger.warning(
                """
                the log cannot show whether the replaced rows of \(tables) are orphans; review \(path) as described \
                in /usr/share/doc/wolfscale/docs/bridge/resync.md#when-the-log-cannot-tell
                """)
            history.record("site.resync", "the replaced rows of \(tables) may include orphans; review \(path)")
        }
    }

    private func run<Value: Sendable>(_ step: String, _ body: @escaping @Sendable () throws -> Value) async throws
        -> Value
    {
        try Task.checkCancellation()
        self.step = step
        return try await BlockingThread.run("site-copy", body)
    }

    private func withSession<Value: Sendable>(
        at node: PeerAddress, _ body: @escaping @Sendable (SQLSession) throws -> Value
    ) async throws -> Value {
        let settings: [SQL] = [DataCopySessionSettings.statement, DataCopySessionSettings.definitions]
        return try await BlockingThread.run("site-copy") {
            [login = login.configuration(at: node, initStatements: settings)] in
            let session: SQLSession = try SQLSession(login)
            defer { session.close() }
            return try body(session)
        }
    }

    private func withWriter(
        into nodes: [PeerAddress], didLoad: TableLoader.CompletionHandler? = nil,
        _ transfer: @NodeLoop (SiteCopyWriter, [SQLConfiguration]) async throws -> GTIDPosition
    ) async throws -> GTIDPosition {
        let logins = nodes.map { login.configuration(at: $0) }
        let writer = try await BlockingThread.run("site-copy") { [accounts = configuration.galera.serviceAccounts] in
            try SiteCopyWriter(to: logins[0], of: logins, serviceAccounts: accounts, didLoad: didLoad)
        }
        (self.writer, attempt) = (writer, (clock.now, false))
        defer {
            writer.close()
            step = nil
        }
        let position: GTIDPosition = try await transfer(writer, logins)
        for note in writer.progress.leftOut {
            logger.warning("not taken over: \(note). Run `wolfscale verify` to see what differs from the primary site")
        }
        for account in writer.progress.serviceAccounts {
            logger.notice("kept with this site's password and privileges: account \(account)")
        }
        return position
    }

    /// Calls `read` on a thread of its own for each connection.
    ///
    /// - Parameter offset: Where the stream resumes; nil once it is complete.
    private func download(
        _ request: SiteCopyRequest, from other: Member, step: String, offset: () -> UInt64?,
        read: @escaping @Sendable (BlockingChannelReader, any Channel) throws -> Void
    ) async throws {
        var request: SiteCopyRequest = request
        while let start = offset() {
            try Task.checkCancellation()
            let reader = BlockingChannelReader()
            request.offset = start
            if let channel = await send(try request.message(), to: other, answeredTo: reader) {
                defer { channel.close(promise: nil) }
                try await withTaskCancellationHandler {
                    try await run(step) { try read(reader, channel) }
                } onCancel: {
                    channel.close(promise: nil)
                }
            }
            if offset() != nil { try await clock.sleep(for: Self.reconnectPause) }
        }
    }

    /// Connects to the other site and sends the request; nil while the link is down.
    private func send(_ request: [UInt8], to other: Member, answeredTo reader: BlockingChannelReader) async -> (
        any Channel
    )? {
        do {
            let channel = try await peers.transport.openCopy(from: other.number, handler: reader)
            // A failed write closes the channel, which the reader notices.
            channel.writeAndFlush(ByteBuffer(bytes: request), promise: nil)
            return channel
        } catch {
            step = "waiting for the link"
            logger.debug("the copy waits for the link", metadata: ["error": "\(error)"])
            return nil
        }
    }
}
