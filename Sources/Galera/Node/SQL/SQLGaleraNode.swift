import APIModel
import ClusterCore
import Config
import DataTransfer
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import Replication
import Synchronization
import WANLink

/// The ``SiteNode`` of a Galera node or an ordinary server: translates each request into SQL, or into a replication connection.
@NodeLoop
package final class SQLGaleraNode: SiteNode {
    let address: PeerAddress
    private let site: SQLSiteConnector
    private let login: SQLConfiguration
    /// The session for probes. Its deadline is short, so that a hung node is noticed quickly.
    private let probes: SQLRunner
    /// The session for everything that must happen in order.
    let control: SQLRunner
    /// The session that samples the binlog, which must delay neither a probe nor a fence.
    private let samples: SQLRunner
    /// The session that waits for the node to commit, which can take any time.
    private let progress: SQLRunner
    let fences: SQLFenceKeeper
    private let reserve: ConnectionReserve
    private let history: BinlogHistoryReader = BinlogHistoryReader()
    /// How many probes in a row have logged in and then got no answer, and when the last one gave up.
    private var hungProbes: Int = 0
    private var probeHungAt: ClusterCore.Instant = .zero

    var logger: Logger { site.logger }

    /// MariaDB's default limit for a temporary table in memory.
    private static let memoryTableBytes: Int = 16 << 20
    private static let hungProbesMax: Int = 3
    private static let hungProbeWait: Duration = .seconds(30)
    static let fenceDeadline: Duration = .seconds(8)
    static let channelDeadline: Duration = .seconds(30)
    private static let writeDeadline: Duration = .seconds(60)
    /// Reading the sizes of very many tables takes this long.
    private static let surveyDeadline: Duration = .seconds(120)
    private static let undoDeadline: Duration = .seconds(3_600)

    init(at address: PeerAddress, of site: SQLSiteConnector) {
        self.address = address
        self.site = site
        reserve = ConnectionReserve(at: address.description, clock: site.clock, logger: site.logger)
        var login: SQLConfiguration = site.login.configuration(at: address)
        login.fullServerHandler = reserve.handler
        fences = SQLFenceKeeper(login, at: address, clock: site.clock, logger: site.logger)
        // A position row counts only once it is committed, whatever the server's default is.
        login.initStatements.append("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        // With a lower limit, the results of SHOW statements would need files in `tmpdir`, which may be full.
        login.initStatements.append(
            """
            SET SESSION tmp_table_size = GREATEST(@@tmp_table_size, \(Self.memoryTableBytes)), \
            max_heap_table_size = GREATEST(@@max_heap_table_size, \(Self.memoryTableBytes))
            """)
        control = SQLRunner(login, deadline: .seconds(5), name: "control-\(address)")
        samples = SQLRunner(login, deadline: .seconds(5), name: "sample-\(address)")
        progress = SQLRunner(login, deadline: Self.writeDeadline, name: "progress-\(address)")
        self.login = login
        login.initStatements = GaleraProbe.initStatements + login.initStatements
        probes = SQLRunner(
            login, deadline: .milliseconds(max(400, site.configuration.galera.probeIntervalMs * 3 / 2)),
            name: "probe-\(address)")
        reserve.use([samples, progress, fences.runner, control, probes])
    }

    package var runner: SQLRunner? { control }
    package func reconnect() { control.abandon() }

    package func close() {
        fences.close()
        for runner in [probes, control, samples, progress] { runner.close() }
    }

    /// Runs `body` in a session of its own. A long statement in the control session would delay a fence.
    func withNewSession<Value: Sendable>(
        deadline: Duration, _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let runner = SQLRunner(login, deadline: deadline, name: "node-\(address)")
        defer { runner.close() }
        return try await runner.run(body)
    }

    func withProbeSession<Value: Sendable>(
        _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let start: ProbeStart = ProbeStart()
        do {
            let value: Value = try await probes.run { session throws(SQLError) in
                start.hasSession.store(true, ordering: .relaxed)
                return try body(session)
            }
            hungProbes = 0
            return value
        } catch {
            if error.kind == .timeout, start.hasSession.load(ordering: .relaxed) {
                (hungProbes, probeHungAt) = (hungProbes + 1, site.clock.now)
            }
            // On a node whose disk hangs, each abandoned probe keeps a connection, until none is left.
            let keepsWaiting: Bool =
                hungProbes >= Self.hungProbesMax && site.clock.now < probeHungAt + Self.hungProbeWait
            if !keepsWaiting { probes.abandon() }
            throw error
        }
    }

    private final class ProbeStart: Sendable { let hasSession: Atomic<Bool> = Atomic(false) }

    // MARK: Observing

    package func probe() async throws(SQLError) -> GaleraObservation {
        try await withProbeSession { session throws(SQLError) in
            try self.observe(session, isInSync: false)
        }
    }

    package func startedReadOnly() async throws(SQLError) -> Bool? {
        try await withProbeSession { session throws(SQLError) in
            do throws(SQLError) { return try GaleraProbe.startedReadOnly(session) } catch {
                // The query needs a file in `tmpdir`, and a node that lacks the space can still take writes.
                guard error.kind == .server else { throw error }
                return nil
            }
        }
    }

    package func observe(inSync: Bool, deadline: Duration) async throws(SQLError) -> GaleraObservation {
        try await control.run(deadline: deadline) { session throws(SQLError) in
            if inSync { try GaleraProbe.awaitCertified(session) }
            return try self.observe(session, isInSync: inSync)
        }
    }

    private nonisolated func observe(_ session: SQLSession, isInSync: Bool) throws(SQLError) -> GaleraObservation {
        var seen = try GaleraProbe.observe(session, channel: ChannelSource.bridgeChannel)
        // A Galera node that was started without its provider must not pass for a site of its own.
        if seen.isUnpreparedServer {
            throw SQLError(
                kind: .client,
                message: "this server is not a Galera node. If it is meant to be a site, run `wolfscale bridge prepare`"
            )
        }
        seen.restarts = try history.restarts(of: seen, session)
        do throws(SQLError) { seen.positionRows = try PositionTable.read(session) } catch {
            // A node that is not ready refuses the query. Only an observation in sync decides where a channel starts.
            guard error.kind == .server, !isInSync else { throw error }
        }
        return seen
    }

    package func awaitCertified() async throws(SQLError) {
        do { try await progress.run(GaleraProbe.awaitCommits) } catch {
            progress.abandon()
            throw error
        }
    }

    package func stallCause() async throws(SQLError) -> NodeStallCause? {
        try await withNewSession(deadline: Self.fenceDeadline, NodeStallCause.read)
    }

    package func hasRows(_ moment: RowMoment, _ transactions: [ByteBuffer]) async throws(SQLError) -> Bool? {
        do throws(SQLError) {
            return try await withNewSession(deadline: Self.channelDeadline) { session throws(SQLError) in
                try CheckedRowChangeApplier.couldApply(transactions, inReverse: moment == .after, session)
            }
        } catch {
            // Finding rows in a large table without a key can take any time.
            guard error.kind == .timeout || error.kind == .server else { throw error }
            return nil
        }
    }

    package func hasAnyRow(writtenBy transactions: [ByteBuffer]) async throws(SQLError) -> Bool? {
        try await withNewSession(deadline: Self.surveyDeadline) { session throws(SQLError) in
            try CheckedRowChangeApplier.hasAnyRow(writtenBy: transactions, session)
        }
    }

    package func contents(withSizes: Bool) async throws(SQLError) -> SiteContents {
        try await withNewSession(deadline: Self.surveyDeadline) { session throws(SQLError) in
            try RoutineTableCheck.run(session)
            return try SiteContents.read(session, withSizes: withSizes)
        }
    }

    package func hasReloadMarker() async throws(SQLError) -> Bool {
        try await control.run(IncompleteReloadMarker.isUnfinished)
    }

    package func hasDrillMarker() async throws(SQLError) -> Bool {
        try await control.run(IncompleteReloadMarker.isSetByDrill)
    }

    package func scheduledEvents() async throws(SQLError) -> SiteEventSchedulerState.Node? {
        try await control.run { session throws(SQLError) in
            let start: String? = try session.query("SELECT @@gtid_binlog_pos").scalar
            let rows = try session.query("SELECT CONCAT(RTRIM(db), '.', RTRIM(name)), status FROM mysql.event").rows
            let state = try session.query(
                "SELECT @@GLOBAL.event_scheduler, \(SQLSession.isReadOnly), @@gtid_binlog_pos, @@lower_case_table_names"
            ).rows.first
            guard let state, state[1] == "0" else { return nil }
            let pairs = rows.compactMap { row in row[0].flatMap { name in row[1].map { (name.exact, $0) } } }
            var node = SiteEventSchedulerState.Node(
                runs: state[0] == "ON", statuses: Dictionary(pairs) { first, _ in first })
            node.readAfter = start.flatMap { GTIDPosition($0) } ?? GTIDPosition()
            node.readBefore = state[2].flatMap { GTIDPosition($0) } ?? GTIDPosition()
            node.ignoresSchemaCase = state[3] != "0"
            return node
        }
    }

    package func clientCount() async throws(SQLError) -> Int {
        try await control.query("SELECT COUNT(*) \(ClientSessions.all)").scalar.flatMap { Int($0) } ?? 0
    }

    package func privilegeObstacle(to feature: BridgeFeature) async throws(SQLError) -> String? {
        // An older session may belong to an account that has been dropped since.
        let obstacle: String? = try await withNewSession(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try AccountPrivileges(session).obstacle(to: feature)
        }
        if let obstacle { return obstacle }
        try await control.run(deadline: Self.fenceDeadline) { session throws(SQLError) in
            // A session keeps the global privileges of its login. SET ROLE reloads them, unless its account is gone.
            let role: String? = try session.query("SELECT CURRENT_ROLE()").scalar
            _ = try? session.query("SET ROLE \(role.map { SQL(identifier: $0) } ?? "NONE")")
        }
        return nil
    }

    // MARK: The server id

    /// The server allows the change only without `wsrep_gtid_mode`. The compound statement restores the mode even if
    /// the agent is killed. The open sessions of an ordinary server would keep logging under the old id, so they are ended.
    package func setServerID(_ id: UInt32) async throws(SQLError) {
        try await control.run(deadline: Self.fenceDeadline) { session throws(SQLError) in
            try session.between("SET SESSION sql_mode = 0", and: "SET SESSION \(SQLLogin.usualSQLMode)") {
                () throws(SQLError) in
                try session.query(
                    """
                    BEGIN NOT ATOMIC
                      DECLARE was_on BOOL DEFAULT @@GLOBAL.wsrep_gtid_mode;
                      DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL wsrep_gtid_mode = was_on; RESIGNAL; END;
                      SET GLOBAL wsrep_gtid_mode = OFF;
                      SET GLOBAL server_id = \(id);
                      SET GLOBAL wsrep_gtid_mode = was_on;
                      IF \(OrdinaryServerProbe.isOrdinary) THEN \(ClientSessions.kill) END IF;
                    END
                    """)
            }
        }
    }

    // MARK: The binary log

    package func binlogPosition() async throws(SQLError) -> GTIDPosition {
        let text: String = try await control.query("SELECT @@GLOBAL.gtid_binlog_pos").scalar ?? ""
        if let position = GTIDPosition(text) { return position }
        throw SQLError(
            kind: .client, message: "the server gives '\(text)' for gtid_binlog_pos, which is not a GTID position")
    }

    package func sample(after start: NodeBinlogOffset, in domain: UInt32) async throws(SQLError) -> NumberedSeqno? {
        do throws(SQLError) {
            return try await samples.run { session throws(SQLError) in
                try BinlogHistoryReader.sample(after: start, in: domain, session)
            }
        } catch {
            samples.abandon()
            throw error
        }
    }

    package func streamBinlog(after start: GTIDPosition, to receiver: BinlogDumpReceiver) async throws
        -> any BinlogStream
    {
        for _ in 0..<FullServerHandler.retriesMax {
            do { return try await receiver.connect(binlogSource(after: start)) } catch let error as BinlogClientError
                where error.server.map({ UInt32($0.code) }) == FullServerHandler.errno
            {
                login.fullServerHandler?.makeRoom()
                try await site.clock.sleep(for: FullServerHandler.retryPause)
            }
        }
        return try await receiver.connect(binlogSource(after: start))
    }

    package func exportBinlog(after start: GTIDPosition, skipping skipped: GTIDPosition, to store: any BinlogFileStore)
        async throws
    {
        var attemptsLeft: Int = 3
        while true {
            do {
                try await OrphanBinlogDumper.read(binlogSource(after: start), skipping: skipped, to: store)
                return
            } catch let error as BinlogClientError where error.code == .replaced && attemptsLeft > 1 {
                // All dumps of this agent have one server id, so one of its background checks can end this one.
                attemptsLeft -= 1
                try store.reset()
                try await site.clock.sleep(for: .milliseconds(500))
            }
        }
    }

    private func binlogSource(after start: GTIDPosition) -> BinlogClient.Configuration {
        var source = BinlogClient.Configuration(
            address: .tcp(host: address.host, port: address.port),
            credentials: MariaDBCredentials(user: site.login.user, password: site.login.password ?? ""),
            serverID: CaptureServerID.of(site.member), start: start, semiSync: false,
            fragmentBytesMax: site.configuration.wal.maxFragmentKB << 10, gtidStrictMode: false,
            heartbeat: .milliseconds(500),
            // The silence limit detects a connection that a firewall dropped. It is long, because the server needs a
            // while to find the start position in a large binlog.
            silenceMax: .seconds(60), connectTimeout: .seconds(3), logger: site.logger)
        source.tls = site.login.makeCaptureTLS()
        return source
    }

    // MARK: Writing

    package func commit(_ write: BookkeepingWrite) async throws(SQLError) {
        try await control.run(deadline: Self.writeDeadline) { session throws(SQLError) in try session.commit(write) }
    }

    package func commit(_ write: BookkeepingWrite, as sequence: UInt64) async throws(SQLError) -> UInt64 {
        try await control.run(deadline: Self.writeDeadline) { session throws(SQLError) in
            try session.commit(write, as: sequence)
        }
    }

    package func restoreGTIDDomain() async throws(SQLError) {
        try await control.query("SET GLOBAL wsrep_gtid_domain_id = @@GLOBAL.wsrep_gtid_domain_id")
    }

    package func hasStrictGTIDs() async throws(SQLError) -> Bool {
        try await control.query("SELECT @@GLOBAL.gtid_strict_mode = 1").scalar == "1"
    }

    package func setStrictGTIDs(_ isOn: Bool) async throws(SQLError) {
        let value: Int = isOn ? 1 : 0
        try await control.query("SET GLOBAL gtid_strict_mode = \(value)")
    }

    package func lastSequence() async throws(SQLError) -> UInt64 {
        try await control.run(deadline: Self.writeDeadline, MarkerTransactionTable.lastSequence)
    }

    package func syncToDisk() async throws(SQLError) {
        try await withNewSession(deadline: Self.writeDeadline) { session throws(SQLError) in
            try GaleraProbe.awaitCertified(session)
            try RedoLogProbe.withFrequentSyncs(session) { () throws(SQLError) in
                try RedoLogProbe.awaitSync(session)
                // On a Galera node this waits for another sync, if InnoDB has written anything since.
                try session.query("FLUSH LOCAL BINARY LOGS")
            }
        }
    }

    package func enableEvents(_ names: Set<ExactText>) async throws(SQLError) -> [String] {
        try await control.run(deadline: Self.writeDeadline) { session throws(SQLError) in
            try EventSchedulerControl.enableEvents(session) { event, _ in names.contains(event) }
        }
    }

    package func raiseCounters(of tables: [TableName], within limit: Duration) async throws(SQLError) -> RaisedCounters
    {
        // The statement that is running when the time is up may still finish.
        try await withNewSession(deadline: limit * 2) { session throws(SQLError) in
            try CounterStatements(session: session).raise(tables, within: limit)
        }
    }

    package func undo(_ transactions: [ByteBuffer], isDryRun: Bool) async throws(SQLError) -> String? {
        try await withNewSession(deadline: Self.undoDeadline) { session throws(SQLError) in
            try OrphanTransactionUndo.undo(transactions, isDryRun: isDryRun, session)
        }
    }
}
