import APIModel
import ClusterCore
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// The primary site's part in admitting, adopting and reloading another site.
@NodeLoop
struct SiteSetupResponder {
    let verification: CrossSiteDataCheck
    let auditor: GTIDAuditor

    private var site: GaleraSite { verification.site }

    /// The answer to a new site that must not join now; nil if it may. A former member is never refused, because it may
    /// be a former primary site that has to be fenced.
    func objection(to applicant: PeerRequest.JoinRequest) async -> PeerAnswer? {
        let cluster = site.cluster
        guard cluster.isLeader, let summary = applicant.summary,
            cluster.membership[id: applicant.id] == nil, applicant.galera?.stateID != site.galeraIdentity?.stateID
        else { return nil }
        do {
            var mismatch: String?
            if let settings = summary.settings, let own = try await site.settings.readCompared() {
                mismatch = SiteSafetyRules.obstacle(toAdmitting: ComparedSettings(settings), to: own)
            }
            guard mismatch != nil || summary.isWritable && summary.isInUse else { return nil }
            guard
                try await cluster.position(through: cluster.committed).excluding(site.ownDomain)[
                    summary.topology.domain] == nil
            else {
                return nil
            }
            if let mismatch { return .refused(reason: mismatch) }
            let reason = SiteSafetyRules.obstacle(
                toAdmitting: summary, to: try await site.summary(waitsForMembers: false), of: site.identity.nodeID)
            return reason.map { .refused(reason: $0) }
        } catch { return .tryLater(reason: "\(error)") }
    }

    func answer(_ request: SiteSetupRequest) async -> PeerAnswer {
        do {
            switch request {
            case .survey(let withSizes):
                var summary = try await site.summary(withSizes: withSizes)
                summary.copyObstacle = await site.privilegeObstacle(to: .send)
                summary.sendsDifferences = true
                summary.comparesConcurrently = true
                if withSizes { summary.settings = try await site.settings.readCompared()?.values }
                return .summary(summary)
            case .mark(let floor): try await mark(above: floor)
            case .retireChannels(let other):
                for channel in try await site.summary().topology.channels(from: other, by: [.direct]) {
                    try await site.native.retire(channel)
                }
            case .verify: verification.scheduleNow()
            case .verifyNow: _ = try verification.begin(DataVerificationRequest())
            }
            return .summary(try await site.summary())
        } catch { return .refused(reason: (error as? AdministrationError)?.reason ?? "\(error)") }
    }

    private func mark(above floor: UInt64) async throws {
        guard case .sourcing(.running(let id), _) = site.state else {
            throw AgentError("its site is \(site.state.name), and ships no writes; see `wolfscale status` there")
        }
        let node = site[id]
        if try await node.connection.lastSequence() < floor {
            return try await auditor.realign(above: floor)
        }
        try await node.connection.commit(.createMarkerTable)
        try await node.connection.commit(.marker)
    }
}
