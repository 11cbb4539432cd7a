import LabSupport
import MariaDBClient
import Testing

/// `scripts/chaos.sh copies` runs more seeds, and MariaDB's own test files.
@Suite(.serialized) struct CopyDifferentialTests {
    @Test func aCopyBySQLBehavesLikeItsSource() throws { try CopyDifferential(seed: 1).run() }
    @Test func aPhysicalCopyBehavesLikeItsSource() throws { try CopyDifferential(seed: 2).run() }

    @Test func aCopyLeavesTheAppliersInTheirOwnTimeZone() throws {
        let lab = try BridgeLab(
            name: "applier-zone", nodes: 2, serverOptions: ["wsrep_slave_threads=1"], timeouts: GaleraCluster.patient
        ) { _ in GaleraNode.Place(prefix: ["env", "TZ=Asia/Kathmandu"]) }
        try BridgeTests.run(lab) {
            try lab.startClusters()
            try lab.a.nodes[0].execute(
                """
                CREATE TABLE shop.offers (id INT PRIMARY KEY, ends TIMESTAMP(3) NOT NULL DEFAULT '2030-01-01 12:00:00.5', \
                seen TIMESTAMP NOT NULL DEFAULT 0)
                """, "INSERT INTO shop.offers (id) VALUES (1)")
            try lab.startAgents()
            lab.agentB.endAgent()

            // An application does this after a switchover.
            try lab.b.nodes[0].execute(
                "INSERT INTO shop.offers (id) VALUES (2)", "ALTER TABLE shop.offers MODIFY ends DATETIME(3)")
            for node in lab.b.nodes {
                let rows = try node.execute("SET wsrep_sync_wait = 1", "SELECT DISTINCT ends, seen FROM shop.offers")
                    .rows
                #expect(rows == [["2030-01-01 12:00:00.500", "0000-00-00 00:00:00"]], "\(node.name)")
            }
        }
    }
}
