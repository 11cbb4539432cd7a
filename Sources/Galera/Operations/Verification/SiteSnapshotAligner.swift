import ClusterCore
import DataTransfer
import Logging
import MariaDBClient
import Platform
import ReplicatedLog
import Replication

/// Opens snapshots of the same transaction at the primary site and a standby site.
///
/// The standby pauses its applier, and the primary opens a snapshot. The standby applies the log exactly through that
/// snapshot's transaction, opens a snapshot too, and resumes. (docs/decisions/0028)
@NodeLoop
final class SiteSnapshotAligner: GaleraSiteComponent {
    private let capture: BridgeBinlogCapture
    let markerTable: ComparisonMarkerTable
    /// A standby site has one snapshot, so comparisons take turns. This is the queue, led by the one whose turn it is.
    private var turns: [Int] = []
    private var turnCount: Int = 0

    private static let attemptsMax: Int = 5
    private static let retryDelay: Duration = .seconds(1)
    private static let captureMax: Duration = .seconds(5)
    private static let capturePoll: Duration = .milliseconds(5)

    init(_ capture: BridgeBinlogCapture) {
        self.capture = capture
        markerTable = ComparisonMarkerTable(capture.site)
    }

    var site: GaleraSite { capture.site }

    /// Calls `body` with this site's snapshot, while the other site has one of the same transaction.
    ///
    /// - Parameter table: If set, the other site stays at that transaction, and starts to repair this table.
    func withSnapshots(
        _ nodes: ComparedNodes, repairing table: TableChecksumQueries? = nil,
        _ body: @NodeLoop (ConsistentReadSession) async throws -> Void
    ) async throws {
        let snapshot = try await align(nodes, repairing: table)
        do { try await body(snapshot) } catch {
            await close(snapshot, nodes.standby)
            throw error
        }
        await close(snapshot, nodes.standby)
    }

    /// Opens snapshots of the same transaction at both sites, and returns this site's. Other comparisons wait until it is
    /// passed to ``close(_:_:)``.
    ///
    /// - Parameter sessions: How many sessions should share the snapshot at each site.
    func align(_ nodes: ComparedNodes, repairing table: TableChecksumQueries? = nil, sessions: Int = 1) async throws
        -> ConsistentReadSession
    {
        turnCount += 1
        let turn: Int = turnCount
        turns.append(turn)
        do {
            while turns.first != turn { try await clock.sleep(for: Self.capturePoll) }
            return try await alignWithRetries(nodes, repairing: table, sessions: sessions)
        } catch {
            turns.removeAll { $0 == turn }
            throw error
        }
    }

    func close(_ snapshot: ConsistentReadSession, _ other: Member) async {
        await closeSnapshots(snapshot, other)
        turns.removeFirst()
    }

    private func alignWithRetries(_ nodes: ComparedNodes, repairing table: TableChecksumQueries?, sessions: Int)
        async throws
        -> ConsistentReadSession
    {
        var reason = ""
        for attempt in 0..<Self.attemptsMax {
            if attempt > 0 { try await clock.sleep(for: Self.retryDelay) }
            do { return try await openSnapshots(nodes, repairing: table, sessions: sessions) } catch {
                if error is MissingPrivilegesError || table != nil && error is ComparisonRefused { throw error }
                try Task.checkCancellation()
                reason = "\(error)"
                logger.debug("the sites cannot be compared yet", metadata: ["reason": "\(reason)"])
            }
        }
        throw AgentError("cannot take snapshots of the same transaction at both sites: \(reason)")
    }

    private func closeSnapshots(_ snapshot: ConsistentReadSession, _ other: Member) async {
        snapshot.close()
        do { _ = try await ask(.close, other) } catch {
            logger.debug("the other site closes its snapshot later", metadata: ["reason": "\(error)"])
        }
    }

    func ask(_ request: SiteComparisonRequest, _ other: Member, within limit: Duration = .seconds(15)) async throws
        -> [ChecksumResult]
    {
        try await peers.ask(request, of: other, from: identity.nodeID, within: limit)
    }

    private func openSnapshots(_ nodes: ComparedNodes, repairing table: TableChecksumQueries?, sessions: Int)
        async throws
        -> ConsistentReadSession
    {
        guard case .sourcing(.running(let id), _) = site.state, let domain = site.ownDomain else {
            throw AgentError(
                "this site does not send its transactions now (it is \(site.state.name)); see `wolfscale status`")
        }
        let (endpoint, other): (MonitoredGaleraNode, Member) = (nodes.primaryNode ?? site[id], nodes.standby)
        try await endpoint.require(.verify)
        let needsMarkerTable: Bool = try await markerTable.isNeeded(comparingWith: other)
        // A standby site that is only busy or behind asks to try later.
        do { _ = try await ask(.hold, other) } catch let refusal as ComparisonRefused {
            throw MissingPrivilegesError(description: refusal.description)
        }
        capture.separatesTransactions = true
        defer { capture.separatesTransactions = false }
        if needsMarkerTable { try await markerTable.create(at: site[id]) }
        // The marker ensures that the log has a transaction after the point at which the standby has paused.
        try await site[id].connection.commit(.marker)
        if endpoint.id != id { _ = try await endpoint.observe(inSync: true) }
        let ownSessions: Int = try await ReadingSessions.count(wanted: sessions, at: [endpoint.login])
        let snapshot = try await ConsistentReadSession(endpoint.login, sessions: ownSessions)
        do {
            guard let last = snapshot.position[domain] else {
                throw AgentError("\(endpoint.name) does not report its binlog position; check that log_bin is on there")
            }
            let lsn = try await entry(of: last)
            let repair = table.map { SiteComparisonRequest.repair(.begin($0, through: lsn, gtid: "\(last)")) }
            let look: SiteComparisonRequest = .look(
                through: lsn, gtid: "\(last)", sessions: sessions > 1 ? sessions : nil)
            _ = try await ask(repair ?? nodes.addressed(look), other)
            return snapshot
        } catch {
            await closeSnapshots(snapshot, other)
            throw error
        }
    }

    /// Waits until the log has the transaction.
    private func entry(of gtid: GTID) async throws -> LSN {
        var lsn: LSN? { capture.recent.lsn(of: gtid) }
        try await clock.wait(upTo: Self.captureMax, pollingEvery: Self.capturePoll) { lsn != nil }
        if let lsn { return lsn }
        throw AgentError(
            "transaction \(gtid) of this site did not arrive in the log within 5 seconds; see `wolfscale status`")
    }
}
