import APIModel
import ClusterCore

/// The response to a single insert, update, delete or DDL statement.
struct WriteAnswer: Sendable, Hashable, Codable {
    /// The write's position in the replicated log; null if it changed nothing or its LSN is unavailable.
    @OrNull var lsn: LSN?
    /// The write's GTID; null if it changed nothing.
    @OrNull var gtid: String?
    /// The inserted row's primary key: a generated Snowflake ID, the client's value, or the AUTO_INCREMENT value.
    @OrNull var id: RowID?
    var affectedRows: UInt64
    /// True if an earlier request with the same idempotency key did the write, otherwise omitted. `gtid` is then a
    /// position that includes the write.
    var replayed: Bool?

    enum CodingKeys: String, CodingKey {
        case lsn, gtid, id, replayed
        case affectedRows = "affected_rows"
    }
}

extension WriteAnswer {
    /// Converts the response of a transaction that has a single operation.
    init(_ answer: TransactionAnswer) {
        let result = answer.results.first
        self.init(
            lsn: answer.lsn, gtid: answer.gtid, id: result?.id, affectedRows: result?.affectedRows ?? 0,
            replayed: answer.replayed)
    }
}

/// The response body of any write route.
enum WriteReply: Sendable {
    case single(WriteAnswer)
    case transaction(TransactionAnswer)
}
