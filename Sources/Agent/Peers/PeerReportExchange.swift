import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Builds this node's report, and passes the other members' reports to the components.
@NodeLoop
final class PeerReportExchange: NodeComponent, PeerMessengerDelegate {
    let environment: NodeEnvironment
    private let backend: any BackendStatusSource
    private let dispatcher: PeerRequestDispatcher
    private let health: NodeHealthCheck
    private let links: LinkStatusReporter
    private let leadership: LeadershipCoordinator
    private let flow: CommitFlowControl
    private let credentials: NodeCredentials
    private let timeline: ClusterEventRecorder
    private let settings: SettingsDriftDetector
    private let orphans: OrphanTransactionService
    private let backups: BackupCoordinator
    private let comparison: (any DataVerificationBackend)?
    private let jobReporter: JobReporter
    /// The first of this node's warnings, which the node updates periodically.
    var warning: Problem?

    init(
        _ environment: NodeEnvironment, backend: any BackendStatusSource, dispatcher: PeerRequestDispatcher,
        health: NodeHealthCheck,
        links: LinkStatusReporter, leadership: LeadershipCoordinator, flow: CommitFlowControl,
        credentials: NodeCredentials, timeline: ClusterEventRecorder, settings: SettingsDriftDetector,
        orphans: OrphanTransactionService, backups: BackupCoordinator, comparison: (any DataVerificationBackend)?,
        jobReporter: JobReporter
    ) {
        self.environment = environment
        self.backend = backend
        self.dispatcher = dispatcher
        self.health = health
        self.links = links
        self.leadership = leadership
        self.flow = flow
        self.credentials = credentials
        self.timeline = timeline
        self.settings = settings
        self.orphans = orphans
        self.backups = backups
        self.comparison = comparison
        self.jobReporter = jobReporter
    }

    func answer(_ request: PeerRequest) async -> PeerAnswer { await dispatcher.answer(request) }
    func apiKey(for member: NodeNumber) -> String { credentials.passes.key(for: member.rawValue) }

    var ownReport: PeerStatusReport {
        var report = peers.makeReport(applied: backend.appliedLSN, database: backend.state)
        (report.drain, report.drained) = (leadership.drain.announced, leadership.drain.completed)
        report.lagSeconds = health.lagSeconds
        (report.condition, report.warning) = (health.condition, warning)
        report.orphans = orphans.unresolved.first?.sqlFile
        report.traffic = links.ownTraffic
        report.software = MemberSoftwareVersions(agent: AgentVersion.text, mode: backend.status.mode)
        report.software?.system = LinuxFamily.current.rawValue
        report.software?.tarball = AgentVersion.launcher != nil
        report.tokens = credentials.apiTokens.fingerprint
        report.apiByLink = configuration.apiSocket != nil
        report.renewedKeys = leadership.consensus.members.removed.renewed
        timeline.fill(&report)
        report.siteTakeover = configuration.cluster.siteTakeover
        if cluster.isLeader {
            report.catchUps = Dictionary(uniqueKeysWithValues: flow.catchUps.map { ("\($0.key)", $0.value) })
            report.verification = comparison?.status
        }
        backend.fill(&report)
        settings.fill(&report)
        backups.fill(&report)
        jobReporter.fill(&report)
        return report
    }

    func received(_ report: PeerStatusReport, from peer: NodeNumber) {
        let now = clock.now
        timeline.merge((report.story ?? []) + (report.troubles ?? []))
        timeline.observe(report, of: peer, at: now)
        jobReporter.received(report, from: peer)
        credentials.passes.received(report.apiKey, from: peer.rawValue, isLinked: report.apiByLink == true)
        if let renewed = report.renewedKeys { credentials.learn(renewedKeys: renewed) }
        if peer == cluster.leader { settings.received(report) }
        credentials.apiTokens.compareFingerprint(report.tokens, from: peer, now: now)
    }
}
