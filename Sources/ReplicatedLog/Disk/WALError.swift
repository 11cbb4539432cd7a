import ClusterCore
import Cryptography
import Glibc

/// What can go wrong in the write-ahead log. The description says what happened, where, and what to do next.
public enum WALError: Error, Hashable, Sendable {
    /// A malformed batch from a peer, or from a file whose location is reported separately.
    case invalidBatch(LogBatchDecodingError)
    /// Entries that cannot be put into one batch, with the reason. A mistake of the caller.
    case invalidEntries(String)
    /// A limit of the format or the configuration was exceeded. The values are bytes unless `what` names another unit.
    case tooLarge(what: String, actual: Int, limit: Int)
    /// A batch that does not begin right after the last entry of the log.
    case notContiguous(expected: LSN, found: LSN)
    /// A batch whose term is below that of the log's last entry.
    case termWentBack(last: Term, found: Term)
    /// The disk is behind by more than `queueBytesMax`: wait for durability notices before appending more.
    case queueFull(queuedBytes: Int, limit: Int)
    case io(operation: String, path: String, errno: Int32)
    /// The file system is full (ENOSPC or EDQUOT).
    case diskFull(operation: String, path: String)
    /// An earlier write or sync failed. The log rejects appends until it is reopened.
    indirect case failed(cause: WALError)
    /// Recovery found a committed entry corrupt or missing. Nothing was truncated.
    case corruptCommitted(segment: String, offset: UInt64, lsn: LSN, committed: LSN, reason: String)
    case corrupt(segment: String, offset: UInt64, lsn: LSN, reason: String)
    /// The metadata file, which holds the log's id, term and vote, is missing or invalid.
    case badMetadata(path: String, reason: String)
    case newerFormat(path: String, version: UInt32)
    /// The log is encrypted, and the key is missing.
    case unknownKey(path: String, key: MasterKeyID)
    /// The requested entry was purged; the log begins at `first`.
    case purged(requested: LSN, first: LSN)
    /// The requested entry does not exist yet; the log ends at `last`.
    case beyondEnd(requested: LSN, last: LSN)
    /// A reader at `position` would need transactions that are no longer kept: everything up to `purged` is gone.
    case positionPurged(position: GTIDPosition, purged: GTIDState)
    /// A truncation would split a batch.
    case notOnBatchBoundary(after: LSN, batchFirst: LSN, batchLast: LSN)
    case closed

    /// Wraps a failed system call. A full disk has its own case because it needs a different remedy.
    package init(operation: String, path: String, errno: Int32) {
        if errno == ENOSPC || errno == EDQUOT {
            self = .diskFull(operation: operation, path: path)
        } else {
            self = .io(operation: operation, path: path, errno: errno)
        }
    }

    /// Wraps the system call that has just failed on this thread.
    static func last(_ operation: String, _ path: String) -> WALError {
        WALError(operation: operation, path: path, errno: errno)
    }
}

extension WALError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .invalidBatch(let fault):
            "not a valid batch: \(fault)"
        case .invalidEntries(let reason):
            "these entries cannot form a batch: \(reason). This is a bug in the agent; report it"
        case .tooLarge(let what, let actual, let limit):
            "\(what): \(actual) is more than the limit of \(limit)"
        case .notContiguous(let expected, let found):
            "the log's next entry is LSN \(expected), but the batch begins at LSN \(found)"
        case .termWentBack(let last, let found):
            "the log's last entry has term \(last), but the batch has the earlier term \(found)"
        case .queueFull(let queued, let limit):
            "\(queued) bytes wait to be written (limit \(limit)): the disk does not keep up; append again after the "
                + "next notice"
        case .io(let operation, let path, let errno):
            """
            \(operation) \(path): \(String(cString: strerror(errno))) (errno \(errno)). Check the disk, and that the \
            agent's user owns this path
            """
        case .diskFull(let operation, let path):
            "\(operation) \(path): the file system is full. Free or add space there (old segments are purged according to "
                + "wal.retention_hours and wal.max_size_mb), then restart the agent"
        case .failed(let cause):
            "the log stopped after an error and accepts nothing more. Check the disk of node.data_dir, then restart the agent. Cause: "
                + "\(cause)"
        case .corruptCommitted(let segment, let offset, let lsn, let committed, let reason):
            "\(segment) at offset \(offset): LSN \(lsn) is damaged or missing (\(reason)), although everything up to "
                + "LSN \(committed) was committed. Nothing was cut. Check the disk, move the wal directory aside, and "
                + "start the agent again; it then rejoins its cluster through cluster.peers"
        case .corrupt(let segment, let offset, let lsn, let reason):
            """
            \(segment) at offset \(offset): LSN \(lsn) cannot be read (\(reason)). Check the disk; then replace the \
            log as in /usr/share/doc/wolfscale/docs/cluster/runbook.md#replace-a-damaged-log
            """
        case .badMetadata(let path, let reason):
            "\(path) cannot be used: \(reason). Without it the log cannot be trusted. Move the folder aside and start the "
                + "agent again; it then rejoins its cluster through cluster.peers"
        case .newerFormat(let path, let version):
            "\(path) has format version \(version), which this version of the agent does not know: install the newer "
                + "agent"
        case .unknownKey(let path, let key):
            "\(path): \(LogBatchDecodingError.unknownKey(key)). Nothing was changed"
        case .purged(let requested, let first):
            """
            LSN \(requested) is no longer kept, the log begins at LSN \(first): the member that asks for it needs a \
            copy of a database; see `wolfscale status`
            """
        case .beyondEnd(let requested, let last):
            "LSN \(requested) is not in the log yet, which ends at LSN \(last)"
        case .positionPurged(let position, let purged):
            """
            a reader at '\(position)' needs transactions that are no longer kept: the log begins after '\(purged)'; \
            its database needs a copy, see `wolfscale status`
            """
        case .notOnBatchBoundary(let after, let first, let last):
            "cannot cut after LSN \(after): it lies inside the batch of LSN \(first) to \(last)"
        case .closed:
            "the log is closed"
        }
    }
}

public enum LogBatchDecodingError: Error, Hashable, Sendable {
    /// The input is truncated. `needed` counts from the batch's first byte.
    case incomplete(needed: Int, available: Int)
    /// Zeros where a batch should begin: unwritten space.
    case unwritten
    case badMagic(UInt32)
    case headerChecksum
    case payloadChecksum
    /// A valid header of a format that this version does not know.
    case newerVersion(UInt8)
    /// The batch exceeds the reader's size limit.
    case tooLarge(bytes: Int, limit: Int)
    /// The header's checksum is correct, but a field has an invalid value.
    case invalidHeader(String)
    /// The payload does not decompress to the declared size, or its entries do not fill it exactly.
    case payload(String)
    /// The batch is encrypted with a key that the log lacks.
    case unknownKey(MasterKeyID)
    /// The batch is valid, but its LSN or term does not continue the previous batch.
    case discontinuous(expected: LSN, found: LSN, term: Term)
}

extension LogBatchDecodingError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .incomplete(let needed, let available): "it needs \(needed) bytes, there are \(available)"
        case .unwritten: "unwritten space"
        case .badMagic(let magic): "it begins with 0x\(String(magic, radix: 16)), which is not a batch's magic number"
        case .headerChecksum: "the header's checksum is wrong"
        case .payloadChecksum: "the payload's checksum is wrong"
        case .newerVersion(let version): "batch format version \(version)"
        case .tooLarge(let bytes, let limit): "\(bytes) bytes are more than the limit of \(limit)"
        case .invalidHeader(let what): "invalid header: \(what)"
        case .payload(let what): "invalid payload: \(what)"
        case .unknownKey(let id):
            "it is encrypted with the key \(id), which is missing. Put that key back into node.encryption_key_file, or into "
                + "MariaDB's key file if it came from there"
        case .discontinuous(let expected, let found, let term):
            "LSN \(expected) should follow, but LSN \(found) of term \(term) does"
        }
    }
}
