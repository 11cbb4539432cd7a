import Foundation
import LabSupport
import Testing

extension LabTests {
    @Suite struct RebuildRequestTests {
        /// After a member restarts, its reports may arrive before the leader has dialled it again.
        @Test func aRequestSurvivesALinkThatIsDownInOneDirection() throws {
            try LabTests.withCluster("rebuild-request", nodes: 1) { cluster in
                let (leader, member) = (cluster.nodes[0], try cluster.addNode())
                let link = try TCPRelay(to: (member.host, member.peerPort))
                defer { link.close() }
                try member.writeConfiguration([
                    "node": ["role = \"learner\"", "advertise_address = \"127.0.0.1:\(link.port)\""]
                ])
                try member.start(.join(leader.address))
                try cluster.waitUntilComplete()
                link.setRefusing(true)
                link.cut()
                try Lab.eventually("the leader takes the request") {
                    try leader.http("POST", "/cluster/members/\(member.id)/rebuild", body: "{}").status == 200
                }
                link.setRefusing(false)
                try Lab.eventually("the member is rebuilt") {
                    cluster.tail(member, lines: .max).contains("an administrator asked for it")
                }
            }
        }
    }
}
