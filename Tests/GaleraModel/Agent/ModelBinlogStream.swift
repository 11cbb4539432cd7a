import ClusterCore
import ControlPlaneSupport
import MariaDBWire
import NIOCore
import Platform
import Probes
import Replication

/// An agent's dump connection to a model node. What is still in flight when the node exits is lost.
@NodeLoop
final class ModelBinlogStream: BinlogStream, ModelBinlogReader {
    private(set) var isClosed: Bool = false
    var heartbeats: UInt64 { inFlight.isEmpty && finalError == nil && !isDisconnected ? 1 : 0 }
    var position: SourceBinlogPosition {
        if let stalledAt { return stalledAt }
        // Transactions in flight have no offsets. Any place before the end of the binlog stands for them.
        guard inFlight.isEmpty else { return SourceBinlogPosition(file: "binlog.0", offset: offset) }
        return SourceBinlogPosition(file: node.binlogEnd.name, offset: node.binlogEnd.offset)
    }
    /// Set once the server's dump thread sends nothing more.
    private var stalledAt: SourceBinlogPosition?
    private unowned let node: ModelGaleraNode
    private weak var receiver: BinlogDumpReceiver?
    private let agent: ProcessClock
    private var inFlight: [ModelTransaction] = []
    private var offset: UInt64 = 0
    private var isReading: Bool = true
    private var isDisconnected: Bool = false
    private var finalError: BinlogClientError?
    private var delivery: ScheduledTimer?

    private static let transactionsPerRead: Int = 16

    init(from node: ModelGaleraNode, to receiver: BinlogDumpReceiver, in agent: ProcessClock) {
        (self.node, self.agent) = (node, agent)
        self.receiver = receiver
    }

    func acknowledge(file: String, offset: UInt64) {}
    func setReading(_ on: Bool) { isReading = on }
    func close() { end(nil) }

    func send(_ transactions: [ModelTransaction]) {
        if !isClosed, stalledAt == nil { inFlight += transactions }
        deliverLater()
    }

    func stall() { stalledAt = position }

    func fail(_ message: String) {
        guard stalledAt == nil else { return }
        finalError = .fatal(message)
        deliverLater()
    }

    func disconnect() {
        isDisconnected = true
        deliverLater()
    }

    private func deliverLater() {
        guard !isClosed, delivery == nil, isDisconnected || finalError != nil || !inFlight.isEmpty else { return }
        delivery = agent.schedule(after: node.cluster.world.duration(upTo: node.dumpDelayMax)) { [self] in
            delivery = nil
            if isReading, !isClosed, !node.isCutOffFromAgent { deliver() }
            deliverLater()
        }
    }

    private func deliver() {
        if isDisconnected { return end(BinlogClientError(.disconnected, "the server ended the stream")) }
        let read = inFlight.prefix(Self.transactionsPerRead).map { transaction in
            let events = transaction.events
            offset += UInt64(events.readableBytes)
            return CapturedTransaction(
                gtid: transaction.gtid, part: .whole, file: "binlog.\(transaction.file)", endOffset: offset,
                ackWanted: false,
                events: events, receivedAt: .uptimeNanoseconds(agent.now.nanoseconds))
        }
        inFlight.removeFirst(read.count)
        receiver?.received(read)
        if inFlight.isEmpty, let finalError { end(finalError) }
    }

    private func end(_ error: BinlogClientError?) {
        isClosed = true
        receiver.take()?.closed(error)
    }
}
