import APIModel
import ClusterCore
import Platform
import Probes
import ReplicatedLog
import Replication
import ServerSettings

/// What the ``SettingsDriftDetector`` needs from the database.
@NodeLoop
package protocol ResultSettingsSource: ServingStateSource {
    /// The settings that must be equal on all servers; nil until the database has been probed.
    var resultSettings: ComparedSettings? { get }
}

/// Compares the settings that must be equal between this member's database and the leader's. (I17)
///
/// Reports carry a digest. They carry the values too only while the digests differ.
@NodeLoop
package final class SettingsDriftDetector: NodeComponent {
    package let environment: NodeEnvironment
    private let backend: any ResultSettingsSource
    /// The leader's last reported settings. Kept during an election, when followers may still serve reads.
    private var leaders: (digest: String, values: ComparedSettings?)?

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
            report.settings.map(ComparedSettings.init) ?? (digest == leaders?.digest ? leaders?.values : nil)
        )
    }

    /// Whether this member's database would answer a query as the leader's does.
    package var matchesLeader: Bool {
        guard let leaders, let own = backend.resultSettings, own.digest != leaders.digest else { return true }
        return leaders.values.map { !own.differences(from: $0).contains(where: \.changesResults) } ?? false
    }

    /// The leader warns of every member that differs, and a follower of itself.
    package var warnings: [Problem] {
        guard let own = backend.resultSettings else { return [] }
        guard backend.state == .primary else {
            return leaders?.values.map { Self.warnings(identity.nodeID, own.differences(from: $0)) } ?? []
        }
        return cluster.others.flatMap { member in
            let values = cluster.recentReport(of: member.number)?.settings
            return values.map { Self.warnings(member.id, ComparedSettings($0).differences(from: own)) } ?? []
        }
    }

    /// A difference that changes no results has the code of standing advice, so the cluster stays healthy.
    private static func warnings(_ id: String, _ differences: [ComparedSettings.Difference]) -> [Problem] {
        differences.map {
            Problem(
                !$0.changesResults ? .nodeSetting : .settingsDiffer,
                reason: "the database of \(id) has other settings than the leader's: \($0.description). "
                    + ($0.changesResults ? "Its reads go to the leader. " : "")
                    + "Use the same settings on all servers, or else \($0.family.note)")
        }
    }
}
