import APIModel
import ClusterCore
import Jobs
import Platform
import Probes
import ReplicatedLog
import Replication

/// Surveys the sites for each ``AutomaticOperation`` that is due, and starts it if it still applies and is still due.
@NodeLoop
final class AutomaticOperations: GaleraSiteComponent {
    /// Hands an operation to the runner.
    private typealias Start = @NodeLoop () throws -> Void

    private let runner: SiteOperationRunner
    private let reload: SiteDataReload
    private let adoption: SiteAdoption
    private var surveys: [AutomaticOperation: Job] = [:]
    /// Only a join shows that a cluster with another UUID is meant to be this site.
    private var hasJustJoined: Bool
    /// Why a rebuilt cluster is not being loaded.
    private(set) var warning: String?

    init(_ runner: SiteOperationRunner, _ reload: SiteDataReload, _ adoption: SiteAdoption) {
        self.runner = runner
        self.reload = reload
        self.adoption = adoption
        hasJustJoined = runner.cluster.last == .zero
        for operation in AutomaticOperation.allCases {
            surveys[operation] = jobs.makeJob(
                "the survey before an automatic \(operation)", backoff: .fixed(Self.surveyInterval(of: operation)))
        }
    }

    var site: GaleraSite { reload.site }

    private static func surveyInterval(of operation: AutomaticOperation) -> Duration {
        switch operation {
        case .resumeResync, .resync: .seconds(1)
        case .load, .loadRebuiltSite: .seconds(2)
        case .adopt: .seconds(5)
        }
    }

    /// Why the operation has not started, if its last `attempts` surveys have all failed.
    func failure(of operation: AutomaticOperation, attempts: Int = 1) -> String? {
        surveys[operation].flatMap { $0.consecutiveFailures >= attempts ? $0.failure : nil }
    }

    /// Call this periodically.
    func reconcile() {
        if site.hasExpectedCluster || reload.progress.outcome != nil {
            hasJustJoined = false
            warning = nil
        }
        let policy: SiteOperationPolicy = runner.policy
        for operation in AutomaticOperation.allCases where policy.isDue(operation) {
            guard let job = surveys[operation] else { continue }
            job.startIfDue { [self] in
                job.postpone(by: Self.surveyInterval(of: operation))
                if let start = try await survey(for: operation), runner.policy.isDue(operation) { try start() }
            }
        }
    }

    /// - Returns: Nil if the operation does not apply.
    private func survey(for operation: AutomaticOperation) async throws -> Start? {
        switch operation {
        case .resumeResync:
            return reload.journal.unfinished.map { transfer(.resync($0, isIntact: false), resumes: true) }
        case .resync:
            try await SiteReloadClearance(for: site, mayErase: false).requireResync()
            return transfer(try await reload.planResync())
        case .load: return try await surveyLoad()
        case .loadRebuiltSite: return try await surveyRebuiltSite()
        case .adopt:
            guard try await adoption.isPossibleWithoutCommand() else { return nil }
            return { [self] in
                adoption.prepare(nil)
                runner.start(adoption, isAutomatic: true)
            }
        }
    }

    private func transfer(_ mode: SiteDataReload.Mode, mayErase: Bool = false, resumes: Bool = false) -> Start {
        { [self] in
            try reload.prepare(mode, mayErase: mayErase, isOptional: false, resumes: resumes)
            runner.start(reload, isAutomatic: true)
        }
    }

    private func surveyLoad() async throws -> Start? {
        guard let node = site.chosen else { return nil }
        let isUnfinished: Bool = try await node.connection.hasReloadMarker()
        if !isUnfinished, try await !SiteDataReload.isEmpty(node) { return nil }
        let plan: SiteResyncPlan? = isUnfinished ? reload.journal.latest : nil
        let mayErase: Bool = isUnfinished && plan == nil
        let clearance: SiteReloadClearance = try await SiteReloadClearance(for: site, mayErase: mayErase)
        if isUnfinished, plan == nil, clearance.source.sendsDifferences == true, try await reload.holdsTestData() {
            return transfer(try await reload.planResync(), mayErase: mayErase)
        }
        return transfer(plan.map { .resync($0, isIntact: false) } ?? .copy, mayErase: mayErase, resumes: isUnfinished)
    }

    /// Finds a seeded cluster, or an empty one whose agent has just joined.
    ///
    /// The membership keeps the old cluster's record until the reload replaces it. So the new cluster's GTIDs, which have
    /// restarted, are never compared with the log, and the reload continues the old sequence.
    private func surveyRebuiltSite() async throws -> Start? {
        guard let node = site.endpoints.first(where: { $0.verdict == .mismatched }) else { return nil }
        let isSeeded: Bool = try await reload.copies.seedPosition(at: node.address) != nil
        guard isSeeded || hasJustJoined, try await SiteDataReloadTarget.find(reload.channel).isNew else { return nil }
        if isSeeded { return transfer(.copy) }
        if try await site.summary().contents.isEmpty { return hasJustJoined ? transfer(.copy) : nil }
        warning =
            "this site's Galera cluster was rebuilt and has tables, so it is not loaded automatically. To "
            + "replace them with the primary site's data, run `wolfscale repair \(identity.nodeID)`"
        return nil
    }
}
