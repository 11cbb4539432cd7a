import ClusterCore
import Foundation
import LabSupport
import MariaDBClient

/// How fast and how soon a standby site applies writes, with 1 ms between the nodes of each cluster.
struct StandbyBenchmark {
    typealias Figures = [(String, Double)]

    private let zones: PacketWAN
    private let lab: BridgeLab
    private let seconds: Int
    private let link: Line

    private static let betweenZones = Line(delay: .microseconds(500))
    private static let serverOptions = [
        "innodb_buffer_pool_size=256M", "innodb_log_file_size=256M", "wsrep_slave_threads=4",
    ]

    init(nodes: Int, roundTrip: Duration, seconds: Int) throws {
        self.seconds = seconds
        link = .wan(roundTrip: roundTrip, megabits: 100)
        let zones = try PacketWAN(Self.betweenZones, sites: nodes, mtu: 9_000)
        self.zones = zones
        let settings = LabCluster.patientElections.merging([
            "log": ["level = \"info\""], "galera": ["probe_interval_ms = 500"],
            "relay": ["bind_address = \"\(zones.callerAddress):0\""],
        ]) { $1 }
        lab = try BridgeLab(
            name: "bench-standby", nodes: nodes, settings: settings, serverOptions: Self.serverOptions,
            timeouts: GaleraCluster.patient, wan: link
        ) { GaleraNode.Place(host: zones.address($0 + 1), prefix: zones.prefix($0 + 1)) }
    }

    func start() throws {
        try lab.start()
        try BridgeFlow.prepare(lab.a)
        try sysbench("oltp_write_only").prepare()
        try lab.waitUntilEqualPositions(from: lab.a)
    }

    func remove() {
        lab.remove()
        zones.remove()
    }

    // MARK: Backlog

    /// 32 clients write during an outage. The bridge applies that backlog, and so does a third cluster's native channel.
    func backlog(rounds: Int) throws -> Figures {
        let native = try GaleraCluster(
            name: "native", number: 3, folder: lab.folder, nodes: lab.a.nodes.count, options: Self.serverOptions,
            timeouts: GaleraCluster.patient
        ) { lab.a.nodes[$0].place }
        defer { native.remove() }
        try native.start()
        let channel = try native.nodes[0].administrator(readTimeout: nil)
        try channel.query(
            "CHANGE MASTER TO MASTER_HOST='\(source.place.host)', MASTER_PORT=\(source.port), "
                + "MASTER_USER='\(GaleraTemplate.user)', MASTER_PASSWORD='\(GaleraTemplate.password)', MASTER_USE_GTID=slave_pos"
        )
        var figures: Figures = []
        for (name, work) in [("single_row", "oltp_update_non_index"), ("write_only", "oltp_write_only")] {
            progress("a backlog of \(work)")
            try catchUp(channel)
            let runs = try (0..<rounds).map { _ in try applyBacklog(of: work) }
            let nativeRates = try [0, 8].map { threads in
                try channel.query("SET GLOBAL slave_parallel_threads = \(threads)")
                let rate = try applyRate(of: native, secondsMax: 4) { try channel.query("START SLAVE") }
                try channel.query("STOP SLAVE")
                return rate
            }
            let applied = runs.map(\.applied).percentile(0.5)
            let written = runs.map(\.written).percentile(0.5)
            figures += [
                ("written_tps", written.rounded()), ("applied_tps", applied.rounded()),
                ("native_0_threads_tps", nativeRates[0].rounded()), ("native_8_threads_tps", nativeRates[1].rounded()),
                ("ratio_native", (applied / max(nativeRates[0], nativeRates[1])).rounded(1)),
                ("ratio_written", (applied / written).rounded(1)),
                ("agent_cpu_share", runs.map(\.agentShare).percentile(0.5).rounded(2)),
            ].map { ("\(name)_\($0.0)", $0.1) }
        }
        try lab.requireEqual()
        let paused = try Double(lab.b.nodes[0].wsrep("flow_control_paused_ns")) ?? .nan
        return figures + [("standby_flow_control_ms", (paused / 1e6).rounded())]
    }

    /// - Returns: transactions a second, and the agent's share of the standby site's CPU time.
    private func applyBacklog(of work: String) throws -> (written: Double, applied: Double, agentShare: Double) {
        lab.setLink(isUp: false)
        let written = try sysbench(work).run(threads: 32, seconds: seconds).transactionsPerSecond
        let processes = ([lab.agentB.agentPID] + lab.b.nodes.map(\.pid)).compactMap { $0 }
        let before = processes.map(ProcessUsage.cpuSeconds)
        let applied = try applyRate(of: lab.b) { lab.setLink(isUp: true) }
        let used = zip(processes, before).map { ProcessUsage.cpuSeconds($0) - $1 }
        return (written, applied, used[0] / used.reduce(0, +))
    }

    private func catchUp(_ channel: SQLSession) throws {
        zones.set(.ideal)
        defer { zones.set(Self.betweenZones) }
        try channel.query("SET GLOBAL slave_parallel_threads = 0")
        try channel.query("START SLAVE")
        guard try channel.query("SELECT MASTER_GTID_WAIT('\(lab.a.position(source))', 600)").scalar == "0" else {
            throw LabError("the native channel did not catch up")
        }
        try channel.query("STOP SLAVE")
    }

    /// Transactions a second on the cluster's slowest node, from the first that arrives after `start` to the backlog's end.
    private func applyRate(of cluster: GaleraCluster, secondsMax: Double = .infinity, after start: () throws -> Void)
        throws -> Double
    {
        let sessions = try cluster.nodes.map { try $0.administrator() }
        func applied() throws -> UInt64 { try sessions.map(sequence).min() ?? 0 }
        let (before, end) = (try sequence(sessions[0]), try sequence(source.administrator()))
        try start()
        try Lab.eventually("\(cluster.name) applies", every: .milliseconds(5)) { try applied() > before }
        let (first, begun) = (try applied(), Workload.now)
        try Lab.eventually("\(cluster.name) has caught up", within: .seconds(3_600), every: .milliseconds(20)) {
            try applied() >= end || Workload.now - begun > secondsMax
        }
        return Double(try applied() - first) / (Workload.now - begun)
    }

    private func sequence(_ session: SQLSession) throws -> UInt64 {
        let position = try session.query("SELECT @@gtid_binlog_pos").scalar.flatMap { GTIDPosition($0) }
        return position?[UInt32(lab.a.domain)]?.sequence ?? 0
    }

    // MARK: Delay

    /// From a commit until the standby shows its row, and what a transaction costs on the link.
    func delay(rate: Int) throws -> Figures {
        progress("the delay of a quiet site, and under load")
        let quiet = try delays(every: .milliseconds(130)) { sleep(UInt32(seconds)) }
        var bytes = 0.0
        let loaded = try delays(every: .milliseconds(50)) {
            bytes = try linkBytes {
                try sysbench("oltp_update_non_index").run(threads: 8, seconds: 3 * seconds, rate: rate)
            }
        }
        let saturated = try ["oltp_update_non_index", "oltp_write_only"].map { work in
            try linkBytes { try sysbench(work).run(threads: 32, seconds: seconds) }
        }
        return [
            ("quiet_delay_p50_ms", quiet.percentile(0.5)), ("steady_delay_p50_ms", loaded.percentile(0.5)),
            ("steady_delay_p99_ms", loaded.percentile(0.99)), ("steady_link_bytes", bytes),
            ("single_row_link_bytes", saturated[0]), ("write_only_link_bytes", saturated[1]),
        ].map { ($0.0, $0.1.rounded(1)) }
    }

    private func delays(every interval: Duration, during load: () throws -> Void) throws -> [Double] {
        let flow = BridgeFlow(lab: lab, writeInterval: interval, pollInterval: .milliseconds(1), delayMin: link.delay)
        try flow.start()
        defer { flow.stop() }
        try load()
        return flow.delays(since: 0)
    }

    /// For each transaction, in both directions.
    private func linkBytes(during load: () throws -> Sysbench.Result) throws -> Double {
        func total() -> Int {
            lab.lines.flatMap { LineDirection.allCases.map($0.counters) }.reduce(0) { $0 + $1.bytes }
        }
        let before = total()
        let transactions = try load().transactions
        let (end, standby) = (try sequence(source.administrator()), try lab.b.nodes[0].administrator())
        try Lab.eventually("the standby has caught up", within: .seconds(300)) { try sequence(standby) >= end }
        return Double(total() - before) / Double(transactions)
    }

    // MARK: Memory

    /// The agents' peak memory until a backlog of that many gigabytes of binlog is applied.
    func memory(gigabytes: Double) throws -> Figures {
        progress("a backlog of \(gigabytes) GB")
        let client = try source.client()
        try client.query("CREATE TABLE ballast (id INT PRIMARY KEY, v VARBINARY(1000))")
        try client.query("INSERT INTO ballast SELECT seq, '' FROM seq_1_to_100")
        lab.setLink(isUp: false)
        // The binlog has each row before and after the change.
        for _ in 0..<Int(gigabytes * 1e9 / 200_000) { try client.query("UPDATE ballast SET v = RANDOM_BYTES(1000)") }
        // A link that is faster than the applier fills any queue between them.
        for line in lab.lines { line.set(.ideal) }
        defer { for line in lab.lines { line.set(link) } }
        lab.setLink(isUp: true)
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()
        return [("primary", lab.agentA), ("standby", lab.agentB)].map { name, agent in
            ("\(name)_agent_peak_mb", (agent.agentPID.map(ProcessUsage.peakResidentMB) ?? .nan).rounded())
        }
    }

    private var source: GaleraNode { lab.a.nodes[0] }

    private func sysbench(_ work: String) -> Sysbench {
        var bench = Sysbench(host: source.place.host, port: source.port)
        (bench.work, bench.generatesIDs) = (work, false)
        return bench
    }
}
