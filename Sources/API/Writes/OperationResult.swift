import APIModel
import ClusterCore

/// The result of one operation in a transaction.
public struct OperationResult: Sendable, Hashable, Codable {
    public var affectedRows: UInt64
    /// The inserted row's primary key, as in ``WriteAnswer/id``.
    @OrNull public var id: RowID?

    enum CodingKeys: String, CodingKey {
        case id
        case affectedRows = "affected_rows"
    }

    public init(affectedRows: UInt64, id: RowID? = nil) {
        self.affectedRows = affectedRows
        self.id = id
    }
}

/// The response of `POST /write/transaction`.
public struct TransactionAnswer: Sendable, Hashable, Codable {
    /// The transaction's LSN and GTID, null in the same cases as in ``WriteAnswer``.
    @OrNull public var lsn: LSN?
    @OrNull public var gtid: String?
    /// One result per operation, in request order.
    public var results: [OperationResult]
    /// True if an earlier request with the same idempotency key ran the transaction. `gtid` is then a position that
    /// includes it.
    public var replayed: Bool?

    public init(lsn: LSN? = nil, gtid: String? = nil, results: [OperationResult], replayed: Bool? = nil) {
        self.lsn = lsn
        self.gtid = gtid
        self.results = results
        self.replayed = replayed
    }
}
