import Logging
import Synchronization

/// Keeps what its ``logger`` logs at the level `info` and above, as `level: message key=value`.
package final class RecordedLog: Sendable {
    private let recorded: Mutex<[String]> = Mutex([])

    package init() {}

    package var lines: [String] { recorded.withLock { $0 } }
    package var logger: Logger {
        Logger(label: "test") { _ in LineLogHandler { line in self.recorded.withLock { $0.append(line) } } }
    }
}

/// Passes each entry on as one line.
struct LineLogHandler: LogHandler {
    let record: @Sendable (String) -> Void
    var metadata: Logger.Metadata = [:]
    var logLevel: Logger.Level = .info

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        let details: [String] = (event.metadata ?? [:]).map { " \($0.key)=\($0.value)" }.sorted()
        record("\(event.level): \(event.message)\(details.joined())")
    }
}
