import Foundation
import LabSupport
import MariaDBClient

/// The parts `compare` and `scale`, which read whole sites.
extension LargeCopyBenchmark {
    /// Resynchronises and verifies equal sites whose one table exceeds the buffer pool, and saves a drill's snapshot.
    func measureComparisons() throws {
        let lab: BridgeLab = try BridgeLab(
            name: "bench-compare", nodes: 1, settings: ["log": ["level = \"info\""]],
            serverOptions: ColdData.serverOptions() + ["innodb_log_file_size=512M"]
                + (readAhead ? [] : ["innodb_read_ahead_threshold=0"]), timeouts: GaleraCluster.patient)
        defer { lab.remove() }
        try lab.start()
        try lab.a.nodes[0].execute(
            "CREATE TABLE shop.t (id INT PRIMARY KEY, k INT, c CHAR(120), pad CHAR(60)) CHARSET ascii")
        try lab.waitUntilEqualPositions(from: lab.a)
        progress("writing \(rows) rows")
        for node in lab.clusters.flatMap(\.nodes) {
            let session: SQLSession = try Self.unloggedSession(at: node)
            defer { session.close() }
            try session.query(
                "INSERT INTO t SELECT seq, CRC32(seq) >> 1, LEFT(SHA2(seq, 512), 120), SHA1(seq) FROM seq_1_to_\(rows)")
            try ColdData.spread(["t"], session)
            try session.query("ANALYZE TABLE t")
        }
        let size: String? = try lab.a.nodes[0].execute(
            "SELECT DATA_LENGTH >> 20 FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'shop' AND TABLE_NAME = 't'"
        ).scalar
        var figures: [(String, Double)] = [("table_mb", Double(size ?? "") ?? 0)]
        for (prefix, program) in [("", Lab.agent)] + (beside.map { [("beside_", $0)] } ?? []) {
            for (agent, state) in [(lab.agentA, "primary"), (lab.agentB, "replica")] where agent.agent != program {
                agent.endAgent()
                agent.agent = program
                try agent.start(.again)
                try lab.waitUntil(agent, is: state)
            }
            figures += [
                (prefix + "resync_s", try median(lab) { try lab.agentB.run("bridge", "resync", "--yes") }),
                (prefix + "verify_s", try median(lab) { try lab.agentA.run("verify") }),
            ]
            try waitUntilHealthy(lab)
            figures.append((prefix + "drill_start_s", try seconds { try lab.agentB.run("drill", "start", "--yes") }))
            try lab.agentB.run("drill", "end", "--no-compare")
        }
        // The tool reads only the primary site, and does not wait for a replica.
        for agent in lab.agents { agent.endAgent() }
        let node: GaleraNode = lab.a.nodes[0]
        let arguments: [String] = [
            "--no-version-check", "--recursion-method=none", "--no-check-binlog-format", "--databases=shop",
            "h=\(node.place.host),P=\(node.port),u=\(node.login.user),p=\(node.login.password)",
        ]
        figures.append(
            (
                "pt_table_checksum_s",
                try median(nil) { try Lab.run("pt-table-checksum", arguments, within: .seconds(3_600)) }
            ))
        try printFigures(figures, json: json)
    }

    /// Runs each operation on a site with a tenth of the data and of the tables, and then on the whole.
    func measureScale(_ folder: String) throws {
        let tenth: [(String, Double)] = try measureSite(gigabytes: gigabytes / 10, tables: tables / 10, folder)
        try printFigures(tenth, json: json)
        let whole: [(String, Double)] = try measureSite(gigabytes: gigabytes, tables: tables, folder)
        try printFigures(whole, json: json)
        let growth: [(String, Double)] = zip(tenth, whole).filter { $0.0.0.hasSuffix("_s") }.map {
            ($0.0.dropLast(2) + "_growth", $1.1 / $0.1)
        }
        try printFigures(growth, json: json)
    }

    private func measureSite(gigabytes: Double, tables: Int, _ folder: String) throws -> [(String, Double)] {
        let lab: BridgeLab = try BridgeLab(
            name: "bench-scale", nodes: 1, settings: ["log": ["level = \"info\""]],
            serverOptions: ["innodb_buffer_pool_size=128M", "innodb_log_file_size=512M"],
            timeouts: GaleraCluster.patient)
        let store: String = folder + "/store"
        defer {
            lab.remove()
            try? FileManager.default.removeItem(atPath: store)
        }
        var figures: [(String, Double)] = [("gigabytes", gigabytes), ("tables", Double(tables))]
        var peak: Double = 0
        func measure(_ name: String, _ body: () throws -> Void) throws {
            let time: Double = try seconds(body)
            figures.append((name + "_s", time))
            peak = max(peak, peakMB(lab.agents))
            progress("\(name) took \(Int(time)) s; the agents have used up to \(Int(peak)) MB")
        }
        do {
            try lab.a.start()
            try fillSite(at: lab.a.nodes[0], gigabytes: gigabytes, tables: tables)
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try measure("seed") { try lab.seed(lab.b, [lab.joinAddress]) }
            try lab.startSeeded(lab.b)
            try lab.agentB.start(.join(lab.joinAddress))
            try waitUntilHealthy(lab)
            try measure("verify") { try lab.agentA.run("verify") }
            try measure("resync") { try lab.agentB.run("bridge", "resync", "--yes") }
            try waitUntilHealthy(lab)
            try measure("drill") {
                try lab.agentB.run("drill", "start", "--yes")
                try lab.b.nodes[0].execute("UPDATE shop.big SET v = REVERSE(v) WHERE id <= 1000")
                try lab.agentB.run("drill", "end", "--no-compare")
            }
            // The restore needs the standby site's disk space.
            try lab.agentA.run("members", "remove", "agent-b", "--yes")
            for agent in lab.agents { agent.endAgent() }
            try lab.b.nodes[0].wipe()
            try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
            let settings: String = "[backup]\\ndestination = \"%s\"\\nmethod = \"physical\"\\ncheck_days = 0\\n"
            try Lab.run("sh", ["-c", "printf '\(settings)' \(store) >> \(lab.agentA.configuration)"])
            try measure("backup") {
                try lab.agentA.start(.again)
                try Lab.eventually("the backup is complete", within: .seconds(3_600), every: .milliseconds(500)) {
                    try lab.agentA.status().backup?.lastCopy != nil
                }
            }
            try measure("restore") { _ = try lab.agentA.inspectBackup([], within: .seconds(3_600)) { _ in } }
        } catch {
            lab.printLogs()
            throw error
        }
        return figures + [("agents_mb", peak)]
    }

    /// The table `big` gets most of the data, because InnoDB gives a table of 2 MB a file of 10 MB. Half of each row can
    /// be compressed.
    private func fillSite(at node: GaleraNode, gigabytes: Double, tables: Int) throws {
        progress("writing \(gigabytes) GB into \(tables) tables")
        let session: SQLSession = try Self.unloggedSession(at: node)
        defer { session.close() }
        try BigTable.fill(session, gigabytes: gigabytes * 0.9, rowBytes: 1_000)
        try session.query("ANALYZE TABLE big")
        let rows: Int = Int(gigabytes * 0.1 * 1e6) / max(1, tables - 1)
        for number in 1..<tables {
            try session.query("CREATE TABLE t\(number) LIKE big")
            try session.query("INSERT INTO t\(number) SELECT * FROM big WHERE id <= \(rows)")
        }
    }

    private static func unloggedSession(at node: GaleraNode) throws -> SQLSession {
        let session: SQLSession = try node.administrator(readTimeout: nil)
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        try session.query("USE shop")
        return session
    }

    private func waitUntilHealthy(_ lab: BridgeLab) throws {
        try lab.waitUntil(lab.agentB, is: "replica", within: .seconds(600))
        for agent in lab.agents {
            try Lab.eventually("\(agent.id) sees a healthy bridge", every: .milliseconds(200)) {
                try agent.run("status").hasPrefix("Healthy")
            }
        }
    }

    /// - Parameter lab: The bridge that must be healthy before each round.
    private func median(_ lab: BridgeLab?, _ body: () throws -> Void) throws -> Double {
        let times: [Double] = try (0..<rounds).map { _ in
            if let lab { try waitUntilHealthy(lab) }
            return try seconds(body)
        }
        progress("seconds: \(times.map { String(format: "%.1f", $0) }.joined(separator: " "))")
        return times.sorted()[rounds / 2]
    }
}
