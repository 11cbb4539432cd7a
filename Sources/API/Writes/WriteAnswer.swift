import APIModel
import ClusterCore

/// The response to a single insert, update, delete or DDL statement.
public struct WriteAnswer: Sendable, Hashable, Codable {
    /// The write's position in the replicated log; null if it changed nothing or its LSN is unavailable.
    @OrNull public var lsn: LSN?
    /// The write's GTID; null if it changed nothing.
    @OrNull public var gtid: String?
    /// The inserted row's primary key: a generated Snowflake ID, the client's value, or the AUTO_INCREMENT value.
    @OrNull public var id: RowID?
    public var affectedRows: UInt64
    /// True if an earlier request with the same idempotency key did the write, otherwise omitted. `gtid` is then a
    /// position that includes the write.
    public var replayed: Bool?

    enum CodingKeys: String, CodingKey {
        case lsn, gtid, id, replayed
        case affectedRows = "affected_rows"
    }

    public init(
        lsn: LSN? = nil, gtid: String? = nil, id: RowID? = nil, affectedRows: UInt64, replayed: Bool? = nil
    ) {
        self.lsn = lsn
        self.gtid = gtid
        self.id = id
        self.affectedRows = affectedRows
        self.replayed = replayed
    }
}

/// A row's primary key value: an integer or a string.
public enum RowID: Sendable, Hashable, Codable {
    case number(UInt64)
    case negative(Int64)
    case text(String)

    /// The key as a string, for clients whose JSON numbers have only 53 bits of precision.
    var asText: RowID {
        switch self {
        case .number(let number): .text(String(number))
        case .negative(let number): .text(String(number))
        case .text: self
        }
    }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        do {
            self = .number(try container.decode(UInt64.self))
        } catch {
            do { self = .negative(try container.decode(Int64.self)) } catch {
                self = .text(try container.decode(String.self))
            }
        }
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        switch self {
        case .number(let number): try container.encode(number)
        case .negative(let number): try container.encode(number)
        case .text(let text): try container.encode(text)
        }
    }
}
