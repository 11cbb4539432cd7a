import ClusterCore
import Foundation
import LabSupport
import MariaDBClient

/// How fast and how soon a standby site applies writes, with 1 ms between the nodes of each cluster.
struct StandbyBenchmark {
    typealias Figures = [(String, Double)]

    private let zones: PacketWAN
    let lab: BridgeLab
    let isCold: Bool
    let serverOptions: [String]
    let seconds: Int
    private let parallelThreads: Int
    private let scale: Int
    private let link: Line

    private static let betweenZones = Line(delay: .microseconds(500))

    init(
        nodes: Int, roundTrip: Duration, seconds: Int, isCold: Bool, parallelThreads: Int, scale: Int, isOrdinary: Bool
    ) throws {
        self.scale = scale
        self.parallelThreads = parallelThreads
        (self.seconds, self.isCold) = (seconds, isCold)
        serverOptions =
            ["innodb_log_file_size=256M", "slave_parallel_threads=\(parallelThreads)"]
            + (isCold
                ? ColdData.serverOptions() + ["wsrep_slave_threads=16"]
                : ["innodb_buffer_pool_size=256M", "wsrep_slave_threads=4"])
        link = .wan(roundTrip: roundTrip, megabits: 100)
        let zones = try PacketWAN(Self.betweenZones, sites: nodes, mtu: 9_000)
        self.zones = zones
        let settings = LabCluster.patientElections.merging([
            "log": ["level = \"info\""],
            "galera": ["probe_interval_ms = 500"] + (isOrdinary ? ["batch_ordinary_server = true"] : []),
            "relay": ["bind_address = \"\(zones.callerAddress):0\""],
        ]) { $1 }
        lab = try BridgeLab(
            name: "bench-standby", nodes: nodes, settings: settings, serverOptions: serverOptions,
            timeouts: GaleraCluster.patient, wan: link, ordinary: isOrdinary ? ["a", "b"] : []
        ) { GaleraNode.Place(host: zones.address($0 + 1), prefix: zones.prefix($0 + 1)) }
    }

    func start() throws {
        if isCold { try ColdData.slowDownDisks(in: lab.folder) }
        try lab.start()
        try BridgeFlow.prepare(lab.a)
        try sysbench("oltp_write_only").prepare()
        if isCold { try ColdData.spread(sysbench("oltp_write_only").tableNames, source.client()) }
        try lab.waitUntilEqualPositions(from: lab.a)
    }

    func remove() {
        lab.remove()
        zones.remove()
    }

    /// 32 clients write at the primary site.
    ///
    /// - Returns: Transactions a second.
    func write(_ work: ApplyWorkload) throws -> Double {
        if let script = work.sysbench {
            return try sysbench(script).run(threads: 32, seconds: seconds).transactionsPerSecond
        }
        let load = TransactionLoad(clients: 32, connect: { [source] in try source.client() }) { work.transaction() }
        sleep(UInt32(seconds))
        let count = load.count
        load.stop()
        return Double(count) / Double(seconds)
    }

    func withoutDelayBetweenNodes(_ body: () throws -> Void) rethrows {
        zones.set(.ideal)
        defer { zones.set(Self.betweenZones) }
        try body()
    }

    func sequence(_ session: SQLSession) throws -> UInt64 {
        let position = try session.query("SELECT @@gtid_binlog_pos").scalar.flatMap { GTIDPosition($0) }
        return position?[UInt32(lab.a.domain)]?.sequence ?? 0
    }

    func restartStandbyAgent(environment: [String: String]) throws {
        lab.agentB.endAgent()
        try lab.agentB.start(.again, environment: environment)
        try lab.waitUntil(lab.agentB, is: "replica")
    }

    /// Gives the standby site another agent and no parallel appliers; nil returns to this build and its settings.
    func replaceStandbyAgent(with program: String?) throws {
        lab.agentB.endAgent()
        for node in lab.b.nodes {
            try node.execute(
                "STOP ALL SLAVES", "SET GLOBAL slave_parallel_threads = \(program == nil ? parallelThreads : 0)")
        }
        lab.agentB.agent = program ?? Lab.agent
        try lab.agentB.start(.again)
        try lab.waitUntil(lab.agentB, is: "replica")
    }

    /// Transactions a second on the cluster's slowest node.
    ///
    /// A batch advances the position in one step, and the nodes take that step at different times. So each node is
    /// measured from its own first step to its last.
    func applyRate(of cluster: GaleraCluster, secondsMax: Double, onFirst: () -> Void = {}) throws -> Double {
        let sessions = try cluster.nodes.map { try $0.administrator() }
        let (before, end) = (try self.sequence(sessions[0]), try self.sequence(source.administrator()))
        var steps: [[(sequence: UInt64, time: Double)]] = sessions.map { _ in [] }
        func span(_ node: Int) -> Double { (steps[node].last?.time ?? 0) - (steps[node].first?.time ?? 0) }
        try Lab.eventually("\(cluster.name) has caught up", within: .seconds(3_600), every: .milliseconds(20)) {
            for (node, session) in sessions.enumerated() {
                let sequence = try self.sequence(session)
                guard sequence > steps[node].last?.sequence ?? before else { continue }
                if steps.allSatisfy(\.isEmpty) { onFirst() }
                steps[node].append((sequence, Workload.now))
            }
            return steps.indices.allSatisfy { steps[$0].last?.sequence ?? 0 >= end || span($0) > secondsMax }
        }
        let rates = steps.indices.filter { span($0) > 0 }.map { node in
            Double(steps[node][steps[node].count - 1].sequence - steps[node][0].sequence) / span(node)
        }
        guard let slowest = rates.min() else { throw LabError("the backlog was a single batch; raise --seconds") }
        return slowest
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

    // MARK: Reads after a switchover

    /// Eight clients read rows that fill three quarters of the buffer pool, at the primary site and then at the new one.
    func readsAfterSwitchover() throws -> Figures {
        progress("the first minute of reads after a switchover")
        func reads(at node: GaleraNode, seconds: Int) throws -> [Double] {
            let load = TransactionLoad(clients: 8, connect: { try node.client() }) {
                ["SELECT c FROM sbtest1 WHERE id = \(Int.random(in: 1...21_000))"]
            }
            defer { load.stop() }
            var last = 0
            return (0..<seconds).map { _ in
                sleep(1)
                let count = load.count
                return Double(count - exchange(&last, with: count))
            }
        }
        func mean(_ values: some Collection<Double>) -> Double { values.reduce(0, +) / Double(values.count) }
        // Writes all over the tables displace whatever the standby site has in memory.
        _ = try write(.singleRow)
        try lab.waitUntilEqualPositions(from: lab.a)
        let before = mean(try reads(at: source, seconds: 40).suffix(30))
        try lab.switchOver(to: lab.agentB, at: lab.agentA)
        let after = try reads(at: lab.b.nodes[0], seconds: 60)
        return [
            ("reads_before_per_s", before.rounded()), ("reads_ratio_first_second", (after[0] / before).rounded(2)),
            ("reads_ratio_first_minute", (mean(after) / before).rounded(2)),
        ]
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

    var source: GaleraNode { lab.a.nodes[0] }

    private func sysbench(_ work: String) -> Sysbench {
        var bench = Sysbench(host: source.place.host, port: source.port)
        (bench.work, bench.generatesIDs) = (work, false)
        if isCold { bench.rows = 50_000 }
        bench.rows *= scale
        return bench
    }
}
