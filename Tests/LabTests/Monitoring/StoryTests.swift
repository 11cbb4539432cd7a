import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What a person sees during a failure, and after it.
    @Suite struct StoryTests {
        @discardableResult
        private static func waitForEvent(_ words: String, at node: LabNode) throws -> String {
            try Lab.eventually("the events say: \(words)") {
                let events = String(decoding: try node.http("GET", "/events").body, as: UTF8.self)
                return events.firstRange(of: words).map { String(events[$0.upperBound...]) }
            }
        }

        @Test func aDatabaseWithoutRoomForClientsIsNotHealthyAndEveryMemberRemembersIt() throws {
            try LabTests.withCluster("full", nodes: 2) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                let sessions = try (1...20).map { _ in try leader.client() }
                try leader.administrator().query("SET GLOBAL max_connections = 20")
                try Self.waitForEvent("\(leader.id): the database has reached max_connections", at: follower)
                #expect(
                    try cluster.command(follower, ["members"]).hasPrefix("Degraded: \(leader.id) refuses new clients."))
                #expect(try leader.http("GET", "/health").status == 200)
                try MetricsCheck.wait(for: "wolfscale_database_refuses_clients", at: leader) { $0 == 1 }
                for session in sessions { session.close() }
                try Lab.eventually("it is healthy") { try cluster.command(follower, ["members"]).hasPrefix("Healthy") }
                try Self.waitForEvent("\(leader.id) works again, after", at: follower)
            }
        }

        @Test(.needs(.mounts))
        func aFullDiskAndADirectWriteAreNamedAsTheCauses() throws {
            let disk = try Lab.makeFolder("story-disk")
            try Lab.run("mount", ["-t", "tmpfs", "-o", "size=900m", "none", disk])
            defer {
                _ = try? Lab.run("umount", ["-l", disk])
                _ = try? FileManager.default.removeItem(atPath: disk)
            }
            try LabTests.withCluster("causes", nodes: 0) { cluster in
                let first = try cluster.addNode(more: ["node": ["data_dir = \"\(disk)/data\""]])
                try cluster.start(3)
                try #require(try cluster.leader() === first)
                let filling = "$(( $(df --output=avail -B1 \(disk) | tail -1) - 60000000 ))"
                try Lab.run("bash", ["-c", "fallocate -l \(filling) \(disk)/filler"])
                let rest = try Self.waitForEvent(
                    "because the disk of \(first.id) was full; writes waited ", at: cluster.nodes[1])
                let seconds = try #require(Double(rest.prefix { $0 != " " }))
                #expect(seconds >= 9, "a leader waits ten seconds for room")
                try FileManager.default.removeItem(atPath: disk + "/filler")
                try cluster.waitUntilComplete()

                let follower = try #require(cluster.followers().first { $0 !== first })
                try follower.administrator().query("CREATE DATABASE only_here")
                try Lab.eventually("another member tells why it got a copy") {
                    String(decoding: try first.http("GET", "/events").body, as: UTF8.self)
                        .contains(try Regex("\(follower.id): the database (has diverged|is being replaced by a copy)"))
                }
                try Self.waitForEvent("\(follower.id) had transactions that the cluster lacks", at: first)
            }
        }
    }
}
