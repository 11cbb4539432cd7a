import ClusterCore
import MariaDBClient
import Probes

/// Executes HTTP write requests on the leader's database.
struct WriteExecutor: Sendable {
    let cluster: any ClusterInformation
    let metadata: TableMetadataCache
    /// How long a client waits for its write. A write that is unconfirmed by then continues without the client.
    let timeout: Duration
    let underWay = KeysUnderWay()

    /// - Parameter key: The request's idempotency key, which is stored in the same transaction as the write.
    func execute(
        _ request: WriteRequest, key: IdempotentRequest? = nil, on pool: SQLPool
    ) async throws(Problem) -> WriteReply {
        let deadline = ContinuousClock.now + timeout
        switch request {
        case .ddl(let ddl):
            defer { metadata.forgetAll() }
            return .single(try await execute(ddl, key, on: pool, by: deadline))
        case .transaction(let operations):
            return .transaction(try await transact(operations, key, on: pool, by: deadline))
        case .insert(let insert):
            guard key == nil else { return try await keyed(.insert(insert), key, on: pool, by: deadline) }
            return .single(try await self.insert(insert, on: pool, by: deadline))
        case .update(let update):
            guard key == nil else { return try await keyed(.update(update), key, on: pool, by: deadline) }
            return .single(try await run(WriteStatement(update), on: pool, by: deadline))
        case .delete(let delete):
            guard key == nil else { return try await keyed(.delete(delete), key, on: pool, by: deadline) }
            return .single(try await run(WriteStatement(delete), on: pool, by: deadline))
        }
    }

    private func keyed(
        _ work: Operation.Work, _ key: IdempotentRequest?, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(Problem) -> WriteReply {
        .single(WriteAnswer(try await transact([Operation(work)], key, on: pool, by: deadline)))
    }

    // MARK: Single autocommit statements

    private func insert(
        _ insert: WriteRequest.Insert, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(Problem) -> WriteAnswer {
        let planned = try await planner.plan(insert, on: pool, by: deadline)
        do {
            return try await run(planned.statement, id: planned.id, on: pool, by: deadline)
        } catch {
            // The cached table metadata may be stale. A rejected statement changed nothing, so a retry is safe.
            guard let errno = error.errno, InsertPlanner.schemaErrors.contains(errno) else { throw error }
            metadata.forget(insert.table)
            guard planned.usedCache else { throw error }
            return try await self.insert(insert, on: pool, by: deadline)
        }
    }

    var planner: InsertPlanner { InsertPlanner(cluster: cluster, metadata: metadata) }

    private func run(
        _ statement: WriteStatement, id: RowID? = nil, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(Problem) -> WriteAnswer {
        let outcome: WriteOutcome
        do {
            outcome = try await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try WriteOutcome(session.execute(statement.sql, statement.parameters), session, isDDL: false)
            }
        } catch {
            throw Problem(error, id: id)
        }
        return await answer(outcome, id: id)
    }

    func answer(_ outcome: WriteOutcome, id: RowID? = nil) async -> WriteAnswer {
        let lastInsertID = outcome.lastInsertID == 0 ? nil : RowID.number(outcome.lastInsertID)
        return WriteAnswer(
            lsn: await lsn(of: outcome.gtid), gtid: outcome.gtid, id: id ?? lastInsertID,
            affectedRows: outcome.affectedRows)
    }

    func lsn(of text: String?) async -> LSN? {
        guard let gtid = text.flatMap({ GTID($0) }) else { return nil }
        return await cluster.waitForWrite(gtid: gtid)
    }
}

/// What MariaDB reports for an autocommitted statement: affected rows, insert ID and GTID.
struct WriteOutcome: Sendable {
    var affectedRows: UInt64
    var lastInsertID: UInt64
    /// The statement's GTID; nil if it wrote nothing to the binlog.
    var gtid: String?

    init(_ result: SQLResult, _ session: SQLSession, isDDL: Bool) throws(SQLError) {
        affectedRows = result.affectedRows
        lastInsertID = result.lastInsertID
        if session.configuration.tracksLastGTID {
            gtid = result.trackedVariables["last_gtid"]
        } else if isDDL || affectedRows > 0 {
            // `@@last_gtid` keeps an earlier statement's GTID, so read it only if this statement changed something.
            gtid = try session.query("SELECT @@last_gtid").scalar
        }
        if gtid?.isEmpty == true { gtid = nil }
        if isDDL || affectedRows > 0 { try Self.requireLogged(gtid, session) }
    }

    /// A server whose binary log has switched itself off commits without the quorum, and reports no new GTID. (I18)
    static func requireLogged(_ gtid: String?, _ session: SQLSession) throws(SQLError) {
        guard gtid == nil || !session.configuration.tracksLastGTID, try !DatabaseProbe.isBinlogOpen(session) else {
            return
        }
        throw SQLError(kind: .lost, message: "the leader's binary log is off, so the write has reached no other member")
    }
}
