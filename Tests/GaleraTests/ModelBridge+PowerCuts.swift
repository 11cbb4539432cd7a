import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Reconciler
import Replication
import Testing

@testable import Galera

extension ModelBridge {
    var hasResynchronised: Bool { hasLogged("is unproven") }

    /// Cuts the power of a site's nodes and its agent, and starts them as the runbook says.
    func cyclePower(of site: ModelSite, withNewUUID: Bool = false) async throws {
        site.galera.cutPower()
        site.cutPower()
        try await clock.sleep(for: .seconds(6))
        site.galera.bootstrap(withNewUUID: withNewUUID)
        try site.start()
    }

    /// Cuts a site's power, and stops the bootstrapped node after the others have had state transfers from it.
    func hideCrash(of site: ModelSite, withNewUUID: Bool = false) async throws {
        site.galera.cutPower()
        site.cutPower()
        site.galera.bootstrap(withNewUUID: withNewUUID, withoutCache: true)
        site.nodes[0].shutDown()
        try site.start()
        guard withNewUUID else { return }
        try await waitForNewUUID(at: site)
        _ = try await site.backend.retryBridge(acceptingOrphans: false)
    }

    func waitForNewUUID(at site: ModelSite) async throws {
        try await wait("status reports the UUID") { site.backend.problem?.code == .clusterUUIDChanged }
    }

    /// Changes what a site's nodes sync, and waits until its agent has stored that.
    func sync(_ site: ModelSite, binlog: Bool, engine: Bool) async throws {
        site.sync(binlog: binlog, engine: engine)
        let continuity = site.backend.site.continuity
        try await wait("the agent knows the settings") {
            continuity.record.syncPoints.values.count { $0.syncing == .init(binlog: binlog, engine: engine) }
                == site.nodes.count
        }
        try await continuity.save()
    }

    /// Returns before the agents can take their next step.
    func catchMoment(when condition: @NodeLoop () -> Bool) async throws {
        let hasCome = try await clock.wait(upTo: .seconds(10), pollingEvery: .microseconds(100), until: condition)
        try #require(hasCome)
    }

    func insertWhenWritable(_ id: Int, at site: ModelSite) async throws {
        try await wait("\(site.id) takes writes") { site.nodes.allSatisfy(\.takesClientWrites) }
        try site.insert(id)
    }
}

extension ModelSite {
    var hasAlignedGTIDs: Bool { Set(nodes.map(\.disk.engine.lastGTID.sequence)).count == 1 }

    /// Syncs the nodes' disks, and sets what they sync from now on.
    func sync(binlog: Bool, engine: Bool) {
        for node in nodes {
            node.catchUp()
            node.sync()
            (node.options.syncsBinlog, node.options.syncsEngine) = (binlog, engine)
        }
    }
}
