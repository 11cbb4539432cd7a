import ClusterCore
import Jobs
import MariaDBClient
import Platform
import Replication
import WANLink

/// Keeps a ``LeaseTimer`` running on one node, so that it enforces the site's lease without the agent's help. (B7)
@NodeLoop
final class GaleraFencingWatchdog {
    /// The latest lease expiry that may be in force on the node.
    var expiry = ClusterCore.Instant.zero
    /// Why the last renewal failed; nil if it succeeded.
    var failure: String? { renewal.failure }
    /// The expiry of the newest timer that the node has confirmed.
    private var confirmedExpiry = ClusterCore.Instant.zero
    /// When the agent last saw that a timer had expired before the next one was confirmed.
    private var lapseSeenAt: ClusterCore.Instant?
    private let node: any NodeFencing
    private let renewal: Job
    private let clock: any NodeClock
    private var lastAttempt: ClusterCore.Instant?

    private static let disarmInterval = Duration.seconds(1)

    init(_ node: any NodeFencing, at address: PeerAddress, _ environment: NodeEnvironment) {
        self.node = node
        renewal = environment.jobs.makeJob("renewing the lease of \(address)")
        clock = environment.clock
    }

    /// Whether a timer may have fenced the node since shortly before `time`.
    func mayHaveFenced(since time: ClusterCore.Instant) -> Bool {
        hasLapsed || lapseSeenAt.map { time < $0 + SiteWriteLease.fencingTime } == true
    }

    private var hasLapsed: Bool { expiry != .zero && clock.now >= confirmedExpiry }

    /// Stops renewing. The timers keep running on the node.
    func close() { renewal.cancel() }

    /// Renews in the background if the last renewal is older than `interval`, or failed.
    func renew(until expiry: ClusterCore.Instant, every interval: Duration) {
        start(after: failure == nil ? interval : interval / 2) { try await $0.arm(until: expiry) }
    }

    /// Returns when the node enforces `expiry`, or one that is at most `tolerance` earlier.
    func enforce(_ expiry: ClusterCore.Instant, tolerance: Duration = .zero) async throws {
        while renewal.isRunning { await renewal.waitUntilFinished() }
        if failure == nil, confirmedExpiry + tolerance >= expiry { return }
        start(after: .zero) { try await $0.arm(until: expiry) }
        await renewal.waitUntilFinished()
        guard failure == nil, confirmedExpiry + tolerance >= expiry else {
            throw ServerControlError.wrongState(failure ?? "the renewal of the write lease was cancelled")
        }
    }

    /// Cancels the pending fence when the site no longer needs a lease, by superseding the timers with one
    /// that outlasts them and does nothing.
    func disarm() {
        start(after: Self.disarmInterval) { watchdog in
            try await watchdog.arm(until: watchdog.expiry + SiteWriteLease.durationMin, fences: false)
            (watchdog.expiry, watchdog.confirmedExpiry) = (.zero, .zero)
        }
    }

    private func start(after pause: Duration, _ body: @escaping @NodeLoop (GaleraFencingWatchdog) async throws -> Void)
    {
        guard !renewal.isRunning, lastAttempt.map({ clock.now >= $0 + pause }) ?? true else { return }
        lastAttempt = clock.now
        renewal.start { try await body(self) }
    }

    private func arm(until newExpiry: ClusterCore.Instant, fences: Bool = true) async throws {
        // The node's clock is read first, so that the timer cannot outlast the lease.
        let issuedAt = try await node.readClock()
        let timer = LeaseTimer(issuedAt: issuedAt, duration: newExpiry.duration(since: clock.now), fences: fences)
        guard timer.duration >= .milliseconds(1) else {
            throw ServerControlError.wrongState(
                "the lease has expired, so this site may not take writes; check the link to the other members")
        }
        if fences { expiry = max(expiry, newExpiry) }
        try await node.start(timer)
        if hasLapsed, confirmedExpiry != .zero { lapseSeenAt = clock.now }
        // The newest timer overrides older ones, also those with a later expiry.
        (expiry, confirmedExpiry) = (newExpiry, newExpiry)
    }
}
