import APIModel
import Platform

/// Checks, shows and takes one action of a ``SiteRepairPlan``.
struct RepairStep {
    enum Result {
        case done
        /// The command is a dry run.
        case planned
        /// The action was refused, or did not succeed. The next alternative may.
        case failed(CLIError)
    }

    private let action: SiteRepairPlan.Action
    private let plan: SiteRepairPlan
    private let api: LocalAgentClient
    private let sites: BridgeSites
    private let options: PlanOptions

    init(
        _ action: SiteRepairPlan.Action, of plan: SiteRepairPlan, api: LocalAgentClient, sites: BridgeSites,
        options: PlanOptions
    ) {
        self.action = action
        self.plan = plan
        self.api = api
        self.sites = sites
        self.options = options
    }

    private var site: String { sites.label(of: plan.member) }
    private var primary: String { sites.primary?.siteLabel ?? "the primary site" }

    /// Throws if the administrator declines, or if it is unknown what has happened.
    func run() async throws -> Result {
        let steps: [String]
        do { steps = try await preview() } catch { return try Self.failure(error) }
        let cause: String = plan.problem.map { "\(site): \($0.reason.asSentence)" } ?? "\(site) has no known problem."
        // Writes that are kept, and rows that are not saved, are the administrator's decision.
        let isRisky: Bool = plan.caution != nil || action == .keepOwnWrites || action == .reload
        let lines: [String] = [cause, "Repair \(site):"] + (steps + [plan.caution].compactMap(\.self)).bulleted
        guard try options.confirm(lines, needs: isRisky ? .always : .atTerminal) else { return .planned }
        do { try await perform() } catch let error as CLIError { return try Self.failure(error) }
        return .done
    }

    /// An agent that is busy or out of reach is no reason for a more expensive repair.
    private static func failure(_ error: CLIError) throws(CLIError) -> Result {
        if error.isTemporary || error.isOutcomeUnknown { throw error }
        return .failed(error)
    }

    private func call<Response: Decodable>(
        _ method: LocalAgentClient.Method, _ path: String, _ body: (any Encodable & Sendable)? = nil,
        timeout: Duration = LocalAgentClient.surveyTimeout
    ) async throws(CLIError) -> Response {
        try await api.call(method, LocalAgentClient.path(path, at: plan.member), body: body, timeout: timeout)
    }

    // MARK: The plan

    private func preview() async throws(CLIError) -> [String] {
        switch action {
        case .retry: return ["Check its transactions against the bridge's log again, and continue. No row is replaced."]
        case .keepOwnWrites:
            return ["Keep the writes that only \(site) has, and continue. They are never sent to another site."]
        case .resolveOrphans: preconditionFailure("OrphanRecovery resolves orphans")
        case .repairTables:
            let tables: String = plan.tables.isEmpty ? "all tables" : plan.tables.joined(separator: ", ")
            let others: [String] = sites.standbys.count > 1 ? ["The other standby sites are treated alike."] : []
            return [
                "Compare \(tables) with \(primary), on every node.",
                "Where rows differ, save them, and replace them with those of \(primary).",
            ] + others
        case .adopt:
            let preview: SiteAdoptionStatus = try await call(.post, "/bridge/adopt", SiteAdoptionRequest(dryRun: true))
            return ["Keep its data, and let the bridge continue where native replication ends."]
                + preview.channels.map { "Remove \($0)." } + preview.warnings + ["Compare it with \(primary)."]
        case .resync:
            let _: SiteDataReloadStatus = try await call(.post, "/bridge/resync", SiteReloadRequest(dryRun: true))
            return [
                "Compare all its data with \(primary). Save what differs, and replace it.",
                "Until that is done, \(site) cannot take over.",
            ]
        case .reload:
            let check: SiteDataReloadStatus = try await call(.post, "/bridge/reload", SiteReloadRequest(dryRun: true))
            return [
                "Drop its data (\(check.preview?.replaced.text ?? "all databases")).",
                "Copy that of \(primary) (\(check.preview?.source.text ?? "all databases")).",
            ]
        }
    }

    // MARK: The action

    private func perform() async throws {
        switch action {
        case .retry, .keepOwnWrites:
            let request: BridgeRetryRequest = BridgeRetryRequest(acceptOrphans: action == .keepOwnWrites ? true : nil)
            let _: BridgeRetryResult = try await call(.post, "/bridge/retry", request, timeout: .seconds(3_600))
        case .resolveOrphans: preconditionFailure("OrphanRecovery resolves orphans")
        case .repairTables:
            for table in plan.tables.isEmpty ? [nil] : plan.tables.map(Optional.some) {
                try await compare(DataVerificationRequest(table: table, repair: true, allNodes: true))
            }
        case .adopt: try await adopt()
        case .resync: try await transfer(by: "/bridge/resync")
        case .reload: try await transfer(by: "/bridge/reload")
        }
    }

    /// Throws if the site still differs afterwards.
    private func compare(_ request: DataVerificationRequest) async throws {
        let started: DataVerificationStatus
        do { started = try await api.call(.post, "/cluster/verify", body: request) } catch {
            throw CLIError(error.description, isTemporary: true)
        }
        var run: VerificationRun = VerificationRun(started: started)
        let status: DataVerificationStatus = try await options.follower.follow {
            try await api.call(.get, "/cluster/verify") as DataVerificationStatus
        } assess: {
            try run.progress(in: $0)
        }
        for line in status.findings { options.say("  " + line.escapingControlCharacters()) }
        if let failure = status.failure { throw CLIError("the comparison has failed: \(failure)", isTemporary: true) }
        let differing: [String] = status.differences.map(\.node) + (status.definitions ?? []).map(\.node)
        guard !differing.contains(plan.member) else {
            guard request.repair == true else {
                throw CLIError(
                    "\(site) is adopted, but differs from \(primary). If \(primary) is right, run `wolfscale repair \(site)`",
                    isTemporary: true)
            }
            throw CLIError("\(site) still differs from \(primary)")
        }
        if status.repaired?.isEmpty ?? true, differing.isEmpty {
            options.say("  no differences in \(status.tables) \(status.tables == 1 ? "table" : "tables")")
        }
    }

    private func adopt() async throws {
        let _: SiteAdoptionStatus = try await call(.post, "/bridge/adopt", SiteAdoptionRequest())
        let status: SiteAdoptionStatus = try await options.follower.follow {
            try await call(.get, "/bridge/adopt") as SiteAdoptionStatus
        } assess: {
            $0.state == .running ? .running($0.step) : .ended($0)
        }
        for channel in status.channels { options.say("  removed \(channel)") }
        guard status.state == .finished else {
            throw CLIError(status.failure ?? "the agent was restarted; run this command again", isTemporary: true)
        }
        let after: SiteRepairPlan = try await options.follower.follow {
            try await call(.get, "/bridge/repair") as SiteRepairPlan
        } assess: {
            $0.isWaiting ? .running($0.progress) : .ended($0)
        }
        // A delayed site cannot be compared.
        if after.actions == [.repairTables] { try await compare(DataVerificationRequest()) }
    }

    private func transfer(by path: String) async throws {
        let started: SiteDataReloadStatus = try await call(.post, path, SiteReloadRequest())
        let status: SiteDataReloadStatus = try await options.follower.follow {
            try await call(.get, "/bridge/reload") as SiteDataReloadStatus
        } assess: {
            try SiteTransferReport.progress(of: started, in: $0)
        }
        for line in SiteTransferReport.findings(of: status) { options.say("  " + line) }
    }
}
