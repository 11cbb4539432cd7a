import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Importer
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification

/// Gathers the problems of all components, in the order in which `/status` lists them.
@NodeLoop
final class ProblemCollector: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any BackendStatusSource
    private let health: NodeHealthCheck
    private let links: LinkStatusReporter
    private let members: MembershipAdministration
    private let locator: MemberLocator
    private let raftLog: RaftNoticeLogger
    private let credentials: NodeCredentials
    private let settings: SettingsDriftDetector
    private let backups: BackupCoordinator
    private let comparison: (any DataVerificationBackend)?
    private let importer: DataImportService?
    private let hooks: EventHooks

    init(
        _ environment: NodeEnvironment, backend: any BackendStatusSource, health: NodeHealthCheck,
        links: LinkStatusReporter, members: MembershipAdministration, locator: MemberLocator, raftLog: RaftNoticeLogger,
        credentials: NodeCredentials, settings: SettingsDriftDetector, backups: BackupCoordinator,
        comparison: (any DataVerificationBackend)?, importer: DataImportService?, hooks: EventHooks
    ) {
        self.environment = environment
        self.backend = backend
        self.health = health
        self.links = links
        self.members = members
        self.locator = locator
        self.raftLog = raftLog
        self.credentials = credentials
        self.settings = settings
        self.backups = backups
        self.comparison = comparison
        self.importer = importer
        self.hooks = hooks
    }

    var all: [Problem] {
        var problems: [Problem] = backend.warnings
        problems.add(.importFailed, importer?.warning)
        if cluster.membership.voters.count == 2, !cluster.capabilities.assignsVotes {
            problems.add(
                .twoVoters, "a cluster of two has no automatic failover: both must run; add a third voter or a witness")
        }
        problems.add(.memberWithoutVote, members.warnings)
        problems.add(.credentialFile, credentials.warnings)
        problems.add(.weakSecret, credentials.weakSecretAlarms)
        problems += credentials.startupSecrets.problems
        // A full disk gets a more detailed warning from flow control.
        if let problem = health.problem, problem.code != .diskFull { problems.append(problem) }
        if cluster.isPaused {
            problems.add(
                .repairsPaused, "repairs are paused until \(cluster.pause.until); `wolfscale resume` ends that")
        }
        problems += applyDelay.warnings + links.warnings + hooks.warnings
        problems += settings.warnings
        for one in comparison?.status.differences ?? [] {
            problems.add(
                .rowsDiffer, "\(one.place) has other rows in \(one.table) than the leader; see `wolfscale verify`")
        }
        if let definitions = comparison?.status.definitions, let first = definitions.first {
            let more: String = definitions.count > 1 ? ", and \(definitions.count - 1) more" : ""
            problems.append(
                Problem(
                    .definitionsDiffer,
                    reason: "the last comparison found that \(first.name) differs at \(first.node)\(more)",
                    advice: "run `wolfscale verify`, which lists each object that differs, and how to repair it"))
        }
        if let backup = backups.status {
            if let failure = backup.failure {
                let advice: String =
                    "check that backup.destination is reachable and has free space, and run `wolfscale backup now`"
                problems.append(Problem(.backupFailed, reason: "the last backup failed: \(failure)", advice: advice))
            }
            problems.add(.backupDegraded, backup.warnings ?? [])
            if let failure = backup.proofFailure {
                problems.append(
                    Problem(
                        .trialRestoreFailed, reason: "a backup could not be restored for a trial: \(failure)",
                        advice:
                            "run `wolfscale backup check` to repeat the trial, or `wolfscale backup now` for a new backup"
                    ))
            }
        }
        if cluster.leader == nil {
            let obstacle: String = raftLog.lastElectionObstacle.map { ": \($0)" } ?? ""
            problems.add(
                .noLeader,
                """
                no leader is known\(obstacle). An election needs a majority of the voters; `wolfscale members` shows \
                which are missing
                """)
        }
        if let problem = cluster.majorityLoss { problems.append(problem) }
        problems.add(.addressChanged, locator.warning)
        return problems
    }
}
