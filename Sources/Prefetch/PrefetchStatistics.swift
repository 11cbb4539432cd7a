import Synchronization

/// What prefetching has done at one server. Its threads write this, and `/metrics` reads it.
final class PrefetchStatistics: Sendable {
    struct Values {
        var readers: Int = 0
        var windowPages: Int = 0
        var lookups: Int = 0
        var lateLookups: Int = 0
        var pagesRead: Int = 0
        var seconds: Double = 0
        var errors: Int = 0
        /// The server's message for the first lookup that lacked a privilege.
        var firstDenial: String?
    }

    private let state: Mutex<Values> = Mutex(Values())

    var values: Values { state.withLock { $0 } }

    func update(_ body: (inout Values) -> Void) { state.withLock { body(&$0) } }
}
