import NIOCore

/// The encoding of a bulk frame's content. The raw values are part of the wire format.
enum BulkLinkFrameEncoding: UInt8, Sendable, CaseIterable {
    /// The frame holds one payload, without link compression.
    case stored = 0
    /// The frame holds a chunk of the session's zstd stream, which decompresses to payloads with u32 length prefixes.
    case zstd = 1
}

/// What a ``PeerFrameType/bulk`` frame begins with. Integers in network order:
///
/// | offset | bytes | field |
/// |---|---|---|
/// | 0 | 8 | number of the frame in its session, from 0, over all streams |
/// | 8 | 1 | form |
/// | 9 | 4 | cost: what the frame takes off the receiver's credit, not below the length of its content |
/// | 13 | 4 | length of the content when it is decompressed |
struct BulkLinkFrameHeader: Equatable, Sendable {
    static let headerByteCount = 17

    var sequence: UInt64
    var form: BulkLinkFrameEncoding
    var cost: Int
    var rawBytes: Int
    var content: ByteBuffer

    /// Encodes only a bulk frame's header, so that the content can follow without being copied.
    static func header(sequence: UInt64, form: BulkLinkFrameEncoding, cost: Int, rawBytes: Int) -> ByteBuffer {
        var buffer = ByteBuffer()
        buffer.reserveCapacity(headerByteCount)
        buffer.writeMultipleIntegers(sequence, form.rawValue, UInt32(cost), UInt32(rawBytes))
        return buffer
    }

}

/// A fatal error in a bulk session. Its connections are closed, and data in flight is resent in the next session.
enum BulkLinkError: Error, Equatable, CustomStringConvertible {
    case malformed(String)
    /// A frame's sequence number is a duplicate, or implausibly far ahead.
    case outOfOrder(sequence: UInt64, expected: UInt64)
    /// The sender exceeded its flow control credit.
    case overdrawn(cost: UInt64, limit: UInt64)
    case decompression(String)
    case compression(String)
    /// The ``LinkPayloadTranscoder`` could not convert a payload.
    case content(String)

    var description: String {
        switch self {
        case .malformed(let what): "malformed: \(what)"
        case .outOfOrder(let sequence, let expected): "bulk frame \(sequence) where \(expected) is the next"
        case .overdrawn(let cost, let limit): "\(cost) bytes were sent on a credit of \(limit)"
        case .decompression(let what): "bulk data cannot be decompressed: \(what)"
        case .compression(let what): "bulk data cannot be compressed: \(what)"
        case .content(let what): "bulk data cannot be unpacked: \(what)"
        }
    }
}

extension BulkLinkFrameHeader {
    /// - Parameter rawBytesMax: The limit on the content's decompressed size.
    init(_ payload: ByteBuffer, rawBytesMax: Int) throws(BulkLinkError) {
        var payload = payload
        guard
            let (sequence, form, cost, rawBytes) = payload.readMultipleIntegers(
                as: (UInt64, UInt8, UInt32, UInt32).self)
        else { throw .malformed("a bulk frame without its header") }
        guard let form = BulkLinkFrameEncoding(rawValue: form) else { throw .malformed("bulk form \(form)") }
        guard rawBytes <= rawBytesMax else { throw .malformed("\(rawBytes) bytes where \(rawBytesMax) are allowed") }
        guard Int(cost) >= payload.readableBytes else {
            throw .malformed("a bulk frame that costs less than its length")
        }
        if form == .stored, Int(rawBytes) != payload.readableBytes {
            throw .malformed("an uncompressed frame whose lengths differ")
        }
        self.init(sequence: sequence, form: form, cost: Int(cost), rawBytes: Int(rawBytes), content: payload)
    }
}

/// Restores the order of a bulk session's frames, which arrive on several streams.
///
/// Memory is bounded because frames are checked against the receiver's credit first.
struct FrameReorderBuffer: Sendable {
    private(set) var next: UInt64 = 0
    private var waiting: [UInt64: BulkLinkFrameHeader] = [:]
    /// The credit used by buffered out-of-order frames.
    private(set) var waitingBytes = 0
    /// A frame further ahead of the expected sequence number than this is a protocol error.
    static let waitingFramesMax = 65_536

    /// Adds a frame and returns all frames that can now be delivered in order.
    mutating func insert(_ frame: BulkLinkFrameHeader) throws(BulkLinkError) -> [BulkLinkFrameHeader] {
        guard frame.sequence >= next, waiting[frame.sequence] == nil,
            frame.sequence - next <= UInt64(FrameReorderBuffer.waitingFramesMax)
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
