import ArgumentParser
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient

struct BackupChaos: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos-backup",
        abstract: "Faults at random while backups go to MinIO. After each, a random moment must be restored exactly.")

    @Option(help: "How many faults, and restores.") var faults = 50
    @Option(help: "Spreads them over so many minutes.") var minutes = 0.0
    @Option(help: "Repeats a run.") var seed: UInt64 = UInt64.random(in: 0 ... .max)

    private enum Mishap: CaseIterable {
        case switchover, leaderKilled, followerKilled, storeKilled, storeFrozen, nobodyWrites
    }

    func run() throws {
        progress("seed \(seed)")
        for (name, value) in MinIO.credentials { setenv(name, value, 1) }
        let store = try MinIO()
        defer { store.remove() }
        let backup = ["destination = \"\(store.destination)\"", "log_interval_seconds = 2", "keep = 12"]
        let cluster = try LabCluster(
            name: "chaos-backup", settings: LabCluster.patientProxied.merging(["backup": backup]) { $1 })
        progress("folder \(cluster.folder)")
        var failed = true
        defer {
            if failed { cluster.printLogs() }
            cluster.remove(keep: failed)
        }
        try cluster.start(3)
        let journal = try Journal(cluster)
        journal.start()
        defer { journal.stop() }
        try cluster.command(cluster.leader(), ["backup", "now"])

        var generator = SplitMix64(seed: seed)
        var injector = FaultInjector(cluster: cluster, network: nil, seed: seed)
        var planned: [Mishap] = []
        let begun = Date()
        var refused = 0
        for number in 1...faults {
            // The fault meets a copy that is under way.
            if number.isMultiple(of: 3) { _ = try cluster.leader().http("POST", "/backup") }
            if planned.isEmpty { planned = Mishap.allCases.shuffled(using: &generator) }
            let (mishap, seconds) = (planned.removeLast(), UInt32.random(in: 2...8, using: &generator))
            switch mishap {
            case .switchover: try injector.inflict(.switchover)
            case .leaderKilled: try injector.inflict(.bothKilled)
            case .followerKilled: try injector.inflict(.followerKilled)
            case .storeKilled:
                store.kill()
                sleep(seconds)
                try store.start()
            case .storeFrozen:
                store.signal(SIGSTOP)
                sleep(seconds)
                store.signal(SIGCONT)
            case .nobodyWrites:
                journal.stop()
                sleep(seconds)
                journal.start()
            }
            Thread.sleep(until: begun + minutes * 60 * Double(number) / Double(faults))
            let time = Double.random(in: begun.timeIntervalSince1970...Date().timeIntervalSince1970, using: &generator)
            let moment = Date(timeIntervalSince1970: time.rounded(.down))
            let rows = try restore(moment, cluster, journal)
            if rows == nil { refused += 1 }
            let outcome = rows.map { "has its \($0) rows" } ?? "is not listed, and refused"
            printLine("\(number)/\(faults) \(mishap): \(moment.formatted(.iso8601)) \(outcome)")
        }
        let end = Date()
        try Lab.eventually("there is no gap from the oldest copy until now", every: .seconds(1)) {
            try cluster.nodes[0].listBackups().first?.until ?? .distantPast >= end
        }
        failed = false
        printLine(
            "\(faults) faults, seed \(seed): \(faults - refused) moments restored exactly, \(refused) refused; no gap")
    }

    /// - Returns: how many rows there were then; nil when it was rightly refused.
    private func restore(_ moment: Date, _ cluster: LabCluster, _ journal: Journal) throws -> Int? {
        func isListed() throws -> Bool {
            try cluster.nodes[0].listBackups().contains { $0.covers(moment) }
        }
        let wasListed = try isListed()
        do {
            let command = ["restore", "--table", "shop.journal", "--to", moment.formatted(.iso8601), "--as", "earlier"]
            try cluster.command(cluster.nodes[0], command)
        } catch {
            // The oldest copy may have been deleted meanwhile.
            guard "\(error)".contains("The nearest moments"), try !wasListed || !isListed() else { throw error }
            return nil
        }
        let rows = try journal.require("earlier", asOf: moment)
        try cluster.leader().client().query("DROP TABLE earlier")
        return rows
    }
}
