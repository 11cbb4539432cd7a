import APIModel
import CConsole
import Foundation
import Hummingbird
import Logging
import NIOCore
import ServiceLifecycle

/// The routes of the web console. The static page is public; its data needs the same role as `GET /status`.
struct WebConsoleRoutes {
    let feed: WebConsoleFeed

    /// Registers `GET /` and the static files that the console page loads.
    static func addPage(to router: Router<APIRequestContext>) {
        let files = Self.files
        router.get("/") { _, _ in try response("index.html", files) }
        router.get("/console/{file}") { _, context in try response(try context.parameters.require("file"), files) }
    }

    /// `GET /console/events` streams a `history` event with the last hour, then a `snapshot` on every change.
    func add(to router: RouterGroup<APIRequestContext>) {
        router.get("/console/events") { [feed] _, _ in
            let (first, updates) = try await feed.listen()
            return Response(
                status: .ok, headers: [.contentType: "text/event-stream", .cacheControl: "no-store"],
                body: ResponseBody { writer in
                    try await writer.write(first)
                    // Graceful shutdown waits for all requests, and this event stream would otherwise never end.
                    for await update in updates.cancelOnGracefulShutdown() { try await writer.write(update) }
                    try await writer.finish(nil)
                })
        }
    }

    struct StaticFile: Sendable {
        var type: String
        var content: ByteBuffer
    }

    /// The console's static files by name, embedded in the executable by the CConsole target.
    static var files: [String: StaticFile] {
        var count = 0
        guard let first = wolfscale_console_files(&count) else { return [:] }
        let all = UnsafeBufferPointer(start: first, count: count).map { file in
            let content = UnsafeBufferPointer(start: file.bytes, count: file.count)
            return (
                String(cString: file.name),
                StaticFile(type: String(cString: file.type), content: ByteBuffer(bytes: content))
            )
        }
        return Dictionary(uniqueKeysWithValues: all)
    }

    private static func response(_ name: String, _ files: [String: StaticFile]) throws(HTTPProblem) -> Response {
        guard let file = files[name] else {
            throw HTTPProblem(.notFound, status: 404, "The web console has no file '\(name)'. Reload the console at /.")
        }
        return Response(
            status: .ok,
            headers: [
                .contentType: file.type, .cacheControl: "no-cache", .xContentTypeOptions: "nosniff",
                .contentSecurityPolicy: contentSecurityPolicy,
            ],
            body: ResponseBody(byteBuffer: file.content))
    }

    /// Allows the page to load resources only from this node, and forbids other pages to frame it.
    private static let contentSecurityPolicy =
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
        + "form-action 'none'; frame-ancestors 'none'"
}

/// Broadcasts cluster snapshots to all open web console pages, once a second and only if something changed.
actor WebConsoleFeed: Service {
    static let interval = Duration.seconds(1)
    /// The interval between two chart points. With no page open, the feed refreshes only this often.
    static let pointInterval = Duration.seconds(10)
    /// The charts keep one hour of points.
    static let pointsMax = 360
    static let listenersMax = 500
    /// How much of the charts a crash may lose.
    private static let saveInterval: Duration = .seconds(60)

    private let cluster: any APIClusterStateProvider
    private let store: WebConsoleChartStore
    private var savedAt: ContinuousClock.Instant = .now
    private let logger: Logger
    private var listeners: [AsyncStream<ByteBuffer>.Continuation] = []
    private var points: [WebConsoleChartPoint]
    private var pointAt: ContinuousClock.Instant?
    /// Counter readings from the last ten seconds. Rates are averaged over this window to smooth them.
    private var counters: [ClusterTrafficSample] = []
    private var last: (snapshot: WebConsoleSnapshot, event: ByteBuffer)?

    init(cluster: any APIClusterStateProvider, store: WebConsoleChartStore, logger: Logger) {
        self.cluster = cluster
        self.store = store
        self.logger = logger
        // Charts that cannot be read start empty.
        points = store.saved.flatMap { try? JSONDecoder().decode([WebConsoleChartPoint].self, from: Data($0)) } ?? []
    }

    func run() async {
        await cancelWhenGracefulShutdown { await self.refreshPeriodically() }
        await savePoints()
    }

    private func savePoints() async {
        savedAt = .now
        do { await store.save([UInt8](try JSONEncoder().encode(points))) } catch { report(error) }
    }

    private func refreshPeriodically() async {
        while !Task.isCancelled {
            let isPointDue = pointAt.map { ContinuousClock.now - $0 >= Self.pointInterval } ?? true
            if isPointDue || !listeners.isEmpty { await refresh() }
            if ContinuousClock.now - savedAt >= Self.saveInterval { await savePoints() }
            do { try await Task.sleep(for: Self.interval) } catch { return }
        }
    }

    /// Subscribes a console page to the feed.
    /// - Returns: The chart history and the current snapshot, then each new snapshot. A slow reader skips some.
    func listen() async throws(HTTPProblem) -> (first: ByteBuffer, updates: AsyncStream<ByteBuffer>) {
        guard listeners.count < Self.listenersMax else {
            throw .unavailable(
                """
                \(Self.listenersMax) pages of the console are open on this node. Close one, or use the console of \
                another member.
                """, retryAfterSeconds: 10)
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
        let atRiskSeconds: Double? = await cluster.atRiskSeconds()
        let jobs: [JobStatus] = await cluster.jobs()
        let now = ContinuousClock.now
        let present = ClusterTrafficSample(at: now, members: traffic)
        counters.append(present)
        while counters.count > 2, now - counters[1].at >= Self.pointInterval { counters.removeFirst() }
        let rates = present.rates(since: counters[0])
        let point = WebConsoleChartPoint(rates, of: members, atRiskSeconds: atRiskSeconds, at: Date())
        if pointAt.map({ now - $0 >= Self.pointInterval }) ?? true {
            pointAt = now
            points = points.lastHour(before: point.time) + [point]
        }
        send(
            WebConsoleSnapshot(
                cluster: members, status: status, rates: rates, point: points.last, present: point, jobs: jobs))
    }

    private func send(_ snapshot: WebConsoleSnapshot) {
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
        logger.warning(
            """
            cannot write the data of the web console, so open pages are not updated. Use `wolfscale status` meanwhile, \
            and report it as a bug
            """, metadata: ["error": "\(error)"])
    }
}
