import ClusterCore
import Config
import MariaDBClient
import Platform
import Probes

/// Runs `wolfscale bridge prepare`: carries out a ``PreparationPlan``, and creates the agent's account. It is safe to
/// repeat, and records how to undo each change before it makes any.
package struct GaleraSitePreparation {
    private let configuration: Configuration
    private let administrator: SQLLogin
    private let say: (String) -> Void
    /// The site's unique number, which becomes its GTID domain unless it has one.
    package var number: UInt32?
    /// Whether ``number`` also replaces a GTID domain that the cluster has.
    package var renumbers: Bool = false
    /// The host patterns of the agent's account; empty for the addresses of this host.
    package var accountHosts: [String] = []
    /// The features whose privileges the agent's account gets; empty if the administrator named none.
    package var features: [BridgeFeature] = []
    package var isDryRun: Bool = false
    /// Keeps status from warning that the nodes have started without the option file, until they start again.
    package var expectsOptionFile: Bool = false

    package init(configuration: Configuration, administrator: SQLLogin, say: @escaping (String) -> Void) {
        self.configuration = configuration
        self.administrator = administrator
        self.say = { say($0.escapingControlCharacters()) }
    }

    package struct RemainingSetup {
        /// The text to put into the option file of every node.
        package var optionFile: String
        /// The nodes that need a restart with the new option file.
        package var restarts: [String]
        package var isOrdinaryServer: Bool
        package var domain: UInt32
        /// The changes that were made, or that would be in a dry run, each with the node's address.
        package var changes: [(node: String, summary: String)]
    }

    package func run(for agent: SQLLogin) throws -> RemainingSetup {
        let survey = try connect()
        defer { survey.close() }
        let earlier = try PreparationRecord.load(configuration)
        let plan = try plan(survey.nodes, after: earlier)
        let account = try GaleraAgentAccount(
            agent, hosts: accountHosts, features: grantedFeatures(plan), nodes: survey.sessions.nodes)
        // Accounts come first: a password policy or a missing privilege then fails before any setting has changed.
        let changes =
            try survey.nodes.flatMap { node in try account.changes(on: survey[node]).map { (node, $0) } }
            + survey.nodes.flatMap { node in plan.changes(on: node).map { (node, $0) } }
            + siteRecordChanges(survey, plan)
        if !isDryRun, !changes.isEmpty || expectsOptionFile { record(changes, of: plan, after: earlier) }
        let keepsDomain: Bool = survey.nodes[0].loggingDomain == plan.domain
        let closer = isDryRun || keepsDomain || plan.isOrdinaryServer ? nil : try FormerDomainCloser(survey)
        for (node, change) in changes {
            try apply(change.summary, on: node.name) { () throws(SQLError) in
                try survey[node].runLocally(change.statements)
            }
        }
        let alignment = GTIDAlignment(survey: survey)
        if try alignment.isNeeded(for: plan, isInBridge: configuration.hasLog) {
            say("\(isDryRun ? "would " : "")align the nodes' GTIDs, by a write to \(MarkerTransactionTable.table)")
            if !isDryRun { try alignment.align(in: plan.domain) }
        }
        if !isDryRun, survey.nodes.hasMixedServerIDs, let warning = alignment.shiftWarning() { say(warning) }
        if let warning = try closer?.finish() { say(warning) }
        for note in try plan.notes + survey.sessions.nodes.flatMap(account.notes) { say(note) }
        if plan.isOrdinaryServer, !isDryRun {
            let server: GaleraNodeSessions.ConnectedNode = survey.sessions.nodes[0]
            try RedoLogProbe.awaitSync(server.session)
            if plan.restarts.isEmpty, let sessions = try OrdinaryServerSetup.outdatedSessions(on: server) {
                say(sessions)
            }
        }
        return RemainingSetup(
            optionFile: plan.optionFile, restarts: plan.restarts, isOrdinaryServer: plan.isOrdinaryServer,
            domain: plan.domain, changes: changes.map { ($0.name, $1.summary) })
    }

    /// On an ordinary server, choosing a GTID needs `BINLOG REPLAY`, which comes with repairs.
    private func grantedFeatures(_ plan: PreparationPlan) -> [BridgeFeature] {
        plan.isOrdinaryServer && !features.isEmpty ? features + [.repair] : features
    }

    private func siteRecordChanges(_ survey: GaleraSurvey, _ plan: PreparationPlan) throws -> [(
        SurveyedNode, NodeChange
    )] {
        guard plan.isOrdinaryServer, case let node = survey.nodes[0] else { return [] }
        let known: OrdinaryServerProbe.SiteRecord? = try .read(survey[node].session)
        return OrdinaryServerSetup.recording(known, domain: plan.domain, on: node).map { [(node, $0)] } ?? []
    }

    /// Reverses the recorded changes, newest first. After a failure, the next call continues where this one stopped.
    ///
    /// - Parameter confirm: Called with the effect on replicas, if there is one. It throws to cancel.
    /// - Returns: The agent's accounts that remain, because the record does not have their creation.
    package func undo(confirm: (String) throws -> Void) throws -> [String] {
        guard try PreparationRecord.load(configuration) != nil else {
            throw CLIError(
                "there is nothing to undo: `wolfscale bridge prepare` has recorded no changes in "
                    + PreparationRecord.path(configuration))
        }
        return try reverse(keepsSettings: false, confirm: confirm).remainingAccounts
    }

    struct Reversal {
        /// Whether settings were restored, and whether accounts were dropped.
        var hasSettings: Bool
        var hasAccounts: Bool
        var remainingAccounts: [String]
    }

    /// - Parameter acceptsNewUUID: For the agent's own login, which no other cluster admits. A bootstrap may have changed
    ///   the UUID since the record was made.
    func reverse(keepsSettings: Bool, acceptsNewUUID: Bool = false, confirm: (String) throws -> Void) throws -> Reversal
    {
        let path = PreparationRecord.path(configuration)
        let survey = try connect()
        defer { survey.close() }
        var record: PreparationRecord =
            try PreparationRecord.load(configuration)
            ?? PreparationRecord(cluster: PreparationRecord.name(of: survey.nodes[0]), domain: 0)
        guard acceptsNewUUID || record.describes(survey.nodes[0]) else {
            throw CLIError(
                """
                \(path) belongs to another Galera cluster (\(record.cluster)); nothing was changed. Check that \
                [[galera.endpoint]] lists the cluster that was prepared on this host
                """)
        }
        if keepsSettings {
            record.changes.removeAll(where: \.isSetting)
            record.changesGTIDs = false
        }
        let undone: [PreparationRecord.Entry] = record.changes
        let replicas = survey.nodes.topology.replicas.map(\.address)
        if record.changesGTIDs, !replicas.isEmpty, !isDryRun {
            try confirm(
                "The replicas \(replicas.joined(separator: ", ")) will receive this cluster's writes in its former GTID "
                    + "domain. One whose DO_DOMAIN_IDS lacks that domain would silently skip them.")
        }
        let leavesDomain = record.changesGTIDs && !isDryRun && survey.nodes[0].loggingDomain == record.domain
        let closer = leavesDomain && !survey.nodes[0].seen.isOrdinaryServer ? try FormerDomainCloser(survey) : nil
        // The sessions are opened first, because the account that they use may be among those that are dropped.
        let sessions: [SQLSession] = try survey.sessions.nodes.map { try $0.openLocalSession() }
        defer { for session in sessions { session.close() } }
        for (index, change) in record.changes.enumerated().reversed() {
            guard let place = survey.sessions.nodes.firstIndex(where: { $0.name == change.node }) else { continue }
            try apply("undo \"\(change.summary)\"", on: change.node) { () throws(SQLError) in
                for statement in change.undo { try sessions[place].query(statement) }
            }
            record.changes.remove(at: index)
            if !isDryRun { try record.save(configuration) }
        }
        if let closer {
            if let warning = try closer.finish() { say(warning) }
            say("open sessions keep their gtid_domain_id, so reconnect the applications before a replica changes nodes")
        }
        for node in Set(record.changes.map(\.node)).sorted() {
            say("\(node) is not in the cluster. If it returns, run this command again")
        }
        if !isDryRun, record.changes.isEmpty { try DurableFile.remove(path) }
        let user: String = configuration.database.user
        let accounts: [String] = try survey.sessions.nodes[0].session
            .query("SELECT Host FROM mysql.global_priv WHERE User = \(value: user)").rows
            .map { GaleraAccountName(user: user, host: $0[0] ?? "").quoted.text }
        return Reversal(
            hasSettings: undone.contains(where: \.isSetting), hasAccounts: undone.contains(where: \.isNewAccount),
            remainingAccounts: accounts)
    }

    private func connect() throws(CLIError) -> GaleraSurvey {
        try GaleraSurvey(ofAllNodesAt: configuration.galeraAddresses, administrator: administrator)
    }

    private func plan(_ nodes: [SurveyedNode], after earlier: PreparationRecord?) throws(CLIError) -> PreparationPlan {
        var numbering = PreparationPlan.Numbering(
            number: number, replacesDomain: renumbers, isInBridge: configuration.hasLog)
        if configuration.hasLog {
            guard !renumbers else {
                throw CLIError("this site is part of a bridge, so its GTID domain cannot change; leave out --renumber")
            }
            numbering.established =
                earlier?.domain ?? nodes.first { $0.hasGTIDMode && ($0.seen.domain != 0 || !$0.seen.isOrdinaryServer) }?
                .seen.domain ?? number ?? 1
        } else if earlier?.describes(nodes[0]) == true {
            numbering.established = earlier?.domain
        }
        let plan = PreparationPlan(nodes, numbering)
        guard plan.obstacles.isEmpty else {
            throw CLIError(
                (plan.obstacles + ["No node was changed"]).joinedAsLines())
        }
        return plan
    }

    /// If `data_dir` is not writable, as in some containers, the output serves as the record.
    private func record(
        _ changes: [(SurveyedNode, NodeChange)], of plan: PreparationPlan, after earlier: PreparationRecord?
    ) {
        var record = PreparationRecord(cluster: PreparationRecord.name(of: plan.nodes[0]), domain: plan.domain)
        if let earlier, earlier.cluster == record.cluster { record = earlier }
        (record.domain, record.changesGTIDs) = (plan.domain, record.changesGTIDs || plan.changesGTIDs)
        let entries = changes.map { PreparationRecord.Entry(node: $0.name, summary: $1.summary, undo: $1.undo) }
        if expectsOptionFile, !configuration.hasLog { record.runsBeforeSetup = Set(plan.nodes.map(\.seen.nodeID)) }
        record.changes += entries.filter { !record.changes.contains($0) }
        do { try record.save(configuration) } catch {
            say("warning: --undo will not know these changes, so keep this output: \(error)")
        }
    }

    private func apply(_ summary: String, on node: String, _ statements: () throws(SQLError) -> Void) throws(CLIError) {
        say("\(node): \(isDryRun ? "would " : "")\(summary)")
        guard !isDryRun else { return }
        do { try statements() } catch {
            throw CLIError("cannot \(summary) on \(node): \(error). It is safe to run this command again")
        }
    }
}
