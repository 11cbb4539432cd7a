import CZstd
import DataTransfer
import Foundation

/// Writes ``CopyMessage``s as bytes, and reads them again. Data is compressed piece by piece.
package struct CopyCodec {
    /// The longest piece of data, before compression.
    static let pieceBytesMax = 1 << 20
    /// The longest payload that is believed.
    static let payloadBytesMax = 2 << 20
    package static let headerBytes = 5
    private static let level: Int32 = 1

    private enum Kind: UInt8 { case request = 1, begin, data, end, failed }

    static func encode(_ message: CopyMessage) throws -> [UInt8] {
        switch message {
        case .request(let request): frame(.request, Array(try JSONEncoder().encode(request)))
        case .begin(let beginning): frame(.begin, Array(try JSONEncoder().encode(beginning)))
        case .data(let bytes): frame(.data, compress(bytes))
        case .end(let end): frame(.end, Array(try JSONEncoder().encode(end)))
        case .failed(let reason): frame(.failed, Array(reason.utf8.prefix(8_192)))
        }
    }

    /// - Returns: the length of the payload that follows a header.
    package static func payloadLength(_ header: [UInt8]) throws(CopyError) -> Int {
        guard header.count == headerBytes, Kind(rawValue: header[0]) != nil else { throw unreadable }
        let length = header[1...].reduce(0) { $0 << 8 | Int($1) }
        guard length <= payloadBytesMax else { throw unreadable }
        return length
    }

    package static func isData(_ header: [UInt8]) -> Bool { header.first == Kind.data.rawValue }

    package static func decode(_ header: [UInt8], _ payload: [UInt8]) throws(CopyError) -> CopyMessage {
        guard let kind = header.first.flatMap({ Kind(rawValue: $0) }) else { throw unreadable }
        do {
            switch kind {
            case .request: return .request(try JSONDecoder().decode(CopyRequest.self, from: Data(payload)))
            case .begin: return .begin(try JSONDecoder().decode(CopyBeginning.self, from: Data(payload)))
            case .data: return .data(try decompress(payload))
            case .end: return .end(try JSONDecoder().decode(CopyEnd.self, from: Data(payload)))
            case .failed: return .failed(reason: String(decoding: payload, as: UTF8.self))
            }
        } catch { throw unreadable }
    }

    private static let unreadable = CopyError(
        "the other member sends a copy in a form that this release cannot read; run the same release on both")

    private static func frame(_ kind: Kind, _ payload: [UInt8]) -> [UInt8] {
        let length = UInt32(payload.count)
        var bytes = [kind.rawValue]
        bytes.reserveCapacity(headerBytes + payload.count)
        for shift: UInt32 in [24, 16, 8, 0] { bytes.append(UInt8(truncatingIfNeeded: length >> shift)) }
        return bytes + payload
    }

    private static func compress(_ bytes: [UInt8]) -> [UInt8] {
        precondition(bytes.count <= pieceBytesMax, "a piece of \(bytes.count) bytes")
        return [UInt8](unsafeUninitializedCapacity: ZSTD_compressBound(bytes.count)) { space, count in
            count = ZSTD_compress(space.baseAddress, space.count, bytes, bytes.count, level)
            // With room for the worst case, only a broken library fails.
            precondition(ZSTD_isError(count) == 0, String(cString: ZSTD_getErrorName(count)))
        }
    }

    private static func decompress(_ payload: [UInt8]) throws(CopyError) -> [UInt8] {
        let size = ZSTD_getFrameContentSize(payload, payload.count)
        guard size <= UInt64(pieceBytesMax) else { throw unreadable }
        var result = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: Int(size)) { space, count in
            result = ZSTD_decompress(space.baseAddress, space.count, payload, payload.count)
            count = ZSTD_isError(result) == 0 ? result : 0
        }
        guard ZSTD_isError(result) == 0, result == Int(size) else { throw unreadable }
        return bytes
    }
}
