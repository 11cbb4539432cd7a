import CConsole
import Hummingbird
import NIOCore
import ServiceLifecycle

/// The routes of the web console. The static page is public; its data needs the same role as `GET /status`.
struct ConsoleRoutes {
    let feed: ConsoleFeed

    /// Registers `GET /` and the static files that the console page loads.
    static func addPage(to router: Router<APIContext>) {
        let files = Self.files
        router.get("/") { _, _ in try answer("index.html", files) }
        router.get("/console/{file}") { _, context in try answer(try context.parameters.require("file"), files) }
    }

    /// Registers `GET /console/events`, which streams a `history` event with the last hour and then a `snapshot` event
    /// on every change.
    func add(to router: RouterGroup<APIContext>) {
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

    struct File: Sendable {
        var type: String
        var content: ByteBuffer
    }

    /// The console's static files by name, embedded in the executable by the CConsole target.
    static var files: [String: File] {
        var count = 0
        guard let first = wolfscale_console_files(&count) else { return [:] }
        let all = UnsafeBufferPointer(start: first, count: count).map { file in
            let content = UnsafeBufferPointer(start: file.bytes, count: file.count)
            return (
                String(cString: file.name), File(type: String(cString: file.type), content: ByteBuffer(bytes: content))
            )
        }
        return Dictionary(uniqueKeysWithValues: all)
    }

    private static func answer(_ name: String, _ files: [String: File]) throws(Problem) -> Response {
        guard let file = files[name] else {
            throw Problem(.notFound, status: 404, "The web console has no file '\(name)'.")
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
