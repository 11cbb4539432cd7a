import CZstd
import Foundation
import Platform

/// A stream of bytes with blocking reads.
package protocol BlockingByteReader {
    /// Reads exactly `count` bytes, or fewer at the end of the stream.
    func read(exactly count: Int) throws -> [UInt8]
}

extension BlockingFileDescriptor: BlockingByteReader {}

/// Why a copy or an import failed, in a sentence that says what to do.
package struct DataTransferError: Error, CustomStringConvertible, Equatable {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// Why a copy failed that another attempt is likely to complete, as after DDL on a table that was yet to be read.
package struct TransientCopyError: Error, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// The framing of copies on the wire and in backups: one byte for the kind, the payload's length as a big-endian u32,
/// and the payload. A compressed payload is one zstd frame.
package struct DataTransferFraming<Kind: RawRepresentable<UInt8>>: Sendable {
    package static var headerBytes: Int { 5 }

    /// The error for any malformed frame.
    package let unreadable: DataTransferError
    private let payloadBytesMax: Int

    package init(payloadBytesMax: Int, unreadable: String) {
        self.payloadBytesMax = payloadBytesMax
        self.unreadable = DataTransferError(unreadable)
    }

    /// - Parameter level: The zstd level; nil to leave the payload uncompressed.
    package func frame(_ kind: Kind, _ content: some Sequence<UInt8>, level: Int32? = nil) -> [UInt8] {
        let payload = level.map { compress(Array(content), level: $0) } ?? Array(content)
        return [kind.rawValue] + withUnsafeBytes(of: UInt32(payload.count).bigEndian) { Array($0) } + payload
    }

    package func parse(header: [UInt8]) throws(DataTransferError) -> (kind: Kind, length: Int) {
        guard header.count == Self.headerBytes, let kind = Kind(rawValue: header[0]) else { throw unreadable }
        let length = header[1...].reduce(0) { $0 << 8 | Int($1) }
        guard length <= payloadBytesMax else { throw unreadable }
        return (kind, length)
    }

    /// Reads the next frame; nil if the stream ends before the frame does.
    package func read(from source: some BlockingByteReader) throws -> (kind: Kind, payload: [UInt8])? {
        let header = try source.read(exactly: Self.headerBytes)
        guard header.count == Self.headerBytes else { return nil }
        let (kind, length) = try parse(header: header)
        let payload = try source.read(exactly: length)
        return payload.count == length ? (kind, payload) : nil
    }

    package func json<Value: Decodable>(_ bytes: [UInt8]) throws(DataTransferError) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(bytes)) } catch { throw unreadable }
    }

    private func compress(_ bytes: [UInt8], level: Int32) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: ZSTD_compressBound(bytes.count)) { space, count in
            count = ZSTD_compress(space.baseAddress, space.count, bytes, bytes.count, level)
            // Compression cannot fail, because the buffer has room for the worst case.
            precondition(ZSTD_isError(count) == 0, String(cString: ZSTD_getErrorName(count)))
        }
    }

    package func decompress(_ payload: [UInt8], bytesMax: Int) throws(DataTransferError) -> [UInt8] {
        let size = ZSTD_getFrameContentSize(payload, payload.count)
        guard size <= UInt64(bytesMax) else { throw unreadable }
        var result = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: Int(size)) { space, count in
            result = ZSTD_decompress(space.baseAddress, space.count, payload, payload.count)
            count = ZSTD_isError(result) == 0 ? result : 0
        }
        guard ZSTD_isError(result) == 0, result == Int(size) else { throw unreadable }
        return bytes
    }
}

/// A short message at the start of a stream: one line of JSON.
package enum JSONLine {
    package static func encode(_ value: some Encodable) throws -> [UInt8] {
        Array(try JSONEncoder().encode(value)) + [UInt8(ascii: "\n")]
    }

    /// Nil if the stream ends first, or the line is too long or holds something else.
    package static func read<Value: Decodable>(from source: some BlockingByteReader, bytesMax: Int) throws -> Value? {
        var line: [UInt8] = []
        while line.last != UInt8(ascii: "\n") {
            let byte: [UInt8] = try source.read(exactly: 1)
            guard !byte.isEmpty, line.count < bytesMax else { return nil }
            line += byte
        }
        return try? JSONDecoder().decode(Value.self, from: Data(line))
    }
}
