import ClusterCore
import MariaDBWire
import NIOCore
import Platform

/// An open dump connection to a server. `BinlogClient` documents the requirements.
@NodeLoop
package protocol BinlogStream: AnyObject, Sendable {
    var isClosed: Bool { get }
    var heartbeats: UInt64 { get }
    var position: SourceBinlogPosition { get }
    func acknowledge(file: String, offset: UInt64)
    func setReading(_ on: Bool)
    func close()
}

extension BinlogClient: BinlogStream {}

/// Receives the events of one ``BinlogStream``. They may arrive before the call that opens it has returned.
@NodeLoop
package final class BinlogDumpReceiver {
    private let onTransactions: @NodeLoop ([CapturedTransaction]) -> Void
    private let onClose: @NodeLoop (BinlogClientError?) -> Void
    private var isCancelled: Bool = false

    package init(
        onTransactions: @escaping @NodeLoop ([CapturedTransaction]) -> Void,
        onClose: @escaping @NodeLoop (BinlogClientError?) -> Void
    ) {
        self.onTransactions = onTransactions
        self.onClose = onClose
    }

    /// Opens a dump connection to a real server. It does not keep this receiver alive.
    package func connect(_ configuration: BinlogClient.Configuration) async throws -> any BinlogStream {
        try await BinlogClient.connect(configuration, on: NodeLoop.eventLoop, delegate: self).get()
    }

    package func received(_ transactions: [CapturedTransaction]) { if !isCancelled { onTransactions(transactions) } }
    package func closed(_ error: BinlogClientError?) { if !isCancelled { onClose(error) } }

    /// Ignores all further events.
    func cancel() { isCancelled = true }
}

extension BinlogDumpReceiver: BinlogClientDelegate {
    package nonisolated func binlogSource(_ source: BinlogClient, captured transactions: [CapturedTransaction]) {
        NodeLoop.assumeIsolated { received(transactions) }
    }

    package nonisolated func binlogSourceAlive(_ source: BinlogClient) {}

    package nonisolated func binlogSourceClosed(_ source: BinlogClient, error: BinlogClientError?) {
        NodeLoop.assumeIsolated { closed(error) }
    }
}
