import ClusterCore
import Glibc
import NIOCore

/// The segment files of one directory: naming, creating, sealing, removing. Holds no descriptor.
struct SegmentStore: Sendable {
    let disk: any WALFileSystem
    let directory: String
    let options: WALOptions

    private static let unfinished = ".tmp"

    func path(_ first: LSN) -> String { directory + "/" + WALSegment.name(first) }

    /// The first LSNs of all segment files, ascending. Read-only, so it is safe while the log is being written.
    func list() throws(WALError) -> [LSN] {
        try disk.list(directory).compactMap { WALSegment.first(named: $0) }.sorted()
    }

    /// Removes temporary segment files left by a crash. Only the log's owner may call it, before creating segments.
    func removeUnfinished() throws(WALError) {
        for name in try disk.list(directory) where name.hasSuffix(".wal" + Self.unfinished) {
            try disk.remove(directory + "/" + name)
        }
    }

    /// Removes all segments, newest first, so that a crash leaves a prefix of the log.
    func removeAll() throws(WALError) {
        try remove(try list().reversed())
    }

    func open(_ first: LSN) throws(WALError) -> any WALFileHandle { try disk.open(path(first), creating: false) }

    /// Creates a segment under a temporary name and renames it once synced, so that a segment file always has a header.
    func create(_ header: SegmentHeader) throws(WALError) -> (file: any WALFileHandle, segment: WALSegment) {
        let path = path(header.first)
        let unfinished = try disk.open(path + Self.unfinished, creating: true)
        try unfinished.write([header.encoded()], at: 0)
        try reserve(unfinished)
        if options.fsync { try unfinished.syncAll() }
        try disk.rename(path + Self.unfinished, to: path)
        if options.fsync { try disk.syncDirectory(directory) }
        // Reopen the file, so that errors show its final name.
        let file = try disk.open(path, creating: false)
        return (file, WALSegment(header: header, fileBytes: try file.size()))
    }

    func reserve(_ file: any WALFileHandle) throws(WALError) {
        if options.reservesSpace { try file.reserve(UInt64(options.segmentBytesMax)) }
    }

    /// Seals a segment: appends the trailer and releases unused preallocated space.
    func seal(_ segment: inout WALSegment, file: any WALFileHandle, history: LogGTIDTracker) throws(WALError) {
        let sealedAt = options.nowSeconds
        // A final index point records the GTID history with which the next segment begins.
        segment.index.add(lsn: segment.last.next, offset: segment.end, history: history)
        let bytes = SegmentTrailer.encode(segment, sealedAt: sealedAt)
        try file.write([bytes], at: segment.end)
        try file.truncate(to: segment.end + UInt64(bytes.readableBytes))
        if options.fsync { try file.syncAll() }
        segment.sealedAt = sealedAt
        segment.fileBytes = segment.end + UInt64(bytes.readableBytes)
    }

    /// Durably truncates a segment file to `end` bytes. The rest reads as zeros, so that stale batches cannot reappear.
    func truncate(_ file: any WALFileHandle, to end: UInt64) throws(WALError) {
        try file.truncate(to: end)
        try reserve(file)
        if options.fsync { try file.syncAll() }
    }

    /// Rewrites a range of a file with its own contents, and syncs it.
    ///
    /// The data may exist only in the page cache, if the previous process died before its sync or the sync failed.
    /// After a failed sync the kernel marks the pages clean, so another sync alone would not write them.
    func rewriteAndSync(_ file: any WALFileHandle, from start: UInt64, to end: UInt64) throws(WALError) {
        guard options.fsync else { return }
        var offset = start
        while offset < end {
            let bytes = try file.read(at: offset, length: Int(min(end - offset, Self.windowBytes)))
            guard bytes.readableBytes > 0 else { break }
            try file.write([bytes], at: offset)
            offset += UInt64(bytes.readableBytes)
        }
        try file.syncAll()
        try disk.syncDirectory(directory)
    }

    private static let windowBytes: UInt64 = 1 << 20

    /// Removes segments, each durably before the next: a crash leaves no gap whatever order the file system chooses.
    func remove(_ firsts: [LSN]) throws(WALError) {
        for first in firsts {
            try disk.remove(path(first))
            if options.fsync { try disk.syncDirectory(directory) }
        }
    }
}

/// How the log uses disk and memory.
public struct WALOptions: Sendable {
    /// The size at which the log rolls to a new segment. Only a single larger batch can exceed it.
    public var segmentBytesMax = 64 << 20
    /// Whether writes are synced. Disable only in tests and benchmarks: nothing then survives a power loss.
    public var fsync = true
    /// Whether to preallocate each segment, so that a full disk fails its creation and not a commit.
    public var reservesSpace = true
    /// How many zeros to write ahead of the batches whenever a write extends the used part of a segment. Syncs
    /// within that region then need no file system journal commit.
    public var zeroAheadBytes = 256 << 10
    /// How much memory recently appended batches may use beyond those that are not durable yet.
    public var cacheBytesMax = 16 << 20
    /// How many bytes may wait for the disk before ``Log/append(_:)`` refuses.
    public var queueBytesMax = 64 << 20
    /// The most bytes that one group commit syncs, which bounds latency under load.
    public var groupBytesMax = 16 << 20
    /// The distance in bytes between points of a segment's sparse index.
    public var indexIntervalBytes = 256 << 10
    /// How many segments are kept open for reading.
    public var openFilesMax = 16
    /// Encrypts the transactions in segment files; nil stores them unencrypted.
    public var cipher: LogCipher?
    /// The clock, in milliseconds since 1970.
    public var nowMs: @Sendable () -> UInt64 = {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return UInt64(max(0, now.tv_sec)) * 1_000 + UInt64(now.tv_nsec) / 1_000_000
    }
    var nowSeconds: UInt64 { nowMs() / 1_000 }

    public init() {}
}
