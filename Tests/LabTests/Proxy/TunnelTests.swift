import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Databases that nobody but their own host can reach.
    @Suite struct TunnelTests {
        @Test(.needs(.namespaces))
        func aFollowersClientReachesALeaderWhoseDatabaseListensOnLoopback() throws {
            let network = try LabNetwork(hosts: 3)
            defer { network.remove() }
            let files = try TestCertificates()
            defer { files.remove() }
            let certificate = "server_options = [\"ssl_cert=\(files.certificate)\", \"ssl_key=\(files.key)\"]"
            let settings = LabCluster.patientProxied.merging(["proxy": ["tunnel = true"]]) { $0 + $1 }
            try LabTests.withCluster("tunnel", nodes: 0, settings: settings, tls: true) { cluster in
                for host in 1...3 {
                    let node = try cluster.addNode(
                        host: network.address(host), prefix: network.prefix(host),
                        more: ["database": ["host = \"127.0.0.1\"", certificate]])
                    node.hidesDatabase = true
                }
                try cluster.start(3)
                let leader = try cluster.leader()
                let follower = try #require(cluster.followers().first)
                #expect(throws: SQLError.self, "the database can be reached without a tunnel") {
                    try SQLSession(
                        SQLConfiguration(
                            address: .tcp(host: leader.host, port: leader.databasePort), user: LabNode.user,
                            password: LabNode.password, connectTimeout: .seconds(1)))
                }
                let session = try follower.proxyClient(readTimeout: .seconds(120))
                try session.query("CREATE TABLE t (id INT PRIMARY KEY, who VARCHAR(100), v LONGBLOB)")
                for id in 1...50 {
                    _ = try session.execute("INSERT INTO t VALUES (?, USER(), 'x')", [.int64(Int64(id))])
                    #expect(try session.query("SELECT id FROM t WHERE id = \(id)").scalar == "\(id)")
                }
                #expect(
                    try session.query("SELECT DISTINCT who FROM t FOR UPDATE").scalar == "\(LabNode.user)@127.0.0.1")
                try anAccountOfOneHostIsUsedFromThere(network, leader, follower)
                try anAccountThatNeedsTLSGetsItAllTheWay(network, leader, follower)
                // Larger than every buffer on the way, both ways.
                try session.query("INSERT INTO t VALUES (1000, '', REPEAT('y', 30000000))")
                let big = [UInt8](repeating: 7, count: 20_000_000)
                _ = try session.execute("UPDATE t SET v = ? WHERE id = 1000", [.bytes(big)])
                #expect(try session.query("SELECT v FROM t WHERE id = 1000 FOR UPDATE").scalar?.utf8.count == big.count)
                // More at once than are opened at once.
                let others = try (0..<80).map { _ in try follower.proxyClient() }
                for other in others { #expect(try other.query("SELECT COUNT(*) FROM t FOR UPDATE").scalar == "51") }
                for other in others { other.close() }

                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                try Lab.eventually("the server is gone") { leader.databasePID == nil }
                _ = try session.execute("INSERT INTO t VALUES (?, '', 'after')", [.int64(2000)])
                #expect(try session.query("SELECT v FROM t WHERE id = 2000").scalar == "after")
                try leader.start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        private func anAccountThatNeedsTLSGetsItAllTheWay(_ network: LabNetwork, _ leader: LabNode, _ follower: LabNode)
            throws
        {
            let host = network.address(254)
            try leader.administrator().query("GRANT SELECT ON shop.* TO safe@'\(host)' IDENTIFIED BY 'a' REQUIRE SSL")
            for node in [leader, follower] {
                let login = [
                    "--no-defaults", "-h", node.host, "-P", "\(node.proxyPort)", "-usafe", "-pa", "shop", "-Ne",
                ]
                let query = "SELECT COUNT(*) FROM t; SELECT REPEAT('x', 100000) FROM t FOR UPDATE"
                let output = try Lab.run("mariadb", login + [query, "--ssl", "--skip-ssl-verify-server-cert"]).output
                #expect(output.utf8.count > 5_000_000)
                #expect(
                    try Lab.run("mariadb", login + [query, "--skip-ssl"], expecting: 1).output.contains("REQUIRE SSL"))
            }
        }

        /// The databases would see the agent beside them, to which the account does not belong.
        private func anAccountOfOneHostIsUsedFromThere(
            _ network: LabNetwork, _ leader: LabNode, _ follower: LabNode
        ) throws {
            let own = network.address(1).split(separator: ".").prefix(3).joined(separator: ".") + ".254"
            let administrator = try leader.administrator()
            for host in [own, "192.0.2.7"] {
                try administrator.query("CREATE USER clerk@'\(host)' IDENTIFIED BY 'at \(host)'")
                try administrator.query("GRANT SELECT ON *.* TO clerk@'\(host)'")
            }
            func clerk(_ password: String) throws -> SQLSession {
                try SQLSession(
                    SQLConfiguration(
                        address: .tcp(host: follower.host, port: follower.proxyPort), user: "clerk", password: password,
                        connectTimeout: .seconds(60)))
            }
            let session = try clerk("at \(own)")
            #expect(try session.query("SELECT COUNT(*) FROM \(LabNode.schema).t").scalar == "50", "at the follower")
            #expect(try session.query("SELECT USER() FOR UPDATE").scalar == "clerk@\(own)", "at the leader")
            #expect(throws: SQLError.self) { try clerk("at 192.0.2.7") }
        }
    }
}
