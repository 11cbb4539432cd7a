import APIModel
import Backups
import ClusterCore
import Foundation
import Logging
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Stores this member's ``JobHistory``, and exchanges it with the other members.
@NodeLoop
final class JobReporter: NodeComponent {
    private nonisolated static let key: String = "jobs"

    let environment: NodeEnvironment
    private let features: any BackendFeatures
    private let backups: BackupCoordinator
    private var own: JobHistory = JobHistory()
    private var others: [NodeNumber: [JobStatus]] = [:]
    private var changedAt: ClusterCore.Instant

    init(_ environment: NodeEnvironment, features: any BackendFeatures, backups: BackupCoordinator) {
        self.environment = environment
        self.features = features
        self.backups = backups
        changedAt = environment.clock.now
        own = loadState(Self.key, "cannot read the past jobs, so the web console lacks them") ?? JobHistory()
    }

    /// The jobs of all members.
    var all: [JobStatus] { own.jobs + cluster.others.flatMap { others[$0.number] ?? [] } }

    /// Polls the components. Call this periodically.
    func update() {
        var latest: [JobStatus] = []
        if let site = features.siteRepair {
            let operations: [JobStatus?] = [
                JobStatus(site.reloadStatus), JobStatus(site.adoptionStatus), JobStatus(site.drillStatus),
            ]
            latest += operations.compactMap { $0 }
        }
        if cluster.isLeader, let status = features.comparison?.status, let job = JobStatus(status) {
            latest.append(job)
        }
        if let status = backups.status, status.member == identity.nodeID { latest += JobStatus.backups(status) }
        // A new leader inherits the last verification and backup from the member that ran them.
        let foreign: [JobStatus] = others.values.flatMap { $0 }.filter { $0.id != nil }
        latest.removeAll { job in foreign.contains { $0.kind == job.kind && $0.id == job.id } }
        for index in latest.indices { latest[index].member = identity.nodeID }
        guard own.update(with: latest, at: clock.date) else { return }
        changedAt = clock.now
        saveState(own, as: Self.key)
    }

    /// To spare thin links, the jobs are sent for one second after one has started or ended, and then for one in five.
    func fill(_ report: inout PeerStatusReport) {
        if clock.now.duration(since: changedAt).components.seconds % 5 == 0 { report.jobs = own.jobs }
    }

    func received(_ report: PeerStatusReport, from peer: NodeNumber) {
        if let reported = report.jobs { others[peer] = reported.suffix(JobHistory.jobsMax) }
    }
}
