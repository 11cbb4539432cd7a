import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler
import WANLink

/// Creates, starts, stops and deletes the node's replica channels.
extension SQLGaleraNode {
    private static let stringTooLong: UInt32 = 1470
    private static let noSuchChannel: UInt32 = 1617

    package func setReplicaPosition(_ position: GTIDPosition) async throws(SQLError) {
        try await control.query("SET GLOBAL gtid_slave_pos = \(value: position)", deadline: Self.channelDeadline)
    }

    package func createChannel(_ name: String, from source: ChannelSource) async throws(SQLError) {
        do throws(SQLError) { try await changeMaster(name, to: source) } catch {
            // The server's message quotes the value, which may be the password.
            guard error.errno == Self.stringTooLong else { throw error }
            let message = "the host, user or password is too long for a replica channel; use a shorter one"
            throw SQLError(kind: .server, errno: error.errno, message: message)
        }
        if source.parallelMode == .optimistic { try await widenSendWindow() }
    }

    private func changeMaster(_ name: String, to source: ChannelSource) async throws(SQLError) {
        try await control.run(deadline: Self.channelDeadline) { session throws(SQLError) in
            // All TLS options are explicit, because their defaults changed in MariaDB 11.4.
            var options = ReplicaStatusRow.withoutTLS
            if case .tls(let authority, let verifiesServer) = source.encryption {
                options = """
                    MASTER_SSL=1, MASTER_SSL_CA=\(literal: authority), \
                    MASTER_SSL_VERIFY_SERVER_CERT=\(verifiesServer ? 1 : 0)
                    """
            }
            if let domain = source.ignoredDomain { options.append(", IGNORE_DOMAIN_IDS=(\(domain))") }
            let change: SQL = """
                CHANGE MASTER \(literal: name) TO MASTER_HOST=\(literal: source.address.host), \
                MASTER_PORT=\(source.address.port), MASTER_USER=\(literal: source.login.user), \
                MASTER_PASSWORD=\(literal: source.login.password), \
                MASTER_CONNECT_RETRY=1, MASTER_HEARTBEAT_PERIOD=1, MASTER_USE_GTID=slave_pos, \(options)
                """
            try ChannelInfoFiles.syncing(session) { () throws(SQLError) in try session.queryChannels(change) }
            let mode: SQL = "SET GLOBAL \(identifier: name).slave_parallel_mode"
            switch source.parallelMode {
            case .inherited: break
            case .disabled: try session.query("\(mode) = 'none'")
            case .optimistic: try session.query("\(mode) = 'optimistic'")
            }
        }
    }

    package func lengthenApplierQueues() async throws(SQLError) {
        try await raise(
            "slave_parallel_max_queued to 1 MB", if: "@@GLOBAL.slave_parallel_max_queued = 131072",
            by: ["slave_parallel_max_queued = 1048576"])
    }

    /// With its default window, Galera sends only 128 KB in each round trip.
    private func widenSendWindow() async throws(SQLError) {
        // In MariaDB 11.8, a plugin has a variable for each of Galera's options, and forbids changing them as one text.
        let hasPlugin: Bool = try await !control.query("SHOW GLOBAL VARIABLES LIKE 'wsrep_provider_evs_send_window'")
            .rows.isEmpty
        let windows: [SQL] =
            hasPlugin
            ? ["wsrep_provider_evs_send_window = 64", "wsrep_provider_evs_user_send_window = 32"]
            : [
                "wsrep_provider_options = 'evs.send_window = 64'",
                "wsrep_provider_options = 'evs.user_send_window = 32'",
            ]
        try await raise(
            "evs.send_window to 64 and evs.user_send_window to 32",
            if: "@@GLOBAL.wsrep_provider_options LIKE '%evs.send_window = 4;%evs.user_send_window = 2;%'", by: windows)
    }

    /// Raises a limit that has its default. A value that an administrator has chosen stays.
    private func raise(_ limit: String, if isDefault: SQL, by changes: [SQL]) async throws(SQLError) {
        do throws(SQLError) {
            guard try await control.query("SELECT \(isDefault)").scalar == "1" else { return }
            for change in changes { try await control.query("SET GLOBAL \(change)") }
            logger.notice(
                """
                raised \(limit) on \(address), so that wide rows are applied faster. That lasts until the node \
                restarts, and needs no action
                """)
        } catch {
            guard error.kind == .server else { throw error }
            logger.warning(
                """
                cannot raise \(limit) on \(address), so wide rows are applied more slowly: \(error). Replication \
                continues; set that in the node's option file
                """)
        }
    }

    package func startChannel(_ name: String) async throws(SQLError) {
        try await control.run(deadline: Self.channelDeadline) { session throws(SQLError) in
            let start: SQL = "START SLAVE \(literal: name)"
            let streams: Bool = try session.query("SELECT @@GLOBAL.wsrep_trx_fragment_size > 0").scalar == "1"
            try ChannelInfoFiles.syncing(session) { () throws(SQLError) in
                try session.query(streams && name == ChannelSource.bridgeChannel ? Self.withoutStreaming(start) : start)
            }
        }
    }

    /// The other nodes would log a streamed transaction under this site's GTID, and count it in `gtid_slave_pos` from its
    /// first fragment on. An applier takes the setting when it starts. The compound statement restores it even if the agent
    /// is killed.
    private nonisolated static func withoutStreaming(_ start: SQL) -> SQL {
        """
        BEGIN NOT ATOMIC
          DECLARE size BIGINT UNSIGNED DEFAULT @@GLOBAL.wsrep_trx_fragment_size;
          DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL wsrep_trx_fragment_size = size; RESIGNAL; END;
          SET GLOBAL wsrep_trx_fragment_size = 0;
          \(start);
          SET GLOBAL wsrep_trx_fragment_size = size;
        END
        """
    }

    package func stopChannel(_ name: String, deadline: Duration) async throws(SQLError) {
        let stop: @Sendable (SQLSession) throws(SQLError) -> Void = {
            [errno = Self.noSuchChannel] session throws(SQLError) in
            // Stopping a stopped channel causes only a warning.
            try session.attempt("STOP SLAVE \(literal: name)", tolerating: errno)
        }
        // A native channel may run at a writable site, where nothing must delay a fence.
        guard name == ChannelSource.bridgeChannel else { return try await withNewSession(deadline: deadline, stop) }
        try await control.run(deadline: deadline, stop)
    }

    package func deleteChannel(_ name: String, deadline: Duration) async throws(SQLError) {
        do throws(SQLError) {
            try await control.run(deadline: deadline) { session throws(SQLError) in
                try session.queryChannels("RESET SLAVE \(literal: name) ALL")
            }
        } catch {
            guard error.errno == Self.noSuchChannel else { throw error }
        }
    }

    package func channelStatus(_ name: String, deadline: Duration) async throws(SQLError) -> ReplicaStatusRow? {
        try await control.run(deadline: deadline) { session throws(SQLError) in
            try session.queryChannels("SHOW ALL SLAVES STATUS").dictionaries.map { ReplicaStatusRow($0) }
        }.first { $0.name == name }
    }
}
