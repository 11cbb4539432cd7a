import APIModel
import ClusterCore
import Foundation
import Keeper
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog
import Verification
import WANLink

/// What a node serves: a database of its own, a Galera site, or nothing.
@NodeLoop
protocol Served: LogApplier {
    func start()
    /// Twice a second.
    func runPeriodicTasks()
    /// Ends it so that no commit can pass any more. (I5)
    func stop() async throws

    /// Where its transactions enter the log.
    var intake: LogIntake { get }
    func committed(through lsn: LSN)
    func noticed(_ notice: RaftNotice)

    var state: ServingState { get }
    /// How old the oldest transaction is that it has not applied; nil when that is not known.
    var lagSeconds: Double? { get }
    var status: NodeStatus.Database { get }
    var health: Health { get }
    /// Nil while it does its job.
    var problem: MemberProblem? { get }
    var warnings: [String] { get }
    var orphans: OrphanExport? { get }
    var comparison: (any RowComparison)? { get }

    func fill(_ report: inout PeerReport)
    func heard(_ report: PeerReport, fromLeader: Bool)
    /// For another member.
    func openCopy(for id: String) -> CopyStream
    var tunnelTarget: TunnelTarget { get }
    /// Nil while its database has not been asked.
    var resultSettings: ResultSettings? { get }

    /// Where this host's proxy sends writes, or reads; nil while it takes none.
    var writableAddress: BackendAddress? { get }
    var readableAddress: (address: BackendAddress, secondsBehind: Int)? { get }
}

/// Why a member does not do its job, what the agent is doing about it, and what a person can do.
struct MemberProblem {
    var reason: String
    var action: String?
    var advice: String?
    var refusesClients: Bool?
}

extension MemberProblem {
    /// Of a member whose disk hangs or fails, or whose commits are stalled.
    init(stall: String, leads: Bool) {
        self.init(
            reason: stall, action: leads ? "handing leadership on as soon as another member can take it" : nil,
            advice: "check that host's storage and its kernel log (dmesg)")
    }
}
