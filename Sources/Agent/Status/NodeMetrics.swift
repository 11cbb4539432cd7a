import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Foundation
import Platform
import Prefetch
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Builds `GET /metrics` on demand from the node's existing state. docs/reference/metrics.md lists the metrics.
@NodeLoop
final class NodeMetrics: NodeComponent {
    let environment: NodeEnvironment
    private let backend: any BackendStatusSource
    private let health: NodeHealthCheck
    private let ownStatus: NodeStatusReporter
    private let clusterStatus: ClusterStatusReporter
    private let consensus: Consensus
    private let flow: CommitFlowControl
    private let raftLog: RaftNoticeLogger
    private let credentials: NodeCredentials
    private let backups: BackupService?
    private let prefetch: PrefetchService

    init(
        _ environment: NodeEnvironment, backend: any BackendStatusSource, health: NodeHealthCheck,
        ownStatus: NodeStatusReporter, clusterStatus: ClusterStatusReporter, consensus: Consensus,
        flow: CommitFlowControl, raftLog: RaftNoticeLogger, credentials: NodeCredentials, backups: BackupService?,
        prefetch: PrefetchService
    ) {
        self.environment = environment
        self.backend = backend
        self.health = health
        self.ownStatus = ownStatus
        self.clusterStatus = clusterStatus
        self.consensus = consensus
        self.flow = flow
        self.raftLog = raftLog
        self.credentials = credentials
        self.backups = backups
        self.prefetch = prefetch
    }

    var all: [MetricFamily] {
        let status: NodeStatus = ownStatus.status
        return identityMetrics(status) + raftMetrics(status) + memberMetrics + logMetrics(status)
            + databaseMetrics(status) + linkMetrics(status.links) + tlsMetrics + backend.metrics
            + prefetch.metrics + safetyMetrics(status)
    }

    private func safetyMetrics(_ status: NodeStatus) -> [MetricFamily] {
        var families: [MetricFamily] = []
        if let backups {
            families += BackupAndVerifyMetrics.backup(
                status.backup, backups.schedule, trialDays: configuration.backup.checkDays, failures: backups.failures,
                now: clock.date)
        }
        if let verification = status.verification {
            families += BackupAndVerifyMetrics.verification(
                verification, everyHours: backend.verifyHours)
        }
        return families
    }

    private func identityMetrics(_ status: NodeStatus) -> [MetricFamily] {
        [
            .each(.gauge, "wolfscale_build_info", "Always 1. The label is the version of the agent.", [status]) {
                (["version": $0.version], 1)
            },
            .each(.gauge, "wolfscale_node_info", "Always 1. The labels describe this node.", [status]) {
                (
                    [
                        "node": $0.node.id, "cluster": $0.cluster.name, "role": $0.node.role.rawValue,
                        "site": $0.node.site,
                    ], 1
                )
            },
            .gauge("wolfscale_healthy", "1 while GET /health answers 200.", health.verdict == .ok),
            .gauge("wolfscale_warnings", "Number of warnings in GET /status.", UInt64(status.warnings.count)),
            .gauge(
                "wolfscale_weak_secrets", "Keys, secrets and tokens that can be guessed, or are ambiguous.",
                UInt64(credentials.weakSecretAlarms.count)),
            .gauge(
                "wolfscale_orphans", "Transactions that this database had and the committed log lacks.",
                UInt64(status.orphans.reduce(0) { $0 + $1.transactions })),
            .gauge(
                "wolfscale_guarantee_broken", "1 after a commit went through without a majority.",
                backend.details.isGuaranteeBroken
            ),
        ]
    }

    private func raftMetrics(_ status: NodeStatus) -> [MetricFamily] {
        [
            .gauge("wolfscale_raft_term", "Current term.", status.raft.term.rawValue),
            .gauge("wolfscale_raft_is_leader", "1 on the leader.", status.raft.state == "leader"),
            .gauge("wolfscale_raft_has_leader", "1 while this node knows a leader.", status.raft.leaderID != nil),
            .state(
                "wolfscale_raft_state", "1 for the current state.",
                ["leader", "follower", "candidate", "learner"], is: status.raft.state),
            .counter(
                "wolfscale_raft_elections_total", "Elections in which this node was a candidate.",
                raftLog.elections),
            .counter(
                "wolfscale_raft_prevotes_total", "Rounds in which this node asked whether it would win an election.",
                raftLog.preVotes),
            .counter(
                "wolfscale_raft_leader_changes_total", "New leaders that this node has seen.",
                raftLog.leaderChanges),
            .counter(
                "wolfscale_raft_leaderships_total", "Times this node became leader.", raftLog.leaderships),
        ]
    }

    private var memberMetrics: [MetricFamily] {
        let members = clusterStatus.status.members
        return [
            .each(
                .gauge, "wolfscale_members", "Members by state, as this node sees them.", MemberHealthState.allCases
            ) { state in (["state": state.rawValue], Double(members.filter { $0.state == state }.count)) },
            .each(
                .gauge, "wolfscale_member_match_lsn", "Last entry that the member has on disk; on the leader only.",
                members
            ) { member in member.matchLSN.map { (["member": member.id], Double($0.rawValue)) } },
            .each(
                .gauge, "wolfscale_member_applied_lsn",
                "Last entry that the member's database has applied, as reported.", members
            ) { member in
                member.appliedLSN.map { (["member": member.id], Double($0.rawValue)) }
            },
            .each(.gauge, "wolfscale_member_delayed", "1 while the member is delayed, and online.", members) { member in
                (["member": member.id], member.isDelayed && member.state != .offline ? 1 : 0)
            },
            .each(
                .gauge, "wolfscale_member_last_contact_seconds", "Time since the member's last report.", members
            ) { member in member.lastContactMS.map { (["member": member.id], Double($0) / 1_000) } },
        ]
    }

    private func logMetrics(_ status: NodeStatus) -> [MetricFamily] {
        let statistics = cluster.log.statistics
        return [
            .gauge("wolfscale_log_first_lsn", "The oldest entry in the log.", status.log.first.rawValue),
            .gauge("wolfscale_log_last_lsn", "The newest entry in the log.", status.log.last.rawValue),
            .gauge("wolfscale_log_durable_lsn", "Last entry on this disk.", status.log.durable.rawValue),
            .gauge(
                "wolfscale_log_committed_lsn", "Last entry that a majority has on disk.", status.log.committed.rawValue),
            .gauge(
                "wolfscale_log_applied_lsn", "Last entry that this database has applied.", status.log.applied.rawValue),
            .gauge(
                "wolfscale_log_unapplied_entries", "Entries that are committed, but not applied yet.",
                status.lag.entries),
            .gauge(
                "wolfscale_log_apply_lag_seconds", "Age of the oldest entry that is not applied yet.",
                status.lag.seconds),
            .gauge(
                "wolfscale_delay_seconds", "replication.delay_seconds while the delay is in force; otherwise 0.",
                UInt64(applyDelay.isInForce ? configuration.replication.delaySeconds : 0)),
            .gauge("wolfscale_delay_held", "1 while this delayed member is held.", applyDelay.isHeld),
            .gauge(
                "wolfscale_delay_backlog_entries", "Entries that a delay or a hold keeps from the database.",
                cluster.committed - (status.delay?.releasedLSN ?? cluster.committed)),
            .gauge("wolfscale_log_size_bytes", "Size of the log's files.", cluster.log.sizeBytes),
            .gauge(
                "wolfscale_log_size_max_bytes", "The limit on the size of the log (wal.max_size_mb).",
                UInt64(configuration.wal.maxSizeMB) << 20),
            .counter("wolfscale_log_written_bytes_total", "Bytes written to the log.", statistics.bytes),
            .counter("wolfscale_log_batches_total", "Batches written to the log.", statistics.batches),
            .histogram(
                "wolfscale_log_sync_duration_seconds", "Writing and syncing one group of batches.",
                DurationHistogram.samples(
                    bounds: Log.Statistics.timeBounds, counts: statistics.timeCounts,
                    seconds: statistics.time / .seconds(1))),
            .gauge(
                "wolfscale_disk_takes_writes", "0 while the disk is too full.", flow.obstacle == nil),
        ]
    }

    private func databaseMetrics(_ status: NodeStatus) -> [MetricFamily] {
        [
            .state(
                "wolfscale_database_state", "1 for the current state of the database.",
                DatabaseServingState.allCases.map(\.rawValue),
                is: status.database.state),
            .gauge("wolfscale_database_writable", "1 while the database takes writes.", status.database.writable),
            .gauge(
                "wolfscale_database_skips_syncs", "1 while the database relies on the log instead of syncing commits.",
                status.database.durability == "log"),
            .gauge(
                "wolfscale_database_locked_seconds", "How long writes have waited for a lock on the whole server.",
                UInt64(backend.details.lockedSeconds)),
            .gauge(
                "wolfscale_database_refuses_clients", "1 while the database has reached max_connections.",
                backend.details.refusesClients),
            .counter(
                "wolfscale_capture_transactions_total", "Transactions taken from the local database.",
                consensus.source?.intake.transactions ?? 0),
            .counter(
                "wolfscale_capture_bytes_total", "Bytes of captured binlog events, before compression.",
                consensus.source?.intake.bytes ?? 0),
            .gauge(
                "wolfscale_commits_waiting", "Commits that wait for a majority.",
                UInt64(consensus.capture?.intake.gate.waitingCount ?? 0)),
            .gauge(
                "wolfscale_commits_waiting_bytes", "Bytes of waiting commits.",
                UInt64(consensus.capture?.intake.gate.waitingBytes ?? 0)),
            .histogram(
                "wolfscale_commit_duration_seconds", "How long commits waited for a majority.",
                (consensus.capture?.intake.commitDurations ?? DurationHistogram()).samples()),
            .gauge(
                "wolfscale_commits_throttled", "1 while commits wait for a slow follower.",
                flow.throttleReason != nil),
            .gauge(
                "wolfscale_relay_sessions", "Databases that read from the log.", UInt64(consensus.relay.sessionCount)),
            .counter(
                "wolfscale_relay_entries_total", "Entries that databases read from the log.",
                consensus.relay.sentEntries),
            .counter(
                "wolfscale_relay_bytes_total", "Bytes of binlog events that the relay has sent.",
                consensus.relay.sentBytes),
        ]
    }

    private func linkMetrics(_ links: [MemberLinkStatus]) -> [MetricFamily] {
        func each(
            _ kind: MetricFamily.Kind, _ name: String, _ help: String, _ value: (MemberLinkStatus) -> Double?
        ) -> MetricFamily {
            .each(kind, "wolfscale_link_\(name)", help, links) { link in value(link).map { (["peer": link.peer], $0) } }
        }
        return [
            each(.gauge, "up", "1 while connected.") { $0.state == .down ? 0 : 1 },
            .each(
                .gauge, "wolfscale_link_state", "1 for the current state of the link.",
                links.flatMap { link in MemberLinkStatus.State.allCases.map { (link, $0) } }
            ) { (["peer": $0.0.peer, "state": $0.1.rawValue], $0.0.state == $0.1 ? 1 : 0) },
            each(.gauge, "rtt_seconds", "The round-trip time to the peer.") { $0.rttMS.map { $0 / 1_000 } },
            each(.counter, "sent_raw_bytes_total", "Bytes sent, before the link's compression.") {
                Double($0.bytesRaw)
            },
            each(.counter, "sent_wire_bytes_total", "Bytes sent, after the link's compression.") {
                Double($0.bytesWire)
            },
            each(.counter, "resent_bytes_total", "Bytes of the log that were sent again.") { Double($0.bytesResent) },
            each(.gauge, "credit_bytes", "How much more the peer accepts now.") { Double($0.creditBytes) },
            each(.gauge, "queued_bytes", "Bytes that wait to be sent to the peer.") { Double($0.queuedBytes) },
            each(.gauge, "catch_up_bytes", "What the member still lacks, while it is far behind.") {
                $0.catchUp.map { Double($0.bytesLeft) } ?? 0
            },
        ]
    }

    private var tlsMetrics: [MetricFamily] {
        guard let material = credentials.certificates?.material else { return credentials.tls.metrics }
        return credentials.tls.metrics + [
            .gauge(
                "wolfscale_tls_certificate_end_seconds", "When this node's certificate expires, since 1970.",
                material.certificate.notAfter.timeIntervalSince1970),
            .gauge(
                "wolfscale_tls_ca_end_seconds", "When the last trusted CA expires, since 1970.",
                material.authoritiesExpiry.timeIntervalSince1970),
        ]
    }
}
