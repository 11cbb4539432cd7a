import Foundation
import LabSupport
import Testing

extension LabTests {
    /// The web console as a person sees it.
    @Suite struct ConsolePageTests {
        private static let program: String = Lab.repository + "/Tests/LabTests/Clients/console_page.py"

        @Test(.needs(.program("chromium"))) func thePageShowsAFailoverAndMovesTheLeader() throws {
            try LabTests.withCluster("console") { cluster in
                let leader = try cluster.leader()
                let viewer = try #require(cluster.followers().first)
                let processes = [leader.agentPID, leader.databasePID].compactMap { $0.map { "\($0)" } }
                try #require(processes.count == 2)
                let result = try Lab.run(
                    "python3",
                    [Self.program, "http://\(viewer.host):\(viewer.apiPort)/", LabNode.token, leader.id] + processes,
                    expecting: nil)
                #expect(result.status == 0 && result.output.hasSuffix("fine"), "\(result.output.suffix(2_000))")
            }
        }
    }
}
