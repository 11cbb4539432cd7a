import NIOCore

/// Strips the derivable fields from consecutive binlog events: the CRC32 trailer, and the log position, which is the
/// previous position plus the event's length. These few bytes do not compress, and make up a fifth of the compressed
/// traffic of small transactions.
///
/// A trimmed event has no trailer, and its log position is the delta from the expected one. The state carries over
/// between calls, so events must be restored in the order in which they were trimmed.
public struct BinlogCRCPositionStripper: Sendable {
    /// The binlog position at which the previous event ended.
    private var end: UInt32 = 0

    public init() {}

    /// Appends `events` to `output` without checksums and with relative log positions.
    ///
    /// - Returns: False, with nothing appended, unless the events are complete and have valid checksums.
    public mutating func trim(_ events: ByteBuffer, to output: inout ByteBuffer) -> Bool {
        let start = output.writerIndex
        var end = end
        var rest = events
        while rest.readableBytes > 0 {
            guard let event = rest.readEvent(), event.hasValidChecksum else {
                output.moveWriterIndex(to: start)
                return false
            }
            var short = event.header
            short.logPosition &-= end &+ short.length
            end = event.header.logPosition
            short.write(to: &output)
            output.writeImmutableBuffer(event.body)
        }
        self.end = end
        return true
    }

    /// Consumes trimmed events from `input`, and appends `length` bytes of the original events to `output`.
    ///
    /// - Returns: False if `input` does not start with events of that length. `output` is then invalid.
    public mutating func restore(_ length: Int, from input: inout ByteBuffer, to output: inout ByteBuffer) -> Bool {
        var left = length
        while left > 0 {
            guard var header = BinlogEventHeader(input, at: input.readerIndex), Int(header.length) <= left,
                Int(header.length) >= BinlogEvent.bytesMin,
                var event = input.readSlice(length: Int(header.length) - BinlogEventHeader.checksumBytes)
            else { return false }
            event.moveReaderIndex(forwardBy: BinlogEventHeader.bytes)
            end = end &+ header.length &+ header.logPosition
            header.logPosition = end
            output.writeEvent(header, body: event)
            left -= Int(header.length)
        }
        return true
    }
}
