import Hummingbird
import Synchronization

/// The HTTP methods that each path supports, to tell 405 Method Not Allowed from 404 Not Found.
final class AllowedMethods: Sendable {
    private struct Known {
        /// The path's segments. A parameter such as `{id}` is nil and matches any segment.
        var segments: [String?]
        var methods: Set<String>
    }

    private let routes = Mutex<[Known]>([])

    /// Records the router's routes. Call this after all routes have been added.
    func learn(from router: Router<APIContext>) {
        var methods: [String: Set<String>] = [:]
        for route in router.routes {
            methods["\(route.path)", default: []].insert(route.method.rawValue)
            // The router generates HEAD routes only later, when its responder is built.
            if route.method == .get { methods["\(route.path)", default: []].insert("HEAD") }
        }
        let known = methods.map { path, methods in
            Known(segments: Self.segments(path).map { $0.hasPrefix("{") ? nil : $0 }, methods: methods)
        }
        routes.withLock { $0 = known }
    }

    /// - Returns: The path's HTTP methods, sorted; empty if no route has this path.
    func methods(for path: String) -> [String] {
        let segments = Self.segments(path)
        let found = routes.withLock { routes in
            routes.filter { known in
                known.segments.count == segments.count
                    && zip(known.segments, segments).allSatisfy { $0 == nil || $0 == $1 }
            }
        }
        return Set(found.flatMap(\.methods)).sorted()
    }

    private static func segments(_ path: String) -> [String] { path.split(separator: "/").map(String.init) }
}
