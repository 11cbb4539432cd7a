import ClusterCore
import Synchronization

/// The progress of an import, shared between its worker threads and status requests.
final class ImportProgress: Sendable {
    struct State: Sendable {
        var step = "beginning"
        var copiedBytes: UInt64 = 0
        var totalBytes: UInt64 = 0
        var position = GTIDPosition()
        var sourcePosition = GTIDPosition()
        /// When the cluster fell behind the source; nil while it is caught up.
        var behindSince: ContinuousClock.Instant?
        var transactions = 0
        /// Messages about objects that could not be imported.
        var notes: [String] = []
        var comparedTables: Int?
    }

    private let state = Mutex(State())

    init() {}

    var now: State { state.withLock { $0 } }

    private static let notesMax = 200

    func note(_ text: String) {
        state.withLock { state in
            if state.notes.count < Self.notesMax, !state.notes.contains(text) { state.notes.append(text) }
        }
    }

    func update(_ body: (inout State) -> Void) { state.withLock { body(&$0) } }
}
