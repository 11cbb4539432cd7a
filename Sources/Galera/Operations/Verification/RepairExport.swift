import Foundation
import MariaDBClient
import MariaDBWire
import Orphans
import Synchronization

/// Saves the rows that one round of a table's repair deletes or overwrites. (I19) All functions block.
final class RepairExport: Sendable {
    /// One copy of a row. Most rows that differ do so on several nodes, and are saved once.
    private struct Copy: Hashable {
        var imageHash: Int
        var number: Int
    }

    /// The mutex confines the writer to one thread at a time.
    private struct State: @unchecked Sendable {
        var writer: RowExportWriter?
        var saved: Set<Copy> = []
    }

    private let parent: String
    private let date: Date
    private let state: Mutex<State> = Mutex(State())

    init(in parent: String, at date: Date) {
        self.parent = parent
        self.date = date
    }

    /// - Parameter number: Which of the identical rows on its node this is.
    func add(_ image: [UInt8], copy number: Int, _ encoder: RowEventEncoder) throws(SQLError) {
        do {
            try state.withLock { state in
                guard state.saved.insert(Copy(imageHash: image.hashValue, number: number)).inserted else { return }
                if state.writer == nil { state.writer = try RowExportWriter(.replaced, rows: 0, in: parent, at: date) }
                try state.writer?.append(RowEventEncoder.Images(before: nil, after: image), encoder)
            }
        } catch { throw SQLError(kind: .client, message: "cannot export the rows that would be replaced: \(error)") }
    }

    /// Makes the export durable, and returns its folder; nil if it has no rows.
    @Sendable func publish() throws -> String? { try state.withLock { try $0.writer.take()?.publish()?.directory } }
}
