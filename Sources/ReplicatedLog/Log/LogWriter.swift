import ClusterCore
import Cryptography
import Logging
import NIOCore
import Synchronization

/// Boxes the durability callback. A bare closure in a `Mutex` gains a reabstraction thunk each time it is read, so its
/// call stack would grow without bound.
struct DurabilityCallback: Sendable {
    var notify: @Sendable (WALSyncNotice) -> Void
}

/// The only modifier of segment files. Its thread writes all queued batches, syncs once (group commit) and reports the
/// durable LSN. A caller may do the same inline (``writeInline(bytesMax:)``).
///
/// `@unchecked Sendable`: its variables belong to the thread that set ``WALSharedState/isWriting``; all other state is behind
/// the monitor.
final class LogWriter: @unchecked Sendable {
    /// An operation that the writer thread runs between group commits while the caller blocks.
    enum BlockingRequest: Sendable {
        case truncate(after: LSN)
        case reset(RaftSnapshotMetadata)
    }

    private enum NextTask {
        case write([LogBatch], generation: UInt64)
        case request(BlockingRequest)
        case stop
    }

    let monitor: MutexWithCondition<WALSharedState>
    let store: SegmentStore
    let scan: LogScanner
    let logger: Logger
    let receiver: Mutex<DurabilityCallback>

    /// The newest segment's file.
    var file: any WALFileHandle
    /// The offset up to which the active segment has been written, with batches or zeros.
    var zeroedEnd: UInt64 = 0
    /// Batches about to be written to the active segment, already encrypted if the log has a key.
    private var pending: [LogBatch] = []
    /// The size of the pending batches before encryption.
    private var pendingBytes = 0
    private let zeros: ByteBuffer
    /// Encrypts new batches; nil if the log is not encrypted.
    private var key: SegmentEncryptionKey?
    /// The first LSN of the segment for which ``key`` was selected.
    private var keyedSegment: LSN?

    var options: WALOptions { store.options }

    init(
        scan: LogScanner, file: any WALFileHandle, logger: Logger,
        onDurable: @escaping @Sendable (WALSyncNotice) -> Void
    ) {
        self.scan = scan
        monitor = scan.monitor
        store = scan.store
        self.file = file
        self.logger = logger
        receiver = Mutex(DurabilityCallback(notify: onDurable))
        zeros = ByteBuffer(repeating: 0, count: scan.store.options.zeroAheadBytes)
    }

    func run() {
        while true {
            switch nextWork() {
            case .write(let batches, let generation):
                let notify = receiver.withLock { $0.notify }
                write(batches, generation: generation, notify: notify)
                monitor.withLock { $0.isWriting = false }
            case .request(let request): answer(request)
            case .stop: return
            }
        }
    }

    private func nextWork() -> NextTask {
        monitor.withLock(when: { !$0.isWriting && ($0.request != nil || $0.isClosing || $0.mayWrite) }) { state in
            state.isWriting = true
            if let request = state.request { return .request(request) }
            guard let (batches, generation) = take(&state) else { return .stop }
            return .write(batches, generation: generation)
        }
    }

    private func take(_ state: inout WALSharedState) -> ([LogBatch], generation: UInt64)? {
        guard state.mayWrite, let batches = state.recent.from(state.taken.next, bytesMax: options.groupBytesMax),
            let newest = batches.last
        else { return nil }
        state.taken = newest.last
        return (batches, state.generation)
    }

    /// Writes and syncs queued batches on the calling thread, unless the writer thread is busy, has a pending request,
    /// or more than `bytesMax` is queued.
    ///
    /// - Returns: The notice, instead of passing it to `onDurable`; nil if nothing was written.
    func writeInline(bytesMax: Int) -> WALSyncNotice? {
        let work = monitor.withLock { state -> ([LogBatch], generation: UInt64)? in
            guard !state.isWriting, state.request == nil, !state.isClosing, state.queuedBytes <= bytesMax else {
                return nil
            }
            guard let work = take(&state) else { return nil }
            state.isWriting = true
            return work
        }
        guard let work else { return nil }
        var notice: WALSyncNotice?
        write(work.0, generation: work.generation) { notice = $0 }
        let leavesWork = monitor.withLock { state in
            state.isWriting = false
            return state.mayWrite || state.request != nil || state.isClosing
        }
        if leavesWork { monitor.wakeAll() }
        return notice
    }

    private func write(_ batches: [LogBatch], generation: UInt64, notify: (WALSyncNotice) -> Void) {
        do throws(WALError) {
            try selectKey()
            var space = newestSegmentSpace()
            for queued in batches {
                var batch = key?.seal(queued) ?? queued
                if space.isFull(before: batch, limit: options.segmentBytesMax) {
                    try flush(generation: generation, notify: notify)
                    try roll()
                    space = newestSegmentSpace()
                    try selectKey()
                    batch = key?.seal(queued) ?? queued
                }
                pending.append(batch)
                pendingBytes += queued.bytes.readableBytes
                space.end += UInt64(batch.bytes.readableBytes)
                space.isEmpty = false
            }
            try flush(generation: generation, notify: notify)
        } catch {
            pending.removeAll()
            pendingBytes = 0
            fail(error)
            notify(WALSyncNotice(result: .failure(error), generation: generation))
        }
    }

    /// Derives a key for the newest segment, and begins a new segment if the master key has changed. So the first transaction of a
    /// segment tells which key all of it needs, and retention frees an old key even if the log grows slowly.
    private func selectKey() throws(WALError) {
        guard let cipher = options.cipher else { return }
        let master = cipher.active
        let (segment, layout) = monitor.withLock { ($0.segments[$0.segments.count - 1], $0.layout) }
        guard segment.first != keyedSegment || key?.masterID != master?.id else { return }
        var scanner = try scan.scanner(of: segment, layout: layout, from: segment.beginning.offset)
        let first = try scanner.nextWithRows()
        if let first, first.keyID != master?.id || first.header.encryption == .masterKey { try roll() }
        key = master.map(SegmentEncryptionKey.init)
        keyedSegment = monitor.withLock { $0.segments.last?.first }
    }

    private func newestSegmentSpace() -> WALSegmentFillLevel {
        monitor.withLock { state in
            let segment = state.segments[state.segments.count - 1]
            return WALSegmentFillLevel(
                end: segment.end, isEmpty: segment.isEmpty, isSealed: segment.sealedAt != nil,
                beginsInTransaction: segment.header.history.open != nil)
        }
    }

    /// Writes and syncs the pending batches, records them in the shared state, and reports the durable LSN.
    private func flush(generation: UInt64, notify: (WALSyncNotice) -> Void) throws(WALError) {
        guard let newest = pending.last else { return }
        let offset = newestSegmentSpace().end
        var buffers = pending.map(\.bytes)
        let end = offset + buffers.reduce(0) { $0 + UInt64($1.readableBytes) }
        if end > zeroedEnd { zeroedEnd = end + padding(after: end, in: &buffers) }
        let start = ContinuousClock.now
        try file.write(buffers, at: offset)
        if options.fsync { try file.syncData() }
        let time = ContinuousClock.now - start
        monitor.withLock { $0.publish(pending, queuedBytes: pendingBytes, time: time, options: options) }
        pending.removeAll(keepingCapacity: true)
        pendingBytes = 0
        notify(WALSyncNotice(result: .success(newest.last), generation: generation))
    }

    private func padding(after end: UInt64, in buffers: inout [ByteBuffer]) -> UInt64 {
        let room = UInt64(options.segmentBytesMax) > end ? UInt64(options.segmentBytesMax) - end : 0
        let length = min(room, UInt64(zeros.readableBytes))
        if length > 0, let padding = zeros.getSlice(at: 0, length: Int(length)) { buffers.append(padding) }
        return length
    }

    /// Seals the active segment and creates the next one.
    private func roll() throws(WALError) {
        let (full, history, durable) = monitor.withLock { state in
            (state.segments[state.segments.count - 1], state.written, state.durable)
        }
        var segment = full
        if segment.sealedAt == nil { try store.seal(&segment, file: file, history: history) }
        let header = SegmentHeader(
            first: durable.next, previousTerm: segment.lastTerm, created: options.nowSeconds, history: history)
        let created = try store.create(header)
        file = created.file
        zeroedEnd = 0
        monitor.withLock { state in
            state.segments[state.segments.count - 1] = segment
            state.segments.append(created.segment)
        }
    }

    func fail(_ error: WALError) {
        logger.critical("the write-ahead log stops: \(error)")
        monitor.withLock { $0.failure = $0.failure ?? error }
    }

    func execute(_ request: BlockingRequest) throws(WALError) {
        if let failure = monitor.withLock({ $0.failure }) { throw .failed(cause: failure) }
        switch request {
        case .truncate(let after): try truncate(after: after)
        case .reset(let baseline): try reset(to: baseline)
        }
    }

    private func answer(_ request: BlockingRequest) {
        let outcome = Result { () throws(WALError) in try execute(request) }
        monitor.withLock { state in
            state.request = nil
            state.outcome = outcome
            state.isWriting = false
        }
        monitor.wakeAll()
    }
}

private struct WALSegmentFillLevel {
    var end: UInt64
    var isEmpty: Bool
    let isSealed: Bool
    let beginsInTransaction: Bool

    /// A purge can end only between transactions, and under a load of large ones, segments may never fill up there. So a
    /// segment that begins within a transaction ends with it.
    func isFull(before batch: LogBatch, limit: Int) -> Bool {
        if isSealed { return true }
        if isEmpty { return false }
        let continues: Bool = batch.header.kind == .fragmentMiddle || batch.header.kind == .fragmentLast
        return beginsInTransaction && !continues || end + UInt64(batch.bytes.readableBytes) > UInt64(limit)
    }
}
