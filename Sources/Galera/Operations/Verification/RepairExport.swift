import Foundation
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import RowCheck
import Synchronization

/// Saves the rows that one round of a table's repair deletes or overwrites. (I19) All functions block.
final class RepairExport: Sendable {
    struct Summary: Sendable {
        var directory: String
        var rows: Int
    }

    /// One copy of a row. Most rows that differ do so on several nodes, and are saved once.
    private struct Copy: Hashable {
        var imageHash: Int
        var number: Int
        var isContradicted: Bool
    }

    /// The mutex confines the writer to one thread at a time.
    private struct State: @unchecked Sendable {
        var writer: RowExportWriter?
        /// On how many nodes each saved row was deleted.
        var saved: [Copy: Int] = [:]
    }

    private let parent: String
    private let date: Date
    private let contradicted: RowKeys
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter contradicted: The rows that are known to contradict the log.
    init(in parent: String, at date: Date, contradicted: RowKeys = RowKeys()) {
        self.contradicted = contradicted
        self.parent = parent
        self.date = date
    }

    /// - Parameter number: Which of the identical rows on its node this is.
    func add(_ image: [UInt8], copy number: Int, _ encoder: RowEventEncoder) throws(SQLError) {
        do {
            try state.withLock { state in
                let copy: Copy = Copy(
                    imageHash: image.hashValue, number: number,
                    isContradicted: contradicted.contains(encoder.values(in: image)))
                state.saved[copy, default: 0] += 1
                guard state.saved[copy] == 1 else { return }
                if state.writer == nil { state.writer = try RowExportWriter(.replaced, rows: 0, in: parent, at: date) }
                try state.writer?.append(RowEventEncoder.Images(before: nil, after: image), encoder)
            }
        } catch { throw SQLError(kind: .client, message: "cannot export the rows that would be replaced: \(error)") }
    }

    /// How many rows that the log does not contradict were deleted on that many nodes.
    func uncontradictedRows(deletedOn nodes: Int) -> Int {
        state.withLock { $0.saved.count { $0.value == nodes && !$0.key.isContradicted } }
    }

    /// Makes the export durable; nil if it has no rows.
    @Sendable func publish() throws -> Summary? {
        try state.withLock { state in
            try state.writer.take()?.publish().map { Summary(directory: $0.directory, rows: state.saved.count) }
        }
    }
}
