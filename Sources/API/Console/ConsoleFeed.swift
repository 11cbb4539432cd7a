import Foundation
import Logging
import NIOCore
import ServiceLifecycle

/// Broadcasts cluster snapshots to all open web console pages, once a second and only if something changed.
actor ConsoleFeed: Service {
    static let interval = Duration.seconds(1)
    /// The interval between two chart points. With no page open, the feed refreshes only this often.
    static let pointInterval = Duration.seconds(10)
    /// The charts keep one hour of points.
    static let pointsMax = 360
    static let listenersMax = 500

    private let cluster: any ClusterInformation
    private let logger: Logger
    private var listeners: [AsyncStream<ByteBuffer>.Continuation] = []
    private var points: [ConsolePoint] = []
    private var pointAt: ContinuousClock.Instant?
    /// Counter readings from the last ten seconds. Rates are averaged over this window to smooth them.
    private var counters: [ConsoleCounters] = []
    private var last: (snapshot: ConsoleSnapshot, event: ByteBuffer)?

    init(cluster: any ClusterInformation, logger: Logger) {
        self.cluster = cluster
        self.logger = logger
    }

    func run() async {
        await cancelWhenGracefulShutdown { await self.refreshAgain() }
    }

    private func refreshAgain() async {
        while !Task.isCancelled {
            let isPointDue = pointAt.map { ContinuousClock.now - $0 >= Self.pointInterval } ?? true
            if isPointDue || !listeners.isEmpty { await refresh() }
            do { try await Task.sleep(for: Self.interval) } catch { return }
        }
    }

    /// Subscribes a console page to the feed.
    /// - Returns: The chart history and the current snapshot, then each new snapshot. A slow reader skips some.
    func listen() async throws(Problem) -> (first: ByteBuffer, updates: AsyncStream<ByteBuffer>) {
        guard listeners.count < Self.listenersMax else {
            throw .unavailable(
                "\(Self.listenersMax) pages of the console are open on this node.", retryAfterSeconds: 10)
        }
        if listeners.isEmpty { await refresh() }
        let (updates, listener) = AsyncStream.makeStream(of: ByteBuffer.self, bufferingPolicy: .bufferingNewest(1))
        listeners.append(listener)
        var first = ByteBuffer()
        do { first = try ServerSentEvent.encode("history", points) } catch { report(error) }
        if let last { first.writeImmutableBuffer(last.event) }
        return (first, updates)
    }

    private func refresh() async {
        let (status, members, traffic) = await (cluster.status(), cluster.cluster(), cluster.traffic())
        let now = ContinuousClock.now
        let present = ConsoleCounters(at: now, members: traffic)
        counters.append(present)
        while counters.count > 2, now - counters[1].at >= Self.pointInterval { counters.removeFirst() }
        let rates = present.rates(since: counters[0])
        if pointAt.map({ now - $0 >= Self.pointInterval }) ?? true {
            pointAt = now
            if points.count == Self.pointsMax { points.removeFirst() }
            points.append(ConsolePoint(rates, at: Date()))
        }
        send(ConsoleSnapshot(cluster: members, status: status, rates: rates, point: points.last))
    }

    private func send(_ snapshot: ConsoleSnapshot) {
        guard snapshot != last?.snapshot else { return }
        do {
            let event = try ServerSentEvent.encode("snapshot", snapshot)
            last = (snapshot, event)
            listeners.removeAll { listener in
                if case .terminated = listener.yield(event) { true } else { false }
            }
        } catch { report(error) }
    }

    private func report(_ error: any Error) {
        logger.warning("cannot write the data of the web console", metadata: ["error": "\(error)"])
    }
}
