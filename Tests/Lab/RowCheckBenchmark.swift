import Foundation
import LabSupport
import MariaDBClient

/// What the row check costs a standby site: it applies backlogs in turns with the check and without it.
struct RowCheckBenchmark {
    typealias Figures = StandbyBenchmark.Figures

    let standby: StandbyBenchmark
    private var lab: BridgeLab { standby.lab }

    func run(_ workloads: [ApplyWorkload], rounds: Int) throws -> Figures {
        let figures = try workloads.flatMap { try measure($0, rounds: rounds) }
        try lab.requireEqual()
        return figures
    }

    private func measure(_ work: ApplyWorkload, rounds: Int) throws -> Figures {
        try work.prepare(standby.source.client(readTimeout: .seconds(600)))
        var (ratios, rates, shares, windows, peak): ([Double], [Double], [Double], [Double], Double) = (
            [], [], [], [], 0
        )
        var busy: [Double] = []
        for round in 0..<rounds {
            var rate: [Bool: Double] = [:]
            for isOn in round.isMultiple(of: 2) ? [true, false] : [false, true] {
                try lab.waitUntilEqualPositions(from: lab.a)
                try standby.restartStandbyAgent(environment: isOn ? [:] : ["WOLFSCALE_GALERA_ROW_CHECK": "off"])
                if isOn { windows.append(try secondsUntilChecked()) }
                lab.setLink(isUp: false)
                _ = try standby.write(work)
                lab.setLink(isUp: true)
                let before = (time: Workload.now, busy: try secondsBusy())
                rate[isOn] = try standby.applyRate(of: lab.b, secondsMax: .infinity)
                guard isOn else { continue }
                busy.append(try (secondsBusy() - before.busy) / (Workload.now - before.time))
                shares.append(try rows()["share"] as? Double ?? .nan)
                peak = max(peak, lab.agentB.agentPID.map(ProcessUsage.peakResidentMB) ?? .nan)
                guard try lab.agentB.metric("wolfscale_row_check_differences_total") == 0 else {
                    throw LabError("the row check has raised a false alarm")
                }
            }
            guard let on = rate[true], let off = rate[false] else { continue }
            progress("\(work.rawValue): applied \(Int(on)) a second with the check, and \(Int(off)) without")
            ratios.append(on / off)
            rates.append(on)
        }
        let figures: Figures = [
            ("checked_tps", rates.percentile(0.5).rounded()), ("check_ratio", ratios.percentile(0.5).rounded(3)),
            ("check_share", shares.percentile(0.5).rounded(3)), ("window_seconds", windows.percentile(0.5).rounded(1)),
            ("check_time_share", busy.percentile(0.5).rounded(3)), ("agent_peak_mb", peak.rounded()),
        ]
        return figures.map { ("\(work.rawValue)_\($0.0)", $0.1) }
    }

    private func rows() throws -> [String: Any] { try lab.site(lab.agentB)["rows"] as? [String: Any] ?? [:] }

    /// How long the checks of all nodes have taken so far. That bounds the processor time that they take from the appliers.
    private func secondsBusy() throws -> Double {
        try PrometheusText.parse(String(decoding: lab.agentB.http("GET", "/metrics").body, as: UTF8.self))
            .samples("wolfscale_row_check_seconds_total").reduce(0) { $0 + $1.value }
    }

    /// How long the window after the agent's restart takes.
    private func secondsUntilChecked() throws -> Double {
        let begun = Workload.now
        try Lab.eventually("all nodes are checked", within: .seconds(600)) {
            // The first windows have the DDL of the set-up. The comparisons that this causes would pause most of the time.
            if try rows()["tables_to_compare"] as? Int ?? 0 > 0 { try lab.agentA.run("verify", "--all-nodes") }
            return try rows()["checked_until"] != nil
        }
        return Workload.now - begun
    }
}
