import ClusterCore
import Config
import Logging
import MariaDBClient
import Orphans
import Probes
import Reconciler
import Replication

/// Entry points for callers that do not use the driver's components directly.
extension BridgeDriver {
    package var environment: NodeEnvironment { site.environment }
    var logger: Logger { site.logger }
    var bridge: Bridge { site.reconciler.machine }
    var identity: GaleraIdentity? { site.galeraIdentity }
    var domains: Set<UInt32> { site.domains }
    var orphans: OrphanExport? { exporter.latest }
    var relay: Relay { consensus.relay }
    var grant: BridgeDriver { self }
    var holder: EndpointID? {
        get { channel.holder }
        set { channel.holder = newValue }
    }
    func revoke() { channel.revokeLogin() }
    func handle(_ event: BridgeEvent) { site.reconciler.handle(event) }
    func login(to endpoint: SiteEndpoint) -> SQLConfiguration { endpoint.login }
    func position(through lsn: LSN) async throws -> GTIDPosition { try await site.position(through: lsn) }
    func observe(_ node: SiteEndpoint, inSync: Bool) async throws -> GaleraObservation {
        try await site.observe(node, inSync: inSync)
    }
    func compare(_ node: SiteEndpoint, through lsn: LSN) async throws -> SiteComparison {
        try await channel.comparator.compare(node, through: lsn)
    }
    func awaitLeaderReport() async throws { try await exporter.awaitLeaderReport() }
    func exportDivergedLog(unlessIn held: GTIDPosition) throws { try exporter.exportDivergedLog(unlessIn: held) }
    func currentExport() async throws -> (folder: OrphanFolder, through: GTIDState) {
        try await exporter.currentExport()
    }
    func exportOrphans(from node: SiteEndpoint, wasSetBack: Bool = false) async throws -> OrphanExport {
        try await exporter.exportOrphans(from: node, wasSetBack: wasSetBack)
    }
    nonisolated static func exportStart(_ common: GTIDPosition, held: GTIDPosition) -> GTIDPosition {
        SiteOrphanExporter.exportStart(common, held: held)
    }
}

extension GaleraSite {
    static func fence(_ endpoint: SiteEndpoint) async throws { try await endpoint.fence() }
}

enum ChannelControl {
    static func remove(at endpoint: SiteEndpoint) async throws { try await endpoint.removeChannel() }
}

package enum BridgeAssembly {
    package static func identify(_ configuration: Configuration) async throws -> GaleraIdentity? {
        try await GaleraIdentity.identify(configuration)
    }
}
