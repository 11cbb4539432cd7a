import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Jobs
import Platform
import Reconciler
import Replication
import WANLink

/// The applications of a simulated bridge. They write wherever a node lets them, and check the rows that result.
///
/// Each transaction inserts a row with a new id, and stores that id in row 0. So a transaction that is skipped, repeated
/// or applied at a site with another history finds the wrong value there.
@NodeLoop
final class BridgeClients {
    private let bridge: ModelBridge
    private var lastID: Int = 0
    /// The confirmed rows that no check has found at every site or in an export yet.
    private var unsettled: Set<Int> = []
    /// The GTID domain of the site at which each row was written.
    private var origins: [Int: UInt32] = [:]
    /// The rows that no fault may take from the primary site.
    private var durable: Set<Int> = []
    /// The rows that may end in an export, and those that may not even be there.
    private var mayBeOrphans: Set<Int> = []
    private var mayBeLost: Set<Int> = []
    private var trustsConfirmations: Bool = true
    private(set) var violation: Violation?
    private(set) var exportedCount: Int = 0

    var isPaused: Bool = false
    /// Whether a site may have taken over without draining the old one, since the last check.
    var expectsFailover: Bool = false
    /// Whether an administrator has forced a takeover since the last check, so that two sites may be writable.
    var expectsTwoWriters: Bool = false

    /// A cluster whose native channel has continued although its source had lost commits.
    var spoiltByNativeReplication: ModelGaleraCluster?

    var writeCount: Int { lastID }
    private var world: ModelWorld { bridge.world }

    init(_ bridge: ModelBridge) {
        self.bridge = bridge
        for galera in bridge.sites.map(\.galera) {
            galera.willCommit = { [weak self] in self?.check($0, at: $1) }
            galera.willBootstrap = { [weak self, unowned galera] in self?.excuseRows(lostBy: galera) }
        }
    }

    /// Writes until the task is cancelled. Changes of role are short, so the clients write faster during them.
    func run() async throws {
        while true {
            let isMoving = bridge.sites.contains { $0.state == .draining || $0.state == .promoting }
            try await bridge.clock.sleep(for: world.duration(upTo: .milliseconds(isMoving ? 20 : 400)))
            if !isPaused { write() }
        }
    }

    func write() {
        var writable = bridge.sites.filter { $0.isWritable && !$0.isInDrill }
        for site in bridge.sites where site.isInDrill && site.isResponsive { checkRoutes(at: site) }
        for site in writable {
            guard let node = nodeThatMissedTheFence(of: site) else { continue }
            writeIgnoringFence(at: node)
            writable.removeAll { $0 === site }
        }
        if writable.count > 1, !expectsTwoWriters { report("B7: \(writable.map(\.id)) take writes at the same time") }
        for site in writable {
            let node = world.pick(site.nodes.filter(\.takesClientWrites))
            node.catchUp()
            if site.nodes.contains(where: { $0.isMember && $0.channels.contains(where: \.canApply) }) {
                report("B2: \(node.name) takes writes while a channel feeds its site")
            }
            if !expectsTwoWriters, let id = durable.max(), node.rows[id] == nil {
                report("B3, B6: \(node.name) takes writes without row \(id), which two sites had")
            }
            insert(at: node) {
                let nextval = $0.isMultiple(of: 3) ? [ModelChange(.sequence, id: $0, after: 1)] : []
                try node.write(
                    nextval + [ModelChange(id: 0, before: node.rows[0], after: $0), ModelChange(id: $0, after: 1)])
            }
            if site.isResponsive,
                site.backend.writableAddress == .tcp(host: node.address.host, port: node.address.port),
                world.happens(percent: 50)
            {
                awaitRemoteSite(lastID, node.disk.binlog.position, at: site)
            }
        }
    }

    /// Without a lease, a node that was outside its cluster during a switchover is writable from its return until its
    /// agent reaches it.
    private func nodeThatMissedTheFence(of site: ModelSite) -> ModelGaleraNode? {
        guard bridge.witness == nil, !site.cluster.isLeader || site.state == .draining else { return nil }
        let nodes = site.nodes.filter(\.takesClientWrites)
        return nodes.allSatisfy { $0.server?.wasEvictedWritable == true } ? nodes.first : nil
    }

    /// Inserts a row as an administrator, whom `read_only` does not stop.
    func writeIgnoringFence(at node: ModelGaleraNode) {
        insert(at: node) { try node.commit(ModelWriteSet([ModelChange(id: $0, after: 1)])) }
        mayBeOrphans.insert(lastID)
        // B9 excludes such a write if a power cut takes every trace of it.
        for member in node.cluster.nodes where member.canCommit && member.catchUp() { member.sync() }
    }

    /// Excuses the rows that a power cut or a restore has taken from all nodes of their site, unless they are durable.
    private func excuseRows(lostBy galera: ModelGaleraCluster) {
        let rows = galera.rows
        mayBeLost.formUnion(unsettled.filter { origins[$0] == galera.domain && rows[$0] == nil })
    }

    /// A site that takes over by force may lack a confirmed row if a third site has confirmed it, or if the takeover cuts
    /// its resynchronisation short. (B8)
    func expectIncompleteTakeover() {
        forgetRemoteConfirmations()
        trustsConfirmations = false
    }

    /// A log that is lost with its host no longer protects the rows that it has confirmed.
    func forgetRemoteConfirmations() { durable.subtract(unsettled) }

    private func insert(at node: ModelGaleraNode, _ commit: (Int) throws -> Void) {
        lastID += 1
        do { try commit(lastID) } catch { report("\(node.name) refuses row \(lastID): \(error)") }
        unsettled.insert(lastID)
        origins[lastID] = node.cluster.domain
    }

    /// Waits as the proxy does for a write with `remote` durability.
    private func awaitRemoteSite(_ id: Int, _ position: GTIDPosition, at site: ModelSite) {
        let own = GTIDPosition([position[site.galera.domain]].compactMap { $0 })
        site.node.jobs.makeJob("a client's wait").start { [self, tracker = RemoteDurabilityTracker(site.backend)] in
            guard await tracker.waitForRemoteSite(toStore: own, timeout: .seconds(1)) == .confirmed else { return }
            if trustsConfirmations { durable.insert(id) }
        }
    }

    // MARK: Checks

    /// Records the first violation that any check has seen.
    func report(_ text: String) {
        guard violation == nil else { return }
        world.transcript.record("clients", "VIOLATION \(text)")
        violation = Violation(text)
    }

    private func checkRoutes(at site: ModelSite) {
        guard let address = site.backend.writableAddress ?? site.backend.readableAddress?.address else { return }
        report("B10: \(site.id) sends production clients to \(address) during a drill")
    }

    private func check(_ writeSet: ModelWriteSet, at node: ModelGaleraNode) {
        if writeSet.changes.contains(where: { $0.id == ModelGaleraNode.damagedRow }) {
            report("a disabled node's damage is written through Galera at \(node.name)")
        }
        guard let gtid = writeSet.sourceGTID else { return }
        if writeSet.changes.contains(where: { $0.table == .application && $0.id < 0 }) {
            report("B10: \(node.name) applies \(gtid), which a drill has written")
        }
        if let conflict = node.disk.engine.firstConflict(in: writeSet.changes) {
            if node.replicatesNatively { return spoiltByNativeReplication = node.cluster }
            // `switchover --force` warns that a site applies what follows a gap in the log.
            if let site = bridge.sites.first(where: { $0.galera === node.cluster }), site.isRunning,
                site.cluster.authority == .sole, site.node.applyDelay.gap != nil
            {
                return
            }
            report(
                "B4, I10: \(node.name) applies \(gtid), which follows row \(conflict.before ?? 0), after row \(node.rows[0] ?? 0)"
            )
        }
        let fed = node.cluster.nodes.filter { $0.isMember && $0.channels.contains(where: \.canApply) }
        if let other = fed.first(where: { $0 !== node }) { report("B1: \(node.name) and \(other.name) both apply") }
    }

    /// Accounts for every confirmed row. Call this when all nodes have the same rows.
    func checkRows() throws {
        let rows = bridge.sites[0].galera.rows
        if let id = durable.filter({ rows[$0] == nil }).min() {
            throw Violation("B8: row \(id) was at two sites, and is gone")
        }
        let missing = unsettled.filter { rows[$0] == nil }.subtracting(mayBeLost)
        if !expectsFailover, let id = missing.subtracting(mayBeOrphans).min() {
            throw Violation("B5: row \(id) is missing, although no site has failed over")
        }
        let exported = missing.isEmpty ? [] : try bridge.agents.flatMap { try $0.exportedRows() }
        if let id = missing.subtracting(exported).min() {
            throw Violation("I19: row \(id) was neither shipped nor exported")
        }
        exportedCount += missing.count
        durable.formUnion(unsettled.filter { rows[$0] != nil })
        unsettled = []
        expectsFailover = false
        expectsTwoWriters = false
        trustsConfirmations = true
    }
}
