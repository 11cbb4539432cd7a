import ArgumentParser
import Foundation
import LabSupport

struct BridgeLocal: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bridge-local", abstract: "Two Galera clusters and a bridge on this machine, to look at.")

    @Flag(help: "Runs through it without questions, and ends.") var demo = false
    @Option(help: "Makes site a or b one server without Galera; repeatable.") var ordinary: [String] = []
    @Flag(help: "With a witness at a third site.") var witness = false

    func run() throws {
        let kinds: [String] = ["a", "b"].map { ordinary.contains($0) ? "an ordinary server" : "three Galera nodes" }
        say("starting \(kinds[0]) at site a, and \(kinds[1]) at site b")
        let lab = try BridgeLab(name: "bridge-local", witness: witness, ordinary: Set(ordinary))
        var failed: Bool = true
        defer {
            if failed { lab.printLogs() }
            lab.remove()
        }
        try lab.startClusters()
        say("starting an agent beside each" + (witness ? ", and the witness" : ""))
        try lab.startAgents()
        try BridgeWorkload.prepare(lab.a)
        for agent in lab.agents { printLine("  \(agent.id): wolfscale status --config \(agent.configuration)") }
        let workload = BridgeWorkload(lab: lab, clients: 3, restMicroseconds: 5_000)
        workload.start()
        defer { workload.stop() }
        if demo {
            try show(lab, workload)
        } else {
            say("clients write on all nodes of A. Kill what you like; Enter ends it")
            for node in lab.clusters.flatMap(\.nodes) {
                printLine("  \(node.name): port \(node.port), process \(node.pid.map { "\($0)" } ?? "-")")
            }
            _ = readLine()
        }
        workload.stop()
        say("comparing all nodes row by row")
        let source = try lab.primary().cluster
        try lab.waitUntilEqualPositions(from: source)
        let rows = try lab.requireEqual()
        say("\(workload.acknowledgedCount) writes acknowledged; \(rows) rows, the same on every node")
        failed = false
    }

    private func show(_ lab: BridgeLab, _ workload: BridgeWorkload) throws {
        try goOn(workload)
        if !lab.a.isOrdinaryServer, let source = try lab.nodeInUse(lab.agentA) {
            say("killing \(source.name), which the bridge reads from")
            source.kill()
            try goOn(workload)
            try Lab.eventually("the bridge has moved") { try lab.nodeInUse(lab.agentA).map { $0 !== source } ?? false }
            say(
                "the bridge reads from \(try lab.nodeInUse(lab.agentA)?.name ?? "nobody") now; \(source.name) comes back"
            )
            try lab.a.restart(source)
        }
        try drill(lab, workload)
        say("switching over to B")
        try lab.switchOver(to: lab.agentB, at: lab.agentA)
        try goOn(workload)
        let status = try Lab.run(Lab.agent, ["status", "--config", lab.agentB.configuration]).output
        printLine(status)
    }

    private func drill(_ lab: BridgeLab, _ workload: BridgeWorkload) throws {
        try lab.waitUntilEqualPositions(from: lab.a)
        let configuration: [String] = ["--config", lab.agentB.configuration]
        say("starting a drill at B, which deletes rows and drops a table there while A keeps writing")
        printLine(try Lab.run(Lab.agent, ["drill", "start", "--yes"] + configuration).output)
        try lab.b.nodes[0].execute("DELETE FROM shop.appends LIMIT 50", "DROP TABLE shop.counters")
        try goOn(workload)
        say("ending the drill")
        printLine(try Lab.run(Lab.agent, ["drill", "end"] + configuration).output)
    }

    private func goOn(_ workload: BridgeWorkload) throws {
        let before = workload.acknowledgedCount
        try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 100 }
    }

    private func say(_ text: String) { printLine("── \(text)") }
}
