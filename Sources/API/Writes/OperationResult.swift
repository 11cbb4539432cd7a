import APIModel
import ClusterCore

/// The result of one operation in a transaction.
struct OperationResult: Sendable, Hashable, Codable {
    var affectedRows: UInt64
    /// The inserted row's primary key, as in ``WriteAnswer/id``.
    @OrNull var id: RowID?

    enum CodingKeys: String, CodingKey {
        case id
        case affectedRows = "affected_rows"
    }
}

/// The response of `POST /write/transaction`.
struct TransactionAnswer: Sendable, Hashable, Codable {
    /// The transaction's LSN and GTID, null in the same cases as in ``WriteAnswer``.
    @OrNull var lsn: LSN?
    @OrNull var gtid: String?
    /// One result per operation, in request order.
    var results: [OperationResult]
    /// True if an earlier request with the same idempotency key ran the transaction. `gtid` is then a position that
    /// includes it.
    var replayed: Bool?
}
