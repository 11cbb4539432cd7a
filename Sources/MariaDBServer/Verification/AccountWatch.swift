import ClusterCore
import DataTransfer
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
package final class AccountWatch: NodeComponent {
    package let environment: NodeEnvironment
    private let driver: DatabaseDriver
    private var runner: SQLRunner?
    private var work: Task<Void, Never>?
    private var next = ContinuousClock.now
    /// The grant tables' checksums and the accounts at the last poll.
    private var known: (checksums: [[String?]], definitions: ServerDefinitions)?
    /// The changed accounts that have not been compared with the other members yet.
    private var changed: Set<String> = []
    private var complaint = ""

    /// The fraction of time spent on polling. Polls become rarer when thousands of accounts make them slow.
    private static let share = 0.01
    private static let pause = Duration.seconds(1)
    private static let pauseMax = Duration.seconds(30)
    private static let pauseAfterFailure = Duration.seconds(10)
    private static let settleMax = Duration.seconds(3)

    init(_ environment: NodeEnvironment, _ driver: DatabaseDriver) {
        self.environment = environment
        self.driver = driver
    }

    /// Polls the accounts if that is due. Followers poll too, so that a new leader has a baseline.
    func run() {
        guard work == nil, .now >= next, !cluster.isPaused, driver.control != nil else { return }
        work = Task {
            let begin = ContinuousClock.now
            do {
                try await look()
                // Without the comparison, which mostly waits for the other members.
                let pause = min(max(Self.pause, (ContinuousClock.now - begin) / Self.share), Self.pauseMax)
                if !changed.isEmpty { try await compare() }
                complaint = ""
                next = .now + pause
            } catch {
                next = .now + Self.pauseAfterFailure
                if !Task.isCancelled, "\(error)" != complaint {
                    complaint = "\(error)"
                    environment.logger.info("cannot look at the accounts now", metadata: ["error": "\(error)"])
                }
            }
            work = nil
        }
    }

    /// Before another member leads. Clients write meanwhile.
    package func settle() async {
        guard driver.isPrimary else { return }
        let deadline = ContinuousClock.now + Self.settleMax
        // One that is under way may have begun before the last change.
        for _ in 0..<2 {
            next = .now
            run()
            while work != nil, ContinuousClock.now < deadline {
                do { try await Task.sleep(for: .milliseconds(5)) } catch { return }
            }
        }
    }

    func stop() {
        work?.cancel()
        runner?.close()
    }

    private var scope: DefinitionScope { .accounts(except: [AgentAccount.name, driver.server.administration.user]) }

    private func look() async throws {
        let server = driver.server
        let session = runner ?? SQLRunner(server.administration, deadline: .seconds(10), name: "accounts")
        runner = session
        let (scope, before) = (scope, known)
        let found = try await session.run { session throws(SQLError) in
            try session.query("SET SESSION lock_wait_timeout = 1, sql_mode = '', time_zone = '+00:00'")
            let checksums = try SystemTable.accountChecksums(session)
            if let before, before.checksums == checksums { return before }
            return (checksums, try ServerDefinitions.read(session, [scope]))
        }
        known = found
        guard driver.isPrimary else { return changed = [] }
        if let before { changed.formUnion(before.definitions.differences(at: found.definitions).map(\.object)) }
    }

    /// Replicates the recently changed accounts that differ on other members. Older differences stay, because the
    /// leader may be the one that is wrong.
    private func compare() async throws {
        let others = cluster.membership.members.count(where: \.role.hasDatabase) - 1
        // Members that join later get the accounts with their copy.
        guard others > 0 else { return changed = [] }
        let checks = MemberChecks(environment, driver, name: "accounts")
        defer { checks.close() }
        let asked = changed
        try await checks.prepare()
        let found = try await checks.differences(in: scope)
        guard found.absent.count < others else { throw AgentError("the other members are away or too far behind") }
        let differing = Set(found.members.values.joined().map(\.object)).intersection(asked).sorted()
        if !differing.isEmpty {
            try await checks.write { session throws(SQLError) in try SystemTable.log(differing, session) }
            let names = differing.prefix(20).joined(separator: ", ")
            environment.logger.notice(
                "the leader's server had changed \(names) without logging it; the other members have the same now")
            history.record("accounts", names)
        }
        // Offline members need no second comparison: they get the repair from the log.
        if found.isWhole { changed.subtract(asked) } else { changed.subtract(differing) }
    }
}
