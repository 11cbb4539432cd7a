import ClusterCore
import DataTransfer
import Jobs
import Logging
import MariaDBClient
import Platform
import Replication
import Verification

/// Detects account changes that the leader's server did not write to its binlog, and replicates them.
///
/// If one account in `GRANT SELECT ON shop.* TO app, ap` does not exist, MariaDB applies the rest, reports an error and
/// logs nothing. It never logs `CREATE SERVER`. The next leader would then have different privileges.
@NodeLoop
final class UnloggedGrantMonitor: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    private var runner: SQLRunner?
    private let job: Job
    /// The grant tables' checksums and the accounts at the last poll.
    private var known: (checksums: [[String?]], definitions: SchemaAndGrantDefinitions)?
    /// Whether the next poll only records the accounts, without looking for changes.
    private var needsBaseline: Bool = false
    /// The changed accounts that have not been compared with the other members yet.
    private var changed: Set<String> = []

    /// The fraction of time spent on polling. Polls become rarer when thousands of accounts make them slow.
    private static let share = 0.01
    private static let pause = Duration.seconds(1)
    private static let pauseMax = Duration.seconds(30)
    private static let pauseAfterFailure = Duration.seconds(10)
    private static let settlePoll = Duration.milliseconds(5)
    private static let queryMax = Duration.seconds(10)
    private static let settleMax = Duration.seconds(3)

    init(_ driver: MariaDBSupervisor) {
        self.driver = driver
        job = driver.jobs.makeJob("account check", backoff: .fixed(Self.pauseAfterFailure))
    }

    /// Polls the accounts if that is due. Followers poll too, so that a new leader has a baseline.
    func run() {
        guard !cluster.isPaused, control != nil else { return }
        job.startIfDue { [self] in
            let begin = clock.now
            try await poll()
            // The pause depends only on the poll's duration. The comparison mostly waits for other members.
            let pause = min(max(Self.pause, (clock.now - begin) / Self.share), Self.pauseMax)
            if !changed.isEmpty { try await compare() }
            job.postpone(by: pause)
        } onFailure: { [self, previous = job.failure] error in
            if job.failure != previous { logger.info("cannot check the accounts now", metadata: ["error": "\(error)"]) }
        }
    }

    /// Replicates unlogged account changes immediately, as before a switchover. Clients can write meanwhile.
    func settle() async {
        guard driver.isPrimary else { return }
        let deadline = clock.now + Self.settleMax
        // Poll twice, because a poll in progress may have started before the last change.
        for _ in 0..<2 where !Task.isCancelled {
            job.postpone(by: .zero)
            run()
            _ = try? await clock.wait(upTo: deadline - clock.now, pollingEvery: Self.settlePoll) { !job.isRunning }
        }
    }

    /// Accepts the accounts as they are. Call it after the agent itself has logged a change, which needs no comparison.
    func takeNewBaseline() async {
        needsBaseline = true
        await settle()
        // If no poll could run, a later one must not overlook what clients change meanwhile.
        needsBaseline = false
    }

    func stop() {
        job.cancel()
        runner?.close()
    }

    var scope: SchemaChecksumScope { .accounts(except: [AgentAccount.name, server.administration.user]) }

    private func poll() async throws {
        let session = runner ?? SQLRunner(server.administration, deadline: Self.queryMax, name: "accounts")
        runner = session
        let (scope, before) = (scope, needsBaseline ? nil : known)
        needsBaseline = false
        let found = try await session.run { session throws(SQLError) in
            try session.query("SET SESSION lock_wait_timeout = 1, sql_mode = 0, time_zone = '+00:00'")
            let checksums = try MySQLSchemaTable.accountChecksums(session)
            if let before, before.checksums == checksums { return before }
            return (checksums, try SchemaAndGrantDefinitions.read(session, [scope]))
        }
        known = found
        guard driver.isPrimary else { return changed = [] }
        if let before { changed.formUnion(before.definitions.differences(at: found.definitions).map(\.object)) }
    }

    /// Replicates the recently changed accounts that differ on other members. Older differences stay, because the
    /// leader may be the one that is wrong.
    private func compare() async throws {
        let others = cluster.undelayedDatabases.count
        // Members that join later get the accounts with their copy.
        guard others > 0 else { return changed = [] }
        let checks = ReplicatedChecksums(driver, name: "accounts")
        defer { checks.close() }
        let asked = changed
        try await checks.prepare()
        let found = try await checks.differences(in: scope)
        guard found.absent.count < others else { throw AgentError("the other members are offline or too far behind") }
        let differing = Set(found.members.values.joined().map(\.object)).intersection(asked).sorted()
        if !differing.isEmpty {
            try await checks.write { session throws(SQLError) in try MySQLSchemaTable.log(differing, session) }
            let names = differing.prefix(20).joined(separator: ", ")
            logger.notice(
                "the leader's server had changed \(names) without logging it; the other members have the same now")
            history.record("accounts", names)
        }
        // Offline members need no second comparison: they get the repair from the log.
        if found.isExhaustive { changed.subtract(asked) } else { changed.subtract(differing) }
    }
}
