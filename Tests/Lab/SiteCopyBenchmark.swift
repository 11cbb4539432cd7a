import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct SiteCopyBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench-site-copy",
        abstract: "An empty site of a bridge gets the other one's data, while clients write there.",
        discussion: "line_s is the time that the compressed bytes need on the line.")

    @Option(help: "How much data, in GB.") var gigabytes = 1.0
    @Option(help: "How many nodes a cluster has. They all share this machine.") var nodes = 1
    @Option(help: "Of the line, in Mbit/s; its round trip takes 80 ms.") var megabits = 100
    @Option(help: "How often the line is cut.") var cuts = 0
    @Option(help: "The size of a row.") var rowBytes: Int = 1_000
    @Option(help: "Then changes this many rows at the standby site, evenly spread, and resynchronises it.") var resync:
        Int = 0
    @Option(help: "Then runs two drills that change this many rows, evenly spread. The second also runs DDL.")
    var drill: Int = 0
    @Flag(help: "One JSON object a line.") var json = false

    func run() throws {
        let rate = megabits * 125_000
        let lab = try BridgeLab(
            name: "bench-site-copy", nodes: nodes,
            serverOptions: ["innodb_buffer_pool_size=2G", "innodb_log_file_size=1G"], timeouts: GaleraCluster.patient,
            wan: Line(delay: .milliseconds(40), bytesPerSecond: rate, queueBytes: rate / 8))
        defer { lab.remove() }
        try lab.startClusters()
        try BridgeWorkload.prepare(lab.a)
        try BigTable.fill(lab.a.anyNode().client(), gigabytes: gigabytes, rowBytes: rowBytes)
        try lab.agentA.start(.bootstrap)
        try lab.waitUntil(lab.agentA, is: "primary")
        let workload = BridgeWorkload(lab: lab, clients: 2, restMicroseconds: 10_000)
        workload.start()
        defer { workload.stop() }

        progress("the other site joins")
        let begun = Workload.now
        try lab.agentB.start(.join(lab.joinAddress))
        for cut in 0..<cuts {
            let bytes = gigabytes * 500_000_000 * Double(cut + 1) / Double(cuts + 1)
            try Lab.eventually("the copy goes on", every: .milliseconds(100)) { try receivedBytes(lab) > bytes }
            for line in lab.lines { line.cut() }
        }
        try Lab.eventually("the site follows", within: .seconds(3_600), every: .milliseconds(200)) {
            try lab.agentB.status().database.state == "replica"
        }
        let (seconds, bytes) = (Workload.now - begun, try receivedBytes(lab))
        workload.stop()
        try requireEqual(lab)
        let line = bytes / Double(rate)
        try printFigures(
            [("compressed_mb", bytes / 1e6), ("copy_s", seconds), ("line_s", line), ("ratio", seconds / line)],
            json: json)
        if drill > 0 { for hasDDL in [false, true] { try measureDrill(lab, hasDDL: hasDDL, reloadSeconds: seconds) } }
        if resync > 0 { try measureResync(lab, reloadBytes: bytes) }
    }

    private func measureDrill(_ lab: BridgeLab, hasDDL: Bool, reloadSeconds: Double) throws {
        let step: Int = max(1, Int(gigabytes * 1e9) / rowBytes / drill)
        try Lab.run(Lab.agent, ["drill", "start", "--yes", "--config", lab.agentB.configuration])
        try lab.b.nodes[0].execute("UPDATE \(LabNode.schema).big SET v = REVERSE(v) WHERE id MOD \(step) = 0")
        if hasDDL { try lab.b.nodes[0].execute("CREATE TABLE \(LabNode.schema).scratch (id INT PRIMARY KEY)") }
        let output: String = try Lab.run(Lab.agent, ["drill", "end", "--json", "--config", lab.agentB.configuration])
            .output
        try requireEqual(lab)
        let report: [String: Any]? = try JSONSerialization.jsonObject(with: Data(output.utf8)) as? [String: Any]
        let times: [String: NSNumber] = report?["seconds"] as? [String: NSNumber] ?? [:]
        func time(_ step: String) throws -> Double {
            guard let seconds = times[step] else { throw LabError("the report lacks \(step): \(output)") }
            return seconds.doubleValue
        }
        let ending: Double = try time("discarding") + time("catching_up")
        try printFigures(
            [
                ("ddl", hasDDL ? 1 : 0), ("drill_start_s", time("preparing")), ("drill_end_s", ending),
                ("percent_of_reload", 100 * ending / reloadSeconds), ("comparing_s", time("comparing")),
            ], json: json)
    }

    private func measureResync(_ lab: BridgeLab, reloadBytes: Double) throws {
        let step: Int = max(1, Int(gigabytes * 1e9) / rowBytes / resync)
        for node in lab.b.nodes {
            try node.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0",
                "UPDATE \(LabNode.schema).big SET v = REVERSE(v) WHERE id MOD \(step) = 0")
        }
        // The agents restart, so that their peak memory is not that of the copy.
        for (agent, state) in [(lab.agentA, "primary"), (lab.agentB, "replica")] {
            agent.endAgent(SIGTERM)
            try agent.start(.again)
            try lab.waitUntil(agent, is: state)
        }
        progress("the site is resynchronised")
        let begun: Double = Workload.now
        try Lab.run(Lab.agent, ["bridge", "resync", "--yes", "--config", lab.agentB.configuration])
        let seconds: Double = Workload.now - begun
        try requireEqual(lab)
        let status: Any = try JSONSerialization.jsonObject(with: lab.agentB.http("GET", "/bridge/reload").body)
        guard let counts = (status as? [String: Any])?["resync"] as? [String: Any],
            let sent = counts["sent_bytes"] as? NSNumber,
            let rows = counts["written_rows"] as? NSNumber, let primary = lab.agentA.agentPID,
            let standby = lab.agentB.agentPID
        else { throw LabError("an agent has stopped, or reports no resynchronisation: \(status)") }
        let bytes: Double = try receivedBytes(lab) + sent.doubleValue
        try printFigures(
            [
                ("rows", rows.doubleValue), ("resync_mb", bytes / 1e6),
                ("percent_of_reload", 100 * bytes / reloadBytes), ("resync_s", seconds),
                ("primary_agent_mb", ProcessUsage.peakResidentMB(primary)),
                ("standby_agent_mb", ProcessUsage.peakResidentMB(standby)),
            ], json: json)
    }

    private func requireEqual(_ lab: BridgeLab) throws {
        try lab.waitUntilEqualPositions(from: lab.a)
        let sums = try lab.clusters.flatMap(\.nodes).map { try $0.client().query("CHECKSUM TABLE big, appends").rows }
        guard Set(sums).count == 1 else { throw LabError("the nodes differ: \(sums)") }
    }

    private func receivedBytes(_ lab: BridgeLab) throws -> Double {
        let status = try JSONSerialization.jsonObject(with: lab.agentB.http("GET", "/bridge/reload").body)
        return ((status as? [String: Any])?["received_bytes"] as? NSNumber)?.doubleValue ?? 0
    }
}
