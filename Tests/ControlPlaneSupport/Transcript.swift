import ClusterCore
import Foundation
import Logging
import Synchronization

/// The log lines of all hosts of a test, in order and with their virtual time.
package final class Transcript: Sendable {
    private let clock: VirtualClock
    private let isPrinting: Bool
    private let recorded: Mutex<[String]> = Mutex([])

    /// - Parameter isPrinting: Prints each line at once. Setting `WOLFSCALE_TEST_LOG` has the same effect.
    package init(_ clock: VirtualClock, isPrinting: Bool = false) {
        self.clock = clock
        self.isPrinting = isPrinting || getenv("WOLFSCALE_TEST_LOG") != nil
    }

    package var lines: [String] { recorded.withLock { $0 } }

    package func record(_ host: String, _ text: String) {
        let line = "\(clock.now.nanoseconds / 1_000_000) ms  \(host)  \(text)"
        if isPrinting { print(line) }
        recorded.withLock { $0.append(line) }
    }

    func logger(for host: String) -> Logger { Logger(label: host) { _ in LineLogHandler { self.record(host, $0) } } }
}
