import Foundation

/// Tries every setting that matters to a bridge. Each must work, or the agent must refuse it beforehand, by name.
public struct SettingsSweep {
    private let groups: [TrialGroup]
    private let refused: [SettingTrial]
    /// The trials that the installed release lacks.
    private let absent: [SettingTrial]
    private let placements: [TrialPlacement]
    private let print: @Sendable (String) -> Void

    /// - Parameter only: Names of groups, placements and settings. The named settings form one group of their own.
    /// - Parameter without: Names of settings whose trials are left out.
    public init(
        only: [String], without: [String], print: @escaping @Sendable (String) -> Void
    ) throws {
        self.print = print
        let installed: InstalledOptions = try InstalledOptions(withPluginsOf: Trials.all)
        absent = Trials.all.filter { !installed.has($0) }
        let named: [TrialPlacement] = only.compactMap(TrialPlacement.init)
        placements = named.isEmpty ? TrialPlacement.allCases : named
        let unwanted: [String] = without.map(TrialSetting.normalised)
        func isWanted(_ trial: SettingTrial) -> Bool {
            installed.has(trial) && !trial.settings.contains { unwanted.contains($0.name) }
        }
        let chosen: [TrialGroup] = try Trials.groups(named: only.filter { TrialPlacement(rawValue: $0) == nil })
            .map { TrialGroup(name: $0.name, trials: $0.trials.filter(isWanted)) }
        groups = chosen.filter { $0.name != Trials.refused.name }
        refused = chosen.filter { $0.name == Trials.refused.name }.flatMap(\.trials)
    }

    /// Throws if the agent's table has a setting that matters, and that no trial changes.
    public func requireCoverage() throws {
        let exempt: Set<String> = Set(Trials.exemptions.flatMap(\.names))
        let untried: [ClassifiedSettings.Entry] = try ClassifiedSettings().untried(by: Trials.all, exempt: exempt)
        guard !untried.isEmpty else { return }
        throw LabError(
            "\(untried.count) settings have no trial; add them in Tests/Support/Galera/Settings:\n"
                + untried.map { "  \($0.kind) \($0.name) (\($0.class))" }.joined(separator: "\n"))
    }

    public func list() {
        let others: [TrialGroup] = [
            TrialGroup(name: Trials.refused.name, trials: refused),
            TrialGroup(name: "not in this release", trials: absent),
        ]
        for group in groups + others where !group.trials.isEmpty {
            print("\(group.name): \(group.trials.count) trials")
            for trial in group.trials { print("  \(trial)") }
        }
        print("without a trial:")
        for (names, reason) in Trials.exemptions { print("  \(names.joined(separator: ", ")): \(reason)") }
    }

    /// - Parameter jobs: How many labs run at once. Much of a run is waiting, as for a donor's ten seconds of sleep.
    /// - Returns: Whether everything passed.
    public func run(jobs: Int, keepsFailures: Bool, isVerbose: Bool) throws -> Bool {
        let begun: Double = Workload.now
        let runner: TrialRunner = TrialRunner(
            files: try TrialFiles(), keepsFailures: keepsFailures, isVerbose: isVerbose, print: print)
        let queue: OperationQueue = OperationQueue()
        queue.maxConcurrentOperationCount = jobs
        if !refused.isEmpty { queue.addOperation { [refused] in runner.screen(refused) } }
        for placement in placements {
            for group in groups where !group.trials.isEmpty { queue.addOperation { runner.run(group, at: placement) } }
        }
        queue.waitUntilAllOperationsAreFinished()
        let tally: TrialRunner.Tally = runner.finish()
        print(
            "\(groups.flatMap(\.trials).count + refused.count) trials, of which \(tally.refused.count) were refused "
                + "somewhere; \(absent.count) more are not in this release")
        for failure in tally.failures { print("failed: \(failure)") }
        print("\(tally.passes) passed, \(tally.failures.count) failed, in \(Int(Workload.now - begun)) s")
        return tally.failures.isEmpty
    }
}
