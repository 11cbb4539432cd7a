import ClusterCore
import Logging
import Synchronization

/// Reports that log entries have been synced to disk, or that the log has failed permanently.
public struct WALSyncNotice: Sendable {
    /// Everything up to this LSN is on disk.
    public let result: Result<LSN, WALError>
    /// ``Log/generation`` when the entries were appended. A notice with an older generation may refer to truncated
    /// entries.
    public let generation: UInt64

    package init(result: Result<LSN, WALError>, generation: UInt64) {
        self.result = result
        self.generation = generation
    }
}

/// The write-ahead log that stores one node's Raft entries.
///
/// Appending is asynchronous: a writer thread writes all queued batches, syncs once and calls `onDurable`. A failed
/// write or sync is permanent. Reading is synchronous and thread-safe, and sees appended entries immediately.
///
/// Only one caller at a time, ``ReplicatedLog``, may append and truncate. The last batches may be lost without
/// ``close()``.
public final class Log: Sendable {
    public typealias Options = WALOptions

    let monitor: MutexWithCondition<WALSharedState>
    let store: SegmentStore
    let scan: LogScanner
    let hints = WALReadOffsetCache()
    private let writer: LogWriter
    private let requests = Mutex<Void>(())
    private let thread: Mutex<JoinableThread?>
    private let hasWriterThread: Bool

    /// Opens or creates the log in `directory`, which must exist and be used by this process only.
    /// - Parameter committed: An LSN known to be committed and durable locally. Entries up to it must exist and are
    ///   never truncated.
    /// - Parameter hasWriterThread: If false, there is no writer thread and the caller must use ``writeInline(bytesMax:)``.
    /// - Parameter onDurable: Called on the writer thread after each sync. It must not truncate, reset or close the
    ///   log.
    package static func open(
        directory: String, options: WALOptions, committed: LSN, logger: Logger,
        disk: any WALFileSystem = PosixFileSystem(),
        hasWriterThread: Bool = true, onDurable: @escaping @Sendable (WALSyncNotice) -> Void
    ) throws(WALError) -> (log: Log, recovery: WALRecoveryReport) {
        let store = SegmentStore(disk: disk, directory: directory, options: options)
        let recovered = try LogRecovery(store: store, committed: committed, logger: logger).run()
        let state = WALSharedState(segments: recovered.segments, history: recovered.history)
        let log = try Log(
            state: state, store: store, file: recovered.file, logger: logger, hasWriterThread: hasWriterThread,
            onDurable: onDurable)
        return (log, recovered.report)
    }

    private init(
        state: WALSharedState, store: SegmentStore, file: any WALFileHandle, logger: Logger, hasWriterThread: Bool,
        onDurable: @escaping @Sendable (WALSyncNotice) -> Void
    ) throws(WALError) {
        monitor = MutexWithCondition(state)
        self.store = store
        scan = LogScanner(monitor: monitor, store: store, files: SegmentFileCache(filesMax: store.options.openFilesMax))
        writer = LogWriter(scan: scan, file: file, logger: logger, onDurable: onDurable)
        self.hasWriterThread = hasWriterThread
        guard hasWriterThread else {
            thread = Mutex(nil)
            return
        }
        guard let thread = JoinableThread({ [writer] in writer.run() }) else {
            throw .io(operation: "pthread_create", path: store.directory, errno: 0)
        }
        self.thread = Mutex(thread)
    }

    /// Replaces the `onDurable` callback, which runs after each sync.
    public func notify(_ body: @escaping @Sendable (WALSyncNotice) -> Void) {
        writer.receiver.withLock { $0.notify = body }
    }

    deinit {
        // Stop the writer thread in case the log was never closed.
        monitor.withLock { $0.isClosing = true }
        monitor.wakeAll()
        thread.withLock { $0?.detach() }
    }

    /// The LSN of the oldest retained entry; greater than ``last`` if the log is empty.
    public var first: LSN { monitor.withLock { $0.base.next } }
    /// The LSN of the last appended entry, durable or not.
    public var last: LSN { monitor.withLock { $0.last } }
    public var lastTerm: Term { monitor.withLock { $0.lastTerm } }
    /// The LSN of the last entry that is synced to disk.
    public var durable: LSN { monitor.withLock { $0.durable } }
    /// A counter that each truncation and reset of the log increments.
    public var generation: UInt64 { monitor.withLock { $0.generation } }
    /// Bytes appended but not yet synced. Callers should apply backpressure while this is large.
    public var queuedBytes: Int { monitor.withLock { $0.queuedBytes } }

    /// Throws if appending `batch` would exceed the write queue or another limit.
    func checkRoom(for batch: LogBatch) throws(WALError) {
        try monitor.withLock { state throws(WALError) in try state.checkRoom(for: batch, options: store.options) }
    }
    /// The log's encryption keys; nil if it was opened without any.
    public var cipher: LogCipher? { store.options.cipher }
    public var statistics: Statistics { monitor.withLock { $0.statistics } }
    /// The write error that stopped the log; nil while it is healthy.
    public var failure: WALError? { monitor.withLock { $0.failure } }

    /// Queues a batch for writing. It must directly follow the last entry, with the same or a later term. Its entries
    /// are readable immediately, and durable once a ``WALSyncNotice`` covers them.
    ///
    /// - Parameter wakes: If false, the caller must call ``wake()`` to start the write.
    public func append(_ batch: LogBatch, wakes: Bool = true) throws(WALError) {
        try monitor.withLock { state throws(WALError) in try state.append(batch, options: store.options) }
        if wakes { monitor.wakeAll() }
    }

    /// Wakes the writer thread for batches that were appended with `wakes: false`.
    public func wake() { monitor.wakeAll() }

    /// Writes and syncs queued batches on the calling thread, as simulations require. Leaves them to the writer thread
    /// if that is busy or more than `bytesMax` is queued.
    ///
    /// - Returns: The notice, instead of passing it to `onDurable`; nil if nothing was written.
    public func writeInline(bytesMax: Int) -> WALSyncNotice? {
        let notice = writer.writeInline(bytesMax: bytesMax)
        if notice == nil { wake() }
        return notice
    }

    /// Queues consecutive batches for one sync, up to `groupBytesMax`. Those before a rejected one stay queued.
    public func append(contentsOf batches: [LogBatch]) throws(WALError) {
        defer { monitor.wakeAll() }
        try monitor.withLock { state throws(WALError) in
            for batch in batches { try state.append(batch, options: store.options) }
        }
    }

    /// Removes all entries after `after`, which must be a batch boundary. Ordered after all earlier appends, and
    /// durable on return. Increments ``generation``.
    public func truncate(after: LSN) throws(WALError) { try perform(.truncate(after: after)) }

    /// Removes all entries and restarts the log after `baseline`. Durable on return; increments ``generation``. A crash
    /// leaves the log empty or shortened, and the reset must be repeated (``LogMetadata/installing``).
    func reset(to baseline: RaftSnapshotMetadata) throws(WALError) { try perform(.reset(baseline)) }

    /// The timestamp for the leader's next batch: the current time, but never earlier than the last batch's.
    func nextAppendedMs() -> UInt64 {
        let now = store.options.nowMs()
        return monitor.withLock { max(now, $0.lastAppendedMs) }
    }

    private func perform(_ request: LogWriter.BlockingRequest) throws(WALError) {
        guard hasWriterThread else {
            try monitor.withLock { state throws(WALError) in try state.checkRunning() }
            return try writer.execute(request)
        }
        let outcome = try requests.withLock { _ throws(WALError) -> Result<Void, WALError> in
            try monitor.withLock { state throws(WALError) in
                try state.checkRunning()
                state.request = request
            }
            monitor.wakeAll()
            return monitor.withLock(when: { $0.outcome != nil }) { state in
                defer { state.outcome = nil }
                return state.outcome ?? .success(())
            }
        }
        try outcome.get()
    }

    /// Syncs queued batches and stops the writer thread. The log remains readable.
    public func close() {
        monitor.withLock { $0.isClosing = true }
        monitor.wakeAll()
        thread.withLock { thread in
            thread?.join()
            thread = nil
        }
        scan.files.closeAll()
    }
}

/// The starting point of a log, like Raft's snapshot metadata: a copy of the database holds everything up to
/// `position`, and the log holds what follows.
public struct RaftSnapshotMetadata: Hashable, Sendable, Codable {
    /// The last log entry that the database copy includes. It is committed.
    public var position: RaftLogPosition
    /// The cluster membership as of `position`.
    public var membership: MembershipRecord
    /// The GTID state of the database copy.
    public var state: GTIDState

    public init(position: RaftLogPosition, membership: MembershipRecord, state: GTIDState) {
        self.position = position
        self.membership = membership
        self.state = state
    }
}
