import Cryptography
import Dispatch
import Jobs
import Platform
import Synchronization

/// An object store for backups. Each object is written atomically. Calls block on the disk or the network.
protocol BackupStore: Sendable {
    /// Durable on return. Replaces an object of that name.
    func put(_ name: String, _ bytes: [UInt8]) throws
    func get(_ name: String) throws -> [UInt8]
    /// Reads at least the first `firstBytes` of an object, or all of a shorter one.
    func get(_ name: String, firstBytes: Int) throws -> [UInt8]
    /// The names that begin with `prefix`, in order. An incomplete listing is an error, never a short result.
    func list(_ prefix: String) throws -> [String]
    func has(_ name: String) throws -> Bool
    /// Deleting a missing object succeeds.
    func delete(_ name: String) throws
    /// Removes the temporary files of writers that were killed.
    func removeUnfinished() throws
}

extension BackupStore {
    func get(_ name: String, firstBytes: Int) throws -> [UInt8] { try get(name) }
    func has(_ name: String) throws -> Bool { try list(name).contains(name) }
    func removeUnfinished() throws {}
}

/// Why a backup or a restore failed, in a sentence that says what to do.
package struct BackupError: Error, CustomStringConvertible, Equatable {
    package var description: String
    /// Whether an object was fetched, but is damaged or needs a missing key. Trying again does not help.
    package var isUnreadable: Bool
    var missingKey: MasterKeyID?

    package init(_ description: String, isUnreadable: Bool = false) {
        self.description = description
        self.isUnreadable = isUnreadable
    }
}

/// Nil if `read` finds an object that is damaged or needs a missing key. Other failures are thrown.
func ifReadable<Value>(_ read: () throws -> Value?) throws -> Value? {
    do { return try read() } catch let error as BackupError where error.isUnreadable { return nil }
}

/// Retries blocking calls while the backup destination is unreachable, so that an outage does not waste hours of copying.
final class BackupStoreRetry: Sendable {
    private let deadline: ContinuousClock.Instant
    private let backoff: Backoff
    private let failure = Mutex<String?>(nil)
    private let cancellation = DispatchSemaphore(value: 0)

    /// - Parameter limit: How long from now calls are retried; usually until the next backup is due.
    init(for limit: Duration, firstPause: Duration = .seconds(1)) {
        deadline = .now + limit
        backoff = Backoff(from: firstPause, upTo: .seconds(60))
    }

    /// The error of the call that is being retried.
    var problem: String? { failure.withLock { $0 } }
    func cancel() { cancellation.signal() }

    func run<Value>(_ body: () throws -> Value) throws -> Value {
        defer { failure.withLock { $0 = nil } }
        var failures = 0
        while true {
            do { return try body() } catch {
                failures += 1
                let pause = backoff.delay(afterFailures: failures)
                guard .now + pause < deadline else { throw error }
                failure.withLock { $0 = "\(error)" }
                if cancellation.wait(timeout: .now() + pause / .seconds(1)) == .success { throw CancellationError() }
            }
        }
    }
}
