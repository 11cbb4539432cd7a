import ClusterCore
import Foundation
import MariaDBClient
import NIOCore
import Statements
import Synchronization

/// A handle for reading or cancelling a query that runs on a SQL pool thread.
final class APIQueryHandle: Sendable {
    let format: QueryResponseFormat
    private let pipe = QueryResponseBuffer()
    private let pool: SQLPool
    /// Added to the query's timeout, so that the SQL thread can report the timeout first.
    private static let margin = Duration.seconds(1)
    private let firstChunkTimeout: Duration
    private let peeked = Mutex<QueryResponseBuffer.Chunk?>(nil)

    init(
        _ request: APIQueryRequest, _ format: QueryResponseFormat, integers: JSONBigIntEncoding,
        start: APIQueryStart, settings: APIReadWriteSettings, on pool: SQLPool
    ) throws(HTTPProblem) {
        self.format = format
        self.pool = pool
        let timeout = min(
            request.timeoutMS.map { Duration.milliseconds(Int64($0)) } ?? settings.queryTimeout, settings.queryTimeout)
        firstChunkTimeout = timeout + APIQueryHandle.margin
        let run = APIQueryExecutor(
            request: request, encoder: .init(bigIntegers: integers, jsonColumns: request.jsonColumns), format: format,
            start: start, causalTimeout: min(settings.causalTimeout, timeout), timeout: timeout,
            deadline: Date(timeIntervalSinceNow: Double(timeout / .milliseconds(1)) / 1_000), pipe: pipe)
        do throws(SQLError) { try pool.enqueue { run.execute($0) } } catch { throw HTTPProblem(error) }
    }

    /// Waits for the first chunk without consuming it: ``next()`` returns the same chunk again.
    func first() async -> QueryResponseBuffer.Chunk {
        let chunk = await withTaskGroup(of: Void.self) { group in
            group.addTask {
                do { try await Task.sleep(for: self.firstChunkTimeout) } catch { return }
                self.kill(self.pipe.abandon(APIQueryHandle.timedOut))
            }
            let chunk = await self.pipe.next()
            group.cancelAll()
            return chunk
        }
        peeked.withLock { $0 = chunk }
        return chunk
    }

    func next() async -> QueryResponseBuffer.Chunk {
        if let first = peeked.withLock({ $0.take() }) { return first }
        return await pipe.next()
    }

    /// Kills the query on the server, because the client disconnected or the result is no longer needed.
    func stop() { kill(pipe.abandon()) }

    /// KILL QUERY is safe here, because a read-only connection has no commit waiting for the quorum.
    private func kill(_ connection: UInt?) {
        if let connection { pool.killQuery(connection) }
    }

    private static let timedOut = HTTPProblem(
        .queryTimeout, status: 504,
        """
        No answer from MariaDB in time. Nothing was changed. Try again, or raise 'timeout_ms' and api.query_timeout_ms.
        """)
}

/// Executes one query on a SQL session's thread and writes the encoded response into a ``QueryResponseBuffer``.
struct APIQueryExecutor: Sendable {
    /// The size at which buffered rows are sent as a chunk.
    private static let chunkBytes = 32 << 10
    /// Up to this many rows beyond `max_rows` are drained to keep the session reusable; with more, the connection is
    /// closed. `sql_select_limit` leaves one extra row, unless the statement has its own LIMIT.
    private static let rowsSkippedMax = 1_000

    let request: APIQueryRequest
    let encoder: JSONRowEncoder
    let format: QueryResponseFormat
    let start: APIQueryStart
    let causalTimeout: Duration
    let timeout: Duration
    let deadline: Date
    let pipe: QueryResponseBuffer

    func execute(_ opened: Result<SQLSession, SQLError>) {
        var writer = ResultWriter(run: self)
        do throws(SQLError) {
            let session = try opened.get()
            guard deadline > Date() else {
                throw SQLError(kind: .busy, message: "no SQL session became free within \(timeout)")
            }
            guard pipe.begin(session.threadID) else { return _ = pipe.finish(ByteBuffer(), .complete) }
            let end = writer.run(session)
            rollBack(session)
            // A KILL QUERY for a cancelled query may still be in flight, and must not hit the session's next query.
            if pipe.finish(writer.bytes, end) { session.discard() }
        } catch {
            pipe.finish(ByteBuffer(), .failed(HTTPProblem(reading: error)))
        }
    }

    private func rollBack(_ session: SQLSession) {
        // `USE` cannot be undone, so a session that should have no default schema is discarded.
        if request.schema != nil, session.configuration.database == nil { session.discard() }
        guard !session.isLost, session.isInTransaction else { return }
        do throws(SQLError) { try session.query("ROLLBACK") } catch { session.discard() }
    }

    /// Runs the statement and buffers its encoded rows until they fill a chunk.
    private struct ResultWriter {
        let run: APIQueryExecutor
        var bytes = ByteBuffer()
        var rows: UInt64 = 0
        var hasSent = false

        mutating func run(_ session: SQLSession) -> QueryResponseBuffer.QueryOutcome {
            do {
                guard let gtid = try prepare(session) else { return .replicaBehind }
                try writeRows(session, gtid: gtid)
                return .complete
            } catch {
                // After an error, complete NDJSON lines are still worth sending, but no part of a JSON document is.
                if !hasSent || run.format == .json { bytes = ByteBuffer() }
                return .failed(error)
            }
        }

        private mutating func writeRows(_ session: SQLSession, gtid: String) throws(HTTPProblem) {
            var isTruncated = false
            var skipped = 0
            do throws(SQLError) {
                var writer = self
                defer { self = writer }
                let hasRows = try session.rows(SQL(unchecked: run.request.statement.sql), run.request.parameters) {
                    columns in
                    writer.run.format.begin(columns, gtid: gtid, &writer.bytes)
                } row: { row throws(SQLError) in
                    if let most = writer.run.request.rowsMax, writer.rows >= most {
                        isTruncated = true
                        skipped += 1
                        return skipped < APIQueryExecutor.rowsSkippedMax
                    }
                    return try writer.add(row)
                }
                if !hasRows { writer.run.format.begin([], gtid: gtid, &writer.bytes) }
                writer.run.format.end(rows: writer.rows, isTruncated: isTruncated, &writer.bytes)
            } catch {
                throw HTTPProblem(reading: error)
            }
        }

        private mutating func add(_ row: borrowing SQLBinaryResultRow) throws(SQLError) -> Bool {
            run.format.separate(isFirst: rows == 0, &bytes)
            run.encoder.encode(row, to: &bytes)
            run.format.endRow(&bytes)
            rows += 1
            guard bytes.readableBytes >= APIQueryExecutor.chunkBytes else { return true }
            switch run.pipe.write(bytes, until: run.deadline) {
            case .accepted:
                hasSent = true
                bytes = ByteBuffer()
                return true
            case .abandoned: return false
            case .timedOut: throw SQLError(kind: .timeout, errno: 1969, message: "the answer was not read in time")
            }
        }

        /// Waits for the required GTID position, and starts a read-only transaction.
        /// - Returns: A GTID position that covers everything the transaction sees; nil if the wait timed out.
        private func prepare(_ session: SQLSession) throws(HTTPProblem) -> String? {
            let result: SQLResult
            do throws(SQLError) {
                // Set the limits first: the pooled session still has the previous query's.
                let left = max(0.001, run.deadline.timeIntervalSinceNow)
                let most: SQL = run.request.rowsMax.map { "\($0 + 1)" } ?? "DEFAULT"
                try session.query(
                    "SET SESSION max_statement_time = \(left), sql_select_limit = \(most)\(run.start.settings)")
                if let schema = run.request.schema?.quoted
                    ?? session.configuration.database.map({ SQL(identifier: $0) })
                {
                    try session.query("USE \(schema)")
                }
                if let position = run.start.replicaPosition {
                    let seconds = Double(run.causalTimeout / .milliseconds(1)) / 1_000
                    guard try session.query("SELECT MASTER_GTID_WAIT(\(value: position), \(seconds))").scalar == "0"
                    else {
                        return nil
                    }
                }
                try session.query("START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY")
                result = try session.query("SELECT @@gtid_binlog_pos, @@gtid_slave_pos, @@sql_mode")
            } catch {
                throw HTTPProblem(reading: error)
            }
            let values = result.rows.first ?? []
            let dialect = SQLDialect(sqlMode: values.last.flatMap { $0 } ?? "")
            if !dialect.isEmpty, let reason = ReadOnlyStatement.refusal(run.request.statement.sql, dialect: dialect) {
                throw .badRequest("Under the server's sql_mode: \(reason)")
            }
            let positions = values.prefix(2).map { $0.flatMap { GTIDPosition($0) } ?? GTIDPosition() }
            let position = run.start.position(binlog: positions.first, replicated: positions.last)
            if run.start.isMissing(from: position) {
                throw HTTPProblem(
                    .conflict, status: 409,
                    "The cluster does not have the transaction that 'after' names; its last one is \(position). If it was restored "
                        + "from a backup, leave 'after' out.")
            }
            return position.description
        }
    }
}

extension HTTPProblem {
    /// Maps the SQL error of a failed query to an HTTP problem. A query changes nothing, so no outcome is unknown.
    init(reading error: SQLError) {
        switch error.kind {
        case .server where error.errno == 1792:
            self = .badRequest("The statement writes, or asks for locks; changes go to POST /write/…")
        case .server where error.errno == 1969, .timeout:
            self = HTTPProblem(
                .queryTimeout, status: 504,
                "The query timed out. Nothing was changed. See 'timeout_ms' and api.query_timeout_ms."
            )
        case .server where error.errno == 1290:
            self = .badRequest(
                "The statement may change something, and this database is read only. Send changes to POST /write/…")
        case .lost, .cancelled:
            self = .unavailable(
                "\(error.description). Nothing was changed. Try again; if it persists, see `wolfscale status`.",
                retryAfterSeconds: 1)
        case .client where error.errno == 2020:
            self = HTTPProblem(
                .tooLarge, status: 422,
                """
                A row of the result is larger than \(APIQueryDispatcher.rowBytesMax) bytes. Select fewer columns, or \
                read large values through the proxy.
                """)
        default:
            self.init(error)
        }
        if error.errno != 0 {
            errno = error.errno
            sqlState = error.sqlState
        }
    }
}
