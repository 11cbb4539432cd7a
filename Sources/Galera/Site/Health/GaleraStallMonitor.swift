import APIModel
import ClusterCore
import Jobs
import Platform
import Probes
import Replication

/// Finds the nodes that hold up their cluster's commits, although Galera lists them as Synced. (I18)
///
/// A node that commits nothing may just be idle. A causal read tells the difference without writing: it returns at
/// once unless the node has a transaction to commit.
@NodeLoop
final class GaleraStallMonitor: GaleraSiteComponent {
    @NodeLoop private final class NodeProgress {
        let reading: Job
        let explaining: Job
        var lastCommitted: UInt64?
        /// When the node was last known to have committed something, or to have nothing to commit.
        var freeAt: ClusterCore.Instant = .zero
        /// When the causal read began that has yet to succeed.
        var waitingSince: ClusterCore.Instant?
        var cause: NodeStallCause?
        var pausedNs: UInt64 = 0
        var pausedSince: ClusterCore.Instant?

        init(_ jobs: JobRunner, _ name: String) {
            reading = jobs.makeJob("checking that \(name) commits")
            explaining = jobs.makeJob("finding why \(name) is stalled", backoff: .fixed(.seconds(2)))
        }
    }

    let site: GaleraSite
    private var progress: [GaleraNodeID: NodeProgress] = [:]

    private static let idleCheckInterval: Duration = .seconds(2)
    private static let stallMax: Duration = .seconds(4)

    init(_ site: GaleraSite) { self.site = site }

    func didProbe(_ node: MonitoredGaleraNode, _ seen: GaleraObservation) {
        let state: NodeProgress = progress[node.id] ?? NodeProgress(jobs, node.name)
        progress[node.id] = state
        let hasCommitted: Bool = exchange(&state.lastCommitted, with: seen.lastCommitted) != seen.lastCommitted
        let isPaused: Bool = exchange(&state.pausedNs, with: seen.flowControlPausedNs) < seen.flowControlPausedNs
        guard !hasCommitted, node.verdict.isSynced else {
            (state.freeAt, state.waitingSince, state.pausedSince, state.cause) = (clock.now, nil, nil, nil)
            return
        }
        state.pausedSince = isPaused ? state.pausedSince ?? clock.now : nil
        if clock.now >= state.freeAt + Self.idleCheckInterval { checkProgress(of: node, state) }
        guard let since = state.waitingSince, clock.now >= since + Self.stallMax / 2 else { return }
        state.explaining.startIfDue { [clock] in
            state.explaining.postpone(by: Self.idleCheckInterval)
            let cause: NodeStallCause? = try await node.connection.stallCause()
            // A statement that began during the stall only waits for its end.
            state.cause = cause.flatMap { .seconds($0.seconds + 1) >= clock.now - since ? $0 : nil }
        } onFailure: { _ in
            state.cause = nil
        }
    }

    private func checkProgress(of node: MonitoredGaleraNode, _ state: NodeProgress) {
        let since: ClusterCore.Instant = state.waitingSince ?? clock.now
        state.waitingSince = since
        state.reading.startIfDue { [clock] in
            let begun: ClusterCore.Instant = clock.now
            do { try await node.connection.awaitCertified() } catch {
                // The server ends a long wait with an error. A quick one, such as a refused login, shows no stall.
                if clock.now >= begun + Self.stallMax { return }
            }
            (state.freeAt, state.waitingSince, state.cause) = (clock.now, nil, nil)
        }
    }

    /// Nil while the cluster commits, or has nothing to commit.
    var stall: GaleraStall? {
        let synced: [(node: MonitoredGaleraNode, state: NodeProgress)] = site.managedNodes.filter(\.verdict.isSynced)
            .compactMap { node in progress[node.id].map { (node, $0) } }
        func lasting(_ since: ClusterCore.Instant?) -> Duration? {
            since.map { clock.now - $0 }.flatMap { $0 >= Self.stallMax ? $0 : nil }
        }
        let stalled: [(node: MonitoredGaleraNode, state: NodeProgress)] = synced.filter {
            lasting($0.state.waitingSince) != nil
        }
        let paused: Duration? = synced.compactMap { lasting($0.state.pausedSince) }.max()
        guard let duration = (stalled.map { lasting($0.state.waitingSince) } + [paused]).compactMap(\.self).max() else {
            return nil
        }
        // Flow control shows before the node that has caused it, so a report without a name waits for one.
        if stalled.isEmpty, site.discovery.unreachedMembers.isEmpty, duration < Self.stallMax * 3 { return nil }
        let explained: (node: MonitoredGaleraNode, state: NodeProgress)? = stalled.first { $0.state.cause != nil }
        return GaleraStall(
            nodes: (explained.map { [$0] } ?? stalled).map(\.node.label),
            silentNodes: site.discovery.unreachedMembers.map(\.name),
            cause: explained?.state.cause?.kind,
            blocksWrites: paused != nil || stalled.contains { $0.node === site.chosen }, duration: duration,
            isOrdinaryServer: site.galeraIdentity?.isOrdinaryServer == true)
    }
}

/// Nodes that do not commit the transactions that their cluster has certified.
struct GaleraStall: Sendable, Equatable {
    /// The nodes that answer the agent, but commit nothing.
    var nodes: [String]
    /// The members of the cluster that do not answer the agent.
    var silentNodes: [String] = []
    var cause: NodeStallCause.Kind?
    /// Whether applications wait already. Otherwise they will, once flow control sets in.
    var blocksWrites: Bool
    var duration: Duration
    var isOrdinaryServer: Bool = false

    /// Whether `/health` fails. Load balancers would only drop the sessions that wait for a large transaction or DDL.
    var isFailure: Bool {
        if case .ddl? = cause { return false }
        return blocksWrites && duration >= .seconds(20)
    }

    func problem(atPrimarySite isPrimary: Bool) -> Problem {
        let names: String = (nodes.isEmpty ? silentNodes : nodes).joined(separator: ", ")
        let evict: String =
            "check the disk and the kernel log (dmesg) of \(names). If the disk hangs, kill mariadbd there or power the "
            + "host off, so that Galera continues without it"
        let (reason, advice): (String, String) =
            switch cause {
            case _ where isOrdinaryServer:
                ("\(names) cannot write its redo log", "check the disk and the kernel log (dmesg) of \(names)")
            case .ddl(let verb, let thread)?:
                (
                    "Galera runs DDL alone, and \(names) is still running the \(verb) statement of thread \(thread)",
                    "wait for the statement, since Galera cannot cancel it safely"
                )
            case .lock(let state)?:
                (
                    "the applier of \(names) waits for a lock (\(state))",
                    "find the lock's holder with SHOW PROCESSLIST on that node, such as a backup or LOCK TABLES, and end it"
                )
            case .hungAppliers(let fix)?:
                (
                    "the appliers of \(names) hang, after a sequence or CREATE TABLE … SELECT from a replica channel "
                        + "(MDEV-38260)",
                    "kill mariadbd on \(names) with SIGKILL, delete grastate.dat in its data directory, and start it, so "
                        + "that it gets a full state transfer. After a plain restart it would hang again, or lack that "
                        + "transaction. If the kill costs the cluster its quorum, follow status before the start. Then "
                        + "upgrade all nodes to MariaDB \(fix)"
                )
            case nil where names.isEmpty:
                (
                    "flow control has paused the cluster",
                    "compare wsrep_flow_control_sent on the nodes, to find the slow one"
                )
            case nil where nodes.isEmpty:
                ("\(names) is in the cluster, but does not answer, as when its disk hangs", evict)
            case nil:
                ("\(names) commits nothing: its disk hangs, or it is applying a very large transaction", evict)
            }
        guard isPrimary else { return Problem(.nodeStalled, reason: reason, advice: advice) }
        return blocksWrites
            ? Problem(.commitsStalled, reason: "no commit completes, because \(reason)", advice: advice)
            : Problem(.nodeStalled, reason: "commits will soon wait, because \(reason)", advice: advice)
    }
}
