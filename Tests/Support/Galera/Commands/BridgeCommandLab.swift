import ClusterCore
import Foundation
import MariaDBClient
import Synchronization

/// Issues overlapping commands under load, on a bridge with three sites, a witness and backups. Site C is delayed.
public final class BridgeCommandLab: @unchecked Sendable {
    public let bridge: BridgeLab
    private let workload: BridgeWorkload
    private let dba: CommandOperator
    private let journal: CommandJournal = CommandJournal()
    private let failures: Mutex<[String]> = Mutex([])
    /// The agent that was last seen to take the writes.
    private var primary: LabNode?
    private var probes: Int = 0
    private var exported: Int = 0
    /// The end of the last check point, at which no hold is left.
    private var checkedAt: Double = 0

    /// Tables are restored into this database.
    static let restoreSchema: String = "restored"
    private static let delayedSite: Int = 2
    private static let runningMax: Int = 3
    private static let recoveryTimeMax: Duration = .seconds(240)
    /// A kind of command that is refused this often must also succeed once, or the run has not tested it.
    private static let refusalsMax: Int = 8

    private let backups: String
    private let settings: [String: [String]]

    public init() throws {
        backups = try Lab.makeFolder("backups")
        settings = [
            "backup": ["destination = \"\(backups)\"", "log_interval_seconds = 1"],
            "proxy": ["enabled = true"],
            "cluster": ["election_timeout_min_ms = 4000", "election_timeout_max_ms = 6000"],
        ]
        bridge = try BridgeLab(name: "commands", nodes: 2, settings: settings, timeouts: GaleraCluster.patient)
        workload = BridgeWorkload(lab: bridge, clients: 3, restMicroseconds: 150_000, targets: .proxiesAndPrimaryNodes)
        dba = CommandOperator(bridge: bridge)
    }

    /// Runs each round, and a check point after it.
    public func run(_ rounds: [[PlannedCommand]]) throws {
        try start()
        var audit: CommandAudit = try CommandAudit(bridge: bridge, workload: workload)
        workload.start()
        defer { workload.stop() }
        for round in rounds {
            try issue(round)
            try checkPoint(&audit, mayHaveFailedOver: round.contains { $0.kind.stopsAgent })
            PowerOperator.record("check point after command \(journal.entries.count): \(writeTotals)")
        }
        let forced: [ClosedRange<Double>] = journal.entries.filter { $0.kind == .forcedFailover }.map(\.period)
        try BridgeAudit(lab: bridge, workload: workload).requireOneWritableSite(except: forced)
        for total in journal.totals where total.issued >= Self.refusalsMax && total.succeeded == 0 {
            throw LabError("all \(total.issued) commands of the kind \(total.kind) were refused")
        }
    }

    private var writeTotals: String { "\(workload.acknowledgedCount) writes confirmed, \(exported) only in exports" }

    public var summary: String {
        let commands: [String] = journal.totals.map { "\($0.kind) \($0.succeeded) of \($0.issued)" }
        let advice: [String] = dba.interventions.map { "\($0) \($1)" }.sorted()
        return """
            succeeded: \(commands.joined(separator: ", "))
            advised by status: \(advice.joined(separator: ", "))
            \(writeTotals)
            """
    }

    public func remove(keep: Bool) {
        bridge.remove(keep: keep)
        if !keep { try? FileManager.default.removeItem(atPath: backups) }
    }

    private func start() throws {
        try bridge.start()
        try BridgeWorkload.prepare(bridge.a)
        let own: [String] = [
            "CREATE TABLE strays (id INT PRIMARY KEY)", "CREATE TABLE probes (id INT PRIMARY KEY)",
            "CREATE DATABASE \(Self.restoreSchema)",
        ]
        for statement in DrillLab.schema + own { try bridge.a.nodes[0].execute("USE shop", statement) }
        try bridge.addWitness(settings: settings)
        _ = try bridge.addSite("c", settings: settings.merging(["replication": ["delay_seconds = 3"]]) { $1 })
        try dba.recover(by: .now + Self.recoveryTimeMax)
        try Lab.run(Lab.agent, ["backup", "now", "--config", bridge.agentA.configuration], within: .seconds(120))
    }

    // MARK: Commands

    private func issue(_ round: [PlannedCommand]) throws {
        for command in round {
            if let overlap = command.overlap {
                awaitCommands(atMost: overlap) { $0.isEmpty }
                awaitCommands { $0.count < Self.runningMax && !$0.contains { Self.excludes($0.kind, command.kind) } }
            } else {
                try awaitIdle()
            }
            guard failures.withLock({ $0.isEmpty }) else { break }
            start(command)
        }
        try awaitIdle()
    }

    /// Only one command at a time stops agents. A restore runs in the `data_dir` that a replacement takes away.
    private static func excludes(_ one: PlannedCommand.Kind, _ other: PlannedCommand.Kind) -> Bool {
        one.stopsAgent && other.stopsAgent || Set([one, other]) == [.restore, .agentReplacement]
    }

    private func start(_ command: PlannedCommand) {
        var generator: SplitMix64 = SplitMix64(seed: command.seed)
        let suitable: [Int] = command.isAimed ? suitableSites(for: command.kind) : []
        let site: Int = (suitable.isEmpty ? [0, 1, 2] : suitable).randomElement(using: &generator) ?? 0
        let entry: CommandJournal.Entry = journal.begin(command, at: site)
        Thread { [self, generator] in
            var run: CommandRun = CommandRun(
                bridge: bridge, journal: journal, entry: entry, generator: generator)
            do { journal.end(entry, hasSucceeded: try run.perform()) } catch {
                failures.withLock {
                    $0.append("command \(command.number) at site \(bridge.clusters[site].name): \(error)")
                }
                journal.end(entry, hasSucceeded: false)
            }
        }.start()
    }

    private func suitableSites(for kind: PlannedCommand.Kind) -> [Int] {
        let all: [Int] = bridge.clusters.indices.filter { bridge.siteAgents[$0].agentIsRunning }
        func standbySites() -> [Int] {
            primary = (try? bridge.primary().agent) ?? primary
            return all.filter { bridge.siteAgents[$0] !== primary }
        }
        switch kind {
        case .switchover, .forcedFailover, .drillStart:
            let delayed: LabNode = bridge.siteAgents[Self.delayedSite]
            let isSuspended: Bool = (try? delayed.problems().contains { $0.code == "delay_off" }) == true
            return standbySites().filter { isSuspended || $0 != Self.delayedSite }
        case .reload, .resync: return standbySites()
        case .disable: return all.filter { bridge.clusters[$0].nodes.count > 1 }
        case .enable, .drillEnd: return journal.entries.last { $0.kind.counterpart == kind }.map { [$0.site] } ?? []
        case .delayHold, .delayForward, .delaySuspend, .delayResume: return [Self.delayedSite]
        case .retry, .pause, .resume, .verify, .backup, .restore, .agentRestart, .agentReplacement: return all
        }
    }

    /// Every command has a time limit of its own, so this needs none.
    private func awaitCommands(atMost limit: Duration? = nil, until isReady: ([CommandJournal.Entry]) -> Bool) {
        let deadline: ContinuousClock.Instant? = limit.map { .now + $0 }
        while !isReady(journal.running), deadline.map({ .now < $0 }) ?? true { usleep(5_000) }
    }

    private func awaitIdle() throws {
        awaitCommands { $0.isEmpty }
        let found: [String] = failures.withLock { $0 }
        guard found.isEmpty else { throw LabError(found.joined(separator: "\n")) }
        try bridge.requireAgentsRunning()
        try requireHoldKept()
    }

    /// Only a command at the delayed site may end a hold, or give that site a write from after the hold began.
    private func requireHoldKept() throws {
        let delayed: [CommandJournal.Entry] = journal.entries.filter {
            $0.site == Self.delayedSite && $0.began > checkedAt
        }
        guard let hold = delayed.last(where: { [.delayHold, .delayForward].contains($0.kind) && $0.hasSucceeded })
        else { return }
        let isEnded: Bool = journal.others(since: hold).contains { other in
            guard other.site == Self.delayedSite else { return false }
            // A hold cannot stop a copy or a promotion that has begun.
            if [.reload, .resync, .switchover, .forcedFailover].contains(other.kind) {
                return other.period.overlaps(hold.period)
            }
            return [.delayForward, .delaySuspend, .delayResume, .agentReplacement].contains(other.kind)
        }
        if isEnded { return }
        let site: SiteEffects = SiteEffects(bridge: bridge, site: Self.delayedSite)
        // A former primary site takes writes of its own until it is fenced.
        let name: String = bridge.clusters[Self.delayedSite].name
        let later: [UInt64] = workload.commits.filter { $0.sent > hold.period.upperBound && $0.site != name }.map(\.id)
        do {
            try site.requireDelay(["held"])
            if later.isEmpty { return }
            try site.requireNoRow(
                "SELECT id FROM shop.appends WHERE id IN (\(later.map(String.init).joined(separator: ",")))")
        } catch { throw LabError("the hold of command \(hold.command.number) was not kept: \(error)") }
    }

    // MARK: Check points

    private func checkPoint(_ audit: inout CommandAudit, mayHaveFailedOver: Bool) throws {
        let deadline: ContinuousClock.Instant = .now + Self.recoveryTimeMax
        var isAudited: Bool = false
        while !isAudited {
            try dba.recover(by: deadline)
            let before: Int = workload.acknowledgedCount
            try Lab.eventually("the clients write") { workload.acknowledgedCount > before }
            try workload.whilePaused {
                guard try probeArrives() else { return }
                try audit.requireCorrectData(mayHaveFailedOver: mayHaveFailedOver)
                try audit.requireNothingTemporary()
                isAudited = true
            }
        }
        exported = audit.exported.count
        checkedAt = Workload.now
    }

    /// - Returns: False if status withdrew its "Healthy" before a new write had reached every node.
    private func probeArrives() throws -> Bool {
        probes += 1
        let session: SQLSession = try bridge.agentA.proxyClient()
        defer { session.close() }
        try session.query("INSERT INTO probes VALUES (\(probes))")
        let query: String = "SELECT 1 FROM shop.probes WHERE id = \(probes)"
        return try Lab.eventually(
            "status says Healthy, so a write reaches every node", within: .seconds(30), every: .milliseconds(500)
        ) { () -> Bool? in
            if bridge.clusters.flatMap(\.nodes).allSatisfy({ (try? $0.execute(query).scalar) != nil }) { return true }
            return bridge.summary(at: bridge.agentA).hasPrefix("Healthy") ? nil : false
        }
    }
}
