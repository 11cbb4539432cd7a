import Foundation
import Synchronization

/// Two sites with trials, and the manual's steps that make a bridge of them. A step throws ``SettingRefusal`` if the
/// agent refuses trials by name.
final class TrialBridge {
    let installation: InstallationLab
    private(set) var sites: [BridgeOperator.Site: TrialSite] = [:]
    private let files: TrialFiles

    var lab: BridgeLab { installation.bridge }
    var dba: BridgeOperator { installation.dba }
    /// The trials of both sites, each once.
    var trials: [SettingTrial] { self[.a].trials.isEmpty ? self[.b].trials : self[.a].trials }

    init(nodes: Int, files: TrialFiles) throws {
        var cluster: ExistingCluster = ExistingCluster(nodes: nodes)
        // Otherwise `bridge prepare` would restart every node.
        cluster.enableBinlog()
        self.files = files
        installation = try InstallationLab(name: "settings", scenario: InstallationScenario(a: cluster, b: cluster))
        for site in [BridgeOperator.Site.a, .b] { sites[site] = try TrialSite(dba.cluster(site), files: files) }
    }

    subscript(site: BridgeOperator.Site) -> TrialSite {
        guard let found = sites[site] else { preconditionFailure("site \(site) was not created") }
        return found
    }

    /// Writes the nodes' option files and the agents' configurations.
    ///
    /// - Parameter backsUp: Whether site A's agent makes logical backups, and site B's physical ones.
    func configure(_ trials: [SettingTrial], at placed: [BridgeOperator.Site], backsUp: Bool = false) throws {
        let restoreOptions: [String] =
            trials.filter(\.isNeededByRestores).flatMap(\.settings).map { files.expand($0.line) }
        for site in [BridgeOperator.Site.a, .b] {
            let own: [SettingTrial] = placed.contains(site) ? trials : []
            try sites[site]?.configure(own)
            var settings: [String: [String]] = [
                "cluster": [
                    "election_timeout_min_ms = 3000", "election_timeout_max_ms = 6000", "heartbeat_interval_ms = 500",
                ],
                "galera": ["probe_interval_ms = 1000"],
                "log": ["level = \"info\""], "database": ["server_options = \(restoreOptions)"],
            ]
            if backsUp {
                try FileManager.default.createDirectory(
                    atPath: lab.folder + "/backups", withIntermediateDirectories: true)
                settings["backup"] = [
                    "destination = \"\(lab.folder)/backups\"", "log_interval_seconds = 1", "check_days = 0",
                    "method = \"\(site == .a ? "logical" : "physical")\"",
                ]
            }
            for trial in own { settings.merge(trial.agent.mapValues { $0.map(files.expand) }, uniquingKeysWith: +) }
            try lab.configure(dba.agent(site), site == .a ? "voter" : "learner", dba.cluster(site), settings)
        }
    }

    /// Runs `body` for both sites at once, because starting and stopping servers is mostly waiting.
    func atBothSites(_ body: @escaping @Sendable (TrialSite) throws -> Void) throws {
        let failures: Mutex<[any Error]> = Mutex([])
        let both: [TrialSite] = [self[.a], self[.b]]
        DispatchQueue.concurrentPerform(iterations: both.count) { index in
            do { try body(both[index]) } catch { failures.withLock { $0.append(error) } }
        }
        if let failure = failures.withLock({ $0.first }) { throw failure }
    }

    // MARK: The manual's steps

    private struct CheckReport: Decodable {
        struct Finding: Decodable {
            let result: String
            let message: String
        }

        let findings: [Finding]
    }

    func check(_ site: BridgeOperator.Site) throws {
        let tls: [String] = self[site].trials.contains { $0.agent["proxy"] != nil } ? ["--tls"] : []
        let command: [String] = ["bridge", "check", dba.cluster(site).nodes[0].address, "--json"]
        let (succeeded, output): (Bool, String) = try dba.attempt(command + tls + dba.adminOptions, at: nil)
        if succeeded { return }
        let report: CheckReport? = try? JSONDecoder().decode(CheckReport.self, from: Data(output.utf8))
        let failed: String? = report?.findings.filter { $0.result == "failed" }.map(\.message).joined(separator: "\n")
        let message: String = failed ?? SettingRefusal.error(in: output)
        throw SettingRefusal(by: "bridge check", message, among: self[site].trials)
            ?? LabError("`bridge check` fails at site \(site), and names no trial: \(failed ?? output)")
    }

    /// Prepares the site, and starts its agent.
    func setUp(_ site: BridgeOperator.Site) throws {
        try refusable("bridge prepare") { try dba.prepare(site) }
        try refusable(site == .a ? "the start" : "the join") {
            try dba.startAgent(site, site == .a ? .bootstrap : .join(lab.joinAddress))
        }
    }

    private func refusable(_ step: String, _ body: () throws -> Void) throws {
        do { try body() } catch {
            throw SettingRefusal(by: step, SettingRefusal.error(in: "\(error)"), among: trials) ?? error
        }
    }

    /// Gives site B the options that describe site A's files, as the manual demands for a seed.
    func matchFileOptions() throws {
        let own: [SettingTrial] = self[.b].trials
        guard own.isEmpty || self[.a].trials.isEmpty else { return }
        let matched: [SettingTrial] = own.filter { !$0.isFormat } + self[.a].trials.filter(\.describesFiles)
        try sites[.b]?.configure(matched)
    }

    /// Seeds the stopped node, whose data directory is empty, from site A.
    func seed(_ node: GaleraNode) throws {
        let command: [String] = ["bridge", "seed", lab.joinAddress, "--datadir", node.data]
        dba.record("wolfscale " + command.joined(separator: " "))
        // As on the node's host, MariaDB's programs find the node's option file.
        let (status, output): (Int32, String) = try Lab.run(
            Lab.agent, command, environment: ["MARIADB_HOME": node.folder], expecting: nil, within: .seconds(180))
        dba.record("exit \(status)", output)
        if status == 0 { return }
        let hasReceived: Bool = output.contains("preparing the files")
        let candidates: [SettingTrial] = hasReceived ? trials.filter(\.showsOnlyInCopy) : trials
        guard let refusal = SettingRefusal(by: "the seed", SettingRefusal.error(in: output), among: candidates),
            !FileManager.default.fileExists(atPath: node.data + "/mysql")
        else { throw LabError("the seed has failed: \(output)") }
        throw refusal
    }

    /// Makes a backup with the method of the site's agent. The site must be the standby.
    func backUp(at site: BridgeOperator.Site) throws {
        try refusable("the backup") { try dba.run(["backup", "now"], at: site) }
        let method: String = site == .a ? "logical" : "physical"
        let newest: ListedBackup? = try dba.agent(site).listBackups().max { $0.id < $1.id }
        guard newest?.method == method else { throw LabError("the newest backup is not \(method): \(newest as Any)") }
    }
}
