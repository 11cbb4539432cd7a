import APIModel
import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import Reconciler
import WANLink

extension Configuration {
    /// Marks the data directory of an agent that must never run again. It is empty until its site is cleaned up, and
    /// then has the ``SiteRemovalReport``.
    fileprivate var removalRecord: String { node.dataDirectory + "/removed.json" }

    package var hasLeftBridge: Bool { FileManager.default.fileExists(atPath: removalRecord) }
}

/// Removes a bridge from the nodes of one site, with the agent's own account. It can be repeated. Blocks.
///
/// It never changes `read_only`: the primary site stays writable, and no second site becomes so.
package struct SiteRemoval: Sendable {
    private let configuration: Configuration
    private let request: SiteRemovalRequest

    private static let channel: SQL = SQL(literal: ChannelSource.bridgeChannel)

    package init(_ configuration: Configuration, _ request: SiteRemovalRequest) {
        self.configuration = configuration
        self.request = request
    }

    /// Reports what ``finish()`` would do. Throws if native replication could not start.
    package func preview() throws -> SiteRemovalReport { try finished ?? run(isDryRun: true) }

    /// Keeps the agent from starting again.
    package func begin() throws {
        guard !configuration.hasLeftBridge else { return }
        try DurableFile.write("", to: configuration.removalRecord)
        DurableFile.giveToOwnerOfFolder(configuration.removalRecord)
    }

    /// The agent must have stopped working on the site.
    package func finish() throws -> SiteRemovalReport {
        if let finished { return finished }
        let report: SiteRemovalReport = try run(isDryRun: false)
        if report.failures.isEmpty {
            try DurableFile.write(Array(try JSONEncoder().encode(report)), to: configuration.removalRecord)
        }
        return report
    }

    /// The report of an earlier run that left nothing for another one.
    private var finished: SiteRemovalReport? {
        guard let data = FileManager.default.contents(atPath: configuration.removalRecord),
            var report = try? JSONDecoder().decode(SiteRemovalReport.self, from: data)
        else { return nil }
        report.steps = []
        return report
    }

    private func run(isDryRun: Bool) throws -> SiteRemovalReport {
        var report: SiteRemovalReport = SiteRemovalReport(member: configuration.node.id)
        if configuration.node.role.hasDatabase { try cleanNodes(&report, isDryRun: isDryRun) }
        report.remaining.append(
            "On the agent's host, remove the package. \(configuration.node.dataDirectory) keeps the certificates and "
                + "any exports of orphans." + (configuration.makesBackups ? " Keep the key of the backups." : ""))
        return report
    }

    private func cleanNodes(_ report: inout SiteRemovalReport, isDryRun: Bool) throws {
        let login: SQLLogin = try SQLLogin(agentOf: configuration)
        let survey: GaleraSurvey = GaleraSurvey(from: configuration.galeraAddresses, login: login)
        defer { survey.close() }
        let again: String = "run `wolfscale bridge remove` on the host of \(configuration.node.id)"
        let missing: [String] =
            survey.sessions.failures.map { "\($0.address) does not answer (\($0.error.message))" } + survey.unreadable
            + survey.sessions.unreachableMembers
        report.failures += missing.map { "\($0). When that node runs, \(again)." }
        let handover: NativeHandover? = try request.source.map { try NativeHandover(to: $0, in: survey) }
        for node in survey.nodes {
            do { try clean(node, survey[node].session, &report, isDryRun: isDryRun) } catch {
                report.failures.append("\(node.name) is not cleaned up (\(error.message)). To try again, \(again).")
            }
        }
        if let handover {
            report.steps.append(handover.summary)
            do { if !isDryRun { try handover.start() } } catch { report.failures.append("\(error)") }
        }
        // Other servers rely on the GTIDs that this site logs now.
        let keepsSettings: Bool = request.keepSettings == true || !survey.nodes.topology.replicas.isEmpty
        report.remaining += instructions(for: survey.nodes, keepsSettings: keepsSettings)
        // The account is needed for the next attempt.
        guard missing.isEmpty else { return }
        undoPreparation(as: login, keepsSettings: keepsSettings, &report, isDryRun: isDryRun)
    }

    private func clean(_ node: SurveyedNode, _ session: SQLSession, _ report: inout SiteRemovalReport, isDryRun: Bool)
        throws(SQLError)
    {
        if !isDryRun { try Self.endFencingStatements(session) }
        guard node.seen.channel != nil else { return }
        report.steps.append("remove the bridge's replica channel from \(node.name)")
        if isDryRun { return }
        try session.query("STOP SLAVE \(Self.channel)")
        try session.queryChannels("RESET SLAVE \(Self.channel) ALL")
    }

    /// Ends the lease timers and fence guards, which outlive the agent. One poll can miss a statement between two steps.
    private static func endFencingStatements(_ session: SQLSession) throws(SQLError) {
        let noSuchThread: UInt32 = 1094
        for _ in 1...4 {
            for thread in try ServerThread.own(session)
            where thread.statement.contains(/wolfscale (lease|fence|superseded)/) {
                try session.attempt("KILL \(thread.id)", tolerating: noSuchThread)
            }
            try session.query("DO SLEEP(0.02)")
        }
    }

    private func undoPreparation(
        as login: SQLLogin, keepsSettings: Bool, _ report: inout SiteRemovalReport, isDryRun: Bool
    ) {
        var preparation: GaleraSitePreparation = GaleraSitePreparation(
            configuration: configuration, administrator: login, say: { _ in })
        preparation.isDryRun = isDryRun
        do {
            let outcome: GaleraSitePreparation.Reversal = try preparation.reverse(
                keepsSettings: keepsSettings, acceptsNewUUID: true, confirm: { _ in })
            if outcome.hasSettings { report.steps.append("restore the nodes' earlier settings") }
            if outcome.hasAccounts { report.steps.append("drop the agent's account") }
            guard !outcome.remainingAccounts.isEmpty, !isDryRun || !outcome.hasAccounts else { return }
            report.remaining.append(
                "The agent's account was made earlier, or from another host. Unless you need it, run on every node: "
                    + "SET SESSION wsrep_on = OFF, sql_log_bin = 0; DROP USER "
                    + outcome.remainingAccounts.joined(separator: ", "))
        } catch {
            report.failures.append(
                "The nodes keep the agent's account and settings (\(error)). To remove them with an administrator's "
                    + "login, run `wolfscale bridge prepare --undo` on the host of \(configuration.node.id).")
        }
    }

    private func instructions(for nodes: [SurveyedNode], keepsSettings: Bool) -> [String] {
        let isPrimary: Bool = !nodes.allSatisfy(\.seen.isReadOnly)
        let file: String = LinuxFamily.current.optionFile
        let change: String =
            keepsSettings
            ? "delete \(isPrimary ? "read_only and " : "")skip_slave_start from \(file), and keep the rest for replication"
            : "delete \(file)"
        var lines: [String] = [
            "On every node, \(change)." + (isPrimary ? " Until then, a node that restarts stays read-only." : "")
        ]
        if !nodes.isEmpty, !isPrimary, request.source == nil {
            lines.append(
                "The nodes stay read-only, and run no scheduled events. To use them, run on each: "
                    + "SET GLOBAL read_only = OFF")
        }
        lines.append(
            "The tables mysql.wolfscale_*, any database wolfscale and any account \(GaleraAPIAccount.user) stay. You may "
                + "drop them, unless that account is the definer of something.")
        return lines
    }
}
