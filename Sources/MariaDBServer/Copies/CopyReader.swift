import DataTransfer
import Platform

/// Reads ``CopyMessage``s.
struct CopyReader {
    private let source: any ByteSource

    init(_ source: any ByteSource) { self.source = source }

    /// - Returns: nil when the other side ended the connection between two messages.
    func next() throws -> CopyMessage? {
        let header = try source.read(exactly: CopyCodec.headerBytes)
        if header.isEmpty { return nil }
        let length = try CopyCodec.payloadLength(header)
        let payload = try source.read(exactly: length)
        guard payload.count == length else { throw CopyError("the connection ended in the middle of the copy") }
        return try CopyCodec.decode(header, payload)
    }
}
