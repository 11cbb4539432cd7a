import CLinux
import Synchronization

/// Limits the number of requests in flight and the memory of their bodies, across all connections.
///
/// A body counts twice: by its bytes as they arrive, and by a multiple of them while it is parsed and executed. Small
/// requests have shares of their own, so that large ones cannot keep them out.
final class RequestBodyBudget: Sendable {
    private struct State {
        var requests: Int = 0
        var bytes: Int = 0
        /// The bytes of the bodies that are being processed.
        var processing: (small: Int, large: Int) = (0, 0)
    }

    private let state: Mutex<State> = Mutex(State())
    private let largeBytesMax: Int
    private let requestsMax: Int

    static let smallBodyBytesMax: Int = 64 << 10
    /// The bytes that only small bodies may use.
    private static let reservedBytes: Int = 4 << 20
    /// A parsed body can take 16 times its size. One that exceeds its share is processed alone.
    private static let processingBytesMax: (small: Int, large: Int) = (512 << 10, 3 << 20)
    private static let waitMax: Duration = .seconds(30)
    private static let pollInterval: Duration = .milliseconds(10)

    /// - Parameter bodyBytesMax: The largest body, which always fits when it is alone.
    init(bodyBytesMax: Int, requestsMax: Int) {
        largeBytesMax = max(24 << 20, bodyBytesMax)
        self.requestsMax = requestsMax
    }

    /// One request's slot and the body bytes read so far. Release it with ``RequestBodyBudget/end(_:)``.
    struct Reservation {
        fileprivate var bytes: Int = 0
        fileprivate var isProcessing: Bool = false
        fileprivate var isSmall: Bool { bytes <= RequestBodyBudget.smallBodyBytesMax }
    }

    func begin() throws(HTTPProblem) -> Reservation {
        let granted: Bool = state.withLock { state in
            guard state.requests < requestsMax else { return false }
            state.requests += 1
            return true
        }
        guard granted else { throw HTTPProblem.overloaded }
        return Reservation()
    }

    func grow(_ reservation: inout Reservation, by bytes: Int) throws(HTTPProblem) {
        let limit: Int = largeBytesMax + (reservation.bytes + bytes <= Self.smallBodyBytesMax ? Self.reservedBytes : 0)
        let granted: Bool = state.withLock { state in
            guard state.bytes + bytes <= limit else { return false }
            state.bytes += bytes
            return true
        }
        guard granted else { throw HTTPProblem.overloaded }
        reservation.bytes += bytes
    }

    /// Waits until there is memory to parse and execute the complete body.
    func beginProcessing(_ reservation: inout Reservation) async throws {
        let deadline: ContinuousClock.Instant = .now + Self.waitMax
        while !state.withLock({ Self.admit(reservation, &$0.processing) }) {
            guard .now < deadline else { throw HTTPProblem.overloaded }
            try await Task.sleep(for: Self.pollInterval)
        }
        reservation.isProcessing = true
    }

    private static func admit(_ reservation: Reservation, _ processing: inout (small: Int, large: Int)) -> Bool {
        func add(to used: inout Int, limit: Int) -> Bool {
            guard used == 0 || used + reservation.bytes <= limit else { return false }
            used += reservation.bytes
            return true
        }
        return reservation.isSmall
            ? add(to: &processing.small, limit: processingBytesMax.small)
            : add(to: &processing.large, limit: processingBytesMax.large)
    }

    func end(_ reservation: Reservation) {
        // Otherwise each of malloc's arenas would keep the pages of the largest body that it has seen.
        if reservation.isProcessing, reservation.bytes > 1 << 20 { wolfscale_release_free_memory() }
        state.withLock { state in
            state.bytes -= reservation.bytes
            state.requests -= 1
            guard reservation.isProcessing else { return }
            if reservation.isSmall {
                state.processing.small -= reservation.bytes
            } else {
                state.processing.large -= reservation.bytes
            }
        }
    }
}
