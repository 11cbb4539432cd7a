import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// A Galera node whose binary log has turned itself off confirms writes that no other node gets. (I18, I19)
@Suite(.serialized)
struct BridgeBinlogFailureTests {
    @discardableResult private func command(_ agent: LabNode, _ words: String...) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration]).output
    }

    private func waitForAlarm(_ agent: LabNode, about node: GaleraNode) throws {
        try Lab.eventually("\(node.name) is fenced, and status names it", every: .milliseconds(200)) {
            let text = try command(agent, "status")
            guard !text.hasPrefix("Healthy"), text.contains("the binary log of \(node.address) turned itself off")
            else { throw LabError(text) }
            return try node.administrator().query("SELECT @@read_only").scalar == "1"
        }
    }

    private func release(_ agent: LabNode) throws {
        try Lab.eventually("the bridge is healthy after `bridge retry`", every: .seconds(1)) {
            if try command(agent, "status").hasPrefix("Healthy") { return true }
            throw LabError(try command(agent, "bridge", "retry"))
        }
    }

    private func insert(_ id: Int, at node: GaleraNode) throws {
        try Lab.eventually("\(node.name) takes a write") {
            try node.client().query("INSERT INTO appends VALUES (\(id), '', '')").affectedRows == 1
        }
    }

    private func waitForRows(_ ids: String, at node: GaleraNode) throws {
        try Lab.eventually("\(node.name) has the rows \(ids)") {
            try node.client().query("SELECT GROUP_CONCAT(id ORDER BY id) FROM appends").scalar == ids
        }
    }

    @Test func theNodeStaysFencedAndUnusedUntilItIsReleased() throws {
        try BridgeTests.withBridge("bridge-binlog-off", nodes: 2) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            let source = try Lab.eventually("a source is in use") { try lab.nodeInUse(lab.agentA) }
            let other = try #require(lab.a.nodes.first { $0 !== source })

            lab.agentA.signalAgent(SIGSTOP)
            try LabTests.BinlogFailureTests.closeBinlog(source.administrator(), in: source.data)
            try insert(1, at: source)
            try insert(2, at: other)
            lab.agentA.signalAgent(SIGCONT)
            try waitForAlarm(lab.agentA, about: source)
            try waitForRows("2", at: other)
            try waitForRows("2", at: lab.b.nodes[0])

            // Row 3 falls into the gap in the node's binary log. Neither an early retry nor restarts release the node.
            try command(lab.agentA, "bridge", "retry")
            lab.agentA.endAgent()
            try insert(3, at: other)
            try waitForRows("1,2,3", at: source)
            try source.stop()
            try lab.a.restart(source)
            try insert(4, at: other)
            try lab.agentA.start(.again)
            try waitForRows("2,3,4", at: lab.b.nodes[0])
            try waitForAlarm(lab.agentA, about: source)

            try source.stop()
            try FileManager.default.removeItem(atPath: source.data + "/grastate.dat")
            try lab.a.restart(source)
            try release(lab.agentA)
            try insert(5, at: source)
            for node in lab.a.nodes + lab.b.nodes { try waitForRows("2,3,4,5", at: node) }

            // At the standby site, the channel moves to the other node.
            let target = try Lab.eventually("a target is in use") { try lab.nodeInUse(lab.agentB) }
            try LabTests.BinlogFailureTests.closeBinlog(target.administrator(), in: target.data)
            try waitForAlarm(lab.agentB, about: target)
            try insert(6, at: other)
            try waitForRows("2,3,4,5,6", at: #require(lab.b.nodes.first { $0 !== target }))
        }
    }

    @Test func aSiteWithoutAnotherNodeContinuesAfterARestartAndARetry() throws {
        try BridgeTests.withBridge("bridge-binlog-last", nodes: 1) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            let node = lab.a.nodes[0]
            try LabTests.BinlogFailureTests.closeBinlog(node.administrator(), in: node.data)
            try waitForAlarm(lab.agentA, about: node)
            #expect(try !command(lab.agentA, "status").contains("grastate.dat"), "no node could be the donor")

            try node.stop()
            try lab.a.startAfterLoss()
            try release(lab.agentA)
            try insert(1, at: node)
            try waitForRows("1", at: lab.b.nodes[0])
        }
    }
}
