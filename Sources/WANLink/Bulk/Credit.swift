import NIOCore

/// Flow control credit from a bulk receiver, as a byte total since the session began. A lost or duplicated message is
/// harmless, and credit is never revoked.
///
/// Layout, in network order: limit u64, then the reason why credit is withheld as length u16 and UTF-8 (empty if none).
struct FlowCreditMessage: Equatable, Sendable {
    var limit: UInt64
    var obstacle = ""

    func write(to buffer: inout ByteBuffer) {
        buffer.writeInteger(limit)
        buffer.writeShortString(obstacle)
    }

}

/// The sender's flow control state: credit granted and spent.
struct SenderFlowCredit: Equatable, Sendable {
    private(set) var spent: UInt64 = 0
    private(set) var limit: UInt64 = 0
    private(set) var obstacle = ""

    /// Whether any credit is left. One frame may overdraw it, so that a frame larger than the window can be sent.
    var hasRoom: Bool { spent < limit }
    var bytesLeft: Int { limit > spent ? Int(clamping: limit - spent) : 0 }

    mutating func spend(_ cost: Int) { spent += UInt64(cost) }

    mutating func receive(_ message: FlowCreditMessage) {
        limit = max(limit, message.limit)
        obstacle = message.obstacle
    }
}

/// The receiver's flow control state.
///
/// Bytes count against the window until they are delivered in order (`taken`), and then for as long as the application
/// holds them, for example until they are on disk.
struct ReceiverFlowCredit: Equatable, Sendable {
    let windowBytes: Int
    private(set) var limit: UInt64 = 0
    private(set) var received: UInt64 = 0
    private(set) var taken: UInt64 = 0
    private(set) var reportedObstacle = ""

    init(windowBytes: Int) { self.windowBytes = windowBytes }

    /// - Throws: ``BulkLinkError/overdrawn(cost:limit:)`` for a frame that was sent when no credit was left.
    mutating func receive(cost: Int) throws(BulkLinkError) {
        guard received < limit else { throw .overdrawn(cost: received + UInt64(cost), limit: limit) }
        received += UInt64(cost)
    }

    mutating func take(cost: Int) { taken += UInt64(cost) }

    /// Bytes received but not yet delivered.
    var waitingBytes: Int { Int(clamping: received - min(taken, received)) }

    /// The credit message to send; nil if too little has changed.
    ///
    /// - Parameter heldBytes: Delivered bytes that the application still holds.
    /// - Parameter obstacle: Why the receiver accepts nothing at present.
    /// - Parameter isFirst: Forces a message, because the sender waits for one at the start of a session.
    mutating func next(heldBytes: Int, obstacle: String?, isFirst: Bool = false) -> FlowCreditMessage? {
        let free = max(0, windowBytes - heldBytes)
        let possible = obstacle == nil ? max(limit, taken + UInt64(free)) : limit
        let obstacle = obstacle ?? ""
        guard isFirst || obstacle != reportedObstacle || possible - limit >= UInt64(max(1, windowBytes / 8)) else {
            return nil
        }
        limit = possible
        reportedObstacle = obstacle
        return FlowCreditMessage(limit: limit, obstacle: obstacle)
    }
}

extension FlowCreditMessage {
    init(from buffer: inout ByteBuffer) throws(BulkLinkError) {
        guard let limit = buffer.readInteger(as: UInt64.self), let obstacle = buffer.readShortString() else {
            throw .malformed("credit")
        }
        self.limit = limit
        self.obstacle = obstacle.printable
    }
}
