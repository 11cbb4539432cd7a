import APIModel
import ClusterCore
import Logging
import Platform
import Probes
import Replication

/// Lets an administrator take single nodes out of service, and reports those who change `read_only` behind the agent.
@NodeLoop
final class NodeServiceControl: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    /// How long a node that was taken out of service stays writable, so that proxies can move their sessions first.
    private static let drainTime: Duration = .seconds(1)

    func isOutOfService(_ endpoint: MonitoredGaleraNode) -> Bool {
        site.memory.outOfService?.contains(endpoint.name) == true
    }

    /// Whether the agent leaves the `read_only` that an administrator has set during a pause.
    func isLeftReadOnly(_ endpoint: MonitoredGaleraNode) -> Bool {
        cluster.isPaused && site.memory.leftReadOnly?.contains(endpoint.name) == true
    }

    func isDrained(_ endpoint: MonitoredGaleraNode) -> Bool {
        isOutOfService(endpoint) && !endpoint.verdict.isUsable && clock.now >= endpoint.tracker.since + Self.drainTime
    }

    /// Lowers the verdict of a node that an administrator does not want to be used.
    func apply(to assessment: GaleraNodeAssessment, of endpoint: MonitoredGaleraNode) -> GaleraNodeAssessment {
        guard assessment.verdict.isUsable else { return assessment }
        if isOutOfService(endpoint) { return GaleraNodeAssessment(.rejecting, "it is out of service") }
        guard isLeftReadOnly(endpoint), assessment.verdict == .healthy else { return assessment }
        return GaleraNodeAssessment(.degraded, "it was made read-only during the pause", isCertain: true)
    }

    /// Runs `wolfscale bridge disable` or `enable`.
    func set(_ request: NodeServiceRequest) throws(AdministrationError) -> MonitoredGaleraNode {
        guard let endpoint = site.node(named: request.node) else {
            let names: String = site.endpoints.map(\.label).joined(separator: ", ")
            throw .notFound(
                reason:
                    "\(request.node) names no single node of this agent's site, which has \(names); give one of those")
        }
        guard isOutOfService(endpoint) == request.inService else { return endpoint }
        if !request.inService {
            let need: BinlogRangeNeededByReader? = site.delegate?.neededBinlogs
            let hasSubstitute: Bool = site.usableNodes.contains {
                $0 !== endpoint && !isOutOfService($0) && $0.candidate(for: need).missing == nil
            }
            guard hasSubstitute else {
                throw .refused(
                    reason: "no other node of this site can take over from \(endpoint.label), so it stays in service. "
                        + "To work on a site's last node, make the other site the primary and stop this agent")
            }
        }
        site.memory.outOfService = (site.memory.outOfService ?? []).symmetricDifference([endpoint.name])
        let text: String = "\(endpoint.label) is \(request.inService ? "back in" : "out of") service"
        logger.notice("\(text)")
        history.record("galera", text)
        return endpoint
    }

    /// Logs a change of a node's setting that the agent, or the node's guard, reverses.
    func reportReversal(of change: String, at endpoint: MonitoredGaleraNode) {
        let wasInConflict: Bool = endpoint.drift.isInConflict(now: clock.now)
        endpoint.drift.recordReversal(at: clock.now)
        let text: String = "another client has set \(change) on \(endpoint.label), and the agent has changed it back"
        logger.warning(
            "\(text). Find the person or tool that does this; see /usr/share/doc/wolfscale/docs/bridge/fence.md")
        // A program that fights every second must not push everything else out of the timeline.
        if !wasInConflict { history.record("galera.setting", text) }
    }

    var warnings: [Problem] {
        site.endpoints.flatMap { endpoint -> [Problem] in
            var warnings: [Problem] = []
            if endpoint.drift.isInConflict(now: clock.now) {
                warnings.append(
                    Problem(
                        .settingConflict,
                        reason: "another client keeps changing read_only or event_scheduler on \(endpoint.label)",
                        action: "changing it back each time",
                        advice: "stop the operator, monitor or script that does this from managing the setting"))
            }
            if isOutOfService(endpoint) {
                warnings.append(
                    Problem(
                        .nodeOutOfService, reason: "the Galera node \(endpoint.label) is out of service",
                        advice:
                            "run `wolfscale bridge enable \(endpoint.name)` there when your work on the node is done"
                    ))
            }
            return warnings
        }
    }
}
