import ArgumentParser
import Foundation

/// Clusters on this machine, for faults and measurements. `scripts/chaos.sh` and `scripts/bench.sh` build and run it.
@main
struct LabCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "wolfscale-lab", abstract: "Clusters on this machine: faults and benchmarks.",
        subcommands: [
            Chaos.self, CommitBenchmark.self, FailoverBenchmark.self, ProxyBenchmark.self, WANBenchmark.self,
            WANCommand.self, BridgeChaos.self, BridgeLocal.self, BridgeBenchmark.self, CopyBenchmark.self,
            BackupChaos.self, SiteCopyBenchmark.self, RestoreBenchmark.self, SitesBenchmark.self,
            RecordFormat.self, PowerChaos.self, StarvedHost.self, SiteBackupBenchmark.self, InstallationChaos.self,
            BridgePowerChaos.self, CopyChaos.self, HostileChaos.self, LargeCopyBenchmark.self,
            ColdReplicaBenchmark.self, DrillChaos.self, BridgeCommandChaos.self, BridgeSabotageChaos.self,
            FalseAlarmChaos.self, BridgeFreezeChaos.self, SettingsChaos.self,
        ])
}

/// One JSON object a line, with sorted keys.
func printJSON(_ object: [String: Any]) throws {
    let data = try JSONSerialization.data(withJSONObject: object, options: [.sortedKeys])
    printLine(String(decoding: data, as: UTF8.self))
}

func printFigures(_ figures: [(name: String, value: Double)], json: Bool) throws {
    if json { return try printJSON(Dictionary(uniqueKeysWithValues: figures.map { ($0, $1.rounded(2)) })) }
    for (name, value) in figures { printLine("\(name) \(value.rounded(2))") }
}

/// Without a buffer, so that whoever reads along sees it at once.
func printLine(_ text: String) { FileHandle.standardOutput.write(Data((text + "\n").utf8)) }

func progress(_ text: String) { FileHandle.standardError.write(Data((text + "\n").utf8)) }

extension Double {
    func rounded(_ digits: Int) -> Double {
        let scale = (0..<digits).reduce(1.0) { scale, _ in scale * 10 }
        return (self * scale).rounded() / scale
    }
}

extension [Double] {
    /// The smallest value that is not below the given share of all.
    func percentile(_ share: Double) -> Double {
        let sorted = sorted()
        return sorted.isEmpty
            ? 0 : sorted[Swift.min(sorted.count - 1, Int((Double(sorted.count) * share).rounded(.up)) - 1)]
    }
}
