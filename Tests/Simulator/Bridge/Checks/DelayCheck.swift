import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import ReplicatedLog
import Replication

/// Issues the `wolfscale delay` commands at site `b`, and checks that nothing else ends its delay. The site must apply
/// nothing early, stop exactly where it was told to, keep its backlog, and never take writes.
@NodeLoop
final class DelayCheck {
    /// What the administrator has ordered.
    private struct Orders {
        /// While the site is held, the position that it must not pass.
        var heldAt: GTIDPosition?
        /// What was released ahead of the schedule.
        var forwarded: GTIDPosition = GTIDPosition()
        /// The last row before the target of the latest `delay forward`.
        var awaitedRow: Int?
        var isSuspended: Bool = false
        /// Whether a reload or a resynchronisation was asked for, and has not ended.
        var allowsCopy: Bool = false
    }

    let site: ModelSite
    private let bridge: ModelBridge
    private let clients: BridgeClients
    private let delay: Duration
    private var orders: Orders = Orders()
    private var commandsInFlight: Int = 0
    private var commitTimes: [Int: ClusterCore.Instant] = [:]
    /// The last row that was written while the administrator had lifted the delay.
    private var lastReleasedRow: Int = 0
    /// Since when the site has followed without a break; nil if it does not.
    private var followsSince: ClusterCore.Instant?
    /// The rows that the site's log has had, and the part of the log that was read for them.
    private var backlog: Set<Int> = []
    private var scanned: (first: LSN, last: LSN, era: UInt64) = (.zero, .zero, 0)

    init(_ bridge: ModelBridge, _ clients: BridgeClients, delay: Duration) {
        self.bridge = bridge
        self.clients = clients
        self.delay = delay
        site = bridge.sites[1]
        for galera in bridge.sites.map(\.galera) {
            galera.willCommit = { [weak self, checkRows = galera.willCommit] writeSet, node in
                checkRows(writeSet, node)
                self?.check(writeSet, at: node)
            }
        }
    }

    /// Whether the site has applied all that the latest `delay forward` has released.
    var hasReachedTarget: Bool { orders.awaitedRow.map { site.galera.rows[$0] != nil } ?? true }
    private var isLifted: Bool { orders.isSuspended || orders.allowsCopy }

    // MARK: Commands

    func hold() async throws {
        try await order {
            $0.awaitedRow = nil
        } by: { [self] commands in
            let released: LSN = try await commands.hold().releasedLSN
            // An agent that has just started does not know what its site has received before.
            let knowsPosition: Bool = followsSince.map { bridge.clock.now > $0 + .seconds(2) } ?? false
            let last: LSN = knowsPosition ? released : site.cluster.last
            orders.heldAt = try site.cluster.log.state(through: max(last, site.cluster.log.first.previous)).position
        }
    }

    /// Rolls forward to just before a transaction that the seed picks.
    func forward() async throws {
        let log: Log = site.cluster.log
        guard let status = site.node.applyDelay.status, case let first = max(status.releasedLSN.next, log.first),
            status.storedLSN >= first,
            case let lsn = first + Int(bridge.world.chance.below(status.storedLSN.next - first)),
            let batch = try log.read(from: lsn, bytesMax: 1).first,
            case let entry = try batch.entries()[Int(lsn - batch.first)], let gtid = entry.gtid
        else { return try await hold() }
        let goal: GTIDPosition = try log.state(through: lsn.previous).position
        try await order {
            $0.heldAt = goal
            $0.forwarded.advance(to: goal)
            $0.awaitedRow = GaleraModel.ModelTransaction(entry.body).changes.first { $0.id == 0 }?.before
        } by: {
            _ = try await $0.forward(DelayForwardRequest(beforeGTID: "\(gtid)"))
        }
    }

    func suspend() async throws {
        try await order {
            $0 = Orders(forwarded: $0.forwarded, isSuspended: true, allowsCopy: $0.allowsCopy)
        } by: {
            _ = try await $0.suspend()
        }
    }

    func resume() async throws {
        try await order {
            $0.heldAt = nil
            $0.awaitedRow = nil
        } by: {
            _ = try await $0.resume()
        }
    }

    /// Issues a reload or a resynchronisation, which rightly brings the newest rows unless the site is held.
    func allowingCopy(_ command: @NodeLoop () async throws -> Void) async throws {
        commandsInFlight += 1
        defer { commandsInFlight -= 1 }
        let wasAllowed: Bool = exchange(&orders.allowsCopy, with: true)
        do { try await command() } catch let refusal as AdministrationError {
            if commandsInFlight == 1, site.backend.reloadStatus.state != .running { orders.allowsCopy = wasAllowed }
            throw refusal
        }
    }

    /// A hold and the backlog are lost with the agent's host.
    func forgetHost() {
        orders.heldAt = nil
        orders.awaitedRow = nil
        backlog = []
    }

    /// The change takes effect first, because the site may act before the command returns. A refusal takes it back.
    private func order(
        _ change: (inout Orders) -> Void, by command: @escaping @NodeLoop (ApplyDelayCommands) async throws -> Void
    ) async throws {
        let before: Orders = orders
        change(&orders)
        commandsInFlight += 1
        defer { commandsInFlight -= 1 }
        do {
            try await site.call { [commands = ApplyDelayCommands(site.node.environment)] in try await command(commands) }
        } catch let refusal as AdministrationError {
            orders = before
            throw refusal
        } catch {
            orders.heldAt = nil
            orders.awaitedRow = nil
            throw error
        }
    }

    // MARK: Checks

    func poll() throws {
        followsSince = site.state == .replica ? followsSince ?? bridge.clock.now : nil
        if isLifted {
            lastReleasedRow = clients.writeCount
            backlog = []
        }
        guard site.isRunning else { return }
        if commandsInFlight == 0 {
            if site.node.applyDelay.isInForce, site.state == .replica { orders.isSuspended = false }
            if site.state == .replica, site.backend.reloadStatus.state != .running { orders.allowsCopy = false }
        }
        try checkBacklog()
    }

    /// A forced failover may take rows from the log, but not those that the other sites keep.
    private func checkBacklog() throws {
        let log: Log = site.cluster.log
        let era: UInt64 = site.cluster.lastTerm.era
        if log.first != scanned.first || era != scanned.era || site.cluster.last < scanned.last {
            // The target of a `delay forward` may have been replaced.
            orders.awaitedRow = nil
            let lost: Set<Int> = backlog.subtracting(try rows(from: log.first, through: site.cluster.last))
            let others: [[Int: Int]] = bridge.sites.filter { $0 !== site }.map(\.galera.rows)
            if let id = lost.subtracting(site.galera.rows.keys).filter({ id in others.allSatisfy { $0[id] != nil } }).min() {
                clients.report("the delayed site has lost row \(id) from its backlog")
            }
            backlog = []
            scanned = (log.first, log.first.previous, era)
        }
        let last: LSN = min(site.cluster.durable, site.cluster.committed)
        backlog.formUnion(try rows(from: scanned.last.next, through: last))
        scanned.last = max(scanned.last, last)
    }

    private func rows(from first: LSN, through last: LSN) throws -> Set<Int> {
        var ids: Set<Int> = []
        var next: LSN = first
        while next <= last, let batch = try site.cluster.log.read(from: next, bytesMax: 1).first {
            let entries: [RaftLogEntry] = try batch.entries()
            for entry in entries where entry.gtid != nil {
                ids.formUnion(Self.insertedRows(GaleraModel.ModelTransaction(entry.body).changes))
            }
            next = batch.first + entries.count
        }
        return ids
    }

    private static func insertedRows(_ changes: [ModelChange]) -> [Int] {
        changes.filter { $0.table == .application && $0.id > 0 && $0.before == nil }.map(\.id)
    }

    private func check(_ writeSet: ModelWriteSet, at node: ModelGaleraNode) {
        let ids: [Int] = Self.insertedRows(writeSet.changes)
        let isNew: Bool = writeSet.sourceGTID == nil && ids == [clients.writeCount] && commitTimes[ids[0]] == nil
        if isNew { commitTimes[ids[0]] = bridge.clock.now }
        guard node.cluster === site.galera, !orders.isSuspended else { return }
        if isNew {
            if node.takesClientWrites { clients.report("the delayed site has taken the write of row \(ids[0])") }
            return
        }
        if let heldAt = orders.heldAt, !ids.isEmpty, writeSet.sourceGTID.map(heldAt.covers) != true {
            let source: String = writeSet.sourceGTID.map { "applies \($0)" } ?? "gets a copy"
            return clients.report("the delayed site \(source), although it is held at \(heldAt)")
        }
        if let gtid = writeSet.sourceGTID, orders.forwarded.covers(gtid) || !hasCommitTime(gtid) { return }
        guard !orders.allowsCopy, let id = ids.max(), id > lastReleasedRow, let committed = commitTimes[id] else {
            return
        }
        let age: Duration = bridge.clock.now - committed
        // The agent also measures the delay on its own monotonic clock, which may run fast.
        let least: Duration = delay * 1_000 / Int(max(1_000, site.host.clockRatePerMille)) - .milliseconds(1)
        guard age < least else { return }
        let source: String = writeSet.sourceGTID == nil ? "gets a copy with" : "applies"
        clients.report("the delayed site \(source) row \(id) after \(age), not after \(delay)")
    }

    /// The model's binlog events are dated 1970, so a transaction that was captured late is due at once.
    private func hasCommitTime(_ gtid: GTID) -> Bool {
        let log: Log = site.cluster.log
        do {
            return try log.locate(gtid).flatMap { try log.headers(from: $0, limit: 1).first }?.appendedMs != nil
        } catch {
            if site.isRunning { clients.report("cannot find \(gtid) in the log: \(error)") }
            return false
        }
    }
}
