import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What a person sees during a failure, and after it.
    @Suite struct StoryTests {
        @Test func aDatabaseWithoutRoomForClientsIsNotHealthyAndEveryMemberRemembersIt() throws {
            try LabTests.withCluster("full", nodes: 2) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                func waitForEvent(_ words: String) throws {
                    try Lab.eventually("the events say: \(words)") {
                        String(decoding: try follower.http("GET", "/events").body, as: UTF8.self).contains(words)
                    }
                }
                let sessions = try (1...20).map { _ in try leader.client() }
                try leader.administrator().query("SET GLOBAL max_connections = 20")
                try waitForEvent("\(leader.id): the database has reached max_connections")
                #expect(
                    try cluster.command(follower, ["members"]).hasPrefix("Degraded: \(leader.id) refuses new clients."))
                #expect(try leader.http("GET", "/health").status == 200)
                try MetricsCheck.wait(for: "wolfscale_database_refuses_clients", at: leader) { $0 == 1 }
                for session in sessions { session.close() }
                try Lab.eventually("it is healthy") { try cluster.command(follower, ["members"]).hasPrefix("Healthy") }
                try waitForEvent("\(leader.id) works again, after")
            }
        }
    }
}
