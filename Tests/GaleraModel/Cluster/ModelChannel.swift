import ClusterCore
import ControlPlaneSupport
import Galera
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Replication
import WANLink

/// A replica channel on a ``ModelGaleraNode``: an IO thread that fills the relay log, and one applier.
@NodeLoop
package final class ModelChannel {
    let name: String
    private unowned let node: ModelGaleraNode
    private let source: ChannelSource
    private var session: ModelReplicaSession?
    private var isFetching: Bool = false
    private(set) var isApplying: Bool = false
    private var received: GTIDPosition = GTIDPosition()
    private var relayLog: ArraySlice<ModelTransaction> = []
    private var ioError: SQLError?
    private var sqlError: SQLError?
    private var nextConnection: ScheduledTimer?
    private var nextTransaction: ScheduledTimer?

    private static let connectRetry: Duration = .seconds(1)
    private static let blockedPollInterval: Duration = .milliseconds(50)

    init(_ name: String, from source: ChannelSource, on node: ModelGaleraNode) {
        (self.name, self.source, self.node) = (name, source, node)
    }

    var isRunning: Bool { isFetching || isApplying }
    /// Whether the channel has a transaction to apply, or a connection that could deliver one.
    package var canApply: Bool { isApplying && (!relayLog.isEmpty || session != nil) }

    /// The channel's row of `SHOW ALL SLAVES STATUS`.
    var status: [String: String] {
        [
            "Connection_name": name, "Master_Host": source.address.host, "Master_Port": "\(source.address.port)",
            "Slave_IO_Running": !isFetching ? "No" : session == nil ? "Connecting" : "Yes",
            "Slave_SQL_Running": isApplying ? "Yes" : "No", "Using_Gtid": "Slave_Pos",
            "Last_IO_Errno": "\(ioError?.errno ?? 0)", "Last_IO_Error": ioError?.message ?? "",
            "Last_SQL_Errno": "\(sqlError?.errno ?? 0)", "Last_SQL_Error": sqlError?.message ?? "",
            "Replicate_Ignore_Domain_Ids": source.ignoredDomain?.description ?? "",
        ]
    }

    /// Discards the relay log, and continues after `gtid_slave_pos`.
    func start() {
        if isFetching, isApplying { return }
        reset()
        (isFetching, isApplying, received) = (true, true, node.disk.engine.replicaPosition)
        connect(after: .milliseconds(1))
    }

    package func stop() {
        (isFetching, isApplying, relayLog) = (false, false, [])
        nextConnection.take()?.cancel()
        nextTransaction.take()?.cancel()
        session.take()?.disconnect()
    }

    /// Stops the channel and clears its errors, as a restart with `skip_slave_start` does.
    func reset() {
        stop()
        (ioError, sqlError) = (nil, nil)
    }

    // MARK: The IO thread

    private func connect(after delay: Duration) {
        nextConnection = node.server?.process.schedule(after: delay) { [self] in
            let session = ModelReplicaSession(of: self)
            (self.session, ioError) = (session, nil)
            let server = node.isCutOffFromAgent ? nil : node.cluster.world.binlogSources[source.address]
            if server?.accept(session, as: source.login, at: received) != true { session.disconnect() }
        }
    }

    fileprivate func receive(_ transaction: ModelTransaction) {
        received = received.setting(transaction.gtid)
        relayLog.append(transaction)
        applyNext(after: node.channelDelay)
    }

    /// - Parameter fatalError: An error from the source, after which the IO thread stops instead of reconnecting.
    fileprivate func disconnected(fatalError: SQLError?) {
        guard isFetching else { return }
        session = nil
        ioError = fatalError ?? .server(2003, "error reconnecting to master")
        if fatalError == nil { connect(after: Self.connectRetry) } else { isFetching = false }
    }

    // MARK: The applier

    /// Fails the transaction in progress, because the node has left its cluster.
    func abortTransaction() { if isApplying, !relayLog.isEmpty { (isApplying, sqlError) = (false, .notReady) } }

    private func applyNext(after delay: Duration) {
        guard isApplying, !relayLog.isEmpty, nextTransaction == nil else { return }
        guard node.isMember else { return abortTransaction() }
        nextTransaction = node.server?.process.schedule(after: delay) { [self] in
            nextTransaction = nil
            guard isApplying, !node.isBlocked else { return applyNext(after: Self.blockedPollInterval) }
            do throws(SQLError) { try apply(relayLog.removeFirst()) } catch { (isApplying, sqlError) = (false, error) }
            applyNext(after: node.channelDelay)
        }
    }

    private func apply(_ transaction: ModelTransaction) throws(SQLError) {
        let gtid = transaction.gtid
        guard gtid.server != node.server?.serverID, gtid.domain != source.ignoredDomain else {
            // A replica counts what it skips.
            return node.disk.engine.replicaPosition = node.disk.engine.replicaPosition.setting(gtid)
        }
        var writeSet = ModelWriteSet(transaction.changes)
        (writeSet.statement, writeSet.sourceGTID) = (transaction.statement, gtid)
        if !node.cluster.dropsPositionRows { writeSet.positions = transaction.positions }
        if writeSet.isMembershipChange { return node.disk.engine.replicaPosition.advance(to: gtid) }
        try node.commit(writeSet)
    }
}

/// The connection of a ``ModelChannel`` to the agent's relay, or to another node.
@NodeLoop
final class ModelReplicaSession: RelayReplicaConnection, ModelBinlogReader {
    private weak var channel: ModelChannel?
    /// Called once, when either side closes the connection.
    var onClose: (@NodeLoop () -> Void)?

    fileprivate init(of channel: ModelChannel) { self.channel = channel }

    var isClosed: Bool { channel == nil }
    var isWritable: Bool { !isClosed }

    func send(_ transactions: [ModelTransaction]) { for transaction in transactions { channel?.receive(transaction) } }
    func send(events: ByteBuffer) { channel?.receive(ModelTransaction(events)) }
    func flush() {}
    func fail(_ message: String) { close(.server(1236, message)) }
    func disconnect() { close(nil) }
    func close(error code: UInt16, sqlState: String, message: String) { close(.server(UInt32(code), message)) }

    private func close(_ error: SQLError?) {
        channel.take()?.disconnected(fatalError: error)
        onClose.take()?()
    }
}
