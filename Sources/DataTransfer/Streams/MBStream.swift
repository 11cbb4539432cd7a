import NIOCore

/// The header of a chunk in the stream of `mariadb-backup`: a magic number, flags, a type, a path, and fields that depend
/// on the type.
package struct MBStreamChunk {
    enum Kind { case content, endOfFile, removal, other }

    /// The size of the whole chunk. Unknown data counts as one endless chunk, and is left to `mbstream`.
    package private(set) var bytes: Int = .max
    private(set) var kind: Kind = .other
    private(set) var path: String = ""
    /// How many of the chunk's last bytes are file content.
    private(set) var contentBytes: Int = 0

    package static let magic: [UInt8] = Array("XBSTCK01".utf8)
    private static let pathBytesMax: UInt32 = 512

    /// Nil if `buffer` ends within the header.
    package init?(startOf buffer: ByteBuffer) {
        var header: ByteBuffer = buffer.slice()
        guard let magic = header.readBytes(length: Self.magic.count),
            let (_, type, pathBytes) = header.readMultipleIntegers(endianness: .little, as: (UInt8, UInt8, UInt32).self)
        else { return nil }
        guard magic == Self.magic, pathBytes <= Self.pathBytesMax else { return }
        guard let path = header.readString(length: Int(pathBytes)) else { return nil }
        self.path = path
        var rest: Int = 0
        switch Unicode.Scalar(type) {
        case "E": kind = .endOfFile
        case "D": kind = .removal
        case "S": rest = 8  // A seek, with its offset.
        case "R":  // A rename, with the new path.
            guard let length = header.readInteger(endianness: .little, as: UInt32.self) else { return nil }
            rest = Int(length)
        default:  // File content, after its offset and checksum.
            guard let length = header.readInteger(endianness: .little, as: UInt64.self) else { return nil }
            guard length <= UInt32.max else { return }
            (kind, contentBytes) = (.content, Int(length))
            rest = 8 + 4 + contentBytes
        }
        bytes = header.readerIndex + rest
    }

    /// The database directory that the chunk removes. Its name contains neither a slash nor a dot.
    package var removedDirectory: String? {
        kind == .removal && !path.isEmpty && !path.utf8.contains(where: "/.\0".utf8.contains) ? path : nil
    }
}

/// Follows the stream of `mariadb-backup`, and keeps the small files in which it describes the copy.
package struct MBStreamInfoReader {
    /// The complete info files, by their names without the prefix that MariaDB 11.1 has changed: `binlog_info`.
    package private(set) var files: [String: String] = [:]
    /// The tables and views whose definitions the stream has, as the paths of their `.frm` files without that suffix.
    package private(set) var tables: Set<String> = []
    /// Whether the stream has files that `--compress` has packed.
    package private(set) var isCompressed: Bool = false
    /// Whether the stream has only the changes since another backup.
    package private(set) var isIncremental: Bool = false
    private var open: [String: [UInt8]] = [:]
    /// The beginning of a chunk that cannot be handled yet.
    private var pending: [UInt8] = []
    /// How much of the current chunk is still to be skipped.
    private var remainingBytes: Int = 0

    package static let prefixes: [String] = ["mariadb_backup_", "xtrabackup_"]
    private static let fileBytesMax: Int = 64 << 10

    package init() {}

    /// Whether the stream so far is a whole backup. `mariadb-backup` sends these files last, and only if it succeeds.
    package var isComplete: Bool {
        pending.isEmpty && remainingBytes == 0 && files["checkpoints"] != nil && files["info"] != nil
    }

    package mutating func scan(_ piece: [UInt8]) {
        guard remainingBytes < piece.count else { return remainingBytes -= piece.count }
        var input: ByteBuffer = ByteBuffer(bytes: exchange(&pending, with: []))
        input.writeBytes(piece[exchange(&remainingBytes, with: 0)...])
        while remainingBytes == 0, let chunk = MBStreamChunk(startOf: input) {
            if chunk.kind == .endOfFile, chunk.path.hasSuffix(".frm") { tables.insert(String(chunk.path.dropLast(4))) }
            if chunk.path.hasSuffix(".qp") { isCompressed = true }
            if chunk.path.hasSuffix(".delta") { isIncremental = true }
            let name: String? = Self.prefixes.first(where: chunk.path.hasPrefix).flatMap { prefix in
                chunk.path.utf8.contains(UInt8(ascii: "/")) ? nil : String(chunk.path.dropFirst(prefix.count))
            }
            if let name, chunk.contentBytes + open[name, default: []].count <= Self.fileBytesMax {
                guard let whole = input.readBytes(length: chunk.bytes) else { break }
                open[name, default: []] += whole.suffix(chunk.contentBytes)
                if chunk.kind == .endOfFile { files[name] = open[name].map { String(decoding: $0, as: UTF8.self) } }
            } else {
                remainingBytes = max(0, chunk.bytes - input.readableBytes)
                input.moveReaderIndex(forwardBy: min(chunk.bytes, input.readableBytes))
            }
        }
        pending = Array(buffer: input)
    }
}
