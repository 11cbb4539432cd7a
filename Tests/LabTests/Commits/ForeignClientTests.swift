import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// What programs send to the leader that know nothing of the agent.
    @Suite struct ForeignClientTests {
        @Test func neitherReadersOfBinaryLogsNorCancelledQueriesTouchACommit() throws {
            let settings = TrapTests.patient.merging(["proxy": ["enabled = true"]]) { $1 }
            try LabTests.withCluster("clients", settings: settings) { cluster in
                let leader = try cluster.leader()
                try leader.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.waitUntilComplete()
                try aReaderMayHaveAnyServerID(leader)
                try aCommitThatWaitsCannotBeCancelled(leader, cluster)
                try cluster.requireEqual()
            }
        }

        /// A server ends the connection of a replica when another one comes with the same id. With that of the agent, all writes stopped.
        private func aReaderMayHaveAnyServerID(_ leader: LabNode) throws {
            let administrator = try leader.administrator()
            let dumps = "SELECT ID, USER FROM information_schema.PROCESSLIST WHERE COMMAND LIKE 'Binlog Dump%'"
            let agents = try administrator.query(dumps).rows
            try administrator.query("CREATE USER cdc@'%' IDENTIFIED BY 'cdc'")
            try administrator.query("GRANT REPLICATION SLAVE ON *.* TO cdc@'%'")
            let number = try administrator.query("SELECT @@server_id").scalar.flatMap { Int($0) } ?? 0
            for id in [1, number, 1024 + number] {
                let reader = try Child([
                    "mariadb-binlog", "--no-defaults", "--read-from-remote-server", "--host=\(leader.host)",
                    "--port=\(leader.databasePort)", "--user=cdc", "--password=cdc", "--stop-never",
                    "--stop-never-slave-server-id=\(id)", "binlog.000001",
                ])
                defer { reader.end() }
                try Lab.eventually("the reader with id \(id) is connected") {
                    try administrator.query(dumps).rows.contains { $0[1] == "cdc" }
                }
                #expect(try administrator.query(dumps).rows.contains(agents[0]), "after a reader with id \(id)")
            }
        }

        /// Drivers send `KILL QUERY` when a timeout ends. The server would answer the commit with OK, although no other host has it.
        private func aCommitThatWaitsCannotBeCancelled(_ leader: LabNode, _ cluster: LabCluster) throws {
            let followers = try cluster.followers()
            for node in followers { node.signalAgent(SIGSTOP) }
            defer { for node in followers { node.signalAgent(SIGCONT) } }
            let client = try leader.proxyClient(readTimeout: .seconds(300))
            let id = client.threadID
            let done = DispatchSemaphore(value: 0)
            Thread {
                _ = try? client.query("INSERT INTO t VALUES (1)")
                done.signal()
            }.start()
            let administrator = try leader.administrator()
            let waiting =
                "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting for semi-sync%'"
            try Lab.eventually("the commit waits") { try administrator.query(waiting).scalar == "1" }
            for kill in ["KILL QUERY", "KILL HARD QUERY"] { try leader.proxyClient().query("\(kill) \(id)") }
            #expect(done.wait(timeout: .now() + 0.5) == .timedOut)
            #expect(try administrator.query(waiting).scalar == "1")
            for node in followers { node.signalAgent(SIGCONT) }
            done.wait()
            #expect(try leader.client().query("SELECT COUNT(*) FROM t").scalar == "1")
            #expect(!cluster.tail(leader, lines: .max).contains("guarantee was broken"))
        }
    }
}
