import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

extension LabTests {
    /// Applications through the proxies of a cluster.
    @Suite struct ProxyTests {
        @Test func aClientOfAFollowerWritesReadsItsWritesAndSurvivesTheLeader() throws {
            try LabTests.withCluster("proxy", settings: LabCluster.patientProxied) { cluster in
                let leader = try cluster.leader()
                let follower = try #require(cluster.followers().first)
                let session = try follower.proxyClient(readTimeout: .seconds(120))
                try session.query("CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))")
                for id in 1...200 {
                    _ = try session.execute("INSERT INTO t VALUES (?, ?)", [.int64(Int64(id)), .string("row \(id)")])
                    #expect(
                        try session.execute("SELECT v FROM t WHERE id = ?", [.int64(Int64(id))]).scalar == "row \(id)")
                    #expect(try session.query("SELECT v FROM t WHERE id = \(id)").scalar == "row \(id)")
                }
                try session.query("SET time_zone = '+05:00'")
                let token = try session.query("SELECT @@last_gtid").scalar ?? ""
                let other = try cluster.followers()[1].proxyClient()
                try other.query("SET @wolfscale_after = '\(token)'")
                #expect(try other.query("SELECT COUNT(*) FROM t").scalar == "200")

                try cancel(at: follower, through: cluster.followers()[1])

                let busy = try follower.proxyClient()
                try busy.query("START TRANSACTION")
                try busy.query("UPDATE t SET v = 'never' WHERE id = 1")
                leader.endAgent(SIGKILL)
                leader.signalDatabase(SIGKILL)
                // A write that met the dying server would rightly be lost with it.
                try Lab.eventually("the server is gone") { leader.databasePID == nil }
                // The idle session waits for the next leader; no error, no other time zone.
                _ = try session.execute("INSERT INTO t VALUES (?, ?)", [.int64(201), .string("after")])
                #expect(try session.query("SELECT v, @@time_zone FROM t WHERE id = 201").rows == [["after", "+05:00"]])
                #expect(throws: SQLError.self) { try busy.query("COMMIT") }
                #expect(try session.query("SELECT v FROM t WHERE id = 1").scalar == "row 1")
                try leader.start(.again)
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// The query runs at the follower's database, and the id that the client knows is that of the leader's.
        private func cancel(at follower: LabNode, through other: LabNode) throws {
            let said = Mutex<[String]>([])
            Thread {
                func say(_ text: String) { said.withLock { $0.append(text) } }
                do {
                    let session = try follower.proxyClient()
                    say(try session.query("SELECT CONNECTION_ID()").scalar ?? "")
                    say(
                        try session.query("SELECT SUM(a.seq * b.seq) FROM seq_1_to_900000 a, seq_1_to_900000 b").scalar
                            ?? "")
                } catch { say("\(error)") }
            }.start()
            let id = try Lab.eventually("the client has an id") { said.withLock(\.first) }
            let killer = try other.proxyClient()
            try Lab.eventually("the query is cancelled") {
                // Afterwards the session ends, and its id is unknown.
                if said.withLock({ $0.count }) == 2 { return true }
                try killer.query("KILL QUERY \(id)")
                return false
            }
            #expect(said.withLock { $0.last }?.contains("interrupted") == true)
        }

        /// Drivers do not try the next host of their list after a refused login.
        @Test func aHostWhoseDatabaseIsDownLetsClientsUseTheOthers() throws {
            try LabTests.withCluster("proxy-alone", settings: LabCluster.patientProxied) { cluster in
                let follower = try #require(cluster.followers().first)
                follower.endAgent()
                var settings = LabCluster.patientProxied
                settings["database", default: []].append("server_options = [\"no_such_option=1\"]")
                try follower.writeConfiguration(settings)
                try follower.start(.again)
                let session = try Lab.eventually("the proxy listens, and knows the account") {
                    try follower.proxyClient()
                }
                try session.query("CREATE TABLE t (id INT PRIMARY KEY)")
                #expect(follower.databasePID == nil)
            }
        }

        @Test func faultsThroughTheProxiesLoseAndInventNothing() throws {
            try LabTests.withCluster("proxy-faults", settings: LabCluster.proxied) { cluster in
                try Workload.prepare(cluster)
                let workload = Workload(cluster: cluster, clients: 6, route: .proxies)
                workload.start()
                var injector = FaultInjector(cluster: cluster, network: nil, seed: 7)
                for fault in [Fault.bothKilled, .switchover, .databaseKilled] {
                    let before = workload.acknowledgedCount
                    try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 20 }
                    try injector.inflict(fault)
                }
                let resumed = workload.acknowledgedCount
                try Lab.eventually("writes go on afterwards") { workload.acknowledgedCount > resumed + 20 }
                workload.stop()
                try cluster.requireEqual()
                let verdict = try workload.check(try cluster.waitUntilWritable())
                #expect(verdict.isClean, "\(verdict)")
                #expect(verdict.reads > 0)
            }
        }
    }
}

extension LabTests.SharedClusterTests {
    @Test func accountsAreTheDatabasesOwn() throws {
        let follower = try #require(cluster.followers().first)
        let administrator = try cluster.leader().administrator()
        try administrator.query("CREATE USER far@'10.0.0.1' IDENTIFIED BY 'x'")
        try administrator.query("CREATE USER near@'127.0.0.%' IDENTIFIED BY 'y'")
        func login(_ user: String, _ password: String, tls: SQLConfiguration.TLS? = nil) throws {
            try SQLSession(
                SQLConfiguration(
                    address: .tcp(host: "127.0.0.1", port: follower.proxyPort), user: user, password: password,
                    tls: tls, connectTimeout: .seconds(60))
            ).close()
        }
        // At once: the follower's proxy waits until its own database knows the account.
        try login("near", "y")
        #expect(throws: SQLError.self) { try login("far", "x") }
        #expect(throws: SQLError.self) { try login("root", "") }
        #expect(throws: SQLError.self) { try login(NSUserName(), "") }
        // MariaDB's clients of 11.4 and later refuse a server without TLS.
        try login("near", "y", tls: SQLConfiguration.TLS(verifiesServer: false))
        try administrator.query("ALTER USER near@'127.0.0.%' IDENTIFIED BY 'z'")
        // A new password holds at once: a refusal is checked against the database.
        try Lab.eventually("the new password") {
            try login("near", "z")
            return true
        }
    }
}
