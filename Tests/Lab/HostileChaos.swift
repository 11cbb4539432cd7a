import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct HostileChaos: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos-hostile",
        abstract:
            "A badly behaved application. It may cause no failover, rebuild or fence, and no agent may exceed 150 MB.")

    @Option(help: "How long it runs.") var minutes = 20.0
    @Option(help: "Repeats a run.") var seed: UInt64 = UInt64.random(in: 0 ... .max)
    @Flag(help: "Runs against a bridge instead of a cluster.") var bridge = false

    private static let megabytesMax = 150
    /// Options under which the server copies the most application text into its error log.
    private static let serverOptions = ["innodb_print_all_deadlocks=ON", "log_warnings=4", "event_scheduler=ON"]
    /// The default election timeouts.
    private static let timeouts = [
        "cluster": ["election_timeout_min_ms = 1500", "election_timeout_max_ms = 3000", "heartbeat_interval_ms = 500"]
    ]

    func run() throws {
        progress("seed \(seed)")
        if bridge { try runAgainstBridge() } else { try runAgainstCluster() }
    }

    private func runAgainstCluster() throws {
        let settings = LabCluster.proxy.merging(["database": ["server_options = \(Self.serverOptions)"]]) { $1 }
        let cluster = try LabCluster(name: "hostile", settings: settings)
        var failed = true
        defer {
            if failed { cluster.printLogs() }
            cluster.remove(keep: failed)
        }
        try cluster.start(3)
        let leader = try cluster.leader()
        let application = try HostileApplication(
            seed: seed, writers: [leader.client().configuration, leader.proxyClient().configuration],
            readers: cluster.followers().map { try $0.client().configuration }, agents: cluster.nodes)
        try misbehave(application, agents: cluster.nodes) {
            "servers \(cluster.nodes.map(\.databasePID)), \(cluster.count(ofLogLines: "is damaged")) damaged tables"
        }
        try cluster.waitUntilComplete()
        printLine(try cluster.command(leader, ["verify"]))
        failed = false
    }

    private func runAgainstBridge() throws {
        let lab = try BridgeLab(
            name: "hostile", nodes: 2, witness: true, settings: LabCluster.proxy.merging(Self.timeouts) { $1 },
            serverOptions: Self.serverOptions, timeouts: GaleraCluster.patient)
        var failed = true
        defer {
            if failed { lab.printLogs() }
            lab.remove(keep: failed)
        }
        try lab.start()
        let writers = try Lab.eventually("the proxy takes clients") {
            try lab.a.nodes.map { try $0.client().configuration } + [lab.agentA.proxyClient().configuration]
        }
        let application = try HostileApplication(
            seed: seed, writers: writers, readers: lab.b.nodes.map { try $0.client().configuration },
            agents: [lab.agentA, lab.agentB])
        try misbehave(application, agents: lab.agents) {
            let nodes = try lab.a.nodes.map { try $0.execute("SELECT @@read_only").scalar }
            let events = try lab.agents.map {
                String(decoding: try $0.http("GET", "/events?limit=1000").body, as: UTF8.self)
            }
            let repairs = events.joined().matches(of: /"site\.(fenced|reload|resync|unproven)"/).count
            return "read_only \(nodes), \(repairs) fences and reloads, \(lab.resynchronisations) resynchronisations"
        }
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireNoRowDifferenceReported()
        printLine(try Lab.run(Lab.agent, ["verify", "--all-nodes", "--config", lab.agentA.configuration]).output)
        failed = false
    }

    /// - Parameter invariant: Describes what must not change, besides each agent's process, term and state.
    private func misbehave(_ application: HostileApplication, agents: [LabNode], invariant: () throws -> String) throws
    {
        func state() throws -> String {
            try agents.map { agent in
                let status = try agent.status()
                return
                    "\(agent.id): process \(agent.agentPID ?? 0), term \(status.raft.term), writable \(status.database.writable)"
            }.joined(separator: "; ") + "; " + invariant()
        }
        var (application, counts) = (application, [String: Int]())
        let (before, end) = (try state(), ContinuousClock.now + .seconds(minutes * 60))
        while .now < end {
            let act = application.nextAct()
            try application.perform(act)
            counts["\(act)", default: 0] += 1
            let (after, peaks) = (try state(), try agents.map { try $0.peakMegabytes })
            guard after == before else {
                throw ValidationError("seed \(seed), after \(act): \(after); before: \(before)")
            }
            guard peaks.allSatisfy({ $0 <= Self.megabytesMax }) else {
                throw ValidationError("seed \(seed), after \(act): the agents have reached \(peaks) MB")
            }
        }
        let acts = counts.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }.joined(separator: ", ")
        printLine("\(Int(minutes)) minutes, seed \(seed): \(acts)")
        printLine("no failover, rebuild or fence; the agents' peaks were \(try agents.map { try $0.peakMegabytes }) MB")
    }
}
