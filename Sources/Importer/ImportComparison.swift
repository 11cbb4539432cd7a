import DataTransfer
import Foundation
import MariaDBClient
import Synchronization

/// Compares the rows of the source with those in the cluster, both as of one transaction, while clients go on writing.
final class ImportComparison: Sendable {
    private let source: SQLSession
    private let cluster: SQLSession
    private let scope: ImportScope
    private let progress: ImportProgress
    private let outcome = Mutex<Result<[String], any Error>?>(nil)

    /// - Parameters: Two sessions, each in a transaction that sees that state.
    init(source: SQLSession, cluster: SQLSession, scope: ImportScope, progress: ImportProgress) {
        self.source = source
        self.cluster = cluster
        self.scope = scope
        self.progress = progress
    }

    /// What differs, in sentences; nil while it runs.
    var result: Result<[String], any Error>? { outcome.withLock { $0 } }

    func start() {
        let thread = Thread { [self] in
            let result = Result { try compare() }
            source.close()
            cluster.close()
            outcome.withLock { $0 = result }
        }
        thread.name = "import-comparison"
        thread.start()
    }

    func stop() {
        source.interrupt()
        cluster.interrupt()
    }

    private func compare() throws -> [String] {
        let tables = try ComparedTable.find(needsKey: false, source).tables.filter { scope.includes($0.schema) }
        var differences: [String] = []
        for (index, table) in tables.enumerated() {
            progress.update { ($0.step, $0.comparedTables) = ("comparing \(table.description)", index) }
            // Both at the same time.
            let other = Mutex<Result<[String?], any Error>?>(nil)
            let isDone = DispatchSemaphore(value: 0)
            let thread = Thread { [source] in
                let row = Result { try source.query(table.wholeChecksum).rows.first ?? [] }
                other.withLock { $0 = row }
                isDone.signal()
            }
            thread.start()
            let here = Result { try cluster.query(table.wholeChecksum).rows.first ?? [] }
            isDone.wait()
            guard let there = other.withLock({ $0 }) else { continue }
            let (mine, theirs) = (try here.get(), try there.get())
            if mine != theirs {
                let counts = [theirs, mine].map { ($0.first ?? nil) ?? "0" }
                differences.append(
                    "\(table.description) (\(counts[0]) rows at the source, \(counts[1]) in the cluster)")
            }
        }
        progress.update { $0.comparedTables = tables.count }
        return differences
    }
}
