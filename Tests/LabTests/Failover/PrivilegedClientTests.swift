import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Accounts with `ALL PRIVILEGES ON *.*` ignore `read_only`, which closes a leader for all others.
    @Suite struct PrivilegedClientTests {
        /// (I9)
        @Test(arguments: [true, false]) func switchoversLoseNothing(throughProxy: Bool) throws {
            let settings = ["proxy": ["enabled = true"]].merging(LabCluster.patientElections) { $1 }
            try LabTests.withCluster("privileged", settings: settings) { cluster in
                try DefinitionLoad.prepare(cluster)
                try cluster.waitUntilApplied()
                let load = DefinitionLoad(cluster: cluster, throughProxy: throughProxy)
                load.start(clients: 5)
                for _ in 0..<6 {
                    let before = load.confirmedCount
                    try Lab.eventually("clients write") { load.confirmedCount > before + 30 }
                    let leader = try cluster.waitUntilWritable()
                    try Lab.eventually("a switchover") {
                        try leader.http("POST", "/cluster/switchover", body: "{}").status == 200
                    }
                }
                load.stop()
                #expect(try load.missing(at: cluster.waitUntilWritable()) == [])
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                try DefinitionLoad.requireEqual(cluster)
                for node in cluster.nodes {
                    let log = cluster.tail(node, lines: .max)
                    #expect(!log.contains("guarantee was broken"))
                    #expect(!log.contains("replacing the database by a copy"))
                }
            }
        }
    }
}
