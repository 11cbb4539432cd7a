import APIModel
import Platform
import Probes
import Reconciler

/// The site's part of `GET /metrics`. docs/reference/metrics.md lists the metrics.
extension GaleraBackend {
    package var metrics: [MetricFamily] {
        let own = siteStatus
        return nodeMetrics(own.nodes) + replicationMetrics(own) + rowCheck.metrics
    }

    private func nodeMetrics(_ nodes: [GaleraNodeStatus]) -> [MetricFamily] {
        let verdicts = GaleraNodeVerdict.allCases.map(\.rawValue)
        func each(
            _ kind: MetricFamily.Kind, _ name: String, _ help: String, _ value: (GaleraNodeStatus) -> Double?
        ) -> MetricFamily {
            .each(kind, "wolfscale_galera_\(name)", help, nodes) { node in
                value(node).map { (["endpoint": node.endpoint], $0) }
            }
        }
        return [
            .each(
                .gauge, "wolfscale_galera_verdict", "1 for the current verdict on the node.",
                nodes.flatMap { node in verdicts.map { (node, $0) } }
            ) { (["endpoint": $0.0.endpoint, "verdict": $0.1], $0.0.verdict == $0.1 ? 1 : 0) },
            each(.gauge, "in_use", "1 for the node that the bridge uses.") { $0.inUse ? 1 : 0 },
            each(.gauge, "read_only", "1 where read_only is on.") { $0.readOnly ? 1 : 0 },
            each(.gauge, "receive_queue", "Write sets that the node has received but not applied.") {
                Double($0.receiveQueue)
            },
            each(.counter, "flow_control_paused_seconds_total", "How long flow control has paused the node.") {
                Double($0.flowControlPausedNs) / 1e9
            },
            each(.gauge, "rtt_seconds", "Round trip to the node.") { $0.roundTripMS.map { $0 / 1_000 } },
            .each(
                .gauge, "wolfscale_galera_binlog_retention_seconds", "binlog_expire_logs_seconds; 0 is forever.",
                site.endpoints
            ) { node in node.observation.map { (["endpoint": node.name], Double($0.binlogRetentionSeconds)) } },
        ]
    }

    private func replicationMetrics(_ own: BridgeSiteStatus) -> [MetricFamily] {
        [
            .gauge(
                "wolfscale_bridge_capture_lag_seconds", "Age of the oldest write that is only in the nodes' binlogs.",
                unshipped.captureLagSeconds),
            .gauge(
                "wolfscale_bridge_at_risk_seconds", "Age of the oldest write that no other member has on disk.",
                unshipped.atRiskSeconds),
            .counter(
                "wolfscale_bridge_errant_total",
                "Transactions that are not shipped, because only one node has them or another source wrote them.",
                own.capture?.errant ?? 0),
            .gauge(
                "wolfscale_bridge_misses_writes", "1 while some writes of this site do not reach the other one.",
                monitor.problem?.isAlarm ?? false),
            .gauge(
                "wolfscale_bridge_capture_paused", "1 while the bridge waits for room in the log.",
                own.capture?.paused ?? false),
            .gauge(
                "wolfscale_bridge_drill", "1 while this site is in a drill, or catches up after one.",
                drillStatus.state.isSetAside || drillStatus.state == .catchingUp),
            .gauge(
                "wolfscale_bridge_drill_failing", "1 while a step of this site's drill fails.",
                drillStatus.state != .finished && drillStatus.failure != nil),
            .gauge(
                "wolfscale_bridge_channel_running", "1 while the replica channel runs.", own.channel?.running ?? false),
            .gauge(
                "wolfscale_bridge_channel_parallel",
                "1 while the standby site's parallel appliers get small batches, to overlap disk reads. It needs no action.",
                channel.isParallel),
            .gauge(
                "wolfscale_bridge_channel_lag_seconds", "How far the replica channel is behind.",
                own.capture == nil ? lagSeconds : nil),
        ]
    }
}
