import Foundation
import LabSupport
import MariaDBClient

/// 32 clients write during an outage. The bridge applies that backlog, and so does a third cluster's native channel.
struct BacklogBenchmark {
    typealias Figures = StandbyBenchmark.Figures

    private struct Round {
        let written: Double
        let applied: Double
        /// The agent's share of the standby site's CPU time.
        let agentShare: Double
        /// How many cores the standby site kept busy.
        let cores: Double
        /// How many cores had nothing to do, neither for the standby site nor for the lab.
        let idleCores: Double
    }

    private let standby: StandbyBenchmark
    private let native: NativeStandby?
    /// An earlier agent, which applies every other backlog.
    private let beside: String?
    private var lab: BridgeLab { standby.lab }

    static func run(
        _ standby: StandbyBenchmark, _ workloads: [ApplyWorkload], rounds: Int, withNative: Bool, beside: String?
    ) throws -> Figures {
        let native = withNative ? try NativeStandby(standby) : nil
        defer { native?.cluster.remove() }
        try native?.start()
        let benchmark = BacklogBenchmark(standby: standby, native: native, beside: beside)
        let figures = try workloads.flatMap { try benchmark.measure($0, rounds: rounds) }
        progress("comparing all rows")
        try standby.lab.requireEqual()
        if standby.lab.b.isOrdinaryServer { return figures }
        let paused = try Double(standby.lab.b.nodes[0].wsrep("flow_control_paused_ns")) ?? .nan
        return figures + [("standby_flow_control_ms", (paused / 1e6).rounded())]
    }

    private func measure(_ work: ApplyWorkload, rounds: Int) throws -> Figures {
        progress("a backlog of \(work.rawValue)")
        try work.prepare(standby.source.client(readTimeout: .seconds(600)))
        try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(300))
        try native?.catchUp()
        var (runs, others, peak): ([Round], [Double], Double) = ([], [], 0)
        for _ in 0..<rounds {
            if let beside {
                try standby.replaceStandbyAgent(with: beside)
                others.append(try applyBacklog(of: work).applied)
                try standby.replaceStandbyAgent(with: nil)
            }
            runs.append(try applyBacklog(of: work))
            peak = max(peak, lab.agentB.agentPID.map(ProcessUsage.peakResidentMB) ?? .nan)
        }
        func median(_ figure: KeyPath<Round, Double>) -> Double { runs.map { $0[keyPath: figure] }.percentile(0.5) }
        var figures: Figures = [
            ("written_tps", median(\.written).rounded()), ("applied_tps", median(\.applied).rounded()),
            ("ratio_written", (median(\.applied) / median(\.written)).rounded(2)),
            ("agent_cpu_share", median(\.agentShare).rounded(2)), ("busy_cores", median(\.cores).rounded(2)),
            ("idle_cores", median(\.idleCores).rounded(2)), ("agent_peak_mb", peak.rounded()),
        ]
        if let native {
            let samples = try (0..<rounds).map { _ in try [0, 16].map(native.rate) }
            let (single, parallel) = (samples.map { $0[0] }.percentile(0.5), samples.map { $0[1] }.percentile(0.5))
            figures += [
                ("native_0_threads_tps", single.rounded()), ("native_16_threads_tps", parallel.rounded()),
                ("ratio_native", (median(\.applied) / max(single, parallel)).rounded(2)),
            ]
        }
        if !others.isEmpty {
            let other = others.percentile(0.5)
            figures += [("beside_tps", other.rounded()), ("ratio_beside", (median(\.applied) / other).rounded(2))]
        }
        progress(figures.map { "\($0.0) \($0.1)" }.joined(separator: ", "))
        return figures.map { ("\(work.rawValue)_\($0.0)", $0.1) }
    }

    private func applyBacklog(of work: ApplyWorkload) throws -> Round {
        lab.setLink(isUp: false)
        let written = try standby.write(work)
        let processes = ([lab.agentB.agentPID] + lab.b.nodes.map(\.pid)).compactMap { $0 }
        var (before, idle, begun): ([Double], Double, Double) = ([], 0, 0)
        lab.setLink(isUp: true)
        let applied = try standby.applyRate(of: lab.b, secondsMax: .infinity) {
            (before, idle, begun) = (processes.map(ProcessUsage.cpuSeconds), ProcessUsage.idleSeconds, Workload.now)
        }
        let used = zip(processes, before).map { ProcessUsage.cpuSeconds($0) - $1 }
        let total = used.reduce(0, +)
        let cores = total / (Workload.now - begun)
        let idleCores = (ProcessUsage.idleSeconds - idle) / (Workload.now - begun)
        progress("written \(Int(written)), applied \(Int(applied)) a second, with \(cores.rounded(2)) cores")
        return Round(
            written: written, applied: applied, agentShare: used[0] / total, cores: cores, idleCores: idleCores)
    }
}

/// A third site like the standby, with a native channel from the primary site.
private struct NativeStandby {
    private let standby: StandbyBenchmark
    let cluster: GaleraCluster

    init(_ standby: StandbyBenchmark) throws {
        self.standby = standby
        let lab = standby.lab
        cluster = try GaleraCluster(
            name: "native", number: 3, folder: lab.folder, nodes: lab.a.nodes.count, options: standby.serverOptions,
            timeouts: GaleraCluster.patient, isOrdinaryServer: lab.b.isOrdinaryServer
        ) { lab.a.nodes[$0].place }
    }

    func start() throws {
        try cluster.start()
        try cluster.nodes[0].execute(
            "CHANGE MASTER TO MASTER_HOST='\(standby.source.place.host)', MASTER_PORT=\(standby.source.port), "
                + "MASTER_USER='\(GaleraTemplate.user)', MASTER_PASSWORD='\(GaleraTemplate.password)', MASTER_USE_GTID=slave_pos"
        )
    }

    func rate(threads: Int) throws -> Double {
        // Without Galera's round trips, a longer sample could use the backlog up.
        let seconds = cluster.isOrdinaryServer ? Double(standby.seconds) / 6 : 3
        return try running(threads: threads) { _ in try standby.applyRate(of: cluster, secondsMax: seconds) }
    }

    func catchUp() throws {
        try standby.withoutDelayBetweenNodes {
            let end = try running(threads: standby.isCold ? 16 : 0) { session in
                let wait = "SELECT MASTER_GTID_WAIT('\(try standby.lab.a.position(standby.source))', 900)"
                guard try session.query(wait).scalar == "0" else {
                    throw LabError("the native channel did not catch up")
                }
                return try standby.sequence(session)
            }
            for node in cluster.nodes {
                let session = try node.administrator()
                try Lab.eventually("\(node.name) has caught up") { try standby.sequence(session) >= end }
            }
        }
    }

    private func running<Result>(threads: Int, _ body: (SQLSession) throws -> Result) throws -> Result {
        let session = try cluster.nodes[0].administrator(readTimeout: nil)
        defer { session.close() }
        try session.query("SET GLOBAL slave_parallel_threads = \(threads)")
        try session.query("START SLAVE")
        let result = try body(session)
        try session.query("STOP SLAVE")
        return result
    }
}
