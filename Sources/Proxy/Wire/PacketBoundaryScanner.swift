import MariaDBWire
import NIOCore

/// Finds the end of a packet stream that is forwarded in chunks, and rewrites its sequence numbers if needed.
struct PacketBoundaryScanner {
    enum Terminator {
        /// A command ends with its first packet that is shorter than 16 MB.
        case shortPacket
        /// A file of LOAD DATA LOCAL ends with an empty packet.
        case emptyPacket
        /// The caller detects the end of the stream.
        case none
    }

    private let end: Terminator
    /// The next packet's sequence number; nil keeps the original ones. A client that compresses need not number its
    /// packets (libmariadb sends 0 throughout a command), but the database checks every number on its uncompressed
    /// connection.
    private var number: UInt8?
    private var left = 0
    private var isLast = false
    private(set) var isEnded = false

    init(until end: Terminator, numbersFrom number: UInt8? = nil) {
        self.end = end
        self.number = number
    }

    /// Consumes and returns the bytes of `input` that belong to the stream. An incomplete header stays in `input`.
    mutating func take(from input: inout ByteBuffer) -> ByteBuffer? {
        var headers: [Int] = []
        let taken = input.withUnsafeReadableBytes { scan($0, headers: &headers) }
        guard var part = input.readSlice(length: taken) else { return nil }
        guard var next = number else { return part }
        for header in headers {
            part.setInteger(next, at: part.readerIndex + header + 3)
            next &+= 1
        }
        number = next
        return part
    }

    /// - Parameter headers: Receives the offset of each packet header that must be renumbered.
    /// - Returns: How many bytes belong to the stream. The rest, such as an incomplete header, must be passed again.
    private mutating func scan(_ bytes: UnsafeRawBufferPointer, headers: inout [Int]) -> Int {
        var position = 0
        while !isEnded {
            if left > 0 {
                let step = min(left, bytes.count - position)
                left -= step
                position += step
                if left > 0 { break }
                isEnded = isLast
                continue
            }
            guard bytes.count - position >= PacketFraming.headerBytes else { break }
            left = Int(bytes[position]) | Int(bytes[position + 1]) << 8 | Int(bytes[position + 2]) << 16
            if number != nil { headers.append(position) }
            position += PacketFraming.headerBytes
            isLast =
                switch end {
                case .shortPacket: left < PacketFraming.payloadBytesMax
                case .emptyPacket: left == 0
                case .none: false
                }
            if left == 0 { isEnded = isLast }
        }
        return position
    }
}
