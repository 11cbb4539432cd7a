import ClusterCore
import Synchronization

/// A pending write of the log's metadata, its committed mark, or both. The caller of ``ReplicatedLog`` runs it on
/// another thread, so that a hung disk never blocks the event loop.
public struct MetadataWrite: Sendable {
    /// Orders metadata writes: a later write has a higher version.
    let version: UInt64
    let metadata: LogMetadata?
    let committed: LSN?
    let files: MetadataFiles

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

/// Serialises writes to the metadata and commit index files. They may come from several threads; an outdated write is
/// skipped.
final class MetadataFiles: Sendable {
    let metadata: MetadataFile
    let mark: CommittedMark
    private let written = Mutex<UInt64>(0)

    init(metadata: MetadataFile, mark: CommittedMark) {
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
