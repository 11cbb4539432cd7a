import ClusterCore
import DataTransfer
import Jobs
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Compares a table without a key between the leader and its followers. A replicated checksum statement would lock all
/// its rows for the whole scan, so each member reads a snapshot of the same transaction instead. (Decision 28)
@NodeLoop
final class KeylessTableComparison: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    let table: TableChecksumQueries
    /// The followers' answers to the step in progress.
    private var answers: [String: Result<[ChecksumResult], any Error>] = [:]

    private static let attemptsMax: Int = 200
    private static let retryDelay: Duration = .milliseconds(5)

    init(driver: MariaDBSupervisor, table: TableChecksumQueries) { (self.driver, self.table) = (driver, table) }

    /// - Returns: For each follower, whether it has the leader's rows, or why that is unknown.
    func run() async throws -> [String: Result<Bool, any Error>] {
        let followers: [Member] = cluster.undelayedDatabases
        let held: [String: Result<[ChecksumResult], any Error>] = await onEach(followers) { [self] member in
            // Waiting for a member that is offline would prolong the pause of the others.
            guard cluster.recentReport(of: member.number)?.database == .replica else {
                throw AgentError("it is offline or too far behind")
            }
            return try await ask(.hold, member)
        }
        let paused: [Member] = followers.filter { (try? held[$0.id]?.get()) != nil }
        var results: [String: Result<Bool, any Error>] = held.mapValues { $0.map { _ in true } }
        do {
            if !paused.isEmpty { results.merge(try await compare(with: paused)) { $1 } }
        } catch {
            results = results.mapValues { $0.flatMap { _ in .failure(error) } }
        }
        _ = await onEach(paused) { try await self.ask(.close, $0) }
        try Task.checkCancellation()
        return results
    }

    private func compare(with followers: [Member]) async throws -> [String: Result<Bool, any Error>] {
        let (snapshot, look) = try await openSnapshot()
        defer { snapshot.close() }
        async let own: [ChecksumResult] = snapshot.wholeChecksum(of: table, clock: clock)
        let theirs: [String: Result<[ChecksumResult], any Error>] = await onEach(followers) { [self] member in
            _ = try await ask(look, member)
            return try await BackgroundChecksum.fetch { try await ask(.wholeSum(table), member) }
        }
        let expected: [ChecksumResult] = try await own
        return theirs.mapValues { $0.map { $0 == expected } }
    }

    /// Opens a snapshot at which the paused followers can stop: not before their pause, and at the end of a batch.
    private func openSnapshot() async throws -> (ConsistentReadSession, look: SiteComparisonRequest) {
        let pause: GTIDPosition = try await cluster.position(through: cluster.committed)
        for _ in 0..<Self.attemptsMax {
            let snapshot: ConsistentReadSession = try await ConsistentReadSession(server.administration)
            let position: GTIDPosition = snapshot.position
            let end: LSN? = try await readLog { log in
                let lsn: LSN = try log.lastLSN(of: position)
                return try lsn < log.first || log.read(from: lsn, bytesMax: 1).first?.last == lsn ? lsn : nil
            }
            if let end, position.covers(pause), let gtid = position[0] {
                return (snapshot, .look(through: end, gtid: "\(gtid)"))
            }
            snapshot.close()
            try await clock.sleep(for: Self.retryDelay)
        }
        throw AgentError(
            "no snapshot of the leader fits the log; run `wolfscale verify` again when fewer clients write")
    }

    private func ask(_ request: SiteComparisonRequest, _ member: Member) async throws -> [ChecksumResult] {
        try await peers.ask(request, of: member, from: identity.nodeID)
    }

    private func onEach(_ members: [Member], _ body: @escaping @NodeLoop (Member) async throws -> [ChecksumResult])
        async
        -> [String: Result<[ChecksumResult], any Error>]
    {
        // Swift 6.3's optimiser miscompiles a child task that returns such a result, so the children store theirs.
        answers = [:]
        await withTaskGroup(of: Void.self) { group in
            for member in members { group.addTask { await self.storeAnswer(of: member, body) } }
        }
        return answers
    }

    private func storeAnswer(of member: Member, _ body: @NodeLoop (Member) async throws -> [ChecksumResult]) async {
        do {
            let checksums: [ChecksumResult] = try await body(member)
            answers[member.id] = .success(checksums)
        } catch { answers[member.id] = .failure(error) }
    }
}

/// A follower's part in a ``KeylessTableComparison``.
@NodeLoop
final class FollowerSnapshotResponder: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    private var snapshot: ConsistentReadSession?
    private lazy var checksum: BackgroundChecksum = BackgroundChecksum(jobs: jobs, clock: clock)
    /// Resumes the applier, and later closes the snapshot, if the leader does not.
    private lazy var watchdog: Job = jobs.makeJob("pausing the applier")
    private var askedAt: ClusterCore.Instant = .zero

    private static let pauseMax: Duration = .seconds(10)
    private static let idleMax: Duration = .seconds(30)

    init(_ driver: MariaDBSupervisor) { self.driver = driver }

    func answer(_ request: SiteComparisonRequest) async -> PeerAnswer {
        askedAt = clock.now
        do {
            switch request {
            case .hold: try pauseApplier()
            case .look(let lsn, let text, _):
                guard let gtid = GTID(text) else { return .refused(reason: "\(text) is not a GTID") }
                try await openSnapshot(through: lsn, gtid)
            case .wholeSum(let table):
                guard let snapshot else { throw AgentError("its snapshot is closed") }
                return .checks(try await checksum.poll(table, in: snapshot))
            case .close: close()
            case .sum, .rows, .otherNodes, .atNode, .definitionSums, .definitions, .agentUser, .keptAccounts, .repair,
                .verdict, .nodesWithoutMarkerTable:
                return .refused(reason: "there is no Galera cluster here")
            }
            return .done
        } catch { return .tryLater(reason: "\(error)") }
    }

    func close() {
        watchdog.cancel()
        checksum.cancel()
        database.relay.limit = nil
        snapshot.take()?.close()
    }

    private func pauseApplier() throws {
        close()
        guard role.state == .replica else { throw AgentError("its database is \(role.state.name)") }
        database.relay.limit = database.relay.committed
        watchdog.start { [self, term = cluster.term] in
            // A promotion must not wait for the pause.
            var isObsolete: Bool { cluster.term != term || role.state != .replica }
            _ = try await clock.wait(upTo: Self.pauseMax) { isObsolete || database.relay.limit == nil }
            try Task.checkCancellation()
            database.relay.limit = nil
            while !isObsolete, clock.now - askedAt < Self.idleMax { try await clock.sleep(for: .milliseconds(200)) }
            try Task.checkCancellation()
            close()
        }
    }

    private func openSnapshot(through lsn: LSN, _ gtid: GTID) async throws {
        guard let held = database.relay.limit else { throw AgentError("its applier is not paused") }
        let limit: LSN = max(held, lsn)
        database.relay.limit = limit
        var isPaused: Bool { database.relay.limit == limit }
        defer { if isPaused { database.relay.limit = nil } }
        var applied: GTIDPosition = GTIDPosition()
        _ = try await clock.wait(upTo: Self.pauseMax, pollingEvery: .milliseconds(5)) {
            applied = try await requireControl().observe().slavePosition
            return applied.covers(gtid) || !isPaused
        }
        let opened: ConsistentReadSession = try await ConsistentReadSession(server.administration)
        guard isPaused, applied[gtid.domain] == gtid else {
            opened.close()
            throw AgentError("it is too far behind, or was interrupted")
        }
        snapshot = opened
    }
}
