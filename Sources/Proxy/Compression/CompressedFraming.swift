/// The compressed protocol, which wraps ordinary packets in frames: payload length (3 bytes), sequence number (1),
/// uncompressed length (3; 0 if not compressed), then a self-contained zlib stream. Packet and frame boundaries are
/// independent. (MariaDB knowledge base, "0 - Packet", compressed packets.)
enum CompressedFraming {
    static let headerBytes = 7
    /// The largest value of a 3-byte length field.
    static let payloadBytesMax = 0xFF_FFFF
    /// Shorter payloads are sent uncompressed, because they would grow (MariaDB's MIN_COMPRESS_LENGTH).
    static let compressedBytesMin = 50
    /// The uncompressed size limit of a frame that several packets share. A larger packet gets its own frame.
    static let plainBytesPerFrame = 64 << 10
}

/// An invalid compressed frame from a client, with the error code and message that MariaDB would send.
struct CompressionError: Error, Equatable {
    var code: UInt16
    var message: String
    /// What was wrong, for tests and the log.
    var reason: String

    static func damaged(_ reason: String) -> CompressionError {
        CompressionError(code: 1157, message: "Couldn't uncompress communication packet", reason: reason)
    }

    static func outOfOrder(_ number: UInt8) -> CompressionError {
        CompressionError(code: 1156, message: "Got packets out of order", reason: "frame \(number)")
    }
}

/// The sequence numbers of compressed frames, shared by both directions: a command starts at 0, and a response
/// continues after the peer's last number.
///
/// A client may pipeline commands, so frames of two commands can be in flight. ``commandBegins()`` marks where the next
/// response starts.
struct FrameNumbers: Equatable {
    private var next: UInt8 = 0
    private var lastReceived: UInt8 = 0

    mutating func received(_ number: UInt8) throws(CompressionError) {
        guard number == next || number == 0 || number == lastReceived &+ 1 else { throw .outOfOrder(number) }
        if number == next { next &+= 1 }
        lastReceived = number
    }

    /// Numbers the following frames as the response to the last command received.
    mutating func commandBegins() { next = lastReceived &+ 1 }

    /// Returns the sequence number for the next frame to the client.
    mutating func takeNext() -> UInt8 {
        defer { next &+= 1 }
        return next
    }
}
