import Synchronization

/// The sites that get a group's settings.
enum TrialPlacement: String, CaseIterable, Sendable {
    case primary, standby, both

    /// Site A is the primary site at first.
    var sites: [BridgeOperator.Site] {
        switch self {
        case .primary: [.a]
        case .standby: [.b]
        case .both: [.a, .b]
        }
    }
}

/// Gives each run a lab of its own, prints its result, and removes the lab. Several threads may use it.
final class TrialRunner: Sendable {
    struct Tally {
        var passes: Int = 0
        var failures: [String] = []
        /// The trials that any run has seen refused.
        var refused: Set<String> = []
    }

    private let files: TrialFiles
    private let keepsFailures: Bool
    private let isVerbose: Bool
    private let print: @Sendable (String) -> Void
    /// Its lock also keeps the output of two failures apart.
    private let tally: Mutex<Tally> = Mutex(Tally())

    init(files: TrialFiles, keepsFailures: Bool, isVerbose: Bool, print: @escaping @Sendable (String) -> Void) {
        self.files = files
        self.keepsFailures = keepsFailures
        self.isVerbose = isVerbose
        self.print = print
    }

    /// Requires a refusal of each trial.
    func screen(_ trials: [SettingTrial]) {
        let title: String = Trials.refused.name
        count(title, trials) {
            try withBridge(title, nodes: 1) { bridge in
                var screen: RefusalScreen = RefusalScreen(bridge) { self.record($0, in: title) }
                let problems: [String] = screen.run(trials)
                guard problems.isEmpty else { throw LabError(problems.joined(separator: "\n")) }
            }
        }
    }

    /// Runs the group, and starts again without the trials that the setup refuses.
    func run(_ group: TrialGroup, at placement: TrialPlacement) {
        let title: String = "\(group.name) at \(placement.rawValue)"
        var trials: [SettingTrial] = group.trials
        count(title, trials) {
            while !trials.isEmpty {
                do {
                    return try withBridge(title, nodes: 2) { bridge in
                        try bridge.configure(trials, at: placement.sites, backsUp: true)
                        var run: TrialRun = TrialRun(bridge) { self.record($0, in: title) }
                        try run.install()
                        try run.operate()
                    }
                } catch let refusal as SettingRefusal {
                    record(refusal, in: title)
                    trials = refusal.sparing(trials)
                }
            }
        }
    }

    /// Removes the shared files, unless a kept lab needs them.
    func finish() -> Tally {
        let result: Tally = tally.withLock { $0 }
        if !keepsFailures || result.failures.isEmpty { files.remove() }
        return result
    }

    private func count(_ title: String, _ trials: [SettingTrial], _ body: () throws -> Void) {
        let begun: Double = Workload.now
        print("\(title): \(trials.count) trials")
        do {
            try body()
            tally.withLock { $0.passes += 1 }
            print("\(title) passed in \(Int(Workload.now - begun)) s")
        } catch {
            tally.withLock { $0.failures.append(title) }
            print("\(title) FAILED: \(error)\nits settings:\n" + trials.map { "  \($0)" }.joined(separator: "\n"))
        }
    }

    private func withBridge(_ title: String, nodes: Int, _ body: (TrialBridge) throws -> Void) throws {
        let bridge: TrialBridge = try TrialBridge(nodes: nodes, files: files)
        do { try body(bridge) } catch let error where !(error is SettingRefusal) {
            tally.withLock { _ in
                print("the logs of \(title)" + (keepsFailures ? ", whose files stay in \(bridge.lab.folder)" : ""))
                bridge.installation.printLogs()
            }
            bridge.installation.remove(keep: keepsFailures)
            throw error
        } catch {
            bridge.installation.remove()
            throw error
        }
        if isVerbose { print((["the transcript of \(title)"] + bridge.dba.transcript).joined(separator: "\n")) }
        bridge.installation.remove()
    }

    private func record(_ refusal: SettingRefusal, in title: String) {
        tally.withLock { $0.refused.formUnion(refusal.trials.map(\.description)) }
        print("  \(title): \(refusal)")
    }
}
