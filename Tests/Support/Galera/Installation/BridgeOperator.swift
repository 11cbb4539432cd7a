import Foundation
import MariaDBClient

/// Installs a bridge with the manual's commands, and follows the advice of each refusal. It throws if a refusal has no
/// advice, or if the advice leads nowhere.
public final class BridgeOperator {
    public enum Site: Sendable { case a, b }

    private let lab: BridgeLab
    private let scenario: InstallationScenario
    private let native: NativeTopology
    private let load: ProductionLoad
    private var prepared: Set<Site> = []
    /// Each command with its output.
    public private(set) var transcript: [String] = []

    private static let attemptsMax: Int = 4

    /// The file with the administrator's password.
    public var passwordFile: String { lab.folder + "/admin-password" }
    public var adminOptions: [String] {
        ["--admin", GaleraTemplate.administrator.user, "--admin-password-file", passwordFile]
    }

    init(lab: BridgeLab, scenario: InstallationScenario, native: NativeTopology, load: ProductionLoad) throws {
        (self.lab, self.scenario, self.native, self.load) = (lab, scenario, native, load)
        try GaleraTemplate.administrator.password.write(toFile: passwordFile, atomically: true, encoding: .utf8)
    }

    public func agent(_ site: Site) -> LabNode { site == .a ? lab.agentA : lab.agentB }
    public func cluster(_ site: Site) -> GaleraCluster { site == .a ? lab.a : lab.b }
    private func makes(_ mistake: InstallationScenario.Mistake) -> Bool { scenario.mistakes.contains(mistake) }

    /// Runs all steps, until site B follows site A.
    public func install() throws {
        for site in [Site.a, .b] {
            try run(["bridge", "check", cluster(site).nodes[0].address] + adminOptions, at: nil)
        }
        if makes(.bPreparedFirst) { try prepare(.b) }
        if makes(.bootstrapAtB) { try bootstrapAtWrongSite() }
        if !makes(.bootstrapBeforePrepare), !prepared.contains(.a) { try prepare(.a) }
        try startAgent(.a, .bootstrap)
        if !makes(.joinBeforePrepare), !prepared.contains(.b) { try prepare(.b) }
        try startAgent(.b, .join(lab.joinAddress))
        switch scenario.standby {
        case .empty: break
        case .unrelatedData:
            try waitForStatus(naming: "wolfscale bridge reload")
            try reload()
        case .replicated:
            try waitForStatus(naming: "wolfscale bridge adopt")
            if makes(.reloadInsteadOfAdopt) { try reload() } else { try adopt() }
        }
        try waitUntilHealthy()
        guard makes(.prepareTwice) else { return }
        for site in [Site.a, .b] {
            try prepare(site)
            try installOptionFile(site)
        }
    }

    private func bootstrapAtWrongSite() throws {
        if !makes(.bootstrapBeforePrepare), !prepared.contains(.b) { try prepare(.b) }
        var refusal: String? = try attemptStart(.b, .bootstrap)
        if refusal == nil {
            if !makes(.joinBeforePrepare) { try prepare(.a) }
            refusal = try attemptStart(.a, .join(lab.agentB.address))
        }
        guard let refusal else { throw LabError("the site in production joined as a standby") }
        guard refusal.contains("`wolfscale bridge create` here") else { throw Self.deadEnd(refusal) }
        record("stop agent-b, and empty its data_dir except for prepared.json")
        lab.agentB.endAgent()
        let folder: String = lab.agentB.dataDirectory
        for file in try FileManager.default.contentsOfDirectory(atPath: folder) where file != "prepared.json" {
            try FileManager.default.removeItem(atPath: "\(folder)/\(file)")
        }
    }

    // MARK: Preparing

    /// Runs `bridge prepare`, with the restarts that it asks for.
    ///
    /// - Parameter options: Replace the manual's `--number`.
    public func prepare(_ site: Site, options: [String]? = nil) throws {
        var options: [String] = options ?? ["--number", site == .a || makes(.sameNumber) ? "1" : "2"]
        for _ in 1...Self.attemptsMax {
            let (succeeded, output): (Bool, String) = try attempt(
                ["bridge", "prepare", "--output", optionFile(site)] + options + adminOptions, at: site)
            if !succeeded {
                guard let advised = Self.numberOptions(in: output, at: site) else { throw Self.deadEnd(output) }
                options = advised
            } else if let list = output.firstMatch(of: /and restart (?:these, one after the other: )?(.*?)\. Then/) {
                try installOptionFile(site)
                for address in list.1.components(separatedBy: ", ") { try restart(server(at: address), of: site) }
            } else {
                let variable: String = cluster(site).isOrdinaryServer ? "gtid_domain_id" : "wsrep_gtid_domain_id"
                cluster(site).domain = Int(try cluster(site).nodes[0].execute("SELECT @@\(variable)").scalar ?? "") ?? 0
                if prepared.insert(site).inserted, makes(.prepareTwice) { try prepare(site, options: options) }
                return
            }
        }
        throw LabError("`bridge prepare` does not finish at site \(site)")
    }

    /// The options of `bridge prepare` that a refusal advises. If it leaves the number open, this picks an unused one.
    private static func numberOptions(in advice: String, at site: Site) -> [String]? {
        guard advice.contains("--number") else { return nil }
        let number: String = advice.matches(of: /--number (\d+)/).last.map { String($0.1) } ?? (site == .a ? "8" : "9")
        return ["--number", number] + (advice.contains("--renumber") ? ["--renumber"] : [])
    }

    private func restart(_ node: GaleraNode, of site: Site) throws {
        record("restart \(node.name)")
        guard site == .a else { return try lab.b.stopAndRestart(node) }
        try load.withAnnouncedOutage(resumingAt: lab.a) { try lab.a.stopAndRestart(node) }
    }

    /// Where `bridge prepare` writes the site's option file.
    public func optionFile(_ site: Site) -> String { agent(site).folder + "/wolfscale.cnf" }

    private func installOptionFile(_ site: Site) throws {
        let text: String = try String(contentsOfFile: optionFile(site), encoding: .utf8)
        record(
            "install the option file at site \(site)",
            text.split(separator: "\n").filter { !$0.hasPrefix("#") }.joined(separator: "; "))
        try text.write(toFile: cluster(site).optionFolder + "/99-wolfscale.cnf", atomically: true, encoding: .utf8)
    }

    // MARK: Agents

    /// Starts the site's agent, and then installs the option file.
    public func startAgent(_ site: Site, _ start: LabNode.Start) throws {
        if let refusal = try attemptStart(site, start) { throw Self.deadEnd(refusal) }
    }

    /// - Returns: A refusal that `bridge prepare` does not resolve; nil if the agent runs.
    private func attemptStart(_ site: Site, _ start: LabNode.Start) throws -> String? {
        let agent: LabNode = agent(site)
        let states: [String] =
            if case .bootstrap = start { ["primary"] } else { ["provisioning", "replica", "diverged"] }
        for _ in 1...Self.attemptsMax {
            try? FileManager.default.removeItem(atPath: agent.log)
            record("\(site): wolfscale " + start.arguments.joined(separator: " "))
            try agent.start(start)
            try Lab.eventually("\(agent.id) starts or refuses", every: .milliseconds(300)) {
                try !agent.agentIsRunning || states.contains(agent.status().database.state)
            }
            if agent.agentIsRunning {
                try installOptionFile(site)
                return nil
            }
            let refusal: String = lab.tail(agent, lines: 10)
            transcript.append(refusal)
            if refusal.contains("Let the applications reconnect") {
                try load.withAnnouncedOutage(resumingAt: lab.a) { _ = try runStatements(advisedIn: refusal) }
                continue
            }
            guard refusal.contains("wolfscale bridge prepare") else { return refusal }
            try prepare(site, options: refusal.contains("--renumber") ? Self.numberOptions(in: refusal, at: site) : nil)
        }
        throw LabError("\(agent.id) still asks for `bridge prepare`")
    }

    private func waitForStatus(naming command: String) throws {
        try Lab.eventually("site B follows, or status names `\(command)`", every: .seconds(1)) {
            try lab.agentB.status().database.state == "replica" || status(.b).contains(command)
        }
    }

    public func waitUntilHealthy() throws {
        try Lab.eventually("the bridge is healthy", every: .milliseconds(500)) {
            let states: [String] = try [lab.agentA, lab.agentB].map { try $0.status().database.state }
            guard Set(states) == ["primary", "replica"] else { throw LabError("\(states)") }
            return try status(states[0] == "primary" ? .a : .b).hasPrefix("Healthy")
        }
    }

    func status(_ site: Site) throws -> String {
        try Lab.run(
            agent(site).agent, ["status", "--config", agent(site).configuration], expecting: nil, within: .seconds(60)
        ).output
    }

    // MARK: Site B's data

    public func adopt() throws {
        var options: [String] = []
        for _ in 1...Self.attemptsMax {
            let (succeeded, output): (Bool, String) = try attempt(["bridge", "adopt", "--yes"] + options, at: .b)
            if succeeded { return }
            if try runStatements(advisedIn: output) { continue }
            guard options.isEmpty, output.contains("--from") else { throw Self.deadEnd(output) }
            options = [
                "--from", "\(native.source.login.user)@\(native.source.address)", "--password-file", passwordFile,
            ]
        }
        throw LabError("`bridge adopt` still refuses")
    }

    public func reload() throws {
        for _ in 1...Self.attemptsMax {
            let (succeeded, output): (Bool, String) = try attempt(["bridge", "reload", "--yes"], at: .b)
            if succeeded { return }
            if try runStatements(advisedIn: output) { continue }
            guard output.contains("wolfscale bridge adopt") else { throw Self.deadEnd(output) }
            return try adopt()
        }
        throw LabError("`bridge reload` still refuses")
    }

    /// - Returns: Whether the advice had any statement.
    private func runStatements(advisedIn advice: String) throws -> Bool {
        let steps: [(Substring, Substring, Substring)] = advice.matches(of: /[Oo]n (\S+:\d+) run: (.*)/).map(\.output)
        for (_, address, statements) in steps { try run(sql: String(statements), on: server(at: String(address))) }
        return !steps.isEmpty
    }

    private func server(at address: String) throws -> GaleraNode {
        guard let node = (lab.a.nodes + lab.b.nodes + native.servers).first(where: { $0.address == address }) else {
            throw LabError("the advice names \(address), which is no server of this lab")
        }
        return node
    }

    // MARK: Commands

    /// Runs a command of `wolfscale` that must succeed.
    ///
    /// - Parameter site: Whose configuration it gets, if any.
    public func run(_ arguments: [String], at site: Site?) throws {
        let (succeeded, output): (Bool, String) = try attempt(arguments, at: site)
        guard succeeded else { throw LabError("`\(arguments.prefix(2).joined(separator: " "))` failed: \(output)") }
    }

    public func attempt(_ arguments: [String], at site: Site?) throws -> (succeeded: Bool, output: String) {
        let configuration: [String] = site.map { ["--config", agent($0).configuration] } ?? []
        record((site.map { "\($0): " } ?? "") + "wolfscale " + arguments.joined(separator: " "))
        let (status, output): (Int32, String) = try Lab.run(
            agent(site ?? .a).agent, arguments + configuration, expecting: nil, within: .seconds(240))
        transcript.append(output + "exit \(status)")
        return (status == 0, output)
    }

    @discardableResult
    public func run(sql: String, on node: GaleraNode) throws -> String {
        record("\(node.name): \(sql)")
        return try node.runClient("mariadb", ["--skip-column-names", "-e", sql])
    }

    func record(_ step: String, _ output: String...) { transcript += ["$ [\(Date())] \(step)"] + output }

    private static func deadEnd(_ refusal: String) -> LabError {
        LabError("a refusal has no usable advice: \(refusal)")
    }
}
