import APIModel
import ClusterCore
import DataTransfer
import Jobs
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// A Galera site as the source of backups. It reads one node by SQL, which stays synced and takes no global lock.
@NodeLoop
final class SiteBackupSource: BackupCapableDatabase, LogicalBackupSource, UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    private let volatileTables: VolatileTables = VolatileTables()

    /// A standby site that lags more leaves the backups to the primary site, so that the stored log stays current.
    private static let lagSecondsMax: Double = 60
    private static let catchUpTimeout: Duration = .seconds(120)
    private static let pollInterval: Duration = .milliseconds(100)

    init(_ bridge: BridgeActionExecutor) { self.bridge = bridge }

    var isPrimary: Bool { site.state.serving == .primary }
    var runner: SQLRunner? { site.chosen?.connection.runner }
    var disabledEvents: [String]? { site.events?.disabled }
    var backupMethod: BackupMethod { .logical(self) }
    var unloggedWrites: String { site.galeraIdentity?.accepted ?? "" }

    var isFitForBackup: Bool {
        // An alarm at a standby site means that its data may differ from the primary's.
        site.isSource
            || site.state.isRunning && bridge.monitor.problem?.isAlarm != true
                && bridge.channel.lagSeconds < Self.lagSecondsMax
    }

    func requireRestorePrivileges() async throws(AdministrationError) { try await site.require(.receive) }

    func openSnapshot(containing lsn: LSN) async throws -> LogicalSnapshot {
        let node = try await snapshotNode()
        let required = try await cluster.position(through: lsn)
        try await wait(until: "\(node.name) has applied the log") {
            try await site.observe(node, inSync: true).position.covers(required)
        }
        // A transaction is in the binlog a moment before a snapshot sees it. Another sync wait outlasts that moment.
        _ = try await site.observe(node, inSync: true)
        let (server, reader) = try await BlockingThread.run("backup") { [login = node.login, volatileTables] in
            (try LogicalBackup.describeServer(login), try SiteCopyReader(login, volatile: volatileTables))
        }
        // What a reload has brought is in the node's `gtid_slave_pos`, but not in its binlog.
        let position = GTIDPosition(reader.position.gtids + required.gtids)
        try await wait(until: "the log has all writes of \(node.name)") {
            try await site.position(through: cluster.committed).covers(position.restricted(to: site.domains))
        }
        let end = try await readLog { [committed = cluster.committed] in
            min(try $0.start(for: position).previous, committed)
        }
        return LogicalSnapshot(
            lsn: max(end, lsn), dataBytes: server.dataBytes, settings: server.settings,
            dump: { consume in try reader.run { try consume($0.encoded()) } }, close: reader.interrupt)
    }

    private func wait(until goal: String, _ isReached: () async throws -> Bool) async throws {
        let deadline = clock.now + Self.catchUpTimeout
        while try await !isReached() {
            guard clock.now < deadline else {
                throw DataTransferError("timed out waiting until \(goal); see `wolfscale status`")
            }
            try await clock.sleep(for: Self.pollInterval)
        }
    }
}
