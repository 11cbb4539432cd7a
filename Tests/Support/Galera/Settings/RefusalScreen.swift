/// Tries the settings that the agent must refuse on a single server, without a whole run.
struct RefusalScreen {
    private let bridge: TrialBridge
    private let report: (SettingRefusal) -> Void
    private var problems: [String] = []

    private var node: GaleraNode { bridge.lab.a.nodes[0] }

    init(_ bridge: TrialBridge, report: @escaping (SettingRefusal) -> Void) {
        self.bridge = bridge
        self.report = report
    }

    /// - Returns: What went wrong; nothing if each trial was refused by name.
    mutating func run(_ trials: [SettingTrial]) -> [String] {
        do {
            try check(trials.filter { !$0.isRefusedBySeed })
            try seed(with: trials.filter(\.isRefusedBySeed))
        } catch { problems.append("\(error)") }
        return problems
    }

    /// The server has all trials at once. If a refusal names only some, the server restarts with the others.
    private mutating func check(_ trials: [SettingTrial]) throws {
        guard !trials.isEmpty else { return }
        try createPlainServer()
        var remaining: [SettingTrial] = trials
        while !remaining.isEmpty {
            try restartServer(with: remaining)
            do { try bridge.check(.a) } catch let refusal as SettingRefusal {
                report(refusal)
                remaining = refusal.sparing(remaining)
                continue
            }
            return problems += remaining.map(Self.notRefused)
        }
    }

    /// A copy ends at its first obstacle, so each trial gets a seed of its own.
    private mutating func seed(with trials: [SettingTrial]) throws {
        guard !trials.isEmpty else { return }
        try createPlainServer()
        var load: SweepLoad = SweepLoad()
        try load.run(on: node)
        try bridge.setUp(.a)
        let target: GaleraNode = bridge.lab.b.nodes[0]
        for trial in trials {
            // The SST script reads the option file for each transfer, so its own options need no restart.
            if (bridge.trials + [trial]).flatMap(\.settings).allSatisfy({ $0.kind == "transfer_option" }) {
                try bridge.configure([trial], at: [.a])
            } else {
                try restartServer(with: [trial])
            }
            try node.waitUntilSynced()
            try Lab.eventually("site A is writable") { try bridge.lab.agentA.status().database.writable }
            try target.wipe()
            do {
                try bridge.seed(target)
                problems.append(Self.notRefused(trial))
            } catch let refusal as SettingRefusal {
                report(refusal)
            } catch { problems.append("\(trial): \(error)") }
        }
    }

    private func createPlainServer() throws {
        node.kill()
        try bridge.configure([], at: [.a])
        try bridge[.a].create()
    }

    private func restartServer(with trials: [SettingTrial]) throws {
        try bridge.configure(trials, at: [.a])
        try bridge.lab.a.stopAndRestart(node)
    }

    private static func notRefused(_ trial: SettingTrial) -> String {
        "\(trial) is not refused. If `--only \(trial.name)` passes, move it to another group"
    }
}
