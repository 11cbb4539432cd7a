import Foundation
import Platform
import Testing

@Suite struct BlockingHTTPRequestTests {
    /// Listens on a free port of the loopback interface.
    private static func listenOnLoopback() throws -> (socket: Int32, port: UInt16) {
        let listener: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isListening: Bool = withUnsafeMutablePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(listener, $0, length) == 0 && listen(listener, 8) == 0 && getsockname(listener, $0, &length) == 0
            }
        }
        try #require(isListening)
        return (listener, UInt16(bigEndian: address.sin_port))
    }

    private static func request(port: UInt16, stallSeconds: Int, timeoutSeconds: Int) -> BlockingHTTPRequest {
        var request = BlockingHTTPRequest("GET", "http://127.0.0.1:\(port)/")
        request.stallSeconds = stallSeconds
        request.timeoutSeconds = timeoutSeconds
        return request
    }

    /// The server responds only after a later request, which has no timeout, was aborted for a longer stall.
    @Test func aSlowServerHasTheWholeTimeout() async throws {
        let (listener, port) = try Self.listenOnLoopback()
        defer { close(listener) }
        async let stalledStatus: Int = withCheckedContinuation { continuation in
            Thread.detachNewThread {
                let client: Int32 = accept(listener, nil, nil)
                let status: Int = Self.request(port: port, stallSeconds: 3, timeoutSeconds: 0).run().status
                var received = [UInt8](repeating: 0, count: 4_096)
                _ = recv(client, &received, received.count, 0)
                let response: String = "HTTP/1.1 204 No Content\r\n\r\n"
                _ = send(client, response, response.utf8.count, Int32(MSG_NOSIGNAL))
                close(client)
                continuation.resume(returning: status)
            }
        }
        let status: Int = await withCheckedContinuation { continuation in
            Thread.detachNewThread {
                continuation.resume(
                    returning: Self.request(port: port, stallSeconds: 1, timeoutSeconds: 120).run().status)
            }
        }
        #expect(status == 204)
        let stalled: Int = await stalledStatus
        #expect(stalled == 0)
    }
}
