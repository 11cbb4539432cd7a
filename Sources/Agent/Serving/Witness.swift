import APIModel
import ClusterCore
import Foundation
import Keeper
import Logging
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog
import Verification
import WANLink

/// Has a vote and a log, and no database.
@NodeLoop
final class Witness: Served, NodePart {
    let context: NodeContext
    let intake: LogIntake
    private var renewing: Task<Void, Never>?
    /// Whether what only this log has is exported.
    private var hasExported = false

    init(_ context: NodeContext, intake: LogIntake) {
        self.context = context
        self.intake = intake
    }

    func start() {}
    func stop() { renewing?.cancel() }

    /// A log that the leader cannot continue begins anew. There is no database to copy first.
    func runPeriodicTasks() {
        let raft = consensus.raft
        guard renewing == nil, raft.divergedAt != nil || context.isLeftBehind,
            let leaders = raft.leader.flatMap(context.recentReport), leaders.term == raft.term
        else { return }
        renewing = Task {
            defer { renewing = nil }
            do {
                if !hasExported, raft.log.lastTerm.era < raft.term.era,
                    let first = [raft.divergedAt, leaders.eraStart].compactMap(\.self).min()
                {
                    try consensus.replica.onAbandoned?(max(first, consensus.log.first))
                    hasExported = true
                }
                try await context.beginLogAnew()
                hasExported = false
            } catch { logger.info("the log begins anew later", metadata: ["reason": "\(error)"]) }
        }
    }

    func committed(through lsn: LSN) {}
    func noticed(_ notice: RaftNotice) {}

    var appliedLSN: LSN { consensus.raft.committed }
    var state: ServingState { .absent }
    var lagSeconds: Double? { 0 }
    var status: NodeStatus.Database {
        .init(mode: "none", state: state.rawValue, endpoint: nil, gtid: nil, writable: false)
    }
    var health: Health { .ok }
    var problem: MemberProblem? { nil }
    var warnings: [String] { [] }
    var orphans: OrphanExport? { nil }
    var comparison: (any RowComparison)? { nil }

    func fill(_ report: inout PeerReport) {}
    func heard(_ report: PeerReport, fromLeader: Bool) {}
    func openCopy(for id: String) -> CopyStream { .refused("\(identity.nodeID) has no database to copy") }
    var resultSettings: ResultSettings? { nil }
    var tunnelTarget: TunnelTarget { .refused("\(identity.nodeID) has no database of its own") }
    var writableAddress: BackendAddress? { nil }
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? { nil }
}
