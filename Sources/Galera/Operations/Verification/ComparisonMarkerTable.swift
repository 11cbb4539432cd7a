import ClusterCore
import DataTransfer
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// Creates ``MarkerTransactionTable`` for a comparison, but only if some site needs it.
///
/// That DDL statement holds up the primary site's commits, and a standby site that crashes while it applies DDL must be
/// resynchronised.
@NodeLoop
final class ComparisonMarkerTable: GaleraSiteComponent {
    let site: GaleraSite
    /// The membership under which every site has had the table, or has been sent it.
    private var completeUnder: LSN?

    private static let answerMax: Duration = .seconds(5)

    init(_ site: GaleraSite) { self.site = site }

    func askAllSitesAgain() { completeUnder = nil }

    /// Whether a marker could stop a site's applier.
    ///
    /// A site that cannot answer gets the table once. So does a third site, which may take hours to apply the statement.
    func isNeeded(comparingWith standby: Member) async throws -> Bool {
        let membership: LSN = cluster.membershipLSN
        let wasComplete: Bool = completeUnder == membership
        var answers: [Bool?] = [try? await site.nodesWithoutMarkerTable().isEmpty]
        for other in wasComplete ? [standby] : cluster.otherSites { answers.append(try? await hasTable(other)) }
        try Task.checkCancellation()
        guard answers.allSatisfy({ $0 ?? wasComplete }) else { return true }
        completeUnder = membership
        return false
    }

    private func hasTable(_ other: Member) async throws -> Bool {
        try await peers.ask(.nodesWithoutMarkerTable, of: other, from: identity.nodeID, within: Self.answerMax).isEmpty
    }

    func create(at node: MonitoredGaleraNode) async throws(SQLError) {
        let membership: LSN = cluster.membershipLSN
        try await node.connection.commit(.createMarkerTable)
        completeUnder = membership
    }
}

extension GaleraSite {
    /// The usable nodes that could not apply a marker transaction.
    func nodesWithoutMarkerTable() async throws -> [String] {
        guard !usableNodes.isEmpty else { throw AgentError("no node of this site is usable; see `wolfscale status`") }
        var lacking: [String] = []
        for node in usableNodes {
            let runner: SQLRunner = SQLRunner(node.login, deadline: .seconds(3), name: "marker table")
            defer { runner.close() }
            if try await !runner.run(MarkerTransactionTable.isUsable) { lacking.append(node.name) }
        }
        return lacking
    }
}
