import APIModel
import ClusterCore
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore

/// Displays the transactions of an export, a page at a time.
package enum OrphanDisplay {
    private static let pageBytesMax = 2 << 20

    /// Blocks on the disk and on the server.
    ///
    /// - Parameters:
    ///   - first: how many transactions to skip.
    ///   - login: of a server that knows the tables. If it does not answer, the columns are numbered.
    package static func page(of folder: OrphanFolder, from first: Int, login: SQLConfiguration?) throws -> OrphanPage {
        let reader = try folder.reader()
        var configuration = login
        configuration?.readTimeout = .seconds(10)
        let session = configuration.flatMap { try? SQLSession($0) }
        defer { session?.close() }
        var catalog = TableCatalog()
        var transactions: [DisplayedTransaction] = []
        var (index, size) = (0, 0)
        while let events = try reader.next() {
            defer { index += 1 }
            if index < first { continue }
            if size > pageBytesMax { return OrphanPage(transactions: transactions, next: index) }
            let transaction = LoggedTransaction(events)
            guard transaction.isRelevant else { continue }
            let displayed = DisplayedTransaction(transaction, bytesMax: pageBytesMax) { name in
                session.flatMap { try? catalog.table(name, $0) }
            }
            transactions.append(displayed)
            size += displayed.changes.reduce(200) { $0 + $1.size } + displayed.statements.joined().utf8.count
        }
        return OrphanPage(transactions: transactions, next: nil)
    }
}
