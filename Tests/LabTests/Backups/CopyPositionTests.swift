import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// A copy continues exactly where it ended. (I10, I16)
    @Suite struct CopyPositionTests {
        @Test func aFollowersBackupAppliesNothingTwice() throws {
            let store = try Lab.makeFolder("copy-position")
            defer { try? FileManager.default.removeItem(atPath: store) }
            let settings = LabCluster.patientElections.merging(["backup": ["destination = \"\(store)\""]]) { $1 }
            try LabTests.withCluster("xa-backup", nodes: 2, settings: settings) { cluster in
                let (leader, follower) = (try cluster.leader(), try cluster.followers()[0])
                try leader.client().query("CREATE TABLE t (branch TEXT)")
                for branch in ["'pending'", "'done'"] {
                    let session = try leader.client()
                    for statement in ["XA START", "INSERT INTO t SELECT", "XA END", "XA PREPARE"] {
                        try session.query("\(statement) \(branch)")
                    }
                    if branch == "'done'" { try session.query("XA COMMIT \(branch)") }
                    session.close()
                }
                try cluster.waitUntilApplied()
                // The table is in this state when a copy ends between XA COMMIT and the commit of its position.
                try follower.administrator().query(
                    "SET STATEMENT sql_log_bin = 0 FOR UPDATE mysql.gtid_slave_pos SET seq_no = seq_no - 1")
                // The command may join a backup that is in progress, so it runs twice.
                for _ in 0..<2 {
                    try Lab.eventually("the follower makes a backup", every: .seconds(1)) {
                        try cluster.command(leader, ["backup", "now"])
                        let list = try cluster.command(leader, ["backup", "list"]).split(separator: "\n")
                        return list.last { $0.contains("node-") }?.contains(follower.id) == true
                    }
                }

                try LabTests.withCluster("xa-restored", nodes: 0) { restored in
                    let node = try restored.addNode()
                    try restored.command(node, ["restore", "--from", store])
                    try node.start(.again)
                    let session = try restored.waitUntilWritable().administrator(database: LabNode.schema)
                    #expect(try session.query("SELECT branch FROM t").rows == [["done"]])
                    #expect(try session.query("XA RECOVER").rows.map(\.last) == ["pending"])
                    #expect(!restored.tail(node, lines: .max).contains("needs a copy"))
                }
            }
        }
    }
}
