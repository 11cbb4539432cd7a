import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import ReplicatedLog
import Replication
import Verification

/// Has every member compute the same checksums at the same position in the log, while clients write.
///
/// The leader runs a statement that computes a checksum and stores it. The statement is replicated instead of its result, so every member
/// computes its own. (docs/decisions/0025)
@NodeLoop
final class ReplicatedChecksums: UsesMariaDBSupervisor {
    let driver: MariaDBSupervisor
    /// The session for reads. Writes go through ``write(_:)``.
    let runner: SQLRunner
    /// Called with the ID of each member whose checksums cannot be collected.
    var onAbsent: (String) -> Void = { _ in }

    /// Checksum sessions use UTC, so that times are equal on all hosts, and wait only briefly for locks.
    private static let initStatements: [SQL] =
        MySQLSchemaTable.initStatements + [
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            "SET SESSION innodb_lock_wait_timeout = 2, lock_wait_timeout = 2",
            // A checksum must read the latest rows, also if they changed after its transaction began.
            "SET SESSION innodb_snapshot_isolation = OFF",
        ]

    /// The checksums that each member computed in one run.
    struct MemberResults {
        var own: Set<ChecksumResult>
        var members: [String: Set<ChecksumResult>] = [:]
        /// The members that were offline or too far behind.
        var absent: [String] = []

        /// The names of the checksums that differ from the leader's, by member.
        var differing: [String: [String]] {
            members.mapValues { Set(own.symmetricDifference($0).map(\.item.exact)).sorted().map(\.description) }
        }
    }

    init(_ driver: MariaDBSupervisor, name: String) {
        self.driver = driver
        var login = driver.server.administration
        login.initStatements += Self.initStatements
        runner = SQLRunner(login, deadline: .seconds(60), name: name)
    }

    func close() { runner.close() }

    /// Runs writing statements, unless this server has become a replica. The agent's account would bypass `read_only`.
    func write<Value: Sendable>(
        _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        guard driver.isPrimary else { throw SQLError(kind: .client, message: "this node is no longer the leader") }
        return try await runner.run { session throws(SQLError) in
            guard try session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0" else {
                throw SQLError(kind: .client, message: "this server has become read-only")
            }
            return try body(session)
        }
    }

    /// Creates the checksum table if it is missing.
    func prepare() async throws(SQLError) {
        try await write { session throws(SQLError) in
            if try session.rowsIfTableExists("SELECT 1 FROM \(TableChecksumQueries.results) LIMIT 0") == nil {
                try session.query(
                    """
                    CREATE TABLE IF NOT EXISTS \(TableChecksumQueries.results) (run VARCHAR(40) CHARACTER SET ascii, \
                    item VARCHAR(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin, found BIGINT UNSIGNED, crc BIGINT UNSIGNED, \
                    PRIMARY KEY (run, item)) ENGINE=InnoDB
                    """)
            }
        }
    }

    /// Deletes the checksums that interrupted comparisons have left behind.
    func clear() async throws(SQLError) {
        try await write { session throws(SQLError) in
            _ = try session.query("DELETE FROM \(TableChecksumQueries.results)")
        }
    }

    /// Collects the checksums of a run from all members, then deletes them.
    func answers(_ run: String) async throws -> MemberResults {
        let own = try await runner.run { session throws(SQLError) in try ChecksumResult.read(run: run, session) }
        guard !own.isEmpty else {
            throw AgentError("somebody has deleted the checksums meanwhile; run `wolfscale verify` again")
        }
        var answers = MemberResults(own: Set(own))
        let lsn = cluster.committed
        for member in cluster.undelayedDatabases {
            let request = PeerRequest.checks(id: identity.nodeID, run: run, through: lsn)
            if case .success(.checks(let checks)) = await peers.client.ask(request, member.address) {
                answers.members[member.id] = Set(checks)
            } else {
                answers.absent.append(member.id)
                onAbsent(member.id)
            }
        }
        try await write { session throws(SQLError) in
            _ = try session.execute("DELETE FROM \(TableChecksumQueries.results) WHERE run = ?", [.string(run)])
        }
        return answers
    }

    /// Runs checksum statements under a new run ID, and collects every member's results.
    func answers(_ statements: (_ run: String) -> [SQL]) async throws -> MemberResults {
        let run = UUID().uuidString
        // A placeholder row distinguishes a run without checksums from one whose rows were deleted.
        for statement in ["INSERT INTO \(TableChecksumQueries.results) VALUES (\(value: run), '', 0, 0)"]
            + statements(run)
        {
            try await write { session throws(SQLError) in _ = try session.query(statement) }
        }
        return try await answers(run)
    }

    // MARK: Definitions

    /// The scopes in which some member differs from the leader.
    func differing(_ scopes: [SchemaChecksumScope]) async throws -> [SchemaChecksumScope] {
        let found = try await answers { run in
            scopes.enumerated().map { $1.checksum(run: run, item: "\($0)") }
        }
        return Set(found.differing.values.joined()).compactMap { Int($0) }.sorted().map { scopes[$0] }
    }

    struct DefinitionDifferences {
        var members: [String: [SchemaAndGrantDefinitions.Difference]] = [:]
        var absent: [String] = []
        /// False if more definitions differ than fit into one response.
        var isExhaustive = true
    }

    /// The number of definitions that fit into one response frame.
    private static let listedMax = 600

    /// Finds definitions that differ on other members: compares hash buckets, then the contents of unequal ones.
    func differences(in scope: SchemaChecksumScope) async throws -> DefinitionDifferences {
        let sums = try await answers { run in [scope.checksums(run: run)] }
        var found = DefinitionDifferences(absent: sums.absent)
        let differing = sums.members.values.flatMap { sums.own.symmetricDifference($0) }
        let batches = SchemaChecksumScope.batches(of: differing, limit: Self.listedMax)
        guard let chosen = batches.first else { return found }
        found.isExhaustive = batches.count == 1
        let definitions = try await answers { run in [scope.list(chosen, run: run)] }
        found.absent = definitions.absent
        let own = SchemaAndGrantDefinitions(definitions.own)
        found.members = definitions.members.mapValues { own.differences(at: SchemaAndGrantDefinitions($0)) }
            .filter { !$0.value.isEmpty }
        return found
    }
}
