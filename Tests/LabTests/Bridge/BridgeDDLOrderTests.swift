import LabSupport
import MariaDBClient
import Testing

/// On a Galera node that is behind, a write to a foreign key's parent can overtake DDL on the child. The node then hangs.
@Suite struct BridgeDDLOrderTests {
    @Test func noWriteOvertakesDDLInACopyOrInABacklog() throws {
        let lab = try BridgeLab(
            name: "ddl-order", nodes: 2, settings: LabCluster.patientElections,
            serverOptions: ["wsrep_slave_threads=8"], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            let source = lab.a.nodes[0]
            // One applier is safe from this fault, and the primary site must not meet it.
            for node in lab.a.nodes { try node.execute("SET GLOBAL wsrep_slave_threads = 1") }
            // The tables are copied in the order of their names. The first of each three keeps the other node busy.
            for n in 1...3 {
                try source.execute(
                    "USE shop", "CREATE TABLE t\(n)_ballast (id INT PRIMARY KEY)",
                    "CREATE TABLE t\(n)_parent (id INT PRIMARY KEY)",
                    "CREATE TABLE t\(n)_child (id INT PRIMARY KEY, parent INT REFERENCES t\(n)_parent (id), note TEXT)",
                    "INSERT INTO t\(n)_ballast SELECT seq FROM seq_1_to_40000", "INSERT INTO t\(n)_parent VALUES (1)",
                    "INSERT INTO t\(n)_child SELECT seq, 1, REPEAT('x', 50000) FROM seq_1_to_25")
            }
            try lab.startAgents()
            try source.execute("INSERT INTO shop.t1_parent VALUES (0)")
            try lab.waitUntilEqualPositions(from: lab.a)

            lab.agentB.endAgent()
            let statements = [
                "CREATE INDEX later ON t1_child (id, parent)", "RENAME TABLE t2_child TO renamed",
                "CREATE TRIGGER noted BEFORE INSERT ON t3_child FOR EACH ROW SET NEW.note = ''",
            ]
            for (n, ddl) in zip(1..., statements) {
                try source.execute("USE shop", "DELETE FROM t\(n)_ballast", ddl, "INSERT INTO t\(n)_parent VALUES (2)")
            }
            try lab.agentB.start(.again)
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()
        }
    }
}
