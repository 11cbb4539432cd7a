import ClusterCore
import Logging

/// A recovered log that does not run Raft yet. Open it on any thread, then pass it to ``ReplicatedLog``.
public struct OpenedRaftLog: Sendable {
    public let metadata: LogMetadata
    public let entries: Log
    public let recovery: WALRecoveryReport
    /// A lower bound of the commit index.
    public let committed: LSN
    let file: RaftMetadataFile
    let mark: CommitIndexFile

    /// Whether a directory contains a log.
    public enum Contents: Sendable, Equatable {
        case nothing
        case log
        /// Segments without a metadata file. They are unusable, because the term and vote are unknown.
        case orphanedSegments
    }

    package static func contents(of directory: String, disk: any WALFileSystem = PosixFileSystem()) throws(WALError)
        -> Contents
    {
        let names = try disk.list(directory)
        if names.contains(RaftMetadataFile.name) { return .log }
        return names.contains { WALSegment.first(named: $0) != nil } ? .orphanedSegments : .nothing
    }

    /// Creates the log of a cluster's first node, with the membership as its first entry.
    package static func bootstrap(
        in directory: String, log: LogIncarnationID, identity: MemberIdentity, membership: Membership,
        options: WALOptions,
        logger: Logger, disk: any WALFileSystem = PosixFileSystem()
    ) throws(WALError) {
        let start = RaftLogPosition(lsn: LSN(1), term: Term(1))
        let (entries, _) = try Log.open(
            directory: directory, options: options, committed: .zero, logger: logger, disk: disk, hasWriterThread: false
        ) { _ in }
        let batch = try LogBatch.encode(
            [try RaftLogEntry(membership: membership)], first: start.lsn, term: start.term, codec: .none,
            appendedMs: options.nowMs())
        try entries.append(batch)
        if case .failure(let error)? = entries.writeInline(bytesMax: .max)?.result { throw error }
        entries.close()
        // Write the metadata last: the log does not exist until that file does.
        try RaftMetadataFile(disk: disk, directory: directory).save(
            LogMetadata(
                log: log, identity: identity, hardState: HardState(term: start.term, votedFor: identity.number),
                membership: MembershipRecord(position: start, membership: membership)))
    }

    /// Creates the log of a cluster's first node whose database already has data. Entries will follow `baseline`.
    package static func begin(
        in directory: String, log: LogIncarnationID, identity: MemberIdentity, at baseline: RaftSnapshotMetadata,
        disk: any WALFileSystem = PosixFileSystem()
    ) throws(WALError) {
        var metadata = LogMetadata(
            log: log, identity: identity,
            hardState: HardState(term: baseline.position.term, votedFor: identity.number))
        // Opening the log installs the baseline and creates the first segment.
        metadata.installing = baseline
        try RaftMetadataFile(disk: disk, directory: directory).save(metadata)
    }

    /// Creates an empty log for a node that has been admitted to a cluster.
    /// - Parameter membership: The membership in the reply to the join request.
    package static func join(
        in directory: String, log: LogIncarnationID, identity: MemberIdentity, membership: MembershipRecord,
        disk: any WALFileSystem = PosixFileSystem()
    ) throws(WALError) {
        try RaftMetadataFile(disk: disk, directory: directory).save(
            LogMetadata(log: log, identity: identity, told: membership))
    }

    /// Migrates the log of an earlier release that stored term, vote and identity elsewhere.
    package static func adopt(
        _ metadata: LogMetadata, in directory: String, disk: any WALFileSystem = PosixFileSystem()
    )
        throws(WALError)
    {
        try RaftMetadataFile(disk: disk, directory: directory).save(metadata)
    }

    /// Reads a log's metadata without opening the log; nil if there is no log.
    public static func metadata(in directory: String) throws(WALError) -> LogMetadata? {
        try RaftMetadataFile(disk: PosixFileSystem(), directory: directory).load()
    }

    /// Opens and recovers the log in `directory`, and completes an interrupted baseline installation.
    /// - Parameter hasWriterThread: If false, there is no writer thread and the caller must use
    ///   ``Log/writeInline(bytesMax:)``.
    /// - Parameter onDurable: Called on the writer thread after each sync. See also ``Log/notify(_:)``.
    package static func open(
        _ directory: String, options: WALOptions, logger: Logger, disk: any WALFileSystem = PosixFileSystem(),
        hasWriterThread: Bool = true,
        onDurable: @escaping @Sendable (WALSyncNotice) -> Void = { _ in }
    ) throws(WALError) -> OpenedRaftLog {
        let file = RaftMetadataFile(disk: disk, directory: directory)
        let mark = CommitIndexFile(disk: disk, directory: directory)
        guard var metadata = try file.load() else { throw .badMetadata(path: file.path, reason: "the file is missing") }
        // The commit index file is written only periodically, so the saved committed membership may be newer.
        var committed = max(try mark.load(), metadata.membership?.position.lsn ?? .zero)
        if metadata.installing != nil {
            try SegmentStore(disk: disk, directory: directory, options: options).removeAll()
            committed = .zero
        }
        let (entries, recovery) = try Log.open(
            directory: directory, options: options, committed: committed, logger: logger, disk: disk,
            hasWriterThread: hasWriterThread, onDurable: onDurable)
        guard let baseline = metadata.installing else {
            return OpenedRaftLog(
                metadata: metadata, entries: entries, recovery: recovery, committed: committed, file: file, mark: mark)
        }
        try entries.reset(to: baseline)
        metadata.finishInstalling(baseline)
        try mark.save(baseline.position.lsn, isSynced: true)
        try file.save(metadata)
        return OpenedRaftLog(
            metadata: metadata, entries: entries, recovery: WALRecoveryReport(empty: baseline),
            committed: baseline.position.lsn,
            file: file, mark: mark)
    }

    /// The mapping from LSNs to terms that Raft starts with.
    func summary() throws(WALError) -> LogTermMap {
        do throws(LogTermMapError) {
            return try LogTermMap(
                base: RaftLogPosition(lsn: recovery.base, term: recovery.baseTerm), runs: recovery.termRuns,
                last: recovery.last)
        } catch {
            throw .badMetadata(path: file.directory, reason: "the terms in its segments are out of order: \(error)")
        }
    }

    /// The memberships in the log, plus the one in the metadata in case its entry was purged.
    var memberships: [MembershipRecord] {
        let logged = recovery.memberships
        guard let kept = metadata.membership, !logged.contains(where: { $0.position.lsn == kept.position.lsn }) else {
            return logged
        }
        return logged + [kept]
    }
}

extension LogMetadata {
    mutating func finishInstalling(_ baseline: RaftSnapshotMetadata) {
        membership = baseline.membership
        installing = nil
    }
}

extension WALRecoveryReport {
    init(empty baseline: RaftSnapshotMetadata) {
        self.init(
            base: baseline.position.lsn, baseTerm: baseline.position.term, termRuns: [], last: baseline.position.lsn,
            memberships: [], state: baseline.state, cut: nil, duration: .zero)
    }
}
