import APIModel
import ClusterCore
import Config
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// The site's part of `/status`, `/health` and `/metrics`.
extension GaleraBackend {
    package var state: ServingState { site.state.serving }
    package var lagSeconds: Double? { bridge.channel.lagSeconds }

    package var status: NodeStatus.Database {
        NodeStatus.Database(
            mode: "galera", state: site.state.name, endpoint: (bridge.inUse ?? site.choice.id).map { site[$0].name },
            gtid: site.chosen?.observation?.position.description, writable: site.isWritable)
    }

    package var health: Health {
        if let problem = bridge.monitor.problem, !problem.isAlarm, !problem.isBrief {
            return .failing(reason: problem.reason)
        }
        if let trouble = site.state.trouble { return .failing(reason: site.named(trouble)) }
        return site.state.isRunning ? .ok : .failing(reason: "the site is \(site.state.name)")
    }

    package var warnings: [String] {
        let nodes = site.unreachableMembers + bridge.monitor.fencingWarnings + bridge.monitor.errantWarnings
        let settings = bridge.events.warnings + site.settingFindings.map(\.message)
        return nodes + settings + [reload.warning, bridge.switchover.voteWarning].compactMap { $0 }
    }

    package var problem: MemberProblem? {
        if let fault = environment.logDisk.fault { return MemberProblem(stall: fault, leads: false) }
        guard let problem = bridge.monitor.problem else { return nil }
        if reload.status.state == .running {
            return MemberProblem(reason: problem.reason, action: "loading the other site's data")
        }
        return MemberProblem(reason: problem.reason, action: problem.action, advice: problem.advice)
    }

    package var details: BackendDetails {
        var details = BackendDetails()
        details.missesWrites = bridge.monitor.problem?.isAlarm ?? false
        let otherSites = cluster.others.compactMap { cluster.reports[$0.number]?.content.site }
        details.bridge = BridgeStatus(sites: [siteStatus] + otherSites, links: cluster.others.map(linkStatus))
        details.endpoints = site.endpoints.map(endpointHealth)
        return details
    }

    private func linkStatus(_ member: Member) -> BridgeLinkStatus {
        let link = peers.linkState(of: member.number)
        return BridgeLinkStatus(
            member: member.id, connected: link?.controlConnected ?? false,
            roundTripMS: link?.roundTrip.map { $0 / .milliseconds(1) },
            behind: cluster.progress(of: member.number).map {
                cluster.last - min($0.match, cluster.last)
            },
            lastContactMS: cluster.timeSinceContact(with: member.number).map { UInt64($0 / .milliseconds(1)) })
    }

    var siteStatus: BridgeSiteStatus {
        let candidates = site.endpoints.map { $0.candidate(for: bridge.neededBinlogs) }
        return BridgeSiteStatus(
            member: cluster.membership[identity.number]?.id ?? "", site: configuration.node.site,
            state: site.state.name,
            trouble: bridge.problemReason ?? site.state.trouble.map(site.named), domain: site.ownDomain,
            clusterID: site.galeraIdentity?.stateID, nodes: site.endpoints.map(nodeStatus), channel: channelStatus,
            capture: captureStatus, choice: bridge.inUse.map { EndpointChoice.explain($0, among: candidates) },
            writable: site.isWritable)
    }

    private func nodeStatus(_ endpoint: SiteEndpoint) -> GaleraNodeStatus {
        let seen = endpoint.observation
        let assessment = endpoint.tracker.assessment
        let reason =
            assessment.reason.isEmpty ? endpoint.candidate(for: bridge.neededBinlogs).missing : assessment.reason
        return GaleraNodeStatus(
            endpoint: endpoint.name, name: seen?.nodeName ?? "", verdict: assessment.verdict.rawValue,
            reason: reason, inUse: bridge.inUse == endpoint.id,
            wsrepState: endpoint.isReachable ? seen?.localStateComment ?? "" : "", readOnly: seen?.isReadOnly ?? false,
            receiveQueue: seen?.receiveQueue ?? 0, flowControlPausedNs: seen?.flowControlPausedNs ?? 0,
            gtid: seen?.position.description ?? "", roundTripMS: endpoint.isReachable ? endpoint.roundTripMS : nil)
    }

    private var channelStatus: BridgeChannelStatus? {
        guard let holder = bridge.channel.holder else { return nil }
        let channel = bridge.channel.status
        let failure = channel?.sqlFailure ?? channel?.ioFailure
        return BridgeChannelStatus(
            endpoint: site[holder].name, running: channel?.isRunning ?? false,
            secondsBehind: UInt64(bridge.channel.lagSeconds),
            error: failure.map { "error \($0.errno): \($0.message)" })
    }

    private var captureStatus: BridgeCaptureStatus? {
        guard site.isSource else { return nil }
        let capture = bridge.capture
        return BridgeCaptureStatus(
            endpoint: capture.isAttached ? bridge.inUse.map { site[$0].name } : nil, paused: capture.isPaused,
            gtid: capture.captured.description, transactions: capture.intake.transactions, bytes: capture.intake.bytes,
            errant: capture.errantCount)
    }

    private func endpointHealth(_ endpoint: SiteEndpoint) -> EndpointHealth {
        let reason = endpoint.tracker.assessment.reason
        return EndpointHealth(
            endpoint: endpoint.name, healthy: endpoint.verdict.isSynced, inUse: bridge.inUse == endpoint.id,
            reason: reason.isEmpty ? nil : reason)
    }
}
