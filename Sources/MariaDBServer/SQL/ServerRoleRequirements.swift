import ClusterCore
import Probes

/// The settings and replication state that a primary or a replica must have. Every poll compares the server with them,
/// whoever may have changed it.
package enum ServerRoleRequirements {
    enum ServerRole: Sendable, Equatable {
        /// The server takes writes, and each commit waits for its quorum.
        case primary
        /// The server is read-only, and applies the replicated log.
        case replica
    }

    /// A global variable that must have a value.
    package struct RequiredVariable: Sendable, Equatable {
        var name: String
        var value: String
        /// Whether a server that lacks the variable also meets the requirement.
        var isOptional = false
        /// Whether `value` is an upper bound rather than an exact value.
        var isMaximum = false

        func isMet(by found: String) -> Bool {
            if isMaximum, let found = Double(found), let most = Double(value) { return found <= most }
            return Self.plain(found) == Self.plain(value)
        }

        private static func plain(_ text: String) -> String {
            switch text.uppercased() {
            case "1", "YES": "ON"
            // An event scheduler that cannot be switched on is as good as one that is off.
            case "0", "NO", "DISABLED": "OFF"
            case let other: other
            }
        }
    }

    struct PolledState: Sendable {
        var observation: DatabaseObservation
        /// The values of the checked global variables, without those that the server lacks.
        var variables: [String: String]
        var channel: ReplicaStatusRow?
        /// The GTID position that the agent had captured before the poll. The binlog must contain all of it.
        var captured: GTIDPosition
        /// Whether commits have waited for two polls, although everything captured is committed.
        var hasLostAck = false
        /// A transaction that was written directly to a replica, and is missing from the log.
        var localWrite: GTID?
        /// Whether anyone but the agent has started the replica channel.
        var channelWasStarted = false
    }

    enum Deviation: Sendable, Equatable {
        /// A deviation that is repaired by setting up the server's role again.
        case repairable(String)
        /// The primary's binlog was reset, so it is unknown which commits it has confirmed.
        case historyLost(String)
    }

    /// The settings that both primaries and replicas need.
    static let common = [
        // Followers would wait forever if the leader died between the two phases of an ALTER TABLE.
        RequiredVariable(name: "binlog_alter_two_phase", value: "OFF", isOptional: true),
        RequiredVariable(name: "binlog_checksum", value: "CRC32"),
        RequiredVariable(name: "binlog_format", value: "ROW"),
        RequiredVariable(name: "gtid_domain_id", value: "0"), RequiredVariable(name: "gtid_strict_mode", value: "ON"),
        RequiredVariable(name: "innodb_flush_log_at_trx_commit", value: "1"),
        // Rewriting DDL for followers needs its plain text. The log and the links compress anyway.
        RequiredVariable(name: "log_bin_compress", value: "OFF"),
        RequiredVariable(name: "log_bin_trust_function_creators", value: "ON"),
        RequiredVariable(name: "rpl_semi_sync_master_timeout", value: "18446744073709551615"),
        RequiredVariable(name: "rpl_semi_sync_master_wait_no_slave", value: "ON"),
        RequiredVariable(name: "rpl_semi_sync_master_wait_point", value: "AFTER_SYNC"),
        RequiredVariable(name: "rpl_semi_sync_slave_enabled", value: "ON"),
        RequiredVariable(name: "slave_connections_needed_for_purge", value: "0", isOptional: true),
        RequiredVariable(name: "sync_binlog", value: "1"),
    ]

    private static let primarySettings = [
        // An UPDATE logs a value twice in one event. A binlog stream cannot carry an event over 1 GB, which would block
        // all commits.
        RequiredVariable(name: "max_allowed_packet", value: "268435456", isMaximum: true),
        // A statement timeout would also end a COMMIT's wait for its quorum, and return OK to the client.
        RequiredVariable(name: "max_statement_time", value: "0", isMaximum: true),
        RequiredVariable(name: "read_only", value: "OFF"),
        RequiredVariable(name: "rpl_semi_sync_master_enabled", value: "ON"),
    ]

    /// The variables that decide which statements a server accepts. A replica must accept whatever the leader did. A
    /// new leader gets the configured values, or these defaults.
    static let strictness = [
        RequiredVariable(name: "innodb_force_primary_key", value: "OFF"),
        RequiredVariable(name: "innodb_strict_mode", value: "ON"),
        RequiredVariable(name: "strict_password_validation", value: "ON"),
    ]

    /// Replication filters must be empty, or a replica would silently skip confirmed writes.
    private static let filters = [
        "replicate_do_db", "replicate_do_table", "replicate_ignore_db", "replicate_ignore_table",
        "replicate_rewrite_db", "replicate_wild_do_table", "replicate_wild_ignore_table",
    ].map { RequiredVariable(name: $0, value: "", isOptional: true) }

    private static let replicaSettings: [RequiredVariable] =
        strictness.map { RequiredVariable(name: $0.name, value: "OFF", isOptional: true) } + filters + [
            RequiredVariable(name: "event_scheduler", value: "OFF"), RequiredVariable(name: "read_only", value: "ON"),
            RequiredVariable(name: "rpl_semi_sync_master_enabled", value: "OFF"),
            RequiredVariable(name: "replicate_events_marked_for_skip", value: "REPLICATE"),
            // IDEMPOTENT ignores rows that are missing or there already.
            RequiredVariable(name: "slave_exec_mode", value: "STRICT"),
            // Triggers have already run on the leader, and their row changes are in the log.
            RequiredVariable(name: "slave_run_triggers_for_rbr", value: "NO"),
        ]

    static func settings(_ role: ServerRole, serverID: UInt32) -> [RequiredVariable] {
        let own = role == .primary ? primarySettings : replicaSettings
        return common + [RequiredVariable(name: "server_id", value: "\(serverID)")] + own
    }

    /// The value that the agent sets on a leader in place of `value`; nil if it leaves the variable alone.
    package static func correction(of name: String, _ value: String) -> String? {
        (common + primarySettings).first { $0.name == name && !$0.isMet(by: value) }?.value
    }

    /// Every variable that matters to one role or the other.
    static let names: [String] = (common + primarySettings + replicaSettings).map(\.name) + ["server_id"]

    /// The first requirement of `role` that the server violates; nil if it meets all.
    static func deviation(_ found: PolledState, _ role: ServerRole, serverID: UInt32) -> Deviation? {
        if role == .primary, !found.observation.binlogPosition.covers(found.captured) {
            return .historyLost("its binary log was reset (RESET MASTER)")
        }
        for setting in settings(role, serverID: serverID) {
            guard let value = found.variables[setting.name] else {
                if setting.isOptional { continue }
                return .repairable("it has no variable \(setting.name)")
            }
            if !setting.isMet(by: value) {
                return .repairable("\(setting.name) was \(value) instead of \(setting.value)")
            }
        }
        return switch role {
        case .primary: primaryDeviation(found)
        case .replica: replicaDeviation(found)
        }
    }

    private static func primaryDeviation(_ found: PolledState) -> Deviation? {
        if !found.observation.semiSync.isHolding {
            return .repairable("semi-sync had switched itself off: commits did not wait for their quorum")
        }
        if found.observation.semiSync.clients == 0 { return .repairable("its commits did not wait for the agent") }
        if found.hasLostAck { return .repairable("commits were waiting for an acknowledgement that was sent before") }
        return nil
    }

    private static func replicaDeviation(_ found: PolledState) -> Deviation? {
        if let localWrite = found.localWrite {
            return .repairable("somebody wrote to it directly (transaction \(localWrite))")
        }
        guard let channel = found.channel else { return .repairable("its replica channel was removed") }
        if channel.io == .stopped, channel.ioFailure == nil { return .repairable("its replica channel was stopped") }
        if !channel.isApplying, channel.sqlFailure == nil { return .repairable("its replica channel was stopped") }
        if found.channelWasStarted { return .repairable("somebody started its replica channel (START SLAVE)") }
        if found.observation.binlogState.gtids.isEmpty, !found.observation.slavePosition.isEmpty {
            return .repairable("its binary log was reset")
        }
        return nil
    }
}
