import ClusterCore
import Foundation
import Glibc

/// Issues one command through the CLI. It must end in time, and either have its effect or be refused with a reason.
struct CommandRun {
    let bridge: BridgeLab
    let journal: CommandJournal
    let entry: CommandJournal.Entry
    var generator: SplitMix64

    private static let timeMax: Duration = .seconds(180)
    /// Texts that show a bug, or an internal error where a person needs a reason.
    private static let nonReasons: [String] = [
        "CancellationError", "Internal Server Error", "This is a bug", "Fatal error", "does not understand",
        "Optional(", "couldn’t be completed",
    ]

    private var agent: LabNode { bridge.siteAgents[entry.site] }
    private var cluster: GaleraCluster { bridge.clusters[entry.site] }
    private var site: SiteEffects {
        SiteEffects(bridge: bridge, site: entry.site) { [journal, entry] in journal.interference(with: entry) != nil }
    }

    /// - Returns: Whether the command succeeded.
    mutating func perform() throws -> Bool {
        let site: SiteEffects = site
        switch entry.kind {
        case .switchover:
            let asked: LabNode = bridge.siteAgents[Int(generator.below(3))]
            return try insist { try issue("switchover --to \(agent.id)", at: asked) { _ in try site.requirePrimary() } }
        case .forcedFailover: return try forceFailover()
        case .reload:
            let before: [String?] = site.tableIDs
            return try issue("bridge reload --yes") { _ in try site.requireReloaded(since: before) }
        case .resync: return try resync()
        case .retry: return try issue("bridge retry") { _ in }
        case .disable, .enable: return try changeService()
        case .drillStart:
            let writes: [DrillLab.Writes] = DrillLab.Writes.allCases.filter { _ in generator.below(2) == 0 }
            return try insist { try issue("drill start --yes") { _ in try site.writeInDrill(writes) } }
        case .drillEnd: return try issue("drill end") { _ in try site.requireNoDrill() }
        case .pause: return try issue("pause --for 1h") { _ in try site.requirePaused(true) }
        case .resume: return try issue("resume") { _ in try site.requirePaused(false) }
        case .verify:
            let began: Date = Date()
            return try issue(generator.below(2) == 0 ? "verify" : "verify --all-nodes") { _ in
                try site.requireVerified(since: began)
            }
        case .backup:
            let before: [String] = try agent.listBackups().map(\.id)
            return try issue("backup now") { try site.requireBackup(namedIn: $0, notAmong: before) }
        case .restore:
            let copy: String = "\(BridgeCommandLab.restoreSchema).customers_\(entry.command.number)"
            return try issue("restore --table shop.customers --as \(copy)") { _ in try site.requireRestored(copy) }
        case .delayHold: return try issue("delay hold") { _ in try site.requireDelay(["held"]) }
        case .delayForward:
            let time: String = (Date() - 1).formatted(.iso8601)
            return try issue("delay forward --before \(time)") { _ in try site.requireForwarded() }
        case .delaySuspend: return try issue("delay suspend --yes") { _ in try site.requireDelay(["suspended"]) }
        case .delayResume: return try issue("delay resume") { _ in try site.requireDelay(["scheduled", "inactive"]) }
        case .agentRestart:
            stop(agent, with: generator.below(2) == 0 ? SIGTERM : SIGKILL)
            usleep(UInt32(generator.below(2_000_000)))
            try start(agent, .again)
            return true
        case .agentReplacement: return try replaceAgent()
        }
    }

    // MARK: Commands with several steps

    /// In most cases the witness stops too. Otherwise the automatic failover tends to come first.
    private mutating func forceFailover() throws -> Bool {
        let primary: LabNode? = try? bridge.primary().agent
        let lost: [LabNode] = [primary, generator.below(4) > 0 ? bridge.witness : nil].compactMap(\.self)
            .filter { $0 !== agent }
        for other in lost { stop(other, with: SIGKILL) }
        let site: SiteEffects = site
        let hasSucceeded: Bool = try issue("switchover --force --yes") { _ in try site.requirePrimary() }
        for other in lost { try start(other, .again) }
        return hasSucceeded
    }

    /// A row that only this site has shows that the resynchronisation works. It would mislead any other command, so only
    /// one that runs alone gets it.
    private func resync() throws -> Bool {
        let site: SiteEffects = site
        let before: Int = bridge.resynchronisations(at: agent)
        let stray: Int? =
            try entry.command.isAlone && issue("bridge resync --dry-run") { _ in } ? entry.command.number : nil
        if let stray { try site.writeUnlogged("INSERT INTO shop.strays VALUES (\(stray))") }
        let hasSucceeded: Bool = try issue("bridge resync --yes") { _ in
            guard bridge.resynchronisations(at: agent) > before else { throw LabError("the agent has logged none") }
            if let stray { try site.requireNoRow("SELECT id FROM shop.strays WHERE id = \(stray)") }
        }
        if let stray, !hasSucceeded { try site.writeUnlogged("DELETE FROM shop.strays WHERE id = \(stray)") }
        return hasSucceeded
    }

    private mutating func changeService() throws -> Bool {
        let site: SiteEffects = site
        let isEnabling: Bool = entry.kind == .enable
        let any: GaleraNode = cluster.nodes[Int(generator.below(UInt64(cluster.nodes.count)))]
        let node: GaleraNode = isEnabling ? cluster.nodes.first { (try? site.isDisabled($0)) == true } ?? any : any
        return try issue("bridge \(entry.kind) \(node.name)") { _ in try site.require(node, isInService: isEnabling) }
    }

    /// Follows "Replace an agent's host" in the manual. The old exports stay where ``BridgeAudit`` finds them.
    private mutating func replaceAgent() throws -> Bool {
        stop(agent, with: SIGKILL)
        try FileManager.default.moveItem(
            atPath: agent.dataDirectory, toPath: "\(agent.folder)/lost-\(entry.command.number)")
        let others: [LabNode] = bridge.siteAgents.filter { $0 !== agent }
        try start(agent, .join(others[Int(generator.below(2))].address))
        try Lab.eventually("\(agent.id) has fetched the log", within: Self.timeMax, every: .milliseconds(300)) {
            let status: LabStatus = try agent.status()
            return status.raft.leaderId != nil && status.log.committedLsn > 0
        }
        return true
    }

    private func stop(_ agent: LabNode, with signal: Int32) {
        record("\(agent.id) gets \(signal == SIGKILL ? "SIGKILL" : "SIGTERM")")
        agent.endAgent(signal)
    }

    private func start(_ agent: LabNode, _ start: LabNode.Start) throws {
        record("\(agent.id): wolfscale \(start.arguments.joined(separator: " "))")
        try agent.start(start)
        let hasExited: Bool = try Lab.eventually("\(agent.id) answers", within: Self.timeMax, every: .milliseconds(200))
        { () throws -> Bool? in
            if agent.agentIsRunning { _ = try agent.status() }
            return !agent.agentIsRunning
        }
        if hasExited { throw LabError("\(agent.id) has exited: \(bridge.tail(agent, lines: 5))") }
    }

    // MARK: The CLI

    /// Repeats a command that needs a healthy site. Right after another command, it would nearly always be refused.
    private func insist(_ attempt: () throws -> Bool) rethrows -> Bool {
        for _ in 0..<(entry.command.isAimed ? 2 : 0) {
            if try attempt() { return true }
            usleep(1_000_000)
        }
        return try attempt()
    }

    /// - Parameter effect: Gets the output of a command that has succeeded, and throws unless it had its effect.
    private func issue(_ line: String, at asked: LabNode? = nil, effect: (String) throws -> Void) throws -> Bool {
        let agent: LabNode = asked ?? agent
        record("\(agent.id): wolfscale \(line)")
        let began: Double = Workload.now
        let (status, output): (Int32, String) = try Lab.run(
            agent.agent, line.components(separatedBy: " ") + ["--config", agent.configuration],
            environment: ["PATH": Lab.pathWithTemplates], expecting: nil, within: Self.timeMax)
        let lines: [Substring] = output.split(separator: "\n")
        let result: Substring = lines.first { $0.contains(/^(Error:|failure|sites|delay)\s/) } ?? lines.last ?? ""
        record("exit \(status) after \(Int((Workload.now - began) * 1_000)) ms: \(result)")
        if let fault = fault(status: status, output: output) { throw LabError("`\(line)` \(fault):\n\(output)") }
        guard status == 0 else { return false }
        do { try effect(output) } catch {
            guard let other = journal.interference(with: entry) else {
                throw LabError("`\(line)` reported success, but: \(error)\n\(output)")
            }
            record("the effect is gone, which command \(other.command.number) explains: \(error)")
        }
        return true
    }

    /// What is wrong with the way in which a command has ended; nil if nothing is.
    private func fault(status: Int32, output: String) -> String? {
        if status == 128 + SIGKILL { return "did not end within \(Self.timeMax)" }
        if output.contains(/(?m)^sites +DIFFERENT| differs in |to correct an account or a definition/) {
            return "found that the sites differ"
        }
        if status == 0 { return nil }
        if status != 1 { return "ended with status \(status)" }
        // The report of a drill has its reason in a line of its own.
        guard output.contains(/(?m)^(Error: |failure +|ended +because )\S+ \S+ \S+/),
            !Self.nonReasons.contains(where: output.contains)
        else { return "failed without a reason" }
        let wasAgentStopped: Bool = journal.others(since: entry).contains { $0.kind.stopsAgent }
        if output.contains(/no agent answers at|the agent at \S+ (gave no|did not) answer/), !wasAgentStopped {
            return "got no answer from an agent that was running"
        }
        return nil
    }

    private func record(_ text: String) { PowerOperator.record("#\(entry.command.number) \(text)") }
}
