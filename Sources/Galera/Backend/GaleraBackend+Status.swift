import APIModel
import ClusterCore
import Config
import Jobs
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The site's part of `/status` and `/health`.
extension GaleraBackend {
    package var state: DatabaseServingState { site.state.serving }
    package var lagSeconds: Double? { channel.lagSeconds }

    package var status: NodeStatus.Database {
        NodeStatus.Database(
            mode: "galera", state: site.state.name, endpoint: (site.inUse ?? site.choice.id).map { site[$0].name },
            gtid: site.chosen?.observation?.position.description, writable: monitor.isWritable)
    }

    package var health: NodeRoleHealth {
        let isStalled: Bool = site.isSource && monitor.stalls.stall?.isFailure == true
        if let problem = monitor.problem, isStalled || !problem.isAlarm && !problem.isBrief {
            return .failing(reason: problem.reason)
        }
        if let trouble = site.state.trouble { return .failing(reason: site.named(trouble)) }
        return site.state.isRunning ? .ok : .failing(reason: "the site is \(site.state.name)")
    }

    package var warnings: [Problem] {
        var warnings: [Problem] = [operations.drill.warning, site.rollback.warning, consensus.claims.warning]
            .compactMap(\.self)
        warnings += site.discovery.unreachableMembers.map {
            Problem(
                .nodeUnreachable, reason: $0,
                advice:
                    "check that node's disk and load if it answers slowly, and else its address, the network and the agent's account"
            )
        }
        warnings += site.service.warnings + rowCheck.warnings
        warnings.add(.fencingIncomplete, monitor.fencingWarnings)
        warnings.add(.nodeLocalWrites, monitor.errantWarnings)
        warnings.add(.gtidsShifted, auditor.warnings)
        warnings.add(.siteTopology, monitor.topologyWarnings)
        warnings.add(.scheduledEvents, events.warnings)
        warnings.add(.nodeSetting, site.settings.findings.map(\.message))
        warnings.add(.nodeSetting, channel.limitingSettings)
        warnings.add(.apiPrivileges, apiAccount.warning)
        warnings.add(.siteReload, operations.reload.warning)
        warnings.add(.siteReload, operations.automatic.warning)
        warnings.add(.agentReplacement, replacement.warning)
        return warnings
    }

    package var problem: Problem? {
        if let problem = environment.logProblem(leads: false) { return problem }
        if let problem = monitor.problem, problem.code.blocksOperations { return problem }
        if let problem = site.lossLimit.problem { return problem }
        return operations.urgentProblem ?? monitor.problem.map(operations.explain) ?? rowCheck.differences.problem
    }

    package var details: BackendSpecificStatus {
        var details = BackendSpecificStatus()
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
        let candidates = site.endpoints.map { $0.candidate(for: site.delegate?.neededBinlogs) }
        var status: BridgeSiteStatus = BridgeSiteStatus(
            member: cluster.membership[identity.number]?.id ?? "", site: configuration.node.site,
            state: site.state.name,
            trouble: (operations.resyncProblem ?? monitor.problem)?.reason ?? site.state.trouble.map(site.named),
            domain: site.ownDomain,
            clusterID: site.galeraIdentity?.stateID, nodes: site.endpoints.map(nodeStatus), channel: channelStatus,
            capture: captureStatus, choice: site.inUse.map { GaleraNodeChoice.explain($0, among: candidates) },
            writable: monitor.isWritable, mayBeWritable: site.mayTakeUnseenWrites ? true : nil)
        status.rows = rowCheck.status
        return status
    }

    func nodeStatus(_ endpoint: MonitoredGaleraNode) -> GaleraNodeStatus {
        let seen = endpoint.observation
        let assessment = endpoint.tracker.assessment
        let reason =
            assessment.reason.isEmpty
            ? endpoint.candidate(for: site.delegate?.neededBinlogs).missing : assessment.reason
        return GaleraNodeStatus(
            endpoint: endpoint.name, name: seen?.nodeName ?? "", verdict: assessment.verdict.rawValue,
            reason: reason, inUse: site.inUse == endpoint.id,
            wsrepState: endpoint.isReachable ? seen?.localStateComment ?? "" : "", readOnly: seen?.isReadOnly ?? false,
            receiveQueue: seen?.receiveQueue ?? 0, flowControlPausedNs: seen?.flowControlPausedNs ?? 0,
            gtid: seen?.position.description ?? "", roundTripMS: endpoint.isReachable ? endpoint.roundTripMS : nil)
    }

    private var channelStatus: BridgeReplicaChannelStatus? {
        guard let holder = channel.holder else { return nil }
        let failure = channel.status?.sqlFailure ?? channel.status?.ioFailure
        return BridgeReplicaChannelStatus(
            endpoint: site[holder].name, running: channel.status?.isRunning ?? false,
            secondsBehind: UInt64(channel.lagSeconds),
            error: failure.map { "error \($0.errno): \($0.message)" })
    }

    private var captureStatus: BridgeCaptureStatus? {
        guard site.isSource else { return nil }

        return BridgeCaptureStatus(
            endpoint: capture.isAttached ? site.inUse.map { site[$0].name } : nil, paused: capture.isPaused,
            gtid: capture.captured.description, transactions: capture.intake.transactions, bytes: capture.intake.bytes,
            errant: capture.errantCount)
    }

    private func endpointHealth(_ endpoint: MonitoredGaleraNode) -> GaleraNodeHealthSummary {
        let reason = endpoint.tracker.assessment.reason
        return GaleraNodeHealthSummary(
            endpoint: endpoint.name, healthy: endpoint.verdict.isSynced, inUse: site.inUse == endpoint.id,
            reason: reason.isEmpty ? nil : reason)
    }
}
