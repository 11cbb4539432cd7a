import Hummingbird
import Probes
import Synchronization

/// `GET /metrics`, for Prometheus.
struct MetricsRoutes {
    let cluster: any APIClusterStateProvider
    let metrics: APIMetrics
    let tokens: LockedAPITokenRegistry

    func add(to router: RouterGroup<APIRequestContext>) {
        router.get("/metrics") { _, _ in
            Self.response(await cluster.metrics() + metrics.families + [issued])
        }
    }

    static func response(_ families: [MetricFamily]) -> Response {
        Response(
            status: .ok, headers: [.contentType: MetricsText.contentType, .cacheControl: "no-store"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: MetricsText.render(families))))
    }

    private var issued: MetricFamily {
        let counts = tokens.counts()
        return .each(.gauge, "wolfscale_api_tokens", "Valid tokens of the HTTP API.", APIRole.allCases) {
            (["role": $0.rawValue], Double(counts[$0] ?? 0))
        }
    }
}

/// A middleware that records Prometheus metrics for the HTTP API: request counts, status codes and latencies.
final class APIMetrics: RouterMiddleware {
    private struct RequestLabels: Hashable {
        var method: String
        var route: String
        var status: Int
    }
    private struct State {
        var requests: [RequestLabels: UInt64] = [:]
        var durations: [String: DurationHistogram] = [:]
        var inFlight = 0
    }
    private let state = Mutex(State())
    /// Caps the number of time series, in case the framework reports routes or methods that the API does not define.
    private static let seriesMax = 2_000

    func handle(
        _ request: Request, context: APIRequestContext, next: (Request, APIRequestContext) async throws -> Response
    ) async throws -> Response {
        let begun = ContinuousClock.now
        state.withLock { $0.inFlight += 1 }
        return try await Response.observingStatus {
            try await next(request, context)
        } onStatus: { status in
            let route = context.endpointPath.flatMap { $0 == "NotFound" ? nil : $0 }
            record(method: request.method.rawValue, route: route, status: status, after: .now - begun)
        }
    }

    /// - Parameter route: The router's path pattern; nil if no route matched.
    private func record(method: String, route: String?, status: Int, after duration: Duration) {
        // All unmatched requests share one series, so that clients cannot inflate the label cardinality.
        let request = RequestLabels(method: route == nil ? "other" : method, route: route ?? "none", status: status)
        state.withLock { state in
            state.inFlight -= 1
            guard state.requests[request] != nil || state.requests.count < Self.seriesMax else { return }
            state.requests[request, default: 0] += 1
            state.durations[request.route, default: DurationHistogram()].add(duration)
        }
    }

    var families: [MetricFamily] {
        let state = state.withLock { $0 }
        let requests = state.requests.sorted {
            ($0.key.route, $0.key.method, $0.key.status) < ($1.key.route, $1.key.method, $1.key.status)
        }
        return [
            .each(.counter, "wolfscale_api_requests_total", "Requests that the HTTP API has answered.", requests) {
                (["method": $0.key.method, "route": $0.key.route, "status": "\($0.key.status)"], Double($0.value))
            },
            MetricFamily(
                name: "wolfscale_api_request_duration_seconds", kind: .histogram,
                help: "Time from the request headers to the response headers.",
                samples: state.durations.sorted { $0.key < $1.key }.flatMap {
                    $0.value.samples(labels: [.init(name: "route", value: $0.key)])
                }),
            .gauge(
                "wolfscale_api_requests_in_flight", "Requests that are being answered.", UInt64(max(0, state.inFlight))),
        ]
    }
}
