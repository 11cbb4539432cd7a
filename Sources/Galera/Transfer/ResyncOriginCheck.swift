import ClusterCore
import DataTransfer
import Logging
import MariaDBClient
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication

/// Finds the tables of the primary site that have not changed between the snapshots of two attempts to resynchronise.
///
/// The log is the evidence, so it must hold every transaction between the two. A write that bypasses the log is missed,
/// as it would be if it had come after the resynchronisation.
@NodeLoop
struct ResyncOriginCheck {
    let site: GaleraSite

    /// How long the log may stall before it has reached the new snapshot.
    private static let logStallMax: Duration = .seconds(5)

    /// Changes when the log gets a gap, and when this site accepts writes that are not in the log.
    var history: String {
        "\(site.cluster.membership.galeraBaseline) \(site.galeraIdentity?.stateID ?? "") "
            + (site.galeraIdentity?.accepted ?? "")
    }

    /// The InnoDB tables that are the same in the reader's snapshot as at `origin`; none if that cannot be proved.
    func unchangedTables(since origin: ResyncOrigin?, in reader: SiteCopyReader) async -> Set<TableName> {
        guard let origin else { return [] }
        do { return try await prove(since: origin, in: reader) } catch {
            site.logger.notice("all tables are compared again, because \(error)")
            return []
        }
    }

    private func prove(since origin: ResyncOrigin, in reader: SiteCopyReader) async throws -> Set<TableName> {
        let earlier: GTIDPosition = origin.position.position
        // A crash can take back commits that the log has, or keep some that it lacks.
        guard let node = site.endpoints.first(where: { $0.observation?.nodeID == origin.node }),
            ReferenceNodeChoice.objection(to: node, at: site) == nil,
            try await node.observe(inSync: true).nodeID == origin.node
        else { throw AgentError("the node that was read before has restarted, or is not in service") }
        try await awaitLog(from: earlier, through: reader.position)
        guard origin.history == history, earlier.covers(site.cluster.membership.galeraBaseline.position) else {
            throw AgentError("the log has a gap")
        }
        return try await BlockingThread.run("site-copy") { [log = site.cluster.log, last = site.cluster.last] in
            var changes: LoggedTableChanges = LoggedTableChanges()
            let isRetained: Bool = try log.forEachEvents(after: earlier, through: last) { events in
                try changes.add(events)
                if changes.mayHaveChangedAll { throw AgentError("a logged statement may have changed any table") }
            }
            guard isRetained else { throw AgentError("the log no longer has all transactions since the last attempt") }
            let tables: [TableCatalogEntry] = reader.definitions.tables.filter { $0.hasRows && $0.engine == "InnoDB" }
            return changes.unchanged(among: tables.map(\.tableName), cascades: try reader.cascadingKeys())
        }
    }

    /// Waits for the domains of external sources too, whose transactions the new snapshot's position will cover.
    private func awaitLog(from earlier: GTIDPosition, through snapshot: GTIDPosition) async throws {
        let cluster: ClusterView = site.cluster
        let new: [GTID] = snapshot.gtids.filter {
            !earlier.covers($0) && !NodeLocalDomain.isLocal($0.domain, ofAny: site.domains)
        }
        let limit: ClusterCore.Instant = site.clock.now + .seconds(60)
        while case let last = cluster.last, try await !cluster.position(through: last).covers(GTIDPosition(new)) {
            guard site.clock.now < limit,
                try await site.clock.wait(upTo: Self.logStallMax, until: { cluster.last != last })
            else { throw AgentError("the log does not reach \(snapshot)") }
        }
    }
}
