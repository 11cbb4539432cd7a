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
    }

    private let standby: StandbyBenchmark
    private let native: GaleraCluster
    private let channel: SQLSession
    private var lab: BridgeLab { standby.lab }

    static func run(_ standby: StandbyBenchmark, _ workloads: [ApplyWorkload], rounds: Int) throws -> Figures {
        let lab = standby.lab
        let native = try GaleraCluster(
            name: "native", number: 3, folder: lab.folder, nodes: lab.a.nodes.count, options: standby.serverOptions,
            timeouts: GaleraCluster.patient
        ) { lab.a.nodes[$0].place }
        defer { native.remove() }
        try native.start()
        let channel = try native.nodes[0].administrator(readTimeout: nil)
        try channel.query(
            "CHANGE MASTER TO MASTER_HOST='\(standby.source.place.host)', MASTER_PORT=\(standby.source.port), "
                + "MASTER_USER='\(GaleraTemplate.user)', MASTER_PASSWORD='\(GaleraTemplate.password)', MASTER_USE_GTID=slave_pos"
        )
        let benchmark = BacklogBenchmark(standby: standby, native: native, channel: channel)
        let figures = try workloads.flatMap { try benchmark.measure($0, rounds: rounds) }
        try lab.requireEqual()
        let paused = try Double(lab.b.nodes[0].wsrep("flow_control_paused_ns")) ?? .nan
        return figures + [("standby_flow_control_ms", (paused / 1e6).rounded())]
    }

    private func measure(_ work: ApplyWorkload, rounds: Int) throws -> Figures {
        progress("a backlog of \(work.rawValue)")
        try work.prepare(standby.source.client(readTimeout: .seconds(600)))
        try lab.waitUntilEqualPositions(from: lab.a)
        try catchUpNative()
        var (runs, unprefetched, peak): ([Round], [Double], Double) = ([], [], 0)
        for round in 0..<rounds {
            // Cold data takes so long without prefetching that it gets one round.
            if round == 0 || !standby.isCold { unprefetched.append(try unprefetchedRate(of: work)) }
            runs.append(try applyBacklog(of: work))
            peak = max(peak, lab.agentB.agentPID.map(ProcessUsage.peakResidentMB) ?? .nan)
            progress("written \(Int(runs.last?.written ?? 0)), applied \(Int(runs.last?.applied ?? 0)) a second")
        }
        let threads = [0, standby.isCold ? 16 : 8]
        let nativeRounds = try (0..<rounds).map { _ in try threads.map(nativeRate) }
        let natives = threads.indices.map { index in nativeRounds.map { $0[index] }.percentile(0.5) }
        func median(_ figure: KeyPath<Round, Double>) -> Double { runs.map { $0[keyPath: figure] }.percentile(0.5) }
        let figures: Figures = [
            ("written_tps", median(\.written).rounded()), ("applied_tps", median(\.applied).rounded()),
            ("unprefetched_tps", unprefetched.percentile(0.5).rounded()),
            ("native_0_threads_tps", natives[0].rounded()), ("native_\(threads[1])_threads_tps", natives[1].rounded()),
            ("ratio_native", (median(\.applied) / max(natives[0], natives[1])).rounded(2)),
            ("ratio_written", (median(\.applied) / median(\.written)).rounded(2)),
            ("agent_cpu_share", median(\.agentShare).rounded(2)), ("busy_cores", median(\.cores).rounded(2)),
            ("agent_peak_mb", peak.rounded()),
        ]
        return figures.map { ("\(work.rawValue)_\($0.0)", $0.1) }
    }

    /// The bridge applies a cold backlog for as long as the native channel does. The next agent does the rest.
    private func unprefetchedRate(of work: ApplyWorkload) throws -> Double {
        try standby.restartStandbyAgent(environment: LabNode.withoutPrefetch)
        let rate = try applyBacklog(of: work, secondsMax: standby.isCold ? 3 : .infinity).applied
        try standby.restartStandbyAgent(environment: [:])
        try lab.waitUntilEqualPositions(from: lab.a)
        return rate
    }

    private func applyBacklog(of work: ApplyWorkload, secondsMax: Double = .infinity) throws -> Round {
        lab.setLink(isUp: false)
        let written = try standby.write(work)
        let processes = ([lab.agentB.agentPID] + lab.b.nodes.map(\.pid)).compactMap { $0 }
        var (before, begun): ([Double], Double) = ([], 0)
        lab.setLink(isUp: true)
        let applied = try standby.applyRate(of: lab.b, secondsMax: secondsMax) {
            (before, begun) = (processes.map(ProcessUsage.cpuSeconds), Workload.now)
        }
        let used = zip(processes, before).map { ProcessUsage.cpuSeconds($0) - $1 }
        let total = used.reduce(0, +)
        return Round(
            written: written, applied: applied, agentShare: used[0] / total, cores: total / (Workload.now - begun))
    }

    private func nativeRate(threads: Int) throws -> Double {
        try channel.query("SET GLOBAL slave_parallel_threads = \(threads)")
        try channel.query("START SLAVE")
        let rate = try standby.applyRate(of: native, secondsMax: 3)
        try channel.query("STOP SLAVE")
        return rate
    }

    private func catchUpNative() throws {
        try standby.withoutDelayBetweenNodes {
            try channel.query("SET GLOBAL slave_parallel_threads = \(standby.isCold ? 16 : 0)")
            try channel.query("START SLAVE")
            let wait = "SELECT MASTER_GTID_WAIT('\(try lab.a.position(standby.source))', 900)"
            guard try channel.query(wait).scalar == "0" else { throw LabError("the native channel did not catch up") }
            try channel.query("STOP SLAVE")
            let end = try standby.sequence(channel)
            for node in native.nodes {
                let session = try node.administrator()
                try Lab.eventually("\(node.name) has caught up") { try standby.sequence(session) >= end }
            }
        }
    }

}
