import ClusterCore
import Foundation
import NIOCore
import Synchronization

/// Which node of which cluster a log belongs to.
public struct MemberIdentity: Hashable, Sendable, Codable {
    public var clusterName: String
    public var clusterID: String
    /// The configured `node.id`.
    public var nodeID: String
    public var number: NodeNumber
    public var clusterSecret: [UInt8]

    public init(clusterName: String, clusterID: String, nodeID: String, number: NodeNumber, clusterSecret: [UInt8]) {
        self.clusterName = clusterName
        self.clusterID = clusterID
        self.nodeID = nodeID
        self.number = number
        self.clusterSecret = clusterSecret
    }
}

/// The state that a log persists besides its entries. Without it a node cannot know how it voted, and is treated as
/// having lost its log.
public struct LogMetadata: Hashable, Sendable, Codable {
    public var log: LogIncarnationID
    public var identity: MemberIdentity
    /// Raft's current term and vote.
    public var hardState: HardState
    /// The newest committed membership that reached this log. Used once its entry has been purged.
    public var membership: MembershipRecord?
    /// The newest membership received from other members, which may be ahead of the local log.
    public var told: MembershipRecord?
    /// The baseline being installed. If set, opening the log discards its segments and restarts at this baseline.
    public var installing: RaftSnapshotMetadata?

    public init(
        log: LogIncarnationID, identity: MemberIdentity, hardState: HardState = HardState(),
        membership: MembershipRecord? = nil,
        told: MembershipRecord? = nil
    ) {
        self.log = log
        self.identity = identity
        self.hardState = hardState
        self.membership = membership
        self.told = told
    }
}

/// The file that holds ``LogMetadata``, next to the segments. It is replaced as a whole, so a crash leaves the old or the new one.
///
/// One line with the format and the CRC-32C of the rest, then JSON.
package struct RaftMetadataFile: Sendable {
    package static let name = "metadata"
    private static let unfinished = ".new"
    private static let format = "wolfscale-log-1"
    private static let bytesMax = 16 << 20

    let disk: any WALFileSystem
    let directory: String

    package init(disk: any WALFileSystem, directory: String) {
        self.disk = disk
        self.directory = directory
    }

    var path: String { directory + "/" + Self.name }

    /// Reads the metadata; nil if the file does not exist.
    package func load() throws(WALError) -> LogMetadata? {
        let bytes: ByteBuffer
        guard try disk.list(directory).contains(Self.name) else { return nil }
        let file = try disk.open(path, creating: false)
        bytes = try file.read(at: 0, length: min(Int(try file.size()), Self.bytesMax))
        return try decode(bytes)
    }

    /// Replaces the metadata file atomically. Durable on return.
    package func save(_ metadata: LogMetadata) throws(WALError) {
        let bytes = try encode(metadata)
        let file = try disk.open(path + Self.unfinished, creating: true)
        try file.write([bytes], at: 0)
        try file.syncAll()
        try disk.rename(path + Self.unfinished, to: path)
        try disk.syncDirectory(directory)
    }

    private func encode(_ metadata: LogMetadata) throws(WALError) -> ByteBuffer {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted, .withoutEscapingSlashes]
        do {
            let body = ByteBuffer(bytes: try encoder.encode(metadata))
            let checksum = String(body.checksum(at: 0, length: body.readableBytes), radix: 16)
            var bytes = ByteBuffer(string: "\(Self.format) \(checksum)\n")
            bytes.writeImmutableBuffer(body)
            return bytes
        } catch { throw .badMetadata(path: path, reason: "\(error)") }
    }

    private func decode(_ bytes: ByteBuffer) throws(WALError) -> LogMetadata {
        var body = bytes
        guard let end = bytes.readableBytesView.firstIndex(of: UInt8(ascii: "\n")),
            let head = body.readString(length: end - bytes.readerIndex)?.split(separator: " "), head.count == 2,
            head[0].hasPrefix("wolfscale-log-")
        else { throw .badMetadata(path: path, reason: "its first line is not a metadata header") }
        guard head[0] == Self.format else { throw .badMetadata(path: path, reason: "a newer release wrote it") }
        body.moveReaderIndex(forwardBy: 1)
        guard UInt32(head[1], radix: 16) == body.checksum(at: body.readerIndex, length: body.readableBytes) else {
            throw .badMetadata(path: path, reason: "its checksum is wrong")
        }
        do { return try JSONDecoder().decode(LogMetadata.self, from: Data(body.readableBytesView)) } catch {
            throw .badMetadata(path: path, reason: "its content is not in the format of this release")
        }
    }
}

/// A file with a lower bound of the commit index, so that recovery knows which entries must exist. It is written
/// periodically without a sync: a stale, torn or missing file is harmless.
struct CommitIndexFile: Sendable {
    static let name = "committed"
    private static let bytes = 12

    let disk: any WALFileSystem
    let directory: String

    private var path: String { directory + "/" + Self.name }

    func load() throws(WALError) -> LSN {
        guard try disk.list(directory).contains(Self.name) else { return .zero }
        let bytes = try disk.open(path, creating: false).read(at: 0, length: Self.bytes)
        guard bytes.readableBytes == Self.bytes, let lsn = bytes.little(UInt64.self, at: 0),
            bytes.hasChecksum(at: 0, length: 8), lsn <= LSN.limit.rawValue
        else { return .zero }
        return LSN(lsn)
    }

    /// - Parameter lsn: An LSN that is committed and durable locally.
    /// - Parameter isSynced: Required when the log restarts at a lower LSN, where the old value would make entries seem
    ///   lost.
    func save(_ lsn: LSN, isSynced: Bool = false) throws(WALError) {
        var bytes = ByteBuffer()
        bytes.writeInteger(lsn.rawValue, endianness: .little)
        bytes.writeInteger(bytes.checksum(at: 0, length: 8), endianness: .little)
        let exists = try disk.list(directory).contains(Self.name)
        let file = try disk.open(path, creating: !exists)
        try file.write([bytes], at: 0)
        if isSynced { try file.syncAll() }
    }
}

/// A pending write of the log's metadata, its committed mark, or both. The caller of ``ReplicatedLog`` runs it on
/// another thread, so that a hung disk never blocks the event loop.
public struct RaftMetadataWrite: Sendable {
    /// Orders metadata writes: a later write has a higher version.
    let version: UInt64
    let metadata: LogMetadata?
    let committed: LSN?
    let files: RaftMetadataWriter

    /// Blocks until the metadata is on disk.
    public func run() -> Result<Void, WALError> {
        Result { () throws(WALError) in
            try files.write(version) { () throws(WALError) in
                if let metadata { try files.metadata.save(metadata) }
                if let committed { try files.mark.save(committed) }
            }
        }
    }
}

/// Serialises writes from any thread to the metadata and commit index files, and skips outdated ones.
final class RaftMetadataWriter: Sendable {
    let metadata: RaftMetadataFile
    let mark: CommitIndexFile
    private let written = Mutex<UInt64>(0)

    init(metadata: RaftMetadataFile, mark: CommitIndexFile) {
        self.metadata = metadata
        self.mark = mark
    }

    func write(_ version: UInt64, _ body: () throws(WALError) -> Void) throws(WALError) {
        try written.withLock { written throws(WALError) in
            guard version > written else { return }
            written = version
            try body()
        }
    }
}
