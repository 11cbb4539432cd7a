import APIModel
import ClusterCore
import Galera
import GaleraModel
import Platform
import Replication

/// Checks that a job which did not finish never reports success, and that none reports another's. (I29)
@NodeLoop
final class JobCheck {
    /// What the last poll saw at one site.
    private struct Seen {
        weak var backend: GaleraBackend?
        var reload: SiteDataReloadStatus.State = .none
        var adoption: SiteDataReloadStatus.State = .none
        var drill: DrillStatus.State = .none
        /// The site's number of complete transfers when no reload or resynchronisation was running.
        var transferCount: Int = 0
        /// The command that began the running job; nil for an automatic one.
        var requested: ModelTransfer?
    }

    private let bridge: ModelBridge
    private let clients: BridgeClients
    private var seen: [String: Seen] = [:]

    init(_ bridge: ModelBridge, _ clients: BridgeClients) {
        self.bridge = bridge
        self.clients = clients
    }

    /// Issues a reload or a resynchronisation, and checks which job it answers with. The command line follows that one.
    func checkAnswer(
        to transfer: ModelTransfer, at site: ModelSite, _ request: @NodeLoop () async throws -> SiteDataReloadStatus
    ) async throws {
        poll(site)
        let wasRunning: Bool = site.backend.reloadStatus.state == .running
        let transferCount: Int = site.transfers.count
        let answer: SiteDataReloadStatus = try await request()
        let begun: ModelTransfer = answer.resync == nil ? .reload : .resync
        guard answer.state == .running else {
            return clients.report("I29: a \(transfer) at \(site.id) is accepted, but its job is \(answer.state)")
        }
        let hasJoined: Bool = wasRunning && site.transfers.count == transferCount
        // A reload compares instead if the site may have writes that no binlog shows.
        let mayCompare: Bool = transfer == .reload && (!hasJoined || seen[site.id]?.requested == .reload)
        if begun != transfer, !mayCompare {
            clients.report("I29: a \(transfer) at \(site.id) follows a \(begun) as its own job")
        }
        poll(site)
        if !hasJoined { seen[site.id]?.requested = transfer }
    }

    func poll() { for site in bridge.sites where site.isRunning { poll(site) } }

    private func poll(_ site: ModelSite) {
        let backend: GaleraBackend = site.backend
        var last: Seen = seen[site.id] ?? Seen()
        if last.backend !== backend { last = Seen(backend: backend, transferCount: site.transfers.count) }
        let reload: SiteDataReloadStatus = backend.reloadStatus
        if reload.state == .finished, last.reload != .finished {
            let transfer: ModelTransfer = reload.resync == nil ? .reload : .resync
            if !site.transfers.dropFirst(last.transferCount).contains(transfer) {
                clients.report("I29: a \(transfer) at \(site.id) reports success without a transfer: \(reload.step)")
            }
        }
        if reload.state != .running {
            last.transferCount = site.transfers.count
            last.requested = nil
        }
        let adoption: SiteDataReloadStatus.State = backend.adoptionStatus.state
        if adoption == .finished, last.adoption != .finished,
            site.cluster.membership[site.number]?.galera?.awaitsAdoption == true
        {
            clients.report("I29: an adoption at \(site.id) reports success, but the site still awaits it")
        }
        let drill: DrillStatus = backend.drillStatus
        if drill.state == .finished, last.drill != .finished, last.drill != .none, drill.failure == nil,
            site.galera.rows.keys.contains(where: { $0 < 0 }), reload.state != .running
        {
            clients.report("I29: a drill at \(site.id) reports success, but the site has test rows")
        }
        last.reload = reload.state
        last.adoption = adoption
        last.drill = drill.state
        seen[site.id] = last
    }
}

extension ModelSite {
    /// Whether status shows a reload, a resynchronisation, an adoption or a drill in progress.
    var hasOperation: Bool {
        backend.reloadStatus.state == .running || backend.adoptionStatus.state == .running
            || ![.none, .finished].contains(backend.drillStatus.state)
    }
}
