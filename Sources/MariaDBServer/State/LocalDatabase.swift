import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Reconciler
import ReplicatedLog
import Replication

struct RoleAndHealthTimeouts: Sendable {
    /// The delay before a failed action of the role state machine is retried.
    var retry = Duration.seconds(1)
    /// How long a binlog dump may take to start. The server is silent while it searches a file of up to 1 GB for the
    /// start position; the monitor detects a server that hangs.
    var dumpStart = Duration.seconds(60)
    /// How long the server may take to count the capture as its semi-sync replica.
    var semiSyncAttach = Duration.seconds(5)
    /// How long a primary that steps down waits for the quorum of its last commits.
    var drain = Duration.seconds(15)
    /// How long an orphan export waits for the next leader to commit the tail of the log.
    var logSettled = Duration.seconds(10)
    /// After this time the storage engines have flushed every commit that they confirmed.
    var engineFlush = Duration.seconds(10)
    /// A replica that is behind and applies nothing for this long is reported as stalled.
    var applierStall = Duration.seconds(60)
    /// How long a new leader may apply its backlog before it yields to a member that is up to date.
    var slowPromotion = Duration.seconds(2)
    /// The interval between attempts to move leadership away from a damaged database.
    var damageHandover = Duration.seconds(30)
}

/// This node's MariaDB server, with its role state machine, its connections to the log and its stored state.
@NodeLoop
final class LocalDatabase: NodeComponent {
    let environment: NodeEnvironment
    let server: any DatabaseServer
    let reconciler: RoleReconciler<DatabaseRoleMachine>
    let capture: SemiSyncBinlogCapture
    let relay: BinlogRelay
    let records: PersistedDatabaseState
    let timeouts: RoleAndHealthTimeouts
    /// The administrative session; nil while the server is down. Each start opens a new one, so that a late statement
    /// never reaches the next server process.
    var control: MariaDBAdminSession? { didSet { loggedWarnings = [] } }
    private var loggedWarnings: Set<String> = []

    init(
        _ server: any DatabaseServer, leadership: LeadershipCoordinator,
        timeouts: RoleAndHealthTimeouts = RoleAndHealthTimeouts()
    ) {
        self.server = server
        self.timeouts = timeouts
        environment = leadership.environment
        reconciler = RoleReconciler(DatabaseRoleMachine(), leadership: leadership, logger: environment.logger)
        capture = SemiSyncBinlogCapture(
            consensus: leadership.consensus, batchEntriesMax: environment.configuration.wal.batchSize)
        relay = leadership.consensus.relay
        records = PersistedDatabaseState(environment)
        capture.onEvent = { [weak reconciler] in reconciler?.handle($0) }
        leadership.consensus.source = capture
    }

    /// The managed or attached server that the configuration describes.
    static func configuredServer(_ environment: NodeEnvironment) throws -> any DatabaseServer {
        let (configuration, number) = (environment.configuration, environment.identity.number)
        let (clock, threads, logger) = (environment.clock, environment.threads, environment.logger)
        let attached = try UnmanagedMariaDB(
            configuration, number: number, clock: clock, threads: threads, logger: logger)
        if let attached { return attached }
        guard configuration.database.managed else {
            throw AgentError("this node has no database of its own to run: see database.managed and replication.mode")
        }
        let options = MariaDBOptionFileBuilder(configuration, number: number, user: geteuid() == 0 ? "root" : nil)
        return ManagedMariaDB(
            options: options, account: try AgentAccount.load(options.paths), application: configuration.database.user,
            logger: logger, threads: threads, clock: clock)
    }

    var paths: MariaDBPaths { MariaDBPaths(dataDirectory: configuration.node.dataDirectory) }

    /// The server's stable role; nil during a role change.
    var serverRole: ServerRoleRequirements.ServerRole? {
        if case .primary = reconciler.machine.state { return .primary }
        return reconciler.machine.state == .replica ? .replica : nil
    }

    /// The settings with which the agent reads the server's binlog as a replica.
    func dumpConfiguration(from start: GTIDPosition, semiSync: Bool) -> BinlogClient.Configuration {
        BinlogClient.Configuration(
            address: configuration.socketPath.map { .unix(path: $0) }
                ?? .tcp(host: configuration.database.host, port: configuration.database.port),
            credentials: MariaDBCredentials(
                user: server.administration.user, password: server.administration.password ?? ""),
            serverID: CaptureServerID.of(identity.number), start: start, semiSync: semiSync,
            connectTimeout: timeouts.dumpStart, logger: logger)
    }

    /// Logs each distinct warning once per server process.
    func warnOnce(_ warning: String) {
        if loggedWarnings.insert(warning).inserted { logger.warning("\(warning)") }
    }
}

/// Gives a component short names for the parts of its ``LocalDatabase``.
@NodeLoop
protocol UsesLocalDatabase: NodeComponent {
    var database: LocalDatabase { get }
}

extension UsesLocalDatabase {
    var environment: NodeEnvironment { database.environment }
    var server: any DatabaseServer { database.server }
    var capture: SemiSyncBinlogCapture { database.capture }
    var records: PersistedDatabaseState { database.records }
    var timeouts: RoleAndHealthTimeouts { database.timeouts }
    var control: MariaDBAdminSession? { database.control }
    var role: DatabaseRoleMachine { database.reconciler.machine }
    var serverID: UInt32 { UInt32(identity.number.rawValue) }

    func handle(_ event: DatabaseRoleInput) { database.reconciler.handle(event) }

    func requireControl() throws(ServerControlError) -> MariaDBAdminSession {
        guard let control else { throw .wrongState("the server is not running") }
        return control
    }
}
