import APIModel
import ClusterCore

/// The response to a single insert, update, delete or DDL statement.
struct APIWriteResponse: Sendable, Hashable, Codable {
    /// The write's position in the replicated log; null if it changed nothing or its LSN is unavailable.
    @ExplicitJSONNull var lsn: LSN?
    /// The write's GTID; null if it changed nothing.
    @ExplicitJSONNull var gtid: String?
    /// The inserted row's primary key: a generated Snowflake ID, the client's value, or the AUTO_INCREMENT value.
    @ExplicitJSONNull var id: PrimaryKeyValue?
    var affectedRows: UInt64
    /// True if an earlier request with the same idempotency key did the write, otherwise omitted. `gtid` is then a
    /// position that includes the write.
    var replayed: Bool?
    var durability: Durability = .quorum

    enum CodingKeys: String, CodingKey {
        case lsn, gtid, id, replayed, durability
        case affectedRows = "affected_rows"
    }
}

extension APIWriteResponse {
    /// Converts the response of a transaction that has a single operation.
    init(_ response: APITransactionResponse) {
        let result = response.results.first
        self.init(
            lsn: response.lsn, gtid: response.gtid, id: result?.id, affectedRows: result?.affectedRows ?? 0,
            replayed: response.replayed)
    }
}

enum AnyAPIWriteResponse: Sendable {
    case single(APIWriteResponse)
    case transaction(APITransactionResponse)
}

struct APITransactionStepResult: Sendable, Hashable, Codable {
    var affectedRows: UInt64
    /// The inserted row's primary key, as in ``APIWriteResponse/id``.
    @ExplicitJSONNull var id: PrimaryKeyValue?

    enum CodingKeys: String, CodingKey {
        case id
        case affectedRows = "affected_rows"
    }
}

/// The response of `POST /write/transaction`.
struct APITransactionResponse: Sendable, Hashable, Codable {
    /// The transaction's LSN and GTID, null in the same cases as in ``APIWriteResponse``.
    @ExplicitJSONNull var lsn: LSN?
    @ExplicitJSONNull var gtid: String?
    /// One result per operation, in request order.
    var results: [APITransactionStepResult]
    /// True if an earlier request with this idempotency key ran it. `gtid` is then a position that includes it.
    var replayed: Bool?
    var durability: Durability = .quorum
}
