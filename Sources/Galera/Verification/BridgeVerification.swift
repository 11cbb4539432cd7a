import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import Verification

/// Compares the rows and definitions of a bridge's primary site with those of each standby site while clients write.
///
/// The standby pauses its applier, and the primary opens a snapshot. The standby applies the log exactly through that
/// snapshot's transaction, opens a snapshot too, and resumes. Then both snapshots are compared. (docs/decisions/0028)
@NodeLoop
package final class BridgeVerification: RowComparison, NodeComponent {
    package let environment: NodeEnvironment
    unowned let bridge: BridgeDriver
    /// Answers the primary site's requests while this site is a standby.
    package let fed: FedSiteRows
    package var status = VerificationStatus()
    private var work: Task<Void, Never>?
    private var rows = 1_000
    /// Whether this comparison has logged the DDL statement of ``SiteMarks``.
    private var hasSentMarksTable = false

    /// Old versions of rows are kept for so long at most. Then both sites are looked at anew.
    private static let roundMax = Duration.seconds(20)
    private static let statementTarget = Duration.milliseconds(200)
    private static let attemptsMax = 5
    private static let keysMax = 100
    static let listedMax = 50
    private static let partRows = 300
    /// More than in a part, for rows that only the other site has. An answer must fit into a frame.
    nonisolated static let rowsListedMax = 700

    package init(_ environment: NodeEnvironment, _ bridge: BridgeDriver) {
        self.environment = environment
        self.bridge = bridge
        fed = FedSiteRows(bridge)
    }

    package func heard(_ other: VerificationStatus?) { if let other, work == nil { status = other } }

    package func stop() {
        work?.cancel()
        fed.close()
    }

    /// Ends the comparison under way.
    package func cancel() -> VerificationStatus {
        guard let running = work else { return status }
        running.cancel()
        work = nil
        status.table = nil
        status.failure = "the comparison was stopped on request"
        return status
    }

    package func begin(_ request: VerificationRequest) throws(AdministrationError) -> VerificationStatus {
        guard request.repair != true else {
            throw .refused(
                reason:
                    "a bridge repairs no rows by itself; /usr/share/doc/wolfscale/docs/verify.md says how you correct them"
            )
        }
        guard case .sourcing(.running, _) = bridge.bridge.state, !cluster.otherSites.isEmpty else {
            throw .unavailable(reason: "the bridge does not run; see `wolfscale status`", retryAfterSeconds: 5)
        }
        let previous = work
        previous?.cancel()
        let fresh = VerificationStatus(
            table: "", finishedAt: status.finishedAt, completeAt: status.completeAt, differedAt: status.differedAt)
        status = fresh
        work = Task {
            // It lets go of the other site first.
            await previous?.value
            status = fresh
            hasSentMarksTable = false
            do {
                for other in cluster.otherSites {
                    status.tables = 0
                    let differing = try await compareDefinitions(only: request.table, with: other)
                    try await compareAll(only: request.table, except: differing, with: other)
                }
                try Task.checkCancellation()
                status.finish(at: Date(), isComplete: request.table == nil)
                let count = Set(status.differences.map(\.table)).count
                let text =
                    "compared the rows of both sites: \(count) of \(status.tables) tables differ, "
                    + "and \(status.definitions?.count ?? 0) definitions"
                environment.logger.log(level: status.differs ? .error : .notice, "\(text)")
                history.record("verification", text)
            } catch {
                guard !Task.isCancelled else { return }
                status.failure = "\(error)"
                environment.logger.warning(
                    "cannot compare the rows of the two sites: \(error). Run `wolfscale verify` again")
            }
            status.table = nil
            work = nil
        }
        return status
    }

    // MARK: Aligning the snapshots

    /// Opens snapshots of the same transaction at both sites, with retries, and returns this site's.
    func align(with other: Member) async throws -> RowSnapshot {
        var reason = ""
        for attempt in 0..<Self.attemptsMax {
            if attempt > 0 { try await Task.sleep(for: .seconds(1)) }
            do { return try await lookAtBoth(other) } catch {
                try Task.checkCancellation()
                reason = "\(error)"
                environment.logger.debug("the sites cannot be compared yet", metadata: ["reason": "\(reason)"])
            }
        }
        throw AgentError("the two sites did not come to the same transaction in time: \(reason)")
    }

    private func lookAtBoth(_ other: Member) async throws -> RowSnapshot {
        guard case .sourcing(.running(let id), _) = bridge.bridge.state, let domain = bridge.identity?.domain else {
            throw AgentError("this site does not send its transactions now (it is \(bridge.bridge.state.name))")
        }
        let endpoint = bridge.site[id]
        _ = try await ask(.hold, other)
        bridge.capture.separatesTransactions = true
        defer { bridge.capture.separatesTransactions = false }
        // The marker ensures that the log has a transaction after the point at which the standby has paused.
        try await mark(endpoint)
        let snapshot = try await RowSnapshot(bridge.login(to: endpoint))
        do {
            guard let last = snapshot.position[domain] else {
                throw AgentError("\(endpoint.name) does not say at which transaction its binary log stands")
            }
            _ = try await ask(.look(through: try await entry(of: last), gtid: "\(last)"), other)
            return snapshot
        } catch {
            await close(snapshot, other)
            throw error
        }
    }

    /// Waits until the log has the transaction.
    private func entry(of gtid: GTID) async throws -> LSN {
        let deadline = ContinuousClock.now + .seconds(5)
        while ContinuousClock.now < deadline {
            if let lsn = bridge.capture.recent.lsn(of: gtid) { return lsn }
            try await Task.sleep(for: .milliseconds(5))
        }
        throw AgentError("transaction \(gtid) of this site did not arrive in the log within 5 seconds")
    }

    /// Writes a transaction that every site can apply. `bridge prepare` creates and fills the table at each site separately, so
    /// another site may lack it or hold other rows.
    private func mark(_ endpoint: SiteEndpoint) async throws(SQLError) {
        if !hasSentMarksTable { try await endpoint.control.query(SiteMarks.definition) }
        hasSentMarksTable = true
        try await endpoint.control.run { session throws(SQLError) in try SiteMarks.write(session) }
    }

    /// The other site will not answer this request, for example because it runs an earlier release.
    struct Refusal: Error, CustomStringConvertible { var description: String }

    func ask(_ request: SiteRequest, _ other: Member, within limit: Duration = .seconds(15)) async throws
        -> [TableCheck]
    {
        let message = PeerRequest.site(id: environment.identity.nodeID, request)
        let client = peers.client
        switch try await client.ask(message, other.address, within: limit).get() {
        case .checks(let checks): return checks
        case .done: return []
        case .tryLater(let reason): throw AgentError("\(other.id) answers: \(reason)")
        case .refused(let reason): throw Refusal(description: "\(other.id) answers: \(reason)")
        case .welcome, .askLeader, .certificate, .baseline, .accounts, .session, .recovery, .orphans:
            throw AgentError(
                "cannot read the answer of \(other.id). Install the same release of WolfScale on both sites")
        }
    }

    // MARK: Comparing

    private func compareAll(only: String?, except differing: DifferingTables, with other: Member)
        async throws
    {
        var tables: [ComparedTable]?
        var (done, failures) = (0, 0)
        var after: [String]?
        while tables.map({ done < $0.count }) ?? true {
            try Task.checkCancellation()
            let snapshot = try await align(with: other)
            do {
                let plan = if let tables { tables } else { try await find(only, except: differing, snapshot) }
                tables = plan
                let end = ContinuousClock.now + Self.roundMax
                while done < plan.count, ContinuousClock.now < end {
                    try Task.checkCancellation()
                    status.table = plan[done].description
                    after = try await compareNext(plan[done], after, snapshot, other)
                    failures = 0
                    if after == nil { (done, status.tables) = (done + 1, status.tables + 1) }
                }
            } catch {
                // Somebody may have altered the table, which ends both snapshots.
                failures += 1
                if Task.isCancelled || tables == nil { failures = .max }
                if failures == 3, let table = tables?[done] {
                    skip("\(table.description): \(error)")
                    (done, after, failures) = (done + 1, nil, 0)
                }
                if failures > 3 {
                    await close(snapshot, other)
                    throw error
                }
            }
            await close(snapshot, other)
        }
    }

    func close(_ snapshot: RowSnapshot, _ other: Member) async {
        snapshot.close()
        do { _ = try await ask(.close, other) } catch {
            environment.logger.debug("the other site closes its snapshot later", metadata: ["reason": "\(error)"])
        }
    }

    private func find(
        _ only: String?, except differing: DifferingTables, _ snapshot: RowSnapshot
    ) async throws -> [ComparedTable] {
        let found = try await snapshot.read { session throws(SQLError) in
            try ComparedTable.find(only: only, session)
        }
        if let only, found.tables.isEmpty, !status.differs {
            throw AgentError(found.skipped.first ?? "there is no table \(only); write SCHEMA.TABLE")
        }
        if let (table, reason) = found.unreadable.first {
            throw AgentError("\(table) cannot be read at this site: \(reason)")
        }
        for text in found.skipped { skip(text) }
        for table in found.tables where !differing.allows(table) {
            skip("the rows of \(table.description), because its definition differs")
        }
        return found.tables.filter(differing.allows)
    }

    /// - Returns: the last key that was compared; nil at the table's end.
    private func compareNext(
        _ table: ComparedTable, _ after: [String]?, _ snapshot: RowSnapshot, _ other: Member
    ) async throws -> [String]? {
        let begun = ContinuousClock.now
        let range = try await next(rows, of: table, ComparedTable.Range(after: after), snapshot)
        if try await differs(table, range, snapshot, other) { try await name(range, of: table, snapshot, other) }
        rows = ContinuousClock.now - begun < Self.statementTarget ? min(rows * 2, 200_000) : max(500, rows / 2)
        return range.through
    }

    /// The first `count` rows of the range. Its end stays where fewer are left.
    private func next(
        _ count: Int, of table: ComparedTable, _ range: ComparedTable.Range, _ snapshot: RowSnapshot
    ) async throws -> ComparedTable.Range {
        let end = try await snapshot.read { session throws(SQLError) in
            try session.query(table.boundary(of: range, rows: count)).rows.first?.compactMap { $0 }
        }
        return ComparedTable.Range(after: range.after, through: end ?? range.through)
    }

    private func differs(
        _ table: ComparedTable, _ range: ComparedTable.Range, _ snapshot: RowSnapshot, _ other: Member
    ) async throws -> Bool {
        async let theirs = ask(.sum(table, range), other)
        let mine = try await snapshot.read { session throws(SQLError) in
            try session.query(table.sum(of: range)).rows.map(TableCheck.init)
        }
        return try await theirs != mine
    }

    /// Finds the keys of the rows that differ: first smaller ranges, then their rows.
    private func name(
        _ whole: ComparedTable.Range, of table: ComparedTable, _ snapshot: RowSnapshot, _ other: Member
    ) async throws {
        var keys: [String] = []
        var rest = whole
        while keys.count < Self.keysMax {
            let part = try await next(Self.partRows, of: table, rest, snapshot)
            if try await differs(table, part, snapshot, other) {
                let mine = try await snapshot.read { session throws(SQLError) in
                    try session.query(table.sums(of: part, rowsMax: Self.rowsListedMax)).rows.map(TableCheck.init)
                }
                let theirs = try await ask(.rows(table, part), other)
                keys += part.keys(found: TableCheck.differing(mine, theirs, max: Self.rowsListedMax))
            }
            if part.through == whole.through { break }
            rest.after = part.through
        }
        if let index = status.differences.firstIndex(where: { $0.node == other.id && $0.table == table.description }) {
            keys = status.differences.remove(at: index).keys + keys
        }
        guard status.differences.count < Self.listedMax else { return skip("more tables differ than are listed") }
        status.differences.append(
            VerificationStatus.Difference(
                node: other.id, table: table.description, keys: Array(keys.prefix(Self.keysMax))))
    }

    func skip(_ text: String) {
        if !status.skipped.contains(text), status.skipped.count < Self.listedMax { status.skipped.append(text) }
    }
}
