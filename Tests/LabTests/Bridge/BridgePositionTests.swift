import ClusterCore
import LabSupport
import MariaDBClient
import Testing

/// Only the node that has the replica channel keeps `gtid_slave_pos` exact.
@Suite struct BridgePositionTests {
    @Test func aCrashThatEmptiesThePositionRepeatsNoTransaction() throws {
        let lab = try BridgeLab(name: "bridge-no-position", nodes: 2, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            let source = lab.a.nodes[0]
            // The log holds only inserts into a table without a key, so repeating it would cause no error.
            try source.execute("CREATE TABLE shop.visits (page INT)")
            try lab.startAgents()
            for page in 1...3 { try source.execute("INSERT INTO shop.visits VALUES (\(page))") }
            try lab.waitUntilEqualPositions(from: lab.a)
            let holder = try Lab.eventually("the channel runs") { try lab.nodeInUse(lab.agentB) }
            let survivor = try #require(lab.b.nodes.first { $0 !== holder })

            try survivor.execute("SET GLOBAL gtid_cleanup_batch_size = 1, GLOBAL innodb_flush_log_at_trx_commit = 1")
            let locker = try survivor.administrator()
            try locker.query("LOCK TABLES shop.visits WRITE")
            try source.execute("INSERT INTO shop.visits VALUES (4)")
            try Lab.eventually("the cleanup has deleted all committed rows") {
                try survivor.execute("SELECT COUNT(*) FROM mysql.gtid_slave_pos WHERE domain_id = \(lab.a.domain)")
                    .scalar == "0"
            }
            try survivor.execute("FLUSH LOCAL ENGINE LOGS")
            for node in [survivor, holder] { node.kill() }
            lab.b.forget(holder)
            try lab.b.startAfterLoss()

            try source.execute("INSERT INTO shop.visits VALUES (5)")
            try Lab.eventually("the last row has arrived") {
                try survivor.execute("SELECT MAX(page) FROM shop.visits").scalar == "5"
            }
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.requireEqual()
        }
    }

    /// The appliers number the table's rows out of order only now and then, so this test does it for them.
    @Test func aPositionThatIsBehindTheDataRepeatsNoTransaction() throws {
        try BridgeTests.withBridge("bridge-position", nodes: 2) { lab in
            try lab.a.nodes[0].execute("CREATE TABLE shop.visits (id INT PRIMARY KEY)")
            var visits = 0
            func visit() throws {
                visits += 1
                try lab.a.nodes[0].execute("INSERT INTO shop.visits VALUES (\(visits))")
                try lab.waitUntilEqualPositions(from: lab.a)
            }
            func isCurrent(_ node: GaleraNode) throws -> Bool {
                let written = try #require(GTIDPosition(try lab.a.position(lab.a.nodes[0]))?[UInt32(lab.a.domain)])
                return try GTIDPosition(node.execute("SELECT @@gtid_slave_pos").scalar ?? "")?.covers(written) == true
            }
            // After a state transfer, the joiner has only that table to go by.
            func transferMisnumberedRows() throws -> (donor: GaleraNode, joiner: GaleraNode) {
                for _ in 1...3 { try visit() }
                let donor = try Lab.eventually("the channel runs") { try lab.nodeInUse(lab.agentB) }
                let joiner = try #require(lab.b.nodes.first { $0 !== donor })
                try donor.execute(
                    "SET wsrep_on = OFF, sql_log_bin = 0",
                    "UPDATE mysql.gtid_slave_pos SET sub_id = 0 WHERE domain_id = \(lab.a.domain) "
                        + "ORDER BY seq_no DESC LIMIT 1")
                try joiner.stop()
                try joiner.wipe()
                try lab.b.restart(joiner)
                try #require(try !isCurrent(joiner))
                try Lab.eventually("both nodes are healthy") { try MetricsCheck.nodes("healthy", at: lab.agentB) == 2 }
                return (donor, joiner)
            }

            let donor = try transferMisnumberedRows().donor
            try donor.stop()
            try visit()
            try lab.b.restart(donor)

            let behind = try transferMisnumberedRows().joiner
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            #expect(try isCurrent(behind))
            try lab.requireEqual()
        }
    }
}
