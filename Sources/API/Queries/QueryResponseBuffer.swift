import Foundation
import NIOCore

/// A bounded buffer between the SQL thread that produces a query response and the task that sends it. The thread blocks
/// while `bytesMax` are unread, which applies backpressure to the server and bounds memory for any result size.
///
/// Unchecked: all state is guarded by `condition`.
final class QueryResponseBuffer: @unchecked Sendable {
    enum QueryOutcome: Sendable {
        case complete
        case failed(HTTPProblem)
        /// The database did not reach the required GTID position in time, so the query was not run.
        case replicaBehind
    }

    struct Chunk: Sendable {
        var bytes: ByteBuffer
        /// How the query ended. Set only on the last chunk.
        var end: QueryOutcome?
    }

    private let condition = NSCondition()
    private let bytesMax: Int
    private var chunks: [ByteBuffer] = []
    private var bytesUnread = 0
    private var end: QueryOutcome?
    private var reader: CheckedContinuation<Void, Never>?
    private var isAbandoned = false
    /// MariaDB's ID of the connection on which the query runs, for KILL QUERY.
    private var connection: UInt?

    init(bytesMax: Int = 256 << 10) { self.bytesMax = bytesMax }

    // MARK: Producing, on the SQL thread

    /// Records the query's MariaDB connection ID before it runs. Returns false if it is already cancelled.
    func begin(_ connection: UInt) -> Bool {
        condition.withLock {
            if !isAbandoned { self.connection = connection }
            return !isAbandoned
        }
    }

    enum EnqueueResult { case accepted, abandoned, timedOut }

    /// Appends a chunk, blocking until the buffer has room or `deadline` passes.
    func write(_ bytes: ByteBuffer, until deadline: Date) -> EnqueueResult {
        condition.lock()
        while bytesUnread >= bytesMax, !isAbandoned {
            if !condition.wait(until: deadline) { break }
        }
        guard !isAbandoned, bytesUnread < bytesMax else {
            defer { condition.unlock() }
            return isAbandoned ? .abandoned : .timedOut
        }
        chunks.append(bytes)
        bytesUnread += bytes.readableBytes
        wakeAndUnlock()
        return .accepted
    }

    /// Appends the final bytes without blocking, and records how the query ended.
    /// - Returns: Whether the query was cancelled, in which case its connection must not be reused.
    @discardableResult
    func finish(_ bytes: ByteBuffer, _ end: QueryOutcome) -> Bool {
        condition.lock()
        if bytes.readableBytes > 0 { chunks.append(bytes) }
        if self.end == nil { self.end = end }
        connection = nil
        let wasAbandoned = isAbandoned
        wakeAndUnlock()
        return wasAbandoned
    }

    /// Releases the lock, which the caller must hold, and resumes a waiting reader.
    private func wakeAndUnlock() {
        let waiting = reader.take()
        condition.unlock()
        waiting?.resume()
    }

    // MARK: Consuming, in the HTTP task

    /// Waits for the next chunk of the response. Only one task may read.
    func next() async -> Chunk {
        while true {
            if let chunk = take() { return chunk }
            await withCheckedContinuation { continuation in
                condition.lock()
                if isAbandoned || end != nil || !chunks.isEmpty {
                    condition.unlock()
                    continuation.resume()
                } else {
                    reader = continuation
                    condition.unlock()
                }
            }
        }
    }

    private func take() -> Chunk? {
        condition.withLock {
            if isAbandoned {
                return Chunk(bytes: ByteBuffer(), end: end ?? .failed(QueryResponseBuffer.clientDisconnected))
            }
            guard !chunks.isEmpty else { return end.map { Chunk(bytes: ByteBuffer(), end: $0) } }
            let bytes = chunks.removeFirst()
            bytesUnread -= bytes.readableBytes
            condition.signal()
            return Chunk(bytes: bytes, end: chunks.isEmpty ? end : nil)
        }
    }

    /// Cancels the response and drops buffered chunks. The reader receives `reason`.
    /// - Returns: The ID of the connection whose query must be killed; nil if the query is not running.
    func abandon(_ reason: HTTPProblem = QueryResponseBuffer.clientDisconnected) -> UInt? {
        condition.lock()
        let running = end == nil && !isAbandoned ? connection : nil
        isAbandoned = true
        end = end ?? .failed(reason)
        chunks = []
        bytesUnread = 0
        condition.signal()
        wakeAndUnlock()
        return running
    }

    static let clientDisconnected = HTTPProblem(.other, status: 499, "The client has gone.")
}
