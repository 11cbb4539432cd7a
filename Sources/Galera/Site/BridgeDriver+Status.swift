import APIModel
import ClusterCore
import Foundation
import Platform
import Probes
import Replication

/// What a bridge's site says of itself.
extension BridgeDriver {
    package var isSource: Bool {
        switch bridge.state {
        case .sourcing, .draining: true
        case .waiting, .following, .promoting, .fenced, .diverged, .needsCopy, .stopped: false
        }
    }

    /// The endpoint that is captured from, or that has the channel.
    var inUse: EndpointID? {
        switch bridge.state {
        case .sourcing(.running(let id), _), .sourcing(.connecting(let id), _): id
        case .draining(.closing(let id), _, _), .draining(.settling(let id), _, _): id
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .stopped: holder
        }
    }

    var neededBinlogs: BinlogNeed? {
        switch bridge.state {
        case .promoting(.connecting, _), .promoting(.opening, _), .sourcing, .draining:
            (capture.isAttached ? capture.captured : captureStart).map(need)
        case .waiting, .following, .promoting, .fenced, .diverged, .needsCopy, .stopped: nil
        }
    }

    package var databaseStatus: NodeStatus.Database {
        NodeStatus.Database(
            mode: "galera", state: bridge.state.name, endpoint: (inUse ?? site.choice.id).map { site[$0].name },
            gtid: site.chosen?.observation?.position.description, writable: isWritable)
    }

    package var health: Health {
        if let problem, !problem.isAlarm, !problem.isBrief { return .failing(reason: problem.reason) }
        if let trouble = bridge.state.trouble { return .failing(reason: named(trouble)) }
        switch bridge.state {
        case .sourcing(.running, _), .following(.running): return .ok
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .stopped:
            return .failing(reason: "the site is \(bridge.state.name)")
        }
    }

    package var warnings: [String] {
        site.unreachableMembers + fencingWarnings + errantWarnings + eventFailures + settingFindings.map(\.message)
    }

    package func named(_ text: String) -> String {
        var text = text
        for endpoint in site.allEndpoints.reversed() {
            text = text.replacingOccurrences(of: "\(endpoint.id)", with: endpoint.name)
        }
        return text
    }

    package func siteStatus(_ name: String) -> BridgeSiteStatus {
        let identity = identity
        return BridgeSiteStatus(
            member: cluster.membership[settings.number]?.id ?? "", site: name, state: bridge.state.name,
            trouble: problem?.reason ?? bridge.state.trouble.map(named), domain: identity?.domain,
            clusterID: identity?.stateID,
            nodes: site.endpoints.map(nodeStatus), channel: channelStatus, capture: captureStatus,
            choice: choiceReason, writable: isWritable)
    }

    private func nodeStatus(_ endpoint: SiteEndpoint) -> GaleraNodeStatus {
        let seen = endpoint.observation
        let assessment = endpoint.tracker.assessment
        let reason = assessment.reason.isEmpty ? endpoint.candidate(for: neededBinlogs).missing : assessment.reason
        return GaleraNodeStatus(
            endpoint: endpoint.name, name: seen?.nodeName ?? "", verdict: assessment.verdict.rawValue,
            reason: reason, inUse: inUse == endpoint.id,
            wsrepState: endpoint.isReachable ? seen?.localStateComment ?? "" : "", readOnly: seen?.isReadOnly ?? false,
            receiveQueue: seen?.receiveQueue ?? 0, flowControlPausedNs: seen?.flowControlPausedNs ?? 0,
            gtid: seen?.position.description ?? "", roundTripMS: endpoint.isReachable ? endpoint.roundTripMS : nil)
    }

    private var channelStatus: BridgeChannelStatus? {
        guard let holder else { return nil }
        let failure = channel?.sqlFailure ?? channel?.ioFailure
        return BridgeChannelStatus(
            endpoint: site[holder].name, running: channel?.isRunning ?? false, secondsBehind: UInt64(lagSeconds),
            error: failure.map { "error \($0.errno): \($0.message)" })
    }

    /// Why the bridge uses this node and no other.
    private var choiceReason: String? {
        guard let inUse else { return nil }
        return EndpointChoice.explain(inUse, among: site.endpoints.map { $0.candidate(for: neededBinlogs) })
    }

    private var captureStatus: BridgeCaptureStatus? {
        guard isSource else { return nil }
        return BridgeCaptureStatus(
            endpoint: capture.isAttached ? inUse.map { site[$0].name } : nil, paused: capture.isPaused,
            gtid: capture.captured.description, transactions: capture.transactions, bytes: capture.bytes,
            errant: capture.errantCount)
    }

    package var endpointHealth: [EndpointHealth] {
        site.endpoints.map { endpoint in
            let assessment = endpoint.tracker.assessment
            return EndpointHealth(
                endpoint: endpoint.name, healthy: assessment.verdict == .healthy || assessment.verdict == .degraded,
                inUse: inUse == endpoint.id, reason: assessment.reason.isEmpty ? nil : assessment.reason)
        }
    }
}

extension BridgeDriver {
    package var isHandingOver: Bool { if case .draining(.handingOver, _, _) = bridge.state { true } else { false } }

    package func runPeriodicTasks() {
        capture.checkRoom()
        lookForProblem()
        lookAtEvents()
    }
}
