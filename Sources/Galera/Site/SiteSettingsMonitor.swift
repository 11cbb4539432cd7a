import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import ReplicatedLog
import Replication

/// Keeps checking the nodes' settings, because they change. Each finding is logged once, and stays in `/status` until it
/// is fixed.
@NodeLoop
final class SiteSettingsMonitor: GaleraSiteComponent {
    let site: GaleraSite
    /// The last reading of each usable node.
    private var readings: [GaleraNodeID: NodeSettings] = [:]
    private var variableFindings: [DiagnosticCheck] = []
    /// The findings about GTID domains, accounts and tables. They cost more, so only a node's return renews them.
    private var surveyFindings: [DiagnosticCheck] = []
    private var needsSurvey: Bool = true
    private lazy var job: Job = jobs.makeJob("checking the Galera nodes' settings")

    private static let interval: Duration = .seconds(10)

    init(_ site: GaleraSite) { self.site = site }

    var findings: [DiagnosticCheck] {
        let feedsGalera: Bool = cluster.others.contains { $0.galera?.isOrdinaryServer == false }
        return variableFindings + surveyFindings.filter { feedsGalera || $0.name != GaleraCompatibility.checkName }
    }

    /// The node's settings that must be equal at all sites. Its probe has the latest values of some.
    func compared(of node: MonitoredGaleraNode) -> ComparedSettings? {
        node.observation?.resultSettings?.adding(readings[node.id]?.compared ?? ComparedSettings([:]))
    }

    /// Reads the chosen node's settings that must be equal at all sites now.
    func readCompared() async throws -> ComparedSettings? {
        guard let node = site.chosen else { throw ServerControlError.wrongState("no node of this site is usable") }
        return try await site.connector.readSettings(at: node.address)?.compared
    }

    /// A node that returns may have been restarted with different settings.
    func nodeReturned() { needsSurvey = true }

    func readSoon() { job.postpone(by: .zero) }

    /// Call this periodically.
    func reconcile() {
        guard job.isDue || needsSurvey && !job.isRunning else { return }
        let surveys: Bool = exchange(&needsSurvey, with: false)
        job.postpone(by: Self.interval)
        job.start { [self] in
            let known: [DiagnosticCheck] = findings
            if surveys {
                surveyFindings = try await site.connector.checkSettings(
                    at: site.managedNodes.map(\.address),
                    of: site.galeraIdentity ?? cluster.knownMembership[identity.number]?.galera)
            }
            await readNodes()
            for finding in findings where !known.contains(finding) {
                logger.log(level: finding.result == .failed ? .error : .warning, "\(finding.message)")
                history.record("galera.setting", finding.message)
            }
        }
    }

    private func readNodes() async {
        let nodes: [MonitoredGaleraNode] = site.managedNodes.filter {
            $0.isReachable && $0.observation?.isReady == true
        }
        var latest: [GaleraNodeID: NodeSettings] = [:]
        for node in nodes {
            // The probes report a node that does not answer.
            latest[node.id] = (try? await site.connector.readSettings(at: node.address)) ?? readings[node.id]
        }
        readings = latest
        let named: [(String, NodeSettings)] = nodes.compactMap { node in latest[node.id].map { (node.name, $0) } }
        variableFindings = SettingFindings(named, isInBridge: true).whileRunning
    }
}
