import ClusterCore
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements

/// Collects rows of one table into statements that write them.
package protocol RowStatementBuilder {
    var isFull: Bool { get }
    mutating func add(_ values: [[UInt8]?])
    /// Returns the statement built so far and starts a new one; nil if it has no rows.
    mutating func take() throws -> [UInt8]?
}

/// Inspects the statements of a ``RowStatementBuilder``.
package enum RowStatement {
    /// Room for two names of 64 characters, in either form.
    private static let headBytesMax: Int = 1_024

    /// The table into which the statement writes.
    package static func table(of statement: [UInt8]) -> TableName? {
        let head: [UInt8] = Array(statement.prefix(headBytesMax))
        if head.starts(with: "/* ".utf8) {
            let encoded: Data? = Data(base64Encoded: Data(head.dropFirst(3).prefix { $0 != UInt8(ascii: " ") }))
            return encoded.flatMap { TableName(String(decoding: $0, as: UTF8.self)) }
        }
        var scanner: SQLScanner = SQLScanner(head, dialect: [])
        // The tokens are INSERT, INTO, the schema, a dot and the table.
        let tokens: [String] = (0..<5).compactMap { _ in scanner.next().map { scanner.text(of: $0) } }
        return tokens.count == 5 && tokens[3] == "." ? TableName(schema: tokens[2], name: tokens[4]) : nil
    }

    /// Whether the statement was ended for its size, so that more rows of its table are likely to follow.
    static func isFull(_ statement: [UInt8]) -> Bool {
        statement.count
            >= (statement.first == UInt8(ascii: "/") ? RowEventStatementBuilder.bytesMax / 4 : InsertBuilder.bytesMax)
    }
}

/// Builds BINLOG statements, which write the values of generated columns as they are. A comment names the table.
package struct RowEventStatementBuilder: RowStatementBuilder {
    private let encoder: RowEventEncoder
    private var rows: [[[UInt8]?]] = []
    private var bytes: Int = 0

    /// Smaller than an INSERT, because a receiver with lower limits cannot split the statement.
    static let bytesMax: Int = 256 << 10

    /// - Parameter encoder: Its selection for inserts yields the values.
    package init(_ encoder: RowEventEncoder) { self.encoder = encoder }

    package var isFull: Bool { bytes >= Self.bytesMax }

    package mutating func add(_ values: [[UInt8]?]) {
        rows.append(values)
        bytes += values.reduce(0) { $0 + ($1?.count ?? 1) }
    }

    package mutating func take() throws -> [UInt8]? {
        if rows.isEmpty { return nil }
        defer { (rows, bytes) = ([], 0) }
        guard let changes = encoder.events(.insert, rows: rows) else {
            throw DataTransferError(
                """
                a row of \(encoder.table) does not fit the types of its columns; compare SHOW CREATE TABLE at the \
                source and here
                """)
        }
        let events: Data = Data(Array(buffer: RowChange.formatDescription) + Array(buffer: changes))
        let name: String = Data(encoder.table.quoted.text.utf8).base64EncodedString()
        // From 11.2 on, every node computes the values again. The others do so in the server's time zone.
        let zone: String = "SET STATEMENT time_zone = @@global.time_zone FOR"
        return Array("/* \(name) */ \(zone) BINLOG '\(events.base64EncodedString())'".utf8)
    }
}
