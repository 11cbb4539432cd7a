import ClusterCore
import Foundation
import MariaDBClient

/// Reads the state of a site's node, with SQL that also works outside Galera's primary component.
public enum GaleraProbe {
    /// The settings of a probe session: a node that is not ready still answers, and no read waits for the cluster.
    public static let initStatements: [SQL] = [
        "SET SESSION wsrep_dirty_reads=ON, wsrep_sync_wait=0, lock_wait_timeout=2"
    ]

    private static let variables: SQL = """
        SELECT @@GLOBAL.server_id AS server_id, \(SQLSession.isReadOnly) AS read_only, \
        @@gtid_slave_pos AS gtid_slave_pos, @@gtid_binlog_pos AS gtid_binlog_pos, \
        @@gtid_binlog_state AS gtid_binlog_state, @@wsrep_on AS wsrep_on, \
        \(OrdinaryServerProbe.isOrdinary) AS is_ordinary, @@wsrep_desync AS wsrep_desync, \
        @@wsrep_reject_queries AS wsrep_reject_queries, @@wsrep_gtid_domain_id AS wsrep_gtid_domain_id, \
        @@wsrep_sst_donor_rejects_queries AS wsrep_sst_donor_rejects_queries, @@wsrep_node_name AS wsrep_node_name, \
        @@event_scheduler AS event_scheduler, @@GLOBAL.gtid_domain_id AS gtid_domain_id, \
        @@wsrep_max_ws_size AS wsrep_max_ws_size, @@wsrep_max_ws_rows AS wsrep_max_ws_rows, \
        @@log_bin_basename IS NOT NULL AS has_binlog, @@binlog_expire_logs_seconds AS binlog_retention, \
        @@wsrep_cluster_name AS cluster_name, @@hostname AS hostname, @@port AS port, \
        @@wsrep_node_address AS node_address, @@wsrep_node_incoming_address AS incoming_address, \
        @@wsrep_start_position AS start_position, @@sync_binlog = 1 AS syncs_binlog, \
        @@innodb_flush_log_at_trx_commit IN (1, 3) AS syncs_engine, @@slave_parallel_threads AS parallel_threads, \
        @@slave_domain_parallel_threads AS domain_threads, @@slave_parallel_mode AS parallel_mode, \
        @@slave_transaction_retries AS retries, @@wsrep_slave_threads AS galera_threads, @@version AS version
        """

    /// Reads the node's variables and wsrep status. This blocks, so call it on an `SQLRunner`'s thread.
    /// - Parameter channel: The name of the bridge's replica channel.
    public static func observe(_ session: SQLSession, channel: String) throws(SQLError) -> GaleraObservation {
        let variables = ServerVariableValues(try session.query(Self.variables).dictionaries.first ?? [:])
        let status = ServerVariableValues(try DatabaseProbe.status(session, like: "wsrep_%"))
        let isOrdinary: Bool = variables.flag("is_ordinary")
        guard isOrdinary || variables.flag("wsrep_on") else {
            throw SQLError(
                kind: .client,
                message: "this server is not a Galera node (wsrep_on is OFF). Turn that on, or remove wsrep_provider "
                    + "from the option file of an ordinary server")
        }
        var channels = try session.queryChannels("SHOW ALL SLAVES STATUS").dictionaries
        let channel = channels.firstIndex { $0["Connection_name"] == channel }.map { channels.remove(at: $0) }
        let counter = try session.queryIfAllowed("SELECT WSREP_LAST_SEEN_GTID()")?.scalar.flatMap { GTID($0) }
        let oldest = try oldestBinlog(session)
        let membership = isOrdinary ? nil : try membership(session)
        var seen = GaleraObservation(
            isPrimaryComponent: status.text("wsrep_cluster_status") == "Primary",
            clusterStatus: status.text("wsrep_cluster_status"), localState: status.number("wsrep_local_state"),
            localStateComment: status.text("wsrep_local_state_comment"), isReady: status.flag("wsrep_ready"),
            isConnected: status.flag("wsrep_connected"), isDesynced: variables.flag("wsrep_desync"),
            rejectsQueries: variables.text("wsrep_reject_queries"),
            donorRejectsQueries: variables.flag("wsrep_sst_donor_rejects_queries"),
            stateID: status.text("wsrep_cluster_state_uuid"), confID: status.number("wsrep_cluster_conf_id"),
            clusterSize: status.number("wsrep_cluster_size"), nodeID: status.text("wsrep_gcomm_uuid"),
            nodeName: variables.text("wsrep_node_name"), members: membership?.members,
            receiveQueue: status.number("wsrep_local_recv_queue"),
            flowControlPausedNs: status.number("wsrep_flow_control_paused_ns"),
            lastCommitted: status.number("wsrep_last_committed"),
            serverID: variables.number("server_id"), domain: variables.number("wsrep_gtid_domain_id"),
            slavePosition: try variables.parsed("gtid_slave_pos") { GTIDPosition($0) },
            binlogPosition: try variables.parsed("gtid_binlog_pos") { GTIDPosition($0) },
            binlogState: try variables.parsed("gtid_binlog_state") { GTIDState($0) },
            binlogStart: oldest?.start, isReadOnly: variables.flag("read_only"),
            runsEvents: variables.flag("event_scheduler"), channel: channel.map { ReplicaStatusRow($0) },
            localDomain: variables.number("gtid_domain_id"),
            writeSetBytesMax: variables.number("wsrep_max_ws_size"),
            writeSetRowsMax: variables.number("wsrep_max_ws_rows"),
            filters: try ReplicationFilter.read(session, channel: channel),
            binlog: try DatabaseProbe.isBinlogOpen(session)
                ? .open : variables.flag("has_binlog") ? .failed : .disabled,
            binlogRetentionSeconds: variables.number("binlog_retention"),
            resultSettings: try ComparedSettings.read(session), clusterName: variables.text("cluster_name"),
            native: try NativeReplication.read(
                session, serverID: variables.number("server_id"), lastWrite: counter, aliases: aliases(variables),
                channels: channels))
        if let counter { seen.counter = counter }
        if let end = try session.queryIfAllowed("SHOW MASTER STATUS")?.rows.first { seen.binlogEnd = .init(row: end) }
        (seen.oldestBinlogFile, seen.view) = (oldest?.file ?? 0, membership?.view)
        seen.startPosition = RecoveredPosition(variables.text("start_position"))
        seen.syncing = .init(binlog: variables.flag("syncs_binlog"), engine: variables.flag("syncs_engine"))
        seen.appliers = try appliers(variables, channel: ServerVariableValues(channel ?? [:]), session)
        if isOrdinary { try OrdinaryServerProbe.complete(&seen, session) }
        return seen
    }

    private static func appliers(
        _ variables: ServerVariableValues, channel: ServerVariableValues, _ session: SQLSession
    ) throws(SQLError) -> ApplierObservation {
        var seen: ApplierObservation = ApplierObservation()
        seen.threads = variables.number("parallel_threads")
        seen.domainThreads = variables.number("domain_threads")
        seen.galeraThreads = variables.number("galera_threads")
        seen.groups = channel.number("Slave_Transactional_Groups")
        seen.retriedGroups = channel.number("Retried_transactions")
        if !["optimistic", "aggressive"].contains(variables.text("parallel_mode")) {
            seen.obstacle = .mode
        } else if !variables.flag("is_ordinary"), let fix = ServerVersion(variables.text("version"))?.parallelRetryFix {
            seen.obstacle = .release(fix: fix)
        } else if variables.text("retries") == "0" {
            seen.obstacle = .noRetries
        }
        if seen.usableThreads > 0 {
            let pool = ServerVariableValues(try DatabaseProbe.status(session, like: "Innodb_buffer_pool_%"))
            seen.pageReads = pool.number("Innodb_buffer_pool_reads")
            seen.evictedPages = pool.number("Innodb_buffer_pool_pages_lru_freed")
        }
        return seen
    }

    /// The addresses under which a node knows itself.
    private static func aliases(_ variables: ServerVariableValues) -> [String] {
        let hosts = ["hostname", "node_address", "incoming_address"].map { variables.text($0).prefix { $0 != ":" } }
        return Set(hosts).subtracting(["", "AUTO"]).sorted().map { "\($0):\(variables.text("port"))" }
    }

    /// Waits until the node has applied everything that the cluster has certified so far, and then reads its state.
    public static func observeInSync(_ session: SQLSession, channel: String) throws(SQLError) -> GaleraObservation {
        try awaitCertified(session)
        return try observe(session, channel: channel)
    }

    /// Waits until the node has applied everything that the cluster has certified so far.
    public static func awaitCertified(_ session: SQLSession) throws(SQLError) {
        // With dirty reads, the server ignores `wsrep_sync_wait`.
        try session.query(
            "SET STATEMENT wsrep_sync_wait=1, wsrep_dirty_reads=OFF FOR SELECT COUNT(*) FROM mysql.gtid_slave_pos")
    }

    /// Waits for the commits that are in progress on the node. An ordinary server has none while its redo log can be written.
    public static func awaitCommits(_ session: SQLSession) throws(SQLError) {
        guard try session.isOrdinaryServer else { return try awaitCertified(session) }
        try session.query("FLUSH LOCAL ENGINE LOGS")
    }

    /// Whether the node started with `read_only` on; nil if the setting was changed since.
    public static func startedReadOnly(_ session: SQLSession) throws(SQLError) -> Bool? {
        try session.query(
            """
            SELECT GLOBAL_VALUE FROM information_schema.SYSTEM_VARIABLES \
            WHERE VARIABLE_NAME = 'READ_ONLY' AND GLOBAL_VALUE_ORIGIN <> 'SQL'
            """
        ).scalar.map { $0 != "OFF" }
    }

    /// Reads the `Gtid_list` event of the oldest binary log, which gives the position before that file.
    private static func oldestBinlog(_ session: SQLSession) throws(SQLError) -> (file: Int, start: GTIDPosition?)? {
        let events = try session.queryIfAllowed("SHOW BINLOG EVENTS LIMIT 3")?.dictionaries
        guard let event = events?.first(where: { $0["Event_type"] == "Gtid_list" }), let name = event["Log_name"],
            let list = event["Info"]
        else { return nil }
        let start: GTIDPosition? = GTIDPosition(list.trimmingCharacters(in: CharacterSet(charactersIn: "[] ")))
        return (NodeBinlogOffset(name: name, offset: 0).file, start)
    }

    /// The cluster's members and their view; nil if the tables are unreadable, as during a state transfer.
    public static func membership(_ session: SQLSession) throws(SQLError) -> (
        members: [GaleraMember], view: GaleraView?
    )? {
        let query: SQL = """
            SELECT node_uuid, node_name, node_incoming_address, view_id, view_seqno \
            FROM mysql.wsrep_cluster_members LEFT JOIN mysql.wsrep_cluster USING (cluster_uuid)
            """
        guard let rows = try session.queryIfAllowed(query)?.rows else { return nil }
        let members: [GaleraMember] = rows.map {
            GaleraMember(id: $0[0] ?? "", name: $0[1] ?? "", address: $0[2] ?? "")
        }
        guard let row = rows.first, let id = UInt64(row[3] ?? ""), let seqno = UInt64(row[4] ?? "") else {
            return (members, nil)
        }
        return (members, GaleraView(id: id, seqno: seqno))
    }
}

/// Server variables by name. A starting node lacks some, so a missing one reads as empty or 0.
private struct ServerVariableValues {
    private let values: [String: String]

    init(_ values: [String: String]) { self.values = values }

    func text(_ name: String) -> String { values[name] ?? "" }
    func number<Number: FixedWidthInteger>(_ name: String) -> Number { values[name].flatMap { Number($0) } ?? 0 }
    func flag(_ name: String) -> Bool { ["ON", "1", "YES"].contains(text(name).uppercased()) }

    func parsed<Value>(_ name: String, _ parse: (String) -> Value?) throws(SQLError) -> Value {
        let text = text(name)
        guard let value = parse(text) else {
            throw SQLError(
                kind: .client,
                message:
                    """
                    the server gives '\(text)' for \(name), which the agent cannot parse; check that it is a \
                    supported release of MariaDB
                    """)
        }
        return value
    }
}

extension SQLSession {
    /// Returns nil if the server rejects the query. Connection errors are still thrown.
    func queryIfAllowed(_ sql: SQL) throws(SQLError) -> SQLResult? {
        do throws(SQLError) { return try query(sql) } catch {
            if error.kind == .server { return nil }
            throw error
        }
    }
}
