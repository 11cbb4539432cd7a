import ClusterCore
import Platform
import Probes
import ReplicatedLog
import Replication

/// What the ``SettingsDriftDetector`` needs from the database.
@NodeLoop
package protocol ResultSettingsSource: ServingStateSource {
    /// The server variables that affect query results; nil until the database has been probed.
    var resultSettings: ResultAffectingVariables? { get }
}

/// Compares the settings that change results between this member's database and the leader's. (I17)
///
/// Reports carry a digest. They carry the values too only while the digests differ.
@NodeLoop
package final class SettingsDriftDetector: NodeComponent {
    package let environment: NodeEnvironment
    private let backend: any ResultSettingsSource
    /// The leader's last reported settings. Kept during an election, when followers may still serve reads.
    private var leaders: (digest: String, values: ResultAffectingVariables?)?

    package init(_ environment: NodeEnvironment, backend: any ResultSettingsSource) {
        self.environment = environment
        self.backend = backend
    }

    package func fill(_ report: inout PeerStatusReport) {
        guard let own = backend.resultSettings else { return }
        let digest = own.digest
        report.settingsDigest = digest
        if cluster.reports.values.contains(where: { $0.content.settingsDigest.map { $0 != digest } ?? false }) {
            report.settings = own.values
        }
    }

    package func received(_ report: PeerStatusReport) {
        guard report.database == .primary, let digest = report.settingsDigest else { return }
        leaders = (
            digest,
            report.settings.map(ResultAffectingVariables.init) ?? (digest == leaders?.digest ? leaders?.values : nil)
        )
    }

    /// Whether this member's database would answer a query as the leader's does.
    package var matchesLeader: Bool {
        guard let leaders, let own = backend.resultSettings, own.digest != leaders.digest else { return true }
        return leaders.values.map { own.differences(from: $0).isEmpty } ?? false
    }

    /// The leader warns of every member that differs, and a follower of itself.
    package var warnings: [String] {
        guard let own = backend.resultSettings else { return [] }
        guard backend.state == .primary else {
            return leaders?.values.flatMap { Self.warning(identity.nodeID, own.differences(from: $0)) }.map { [$0] }
                ?? []
        }
        return cluster.others.compactMap { member in
            let values = cluster.recentReport(of: member.number)?.settings
            return values.flatMap { Self.warning(member.id, ResultAffectingVariables($0).differences(from: own)) }
        }
    }

    private static func warning(_ id: String, _ differences: [String]) -> String? {
        guard !differences.isEmpty else { return nil }
        return
            "the database of \(id) has other settings than the leader's: \(differences.joined(separator: ", ")). Its "
            + "reads go to the leader, and results would change after a failover. Use the same settings on all servers"
    }
}
