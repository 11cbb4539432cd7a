import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform

/// Displays the transactions of an export, a page at a time.
package enum OrphanTransactionPager {
    private static let pageBytesMax = 2 << 20

    /// Renders one page of an export. Blocks on the disk and on the server.
    ///
    /// - Parameter first: How many transactions to skip.
    /// - Parameter login: A server that has the table definitions. If it does not respond, the columns are numbered.
    package static func page(of folder: OrphanExportFolder, from first: Int, login: SQLConfiguration?) throws
        -> OrphanTransactionPage
    {
        let reader = try folder.reader()
        var configuration = login
        configuration?.readTimeout = .seconds(10)
        let session = configuration.flatMap { try? SQLSession($0) }
        defer { session?.close() }
        var catalog = TableDefinitionCache()
        var transactions: [DisplayedTransaction] = []
        var (index, size) = (0, 0)
        while let events = try reader.next() {
            defer { index += 1 }
            if index < first { continue }
            if size > pageBytesMax { return OrphanTransactionPage(transactions: transactions, next: index) }
            let transaction = DecodedBinlogTransaction(events)
            guard transaction.isRelevant else { continue }
            let displayed = DisplayedTransaction(transaction, bytesMax: pageBytesMax) { name in
                session.flatMap { try? catalog.table(name, $0) }
            }
            transactions.append(displayed)
            size += displayed.changes.reduce(200) { $0 + $1.size } + displayed.statements.joined().utf8.count
        }
        return OrphanTransactionPage(transactions: transactions, next: nil)
    }
}

extension DisplayedRowChange {
    /// Renders a row change for display. Without a matching table definition, the columns are numbered.
    init(_ change: RowChange, table: TableDefinition?) {
        let columns =
            table.flatMap { $0.matches(change.table) ? $0.columns : nil }
            ?? change.table.columns.indices.map { TableColumnDefinition(name: "@\($0 + 1)", dataType: "") }
        func display(_ row: [BinlogColumnValue]) -> [String] { zip(columns, row).map { $0.display($1) } }
        self.init(
            table: change.table.name.description.shortened(to: 200), columns: columns.map { $0.name.shortened(to: 64) },
            before: change.before.map(display), after: change.after.map(display))
    }

    /// The approximate size of the displayed change as JSON, in bytes.
    var size: Int {
        let lists: [[String]?] = [columns, before, after, current]
        return lists.flatMap { $0 ?? [] }.reduce(100) { $0 + $1.utf8.count + 4 }
    }
}

extension DisplayedTransaction {
    /// Displays as many changes as fit into `bytesMax`, and at least one.
    package init(_ transaction: DecodedBinlogTransaction, bytesMax: Int, table: (TableName) -> TableDefinition?) {
        self.init(
            gtid: transaction.name, time: transaction.time,
            statements: transaction.statements.prefix(20).map { $0.shortened(to: 2_000) },
            problem: transaction.problem?.shortened(to: 300))
        var size = 0
        for change in transaction.changes where size <= bytesMax {
            let displayed = DisplayedRowChange(change, table: table(change.table.name))
            changes.append(displayed)
            size += displayed.size
        }
        omitted = transaction.changes.count - changes.count + max(0, transaction.statements.count - 20)
    }
}
