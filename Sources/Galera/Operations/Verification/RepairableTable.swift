import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore

/// Reads a table's rows as row events, which change rows without firing triggers or cascades.
struct RepairableTable: Sendable {
    let queries: TableChecksumQueries
    private let definition: TableDefinition
    let encoder: RowEventEncoder

    private static let rowsPerDelete: Int = 1_000
    private static let unfitValue: SQLError = failure("a value does not fit its column's type")

    /// Reads the table's definition. Throws if row events cannot reproduce its rows.
    init(_ queries: TableChecksumQueries, _ session: SQLSession) throws(SQLError) {
        guard let table = try TableDefinition.read(queries.tableName, session) else {
            throw Self.failure("it is missing")
        }
        guard table.isPlain else { throw Self.failure("it is \(table.type.lowercased())") }
        if let column = table.columns.first(where: { $0.rowImageEncoder == nil }) {
            throw Self.failure("the column \(column.quotedName) has the unsupported type \(column.columnType)")
        }
        self.queries = queries
        definition = table
        encoder = RowEventEncoder(
            table: table.name, columns: table.columns.compactMap(\.rowImageEncoder),
            key: table.primaryKey?.columns ?? Array(table.columns.indices))
    }

    /// The events that insert the range's rows with these digests; empty if there are none.
    func insertEvents(for digests: [String], in range: TableChecksumQueries.Range, _ session: SQLSession)
        throws(SQLError) -> Data
    {
        try events(.insert, queries.select(encoder.selection(for: .insert), in: range, digests: digests), session)
    }

    /// Deletes the range's rows, except those with these digests.
    ///
    /// - Parameter willDelete: Gets the image and the digest of each row first.
    func deleteRows(
        in range: TableChecksumQueries.Range, except digests: [String], _ session: SQLSession,
        willDelete: ([UInt8], String) throws(SQLError) -> Void
    ) throws(SQLError) {
        var rest = range
        repeat {
            let part = try queries.prefix(Self.rowsPerDelete, of: rest, session)
            func query(_ list: SQL) -> SQL { queries.select(list, in: part, digests: digests, areExcluded: true) }
            var failure: SQLError?
            try session.stream(query("\(encoder.selection(for: .insert)), \(queries.rowDigest)")) { row in
                do throws(SQLError) {
                    var values: [[UInt8]?] = row.copiedValues
                    let digest: String = String(decoding: values.removeLast() ?? [], as: UTF8.self)
                    guard let image = encoder.image(of: values) else { throw Self.unfitValue }
                    if failure == nil { try willDelete(image, digest) }
                } catch { failure = error }
            }
            if let failure { throw failure }
            try Self.apply(events(.delete, query(encoder.selection(for: .delete)), session), session)
            rest.after = part.through
        } while rest.after != range.through
    }

    /// Prepares a session for ``apply(_:_:)``.
    func prepareForWriting(_ session: SQLSession) throws(SQLError) {
        if try definition.runsTriggersForRowEvents(session) {
            throw Self.failure("slave_run_triggers_for_rbr = ENFORCE would run its triggers")
        }
        try Self.apply(Data(RowChange.formatDescription.readableBytesView), session)
    }

    static func apply(_ events: Data, _ session: SQLSession) throws(SQLError) {
        if !events.isEmpty { try session.query("BINLOG \(literal: events.base64EncodedString())") }
    }

    private func events(_ operation: RowEventEncoder.Operation, _ query: SQL, _ session: SQLSession) throws(SQLError)
        -> Data
    {
        var rows: [[[UInt8]?]] = []
        try session.stream(query) { rows.append($0.copiedValues) }
        if rows.isEmpty { return Data() }
        guard let events = encoder.events(operation, rows: rows) else { throw Self.unfitValue }
        return events.withUnsafeReadableBytes { Data($0) }
    }

    private static func failure(_ reason: String) -> SQLError { SQLError(kind: .client, message: reason) }
}
