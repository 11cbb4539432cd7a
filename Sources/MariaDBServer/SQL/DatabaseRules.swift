import ClusterCore
import Probes

/// What a database must be, so that it can serve in its role. Compared with what it is once a second: whoever changed it, and however.
package enum DatabaseRules {
    enum ServerRole: Sendable, Equatable {
        /// It takes writes, and each waits for its quorum.
        case primary
        /// It applies the log.
        case replica
    }

    /// A global variable that must have a value.
    package struct Setting: Sendable, Equatable {
        var name: String
        var value: String
        /// A server without the variable is right.
        var isOptional = false
        /// A lower number is right as well.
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

    /// Everything that one look at a database gives.
    struct Findings: Sendable {
        var observation: DatabaseObservation
        /// Of ``names``; those that the server lacks are missing.
        var variables: [String: String]
        var channel: ReplicaChannel?
        /// What the agent captured from it before the look: all of that is in its binary log.
        var captured: GTIDPosition
        /// Commits wait although everything that was captured is committed, and did so at the look before.
        var waitsInVain = false
        /// Of a replica: what its binary log has of its own, and the cluster's log has not.
        var stray: GTID?
        /// Of a replica: somebody else than the agent has started its channel.
        var channelWasStarted = false
    }

    enum Deviation: Sendable, Equatable {
        /// Taking its role anew puts it right.
        case repairable(String)
        /// Its binary log began anew, so nobody knows any more what it has confirmed.
        case historyLost(String)
    }

    /// Of every database.
    static let common = [
        // A follower waits for the end of an ALTER TABLE whose beginning it has, without end if the leader died in between.
        Setting(name: "binlog_alter_two_phase", value: "OFF", isOptional: true),
        Setting(name: "binlog_checksum", value: "CRC32"), Setting(name: "binlog_format", value: "ROW"),
        Setting(name: "gtid_domain_id", value: "0"), Setting(name: "gtid_strict_mode", value: "ON"),
        Setting(name: "innodb_flush_log_at_trx_commit", value: "1"),
        // Definitions are adapted for followers, which needs their text. The log and the links compress anyway.
        Setting(name: "log_bin_compress", value: "OFF"),
        Setting(name: "log_bin_trust_function_creators", value: "ON"),
        Setting(name: "rpl_semi_sync_master_timeout", value: "18446744073709551615"),
        Setting(name: "rpl_semi_sync_master_wait_no_slave", value: "ON"),
        Setting(name: "rpl_semi_sync_master_wait_point", value: "AFTER_SYNC"),
        Setting(name: "rpl_semi_sync_slave_enabled", value: "ON"),
        Setting(name: "slave_connections_needed_for_purge", value: "0", isOptional: true),
        Setting(name: "sync_binlog", value: "1"),
    ]

    private static let ofPrimary = [
        // An update writes a value twice into one event. No binlog stream carries an event over 1 GB: no commit would get its quorum.
        Setting(name: "max_allowed_packet", value: "268435456", isMaximum: true),
        // It also ends the wait of a COMMIT for its quorum, with an OK to the client.
        Setting(name: "max_statement_time", value: "0", isMaximum: true),
        Setting(name: "read_only", value: "OFF"), Setting(name: "rpl_semi_sync_master_enabled", value: "ON"),
    ]

    /// They decide which statements a server accepts. A replica must accept whatever the leader accepted; a new leader gets what its
    /// administrator configured, or these values.
    static let acceptance = [
        Setting(name: "innodb_force_primary_key", value: "OFF"), Setting(name: "innodb_strict_mode", value: "ON"),
        Setting(name: "strict_password_validation", value: "ON"),
    ]

    /// With one of them, a replica silently leaves out what the leader has confirmed.
    private static let filters = [
        "replicate_do_db", "replicate_do_table", "replicate_ignore_db", "replicate_ignore_table",
        "replicate_rewrite_db", "replicate_wild_do_table", "replicate_wild_ignore_table",
    ].map { Setting(name: $0, value: "", isOptional: true) }

    private static let ofReplica: [Setting] =
        acceptance.map { Setting(name: $0.name, value: "OFF", isOptional: true) } + filters + [
            Setting(name: "event_scheduler", value: "OFF"), Setting(name: "read_only", value: "ON"),
            Setting(name: "rpl_semi_sync_master_enabled", value: "OFF"),
            Setting(name: "replicate_events_marked_for_skip", value: "REPLICATE"),
            // IDEMPOTENT ignores rows that are missing or there already.
            Setting(name: "slave_exec_mode", value: "STRICT"),
            // The leader's triggers have run: what they wrote is in the log.
            Setting(name: "slave_run_triggers_for_rbr", value: "NO"),
        ]

    static func settings(_ role: ServerRole, serverID: UInt32) -> [Setting] {
        let own = role == .primary ? ofPrimary : ofReplica
        return common + [Setting(name: "server_id", value: "\(serverID)")] + own
    }

    /// The value that the agent sets on a leader in place of `value`; nil if it leaves the variable alone.
    package static func correction(of name: String, _ value: String) -> String? {
        (common + ofPrimary).first { $0.name == name && !$0.isMet(by: value) }?.value
    }

    /// Every variable that matters to one role or the other.
    static let names: [String] = (common + ofPrimary + ofReplica).map(\.name) + ["server_id"]

    /// The first thing that is wrong, in one sentence; nil when the database is as it must be.
    static func deviation(_ found: Findings, _ role: ServerRole, serverID: UInt32) -> Deviation? {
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

    private static func primaryDeviation(_ found: Findings) -> Deviation? {
        if !found.observation.semiSync.isHolding {
            return .repairable("semi-sync had switched itself off: commits did not wait for their quorum")
        }
        if found.observation.semiSync.clients == 0 { return .repairable("its commits did not wait for the agent") }
        if found.waitsInVain { return .repairable("commits were waiting for an acknowledgement that was sent before") }
        return nil
    }

    private static func replicaDeviation(_ found: Findings) -> Deviation? {
        if let stray = found.stray { return .repairable("somebody wrote to it directly (transaction \(stray))") }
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
