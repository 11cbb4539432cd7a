import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct SiteBackupBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench-site-backup", abstract: "What an encrypted backup of a Galera site costs.",
        discussion: """
            The primary site and its clients run on one core, and the standby site on another. throughput_ratio compares \
            the commits during each backup with those before and after it.
            """)

    @Option(help: "The size of one large table, in GB.") var gigabytes = 2.0
    @Option(help: "How many small tables there are besides.") var tables = 0
    @Option(help: "How many backups are made under load.") var rounds = 3
    @Flag(help: "Backs up a cluster that has no standby site.") var singleSite = false
    @Flag(help: "One JSON object a line.") var json = false

    func run() throws {
        let folder = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try Lab.run("sh", ["-c", "cd \(folder) && umask 077 && mkdir store && openssl rand -hex 32 > key"])
        let backup = [
            "destination = \"\(folder)/store\"", "encryption_key_file = \"\(folder)/key\"", "keep = 1",
            "log_interval_seconds = 5",
        ]
        let lab = try BridgeLab(
            name: "bench-site-backup", nodes: 1, settings: ["backup": backup, "log": ["level = \"info\""]],
            serverOptions: ["innodb_buffer_pool_size=512M", "innodb_log_file_size=512M"],
            timeouts: GaleraCluster.patient)
        defer { lab.remove() }
        try start(lab)
        let agent = singleSite ? lab.agentA : lab.agentB
        func seconds(of command: String...) throws -> Double {
            let begun = Workload.now
            try Lab.run(Lab.agent, command + ["--config", agent.configuration])
            return Workload.now - begun
        }
        try Lab.eventually("\(agent.id) makes the backups", within: .seconds(600)) {
            try seconds(of: "backup", "now") > 0 && agent.listBackups().last?.node == agent.id
        }
        var figures = [("backup_s", try seconds(of: "backup", "now")), ("check_s", try seconds(of: "backup", "check"))]
        if rounds > 0 {
            let ratios = try throughputRatios(lab) { _ = try seconds(of: "backup", "now") }
            progress("throughput ratios: \(ratios.map { $0.rounded(3) })")
            figures.append(("throughput_ratio", ratios.percentile(0.5)))
        }
        figures.append(("agent_peak_mb", ProcessUsage.peakResidentMB(agent.agentPID ?? 0)))
        try printFigures(figures, json: json)
    }

    private func start(_ lab: BridgeLab) throws {
        try lab.startClusters()
        try BridgeWorkload.prepare(lab.a)
        let session = try lab.a.anyNode().client()
        try BigTable.fill(session, gigabytes: gigabytes, rowBytes: 1_000)
        for table in 0..<tables {
            try session.query("CREATE TABLE t\(table) (id INT PRIMARY KEY, v CHAR(32))")
            try session.query("INSERT INTO t\(table) SELECT seq, MD5(seq) FROM seq_1_to_10")
        }
        try lab.agentA.start(.bootstrap)
        try lab.waitUntil(lab.agentA, is: "primary")
        if singleSite { return }
        try lab.agentB.start(.join(lab.joinAddress))
        try lab.waitUntil(lab.agentB, is: "replica", within: .seconds(3_600))
    }

    private func throughputRatios(_ lab: BridgeLab, backUp: () throws -> Void) throws -> [Double] {
        let cores = [
            (getpid(), 0), (lab.a.nodes[0].pid, 0), (lab.b.nodes[0].pid, 1), (lab.agentA.agentPID, singleSite ? 1 : 0),
            (lab.agentB.agentPID, 1),
        ]
        for case (let pid?, let core) in cores { try Lab.run("taskset", ["-apc", "\(core)", "\(pid)"]) }
        let workload = BridgeWorkload(lab: lab, clients: 4, restMicroseconds: 0)
        workload.start()
        defer { workload.stop() }
        func rate(during body: () throws -> Void = { sleep(10) }) throws -> Double {
            let (count, begun) = (workload.acknowledgedCount, Workload.now)
            try body()
            return Double(workload.acknowledgedCount - count) / (Workload.now - begun)
        }
        var before = try rate()
        return try (0..<rounds).map { _ in
            let (during, after) = (try rate(during: backUp), try rate())
            defer { before = after }
            return 2 * during / (before + after)
        }
    }
}
