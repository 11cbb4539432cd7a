import ClusterCore
import Synchronization

/// How far an import is. Written by the threads that work, read by whoever asks.
final class ImportProgress: Sendable {
    struct State: Sendable {
        var step = "beginning"
        var copiedBytes: UInt64 = 0
        var totalBytes: UInt64 = 0
        var position = GTIDPosition()
        var sourcePosition = GTIDPosition()
        /// Since when the cluster has not had everything that the source has; nil while it has.
        var behindSince: ContinuousClock.Instant?
        var transactions = 0
        /// What was left out.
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
