import ClusterCore
import NIOCore

/// The binlog events that write the tables in which a Galera site keeps its position. (I26, decision 70)
///
/// Rows are only ever inserted, so they never conflict. They are pruned by a foreign key's cascade, which is not logged.
/// So a replica of the site deletes the rows that it has, and does not miss those that it lacks.
public struct PositionRowEvents: Sendable {
    /// Has one row for each transaction that a replica channel has committed.
    public static let positions: TableName = TableName(schema: "mysql", name: "wolfscale_position")
    /// Is always empty. Inserting and deleting a row here deletes that generation's rows of ``positions``.
    public static let generations: TableName = TableName(schema: "mysql", name: "wolfscale_generation")

    /// The statements that create both tables, whatever is left of them.
    public static let definitions: [String] = [
        "DROP TABLE IF EXISTS \(positions)",
        "CREATE OR REPLACE TABLE \(generations) (\(keyColumns), PRIMARY KEY (\(key))) ENGINE=InnoDB",
        """
        CREATE TABLE \(positions) (\(keyColumns), seq_no BIGINT UNSIGNED NOT NULL, server_id INT UNSIGNED NOT NULL, \
        PRIMARY KEY (\(key), seq_no), FOREIGN KEY (\(key)) REFERENCES \(generations) (\(key)) ON DELETE CASCADE) \
        ENGINE=InnoDB
        """,
    ]

    private static let key: String = "site_id, domain_id, generation"
    private static let keyColumns: String =
        "site_id INT UNSIGNED NOT NULL, domain_id INT UNSIGNED NOT NULL, generation BIGINT UNSIGNED NOT NULL"
    /// The column types in a table map: 3 is INT, and 8 is BIGINT.
    private static let generationTypes: [UInt8] = [3, 3, 8]
    private static let positionTypes: [UInt8] = [3, 3, 8, 8, 3]
    private static let endOfStatement: UInt16 = 0x01
    private static let noForeignKeyChecks: UInt16 = 0x02
    private static let skipReplication: UInt16 = 0x8000
    private static let generationSize: UInt64 = 4_096

    /// Tells this site's rows from those that came with a copy, or that an earlier bridge has left.
    public let siteID: UInt32

    /// - Parameters:
    ///   - bridge: The id of the bridge.
    ///   - domain: The site's GTID domain.
    public init(bridge: String, domain: UInt32) {
        siteID = Array("\(bridge)/\(domain)".utf8).withUnsafeBytes { BinlogEventChecksum.of($0[...]) }
    }

    static func generation(of sequence: UInt64) -> UInt64 { sequence / generationSize }

    /// Appends the statements that insert the row of `gtid`, and then prune generations of its domain.
    ///
    /// - Parameter header: The header of the transaction's GTID event.
    func write(_ gtid: GTID, pruning pruned: [UInt64], like header: BinlogEventHeader, to events: inout ByteBuffer) {
        var row: ByteBuffer = keyImage(domain: gtid.domain, generation: Self.generation(of: gtid.sequence))
        row.writeMultipleIntegers(gtid.sequence, gtid.server, endianness: .little)
        // The generation has no row of its own.
        Self.write(
            .writeRowsV1, row, of: Self.positions, Self.positionTypes, flags: Self.noForeignKeyChecks, header, &events)
        if pruned.isEmpty { return }
        var rows: ByteBuffer = ByteBuffer()
        for generation in pruned { rows.writeImmutableBuffer(keyImage(domain: gtid.domain, generation: generation)) }
        for type in [BinlogEventType.writeRowsV1, .deleteRowsV1] {
            Self.write(type, rows, of: Self.generations, Self.generationTypes, flags: 0, header, &events)
        }
    }

    /// A row image's NULL bitmap, and the three columns with which both tables begin.
    private func keyImage(domain: UInt32, generation: UInt64) -> ByteBuffer {
        var image: ByteBuffer = ByteBuffer()
        image.writeMultipleIntegers(UInt8(0), siteID, domain, generation, endianness: .little)
        return image
    }

    /// Appends one statement: a table map and a rows event. A table id holds only until the end of its statement.
    private static func write(
        _ type: BinlogEventType, _ rows: ByteBuffer, of table: TableName, _ types: [UInt8], flags: UInt16,
        _ header: BinlogEventHeader, _ events: inout ByteBuffer
    ) {
        let tableID: [UInt8] = [1, 0, 0, 0, 0, 0]
        var header: BinlogEventHeader = header
        header.flags &= skipReplication

        var map: ByteBuffer = ByteBuffer(bytes: tableID + [1, 0])
        for name in [table.schema, table.name] { map.writeBytes([UInt8(name.utf8.count)] + name.utf8 + [0]) }
        // No column has metadata, or can be NULL.
        map.writeBytes([UInt8(types.count)] + types + [0, 0])
        header.type = .tableMap
        events.writeEvent(header, body: map)

        var body: ByteBuffer = ByteBuffer(bytes: tableID)
        body.writeMultipleIntegers(flags | endOfStatement, UInt8(types.count), UInt8.max, endianness: .little)
        body.writeImmutableBuffer(rows)
        header.type = type
        events.writeEvent(header, body: body)
    }

    /// Removes the position row and the pruning from a transaction that a site has logged, or from its first fragment.
    public static func removing(from events: ByteBuffer) -> ByteBuffer {
        var rest: ByteBuffer = events
        guard var kept = rest.readEvent()?.bytes else { return events }
        var afterOwn: ByteBuffer?
        while let event = rest.readEvent() {
            if event.header.type == .tableMap {
                guard let table = TableMapEvent(event.bytes)?.table, table == positions || table == generations else {
                    break
                }
            } else if !event.header.type.hasRows {
                break
            }
            afterOwn = rest
        }
        guard let afterOwn else { return events }
        kept.writeImmutableBuffer(afterOwn)
        return kept
    }
}
