/// Restores the order of a bulk session's frames, which arrive on several streams.
///
/// Memory is bounded because frames are checked against the receiver's credit first.
struct Reassembly: Sendable {
    private(set) var next: UInt64 = 0
    private var waiting: [UInt64: BulkFrame] = [:]
    /// The credit used by buffered out-of-order frames.
    private(set) var waitingBytes = 0
    /// A frame further ahead of the expected sequence number than this is a protocol error.
    static let waitingFramesMax = 65_536

    /// Adds a frame and returns all frames that can now be delivered in order.
    mutating func insert(_ frame: BulkFrame) throws(BulkError) -> [BulkFrame] {
        guard frame.sequence >= next, waiting[frame.sequence] == nil,
            frame.sequence - next <= UInt64(Reassembly.waitingFramesMax)
        else { throw .outOfOrder(sequence: frame.sequence, expected: next) }
        guard frame.sequence == next else {
            waiting[frame.sequence] = frame
            waitingBytes += frame.cost
            return []
        }
        var ready = [frame]
        next += 1
        while let following = waiting.removeValue(forKey: next) {
            waitingBytes -= following.cost
            ready.append(following)
            next += 1
        }
        return ready
    }
}
