import ClusterCore
import MariaDBClient

/// Gives a committed write the durability that its client asked for.
extension APIWriteExecutor {
    /// - Throws: Only problems that say that the write is committed.
    func confirm(
        _ response: AnyAPIWriteResponse, _ wanted: Durability, on pool: SQLPool, by deadline: ContinuousClock.Instant
    ) async throws(HTTPProblem) -> AnyAPIWriteResponse {
        guard await cluster.durabilityOptions().standard == .local else { return response }
        var gtid = response.gtid
        // Galera reports no GTID for a transaction that it replayed after a conflict. A write that changed nothing has
        // none either, but may repeat one that is still unconfirmed. The node's position includes both.
        if gtid == nil, wanted == .remote || response.hasChangedRows {
            gtid = try? await pool.run(deadline: max(.zero, deadline - .now)) { session throws(SQLError) in
                try session.query("SELECT @@gtid_binlog_pos").scalar
            }
        }
        guard wanted == .remote else { return response.with(.local, gtid: gtid) }
        var result = RemoteConfirmation.unconfirmed(reason: "its GTID is unknown")
        if let position = gtid.flatMap({ GTIDPosition($0) }) {
            result = await cluster.waitForRemoteSite(toStore: position, timeout: max(.zero, deadline - .now))
        }
        guard case .unconfirmed(let reason) = result else { return response.with(.remote, gtid: gtid) }
        var problem = HTTPProblem(
            .committedLocally, status: 504,
            "The write is committed at the primary site, but no other site has confirmed it: \(reason). Repeat the "
                + "request only if it has an Idempotency-Key; it then waits again without writing twice.")
        problem.gtid = gtid
        if case .single(let single) = response { problem.id = single.id }
        throw problem
    }
}

extension AnyAPIWriteResponse {
    fileprivate var gtid: String? {
        switch self {
        case .single(let response): response.gtid
        case .transaction(let response): response.gtid
        }
    }

    fileprivate var hasChangedRows: Bool {
        switch self {
        case .single(let response): response.affectedRows > 0
        case .transaction(let response): response.results.contains { $0.affectedRows > 0 }
        }
    }

    fileprivate func with(_ durability: Durability, gtid: String?) -> Self {
        switch self {
        case .single(var response):
            (response.durability, response.gtid) = (durability, gtid)
            return .single(response)
        case .transaction(var response):
            (response.durability, response.gtid) = (durability, gtid)
            return .transaction(response)
        }
    }
}
