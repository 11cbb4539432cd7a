import LabSupport
import MariaDBClient
import Testing

/// The files of the bridge's replica channel never keep a node from starting.
@Suite(.serialized) struct ChannelInfoFileTests {
    @Test(.needs(.loopDevices)) func aNodeStartsAfterAPowerCutAtEachStageOfItsChannel() throws {
        let lab: BridgeLab = try BridgeLab(
            name: "channel-files", nodes: 1, serverOptions: ["sync_binlog=1", "innodb_flush_log_at_trx_commit=1"])
        try BridgeTests.run(lab) {
            let node: GaleraNode = lab.b.nodes[0]
            try Lab.run("mv", [node.data, node.data + ".template"])
            let disk: PowerDisk = try PowerDisk(at: node.data)
            defer {
                node.kill()
                disk.remove()
            }
            func cutPower(thenExpect state: String) throws {
                try PowerDisk.cut([disk], killing: [node.pid].compactMap(\.self))
                node.kill()
                try disk.restorePower()
                try lab.b.startAfterLoss()
                try lab.waitUntil(lab.agentB, is: state)
            }
            try Lab.run("cp", ["-a", node.data + ".template/.", node.data])
            try lab.startClusters()
            try disk.settle()
            try lab.startAgents()
            try cutPower(thenExpect: "replica")

            // The relay log that the synced file names is purged.
            try replicate("CREATE DATABASE settled", in: lab)
            try disk.settle()
            for round in 1...3 {
                try node.execute("FLUSH LOCAL RELAY LOGS 'wolfscale'")
                try replicate("CREATE DATABASE rotated\(round)", in: lab)
            }
            try cutPower(thenExpect: "replica")

            try replicate("CREATE DATABASE resumed", in: lab)
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try cutPower(thenExpect: "primary")
            #expect(try node.execute("SHOW ALL SLAVES STATUS").rows.isEmpty)
        }
    }

    private func replicate(_ statement: String, in lab: BridgeLab) throws {
        let databases: [[String?]] = try lab.a.nodes[0].execute(statement, "SHOW DATABASES").rows
        try Lab.eventually("\(statement) arrives") {
            try Set(lab.b.nodes[0].execute("SHOW DATABASES").rows).isSuperset(of: databases)
        }
    }
}
