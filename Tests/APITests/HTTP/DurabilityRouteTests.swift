import ClusterCore
import HTTPTypes
import MariaDBClient
import Synchronization
import Testing

@testable import API

@Suite struct DurabilityRouteTests {
    private static let table: String = "CREATE TABLE t (id INT PRIMARY KEY) ENGINE=InnoDB"
    private static let row: String = #"{"table": "t", "values": {"id": 1}}"#

    @Test func aDurabilityThatCannotBeGivenIsRefusedBeforeTheWrite() async throws {
        try await withLeader("d_refused", tables: [Self.table]) { client, _, runner in
            for value in ["remote", "everywhere"] {
                let answer = try await client.post("/write/insert?durability=\(value)", Self.row)
                #expect(answer.status == .badRequest)
            }
            #expect(try await runner.query("SELECT COUNT(*) FROM t").scalar == "0")
        }
    }

    @Test func anUnconfirmedWriteIsReportedAsCommitted() async throws {
        try await withLeader("d_timeout", tables: [Self.table]) { client, cluster, runner in
            cluster.state.withLock {
                $0.durability = APIDurabilityOptions(standard: .local, offersRemote: true)
                $0.confirmation = .unconfirmed(reason: "the link is down")
            }
            let problem = try await client.post("/write/insert?durability=remote", Self.row).decoded(HTTPProblem.self)
            #expect(problem.kind == .committedLocally && problem.status == 504 && problem.id == .number(1))
            #expect(cluster.state.withLock { $0.remoteWaits == [problem.gtid] && $0.endedWrites == 1 })
            #expect(try await runner.query("SELECT COUNT(*) FROM t").scalar == "1")

            // A write that changes nothing may be the repetition of an unconfirmed one, so it waits too.
            let noChange = #"{"table": "t", "where_key": {"id": 2}}"#
            #expect(try await client.post("/write/delete?durability=remote", noChange).status == .gatewayTimeout)
            cluster.state.withLock { $0.confirmation = .confirmed }
            for durability in [Durability.local, .remote] {
                let answer = try await client.post("/write/delete?durability=\(durability)", noChange)
                #expect(try answer.decoded(APIWriteResponse.self).durability == durability)
            }
            #expect(cluster.state.withLock { $0.remoteWaits.count } == 3)
        }
    }
}
