/// Identifies a kind of ``Problem``. A released code never changes; docs/reference/problems.md explains each.
///
/// This is not an enum, so that a code from a newer member is decoded and passed on.
public struct ProblemCode: RawRepresentable, Sendable, Hashable, Codable {
    public let rawValue: String

    public init(rawValue: String) { self.rawValue = rawValue }

    // MARK: Any member

    public static let agentOffline: Self = Self(rawValue: "agent_offline")
    public static let certificateRejected: Self = Self(rawValue: "certificate_rejected")
    public static let linkRefused: Self = Self(rawValue: "link_refused")
    public static let noLeader: Self = Self(rawValue: "no_leader")
    public static let addressChanged: Self = Self(rawValue: "address_changed")
    public static let twoVoters: Self = Self(rawValue: "two_voters")
    public static let memberWithoutVote: Self = Self(rawValue: "member_without_vote")
    public static let diskFull: Self = Self(rawValue: "disk_full")
    public static let peerDiskFull: Self = Self(rawValue: "peer_disk_full")
    public static let storageStalled: Self = Self(rawValue: "storage_stalled")
    public static let filesDeleted: Self = Self(rawValue: "files_deleted")
    public static let commitsThrottled: Self = Self(rawValue: "commits_throttled")
    public static let congestionControlRefused: Self = Self(rawValue: "congestion_control_refused")
    public static let credentialFile: Self = Self(rawValue: "credential_file")
    public static let weakSecret: Self = Self(rawValue: "weak_secret")
    public static let repairsPaused: Self = Self(rawValue: "repairs_paused")
    public static let settingsDiffer: Self = Self(rawValue: "settings_differ")
    public static let rowsDiffer: Self = Self(rawValue: "rows_differ")
    public static let backupFailed: Self = Self(rawValue: "backup_failed")
    public static let backupDegraded: Self = Self(rawValue: "backup_degraded")
    public static let trialRestoreFailed: Self = Self(rawValue: "trial_restore_failed")
    public static let roleChanging: Self = Self(rawValue: "role_changing")
    public static let replicationInterrupted: Self = Self(rawValue: "replication_interrupted")
    public static let applierSlow: Self = Self(rawValue: "applier_slow")
    public static let applierStalled: Self = Self(rawValue: "applier_stalled")
    public static let applierStopped: Self = Self(rawValue: "applier_stopped")
    public static let diverged: Self = Self(rawValue: "diverged")
    public static let needsCopy: Self = Self(rawValue: "needs_copy")
    public static let needsResync: Self = Self(rawValue: "needs_resync")

    // MARK: A server

    public static let databaseStarting: Self = Self(rawValue: "database_starting")
    public static let databaseRestarting: Self = Self(rawValue: "database_restarting")
    public static let databaseDown: Self = Self(rawValue: "database_down")
    public static let databaseDamaged: Self = Self(rawValue: "database_damaged")
    public static let rebuilding: Self = Self(rawValue: "rebuilding")
    public static let catchingUp: Self = Self(rawValue: "catching_up")
    public static let roleDeviation: Self = Self(rawValue: "role_deviation")
    public static let writesLocked: Self = Self(rawValue: "writes_locked")
    public static let applierBlocked: Self = Self(rawValue: "applier_blocked")
    public static let tooManyConnections: Self = Self(rawValue: "too_many_connections")
    public static let orphanExportFailed: Self = Self(rawValue: "orphan_export_failed")
    public static let guaranteeBroken: Self = Self(rawValue: "guarantee_broken")
    public static let formerDatabaseKept: Self = Self(rawValue: "former_database_kept")
    public static let logDurabilityUnavailable: Self = Self(rawValue: "log_durability_unavailable")
    public static let nonInnoDBTables: Self = Self(rawValue: "non_innodb_tables")
    public static let importFailed: Self = Self(rawValue: "import_failed")

    // MARK: A Galera site

    public static let noUsableNode: Self = Self(rawValue: "no_usable_node")
    public static let nodeUnreachable: Self = Self(rawValue: "node_unreachable")
    public static let apiPrivileges: Self = Self(rawValue: "api_privileges")
    public static let nodeSetting: Self = Self(rawValue: "node_setting")
    public static let clusterUUIDChanged: Self = Self(rawValue: "cluster_uuid_changed")
    public static let splitCluster: Self = Self(rawValue: "split_cluster")
    public static let siteReadOnly: Self = Self(rawValue: "site_read_only")
    public static let siteFenced: Self = Self(rawValue: "site_fenced")
    public static let fencingIncomplete: Self = Self(rawValue: "fencing_incomplete")
    public static let awaitingLease: Self = Self(rawValue: "awaiting_lease")
    public static let awaitingAdoption: Self = Self(rawValue: "awaiting_adoption")
    public static let captureInterrupted: Self = Self(rawValue: "capture_interrupted")
    public static let logFull: Self = Self(rawValue: "log_full")
    public static let binlogOff: Self = Self(rawValue: "binlog_off")
    public static let nodeInconsistent: Self = Self(rawValue: "node_inconsistent")
    public static let replicationFilter: Self = Self(rawValue: "replication_filter")
    public static let standbyWrite: Self = Self(rawValue: "standby_write")
    public static let nodeLocalWrites: Self = Self(rawValue: "node_local_writes")
    public static let unshippedWrites: Self = Self(rawValue: "unshipped_writes")
    public static let gtidsShifted: Self = Self(rawValue: "gtids_shifted")
    public static let siteTopology: Self = Self(rawValue: "site_topology")
    public static let scheduledEvents: Self = Self(rawValue: "scheduled_events")
    public static let siteReload: Self = Self(rawValue: "site_reload")
    public static let agentReplacement: Self = Self(rawValue: "agent_replacement")
}
